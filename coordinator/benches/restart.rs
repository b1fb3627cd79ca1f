//! Measures a member's time from start to first response, and its peak memory, with a catalogue of a million snapshots.
//!
//! 1. Bootstraps a cluster, and commits the snapshots in batches through the state machine, as a cluster would.
//! 2. Forces a new single-member cluster from the resulting state.
//! 3. Runs that member as a separate process, kills it and restarts it.
//!
//! The time runs from the start of the process until the member answers an operator's request for the cluster's counts.
//! The memory is the peak resident set size, as the kernel reports it.
//!
//! Run `cargo bench -p strongroom-coordinator --bench restart`. `-- --snapshots N` and `-- --rounds N` set the numbers
//! of snapshots and rounds, and `-- --json FILE` writes the results.

#![expect(
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "a bench prints, and one that can't go on ends"
)]

#[path = "restart/catalogue.rs"]
mod catalogue;

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use strongroom_coordinator::daemon::bootstrap::{BootstrapOptions, found};
use strongroom_coordinator::daemon::recover::Successor;
use strongroom_coordinator::daemon::run::run;
use strongroom_coordinator::daemon::{Home, Machine, Settings, home};
use strongroom_host::{Notify, Transport};
use strongroom_platform::clock::{Clock as _, SystemClock};
use strongroom_platform::rng::{SystemEntropy, random_array};
use strongroom_platform::tls::HotIdentity;
use strongroom_proto::client::Client;
use strongroom_proto::operators::v1::{GetCountsRequest, get_counts_reply};

/// Default number of snapshots.
const SNAPSHOTS: u64 = 1_000_000;
/// Default number of restarts to measure.
const ROUNDS: u64 = 3;
/// Timeout for the member's first response after a start.
const START_TIMEOUT: Duration = Duration::from_mins(2);

/// Measurements of one restart.
struct Restart {
    ready_ms: u128,
    resident_kib: u64,
}

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    if arguments.get(1).map(String::as_str) == Some("member") {
        member(Path::new(arguments.get(2).expect("a folder")));
        return;
    }
    let given = |name: &str| arguments.iter().position(|it| it == name).and_then(|at| arguments.get(at + 1));
    let number = |name, otherwise| given(name).and_then(|text| text.parse().ok()).unwrap_or(otherwise);
    let (snapshots, rounds) = (number("--snapshots", SNAPSHOTS), number("--rounds", ROUNDS));
    let folder = tempfile::tempdir().expect("a folder");
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.expect("a runtime");
    let (home, bytes) = runtime.block_on(prepare(folder.path(), snapshots));
    println!("{snapshots} snapshots in {} MiB", bytes >> 20);
    let mut restarts = Vec::new();
    for _ in 0..rounds {
        let restart = runtime.block_on(restart(&home, snapshots));
        println!("first answer after {} ms, {} MiB at most", restart.ready_ms, restart.resident_kib >> 10);
        restarts.push(restart);
    }
    if let Some(file) = given("--json") {
        std::fs::write(file, to_json(snapshots, bytes, &restarts)).expect("the file");
    }
}

fn machine() -> Machine {
    Machine { clock: Arc::new(SystemClock), entropy: Arc::new(SystemEntropy) }
}

/// Creates a member whose catalogue has `snapshots` entries. Returns the member's directory and the size of its state
/// in bytes.
async fn prepare(folder: &Path, snapshots: u64) -> (std::path::PathBuf, u64) {
    let (first, successor_home) = (folder.join("first"), folder.join("anew"));
    let port = std::net::TcpListener::bind("127.0.0.1:0").expect("a port").local_addr().expect("an address").port();
    let address = format!("127.0.0.1:{port}");
    let beginning = BootstrapOptions {
        site: None,
        trust_domain: "bench.example".to_owned(),
        jurisdiction: "DE".to_owned(),
        countries: Vec::new(),
        operator: "ann".to_owned(),
        settings: Settings::new("m0", "here", &address, &address),
    };
    found(&first, &beginning, &machine()).await.expect("a group");
    let root = std::fs::read_to_string(first.join(home::ROOT_KEY)).expect("the root's key");
    let begun = SystemClock.monotonic();
    let (heritage, state) = catalogue::fill(&first.join("data"), &folder.join("state"), snapshots);
    println!("the state machine took {} s for it", SystemClock.monotonic().since(begun).as_secs());
    let successor = Successor::check(state.rows(), beginning.settings, None, &root).expect("a successor");
    successor.begin(&successor_home, &heritage, state.rows().pages(4_096), &machine()).await.expect("a member");
    let files = std::fs::read_dir(successor_home.join("data/state")).expect("its state");
    let bytes = files.map(|file| file.expect("a file").metadata().expect("its size").len()).sum();
    (successor_home, bytes)
}

async fn restart(home: &Path, snapshots: u64) -> Restart {
    let program = std::env::current_exe().expect("this program");
    let settings = home::settings(&Home::open(home).expect("a folder")).expect("settings");
    let begun = SystemClock.monotonic();
    let mut child =
        Process(Command::new(program).arg("member").arg(home).stdout(Stdio::null()).spawn().expect("it starts"));
    let operator = Home::open(&home.join(home::OPERATOR)).expect("the operator");
    let own = Arc::new(HotIdentity::new(operator.identity("").expect("an identity")));
    let transport = Transport::new(own, operator.roots("").expect("a root"), Arc::new(SystemClock));
    let session = random_array(&SystemEntropy).expect("chance");
    let mut client = Client::new(transport, vec![settings.advertise], session);
    let counts = client.read(START_TIMEOUT, |mut client| async move {
        Ok(match client.get_counts(GetCountsRequest {}).await?.into_inner().result {
            Some(get_counts_reply::Result::Counts(counts)) => Ok(counts),
            Some(get_counts_reply::Result::Failure(failure)) => Err(failure),
            None => panic!("an answer"),
        })
    });
    let counts = counts.await.expect("the counts");
    let ready_ms = SystemClock.monotonic().since(begun).as_millis();
    let found = counts.counts.iter().find(|it| it.name == "snapshots").map(|it| it.value);
    assert_eq!(found, Some(snapshots), "all of them are there");
    let resident_kib = child.resident_kib();
    child.kill();
    Restart { ready_ms, resident_kib }
}

/// A member's process, killed on drop.
struct Process(Child);

impl Process {
    fn resident_kib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id())).expect("the process");
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("its memory");
        line.trim().trim_end_matches(" kB").parse().expect("a number")
    }

    fn kill(&mut self) {
        // The process may have exited already.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

fn member(folder: &Path) {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime");
    let ran = runtime.block_on(run(folder, &machine(), &Notify::new(None, None), std::future::pending()));
    panic!("the member ended: {ran:?}");
}

fn to_json(snapshots: u64, bytes: u64, restarts: &[Restart]) -> String {
    let restarts: Vec<serde_json::Value> = restarts
        .iter()
        .map(|it| serde_json::json!({ "ready_ms": u64::try_from(it.ready_ms).ok(), "resident_kib": it.resident_kib }))
        .collect();
    serde_json::json!({
        "schema": "strongroom-restart",
        "schema_version": 1,
        "snapshots": snapshots,
        "state_bytes": bytes,
        "must": { "ready_ms": 10_000, "resident_kib": 300 * 1_024 },
        "restarts": restarts,
    })
    .to_string()
}
