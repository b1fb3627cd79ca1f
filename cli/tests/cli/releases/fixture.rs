//! A golden installation, unpacked into a temporary directory and run under the clock of its creation date.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use strongroom_testkit::postgres::Cluster;
use strongroom_testkit::wait;

use super::{assert_kept, read_json, strings};
use crate::harness::{Place, Ran, contents, kill, metrics};

/// How long the installation appears to have been switched off.
const DOWNTIME_SECONDS: i64 = 60;
/// Exported only after a leader has sent its state to a new member, which happens in the recorder alone.
const STATE_TRANSFER_METRIC: &str = "strongroom_raft_snapshots_sent_total";

/// An unpacked installation, and the daemons that run on it.
pub(super) struct Installation {
    pub(super) place: Place,
    /// What the release recorded about it.
    pub(super) record: Value,
    daemons: Vec<(String, Child)>,
    address_lock: Option<TcpListener>,
}

impl Drop for Installation {
    fn drop(&mut self) {
        for (_, daemon) in self.daemons.drain(..) {
            kill(daemon);
        }
    }
}

impl Installation {
    pub(super) fn unpack(release: &Path, name: &str) -> Self {
        let (place, record) = (Place::empty(), read_json(&release.join(format!("{name}.json"))));
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--zstd", "--no-same-owner", "--file"]).arg(release.join(format!("{name}.tar.zst")));
        assert!(tar.current_dir(place.path("")).status().unwrap().success());
        place.set_clocks_to(record["created"].as_i64().unwrap() + DOWNTIME_SECONDS);
        Self { place, record, daemons: Vec::new(), address_lock: None }
    }

    /// Sets the clock of the programs that start from now on to so many days after the installation's creation.
    pub(super) fn age(&self, days: i64) {
        self.place.set_clocks_to(self.record["created"].as_i64().unwrap() + days * 24 * 3_600);
    }

    /// Waits until no other test run uses the loopback address at which this installation's daemons listen.
    pub(super) fn lock_address(&mut self, host: &str) {
        self.address_lock = Some(self.wait_for(host, || TcpListener::bind((host, 17_400)).ok()));
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.place.program_under(&[]);
        let environment = self.record["environment"].as_object().unwrap();
        command.envs(environment.iter().map(|(name, value)| (name, value.as_str().unwrap())));
        command.env("NO_FAKE_STAT", "1").args(line.split(' '));
        command
    }

    /// Runs the program with arguments that contain no spaces.
    pub(super) fn run(&self, line: &str) -> Ran {
        self.command(line).output().unwrap().into()
    }

    /// Runs with `--json`, which must succeed, and returns the last document.
    #[track_caller]
    pub(super) fn json(&self, line: &str) -> Value {
        self.run(&format!("{line} --json")).done().documents().pop().unwrap()
    }

    /// Starts a daemon, which ends with the installation.
    pub(super) fn start(&mut self, name: &str, line: &str) {
        let log = File::create(self.place.path(&format!("{name}.log"))).unwrap();
        let daemon = self.command(&format!("-v {line}")).stdout(Stdio::null()).stderr(log).spawn().unwrap();
        self.daemons.push((name.to_owned(), daemon));
    }

    /// Polls until there is a result.
    #[track_caller]
    pub(super) fn wait_for<T>(&self, what: &str, result: impl Fn() -> Option<T>) -> T {
        let result = wait::poll(wait::TIMEOUT, result);
        assert!(result.is_some(), "timed out waiting for {what}:\n{}", self.logs());
        result.unwrap()
    }

    /// Repeats a command until it succeeds.
    #[track_caller]
    pub(super) fn wait_for_success(&self, line: &str) -> Ran {
        self.wait_for(line, || Some(self.run(line)).filter(|ran| ran.code == Some(0)))
    }

    fn logs(&self) -> String {
        let log = |name: &str| std::fs::read_to_string(self.place.path(&format!("{name}.log"))).unwrap();
        self.daemons.iter().flat_map(|(name, _)| [format!("--- {name}\n"), log(name)]).collect()
    }

    /// Loads a plain dump of the installation into a new database, and returns its name.
    pub(super) fn load(&self, server: &Cluster, dump: &str) -> String {
        server.database("expected", &std::fs::read_to_string(self.place.path(dump)).unwrap())
    }

    /// Restores every recorded snapshot, and compares it with the copy of its source that was made at the time.
    pub(super) fn assert_snapshots_restore(&self, server: Option<&Cluster>) {
        for recorded in self.record["snapshots"].as_array().unwrap() {
            let listed = self.json(&format!("snapshots {}", recorded["source"].as_str().unwrap()));
            let listed = listed.as_array().unwrap().iter().find(|it| it["sequence"] == recorded["sequence"]);
            let listed = listed.unwrap_or_else(|| panic!("{recorded} is not listed"));
            // The release had not listed a snapshot that was still in the spool.
            for field in ["snapshot", "root"].into_iter().filter(|field| !recorded[field].is_null()) {
                assert_eq!(listed[field], recorded[field]);
            }
            let (snapshot, expected) = (listed["snapshot"].as_str().unwrap(), recorded["expected"].as_str().unwrap());
            self.assert_restores(snapshot, expected, server);
        }
    }

    /// Restores a snapshot, and compares it with a SQLite file, a PostgreSQL dump or a directory.
    pub(super) fn assert_restores(&self, snapshot: &str, expected: &str, server: Option<&Cluster>) {
        let restore = |url: &str| {
            let summary = self.json(&format!("restore {snapshot} --to {url}"));
            assert_eq!((&summary["root_equal"], &summary["verdict_equal"]), (&true.into(), &true.into()), "{summary}");
        };
        let directory = tempfile::tempdir().unwrap();
        let (restored, original) = (directory.path().join("restored"), self.place.path(expected));
        match original.extension().and_then(|extension| extension.to_str()) {
            Some("db") => {
                restore(&format!("sqlite:{}", restored.display()));
                assert_eq!(sqlite_dump(&restored), sqlite_dump(&original), "{expected}");
            }
            Some("sql") => {
                let server = server.unwrap();
                let database = server.name("restored");
                restore(&server.url(&database));
                server.assert_same_dump(&database, &self.load(server, expected));
            }
            _ => {
                restore(&format!("file:{}", restored.display()));
                assert_eq!(contents(&restored), contents(&original), "{expected}");
            }
        }
    }

    /// Repeats the recorded queries; each must print at least the JSON fields that it printed in the release.
    pub(super) fn assert_query_fields_kept(&self) {
        for (line, recorded) in self.record["queries"].as_object().unwrap() {
            let mut fields = BTreeSet::new();
            add_fields(&self.json(line), "", &mut fields);
            assert_kept(line, strings(recorded), &fields);
        }
    }

    /// Repeats the commands that the release refused; each must fail with the same error and exit code.
    pub(super) fn assert_refusals_kept(&self) {
        for (line, recorded) in self.record["refusals"].as_object().unwrap() {
            let ran = self.run(line);
            let is_same = ran.code.map(i64::from) == recorded["exit"].as_i64()
                && ran.err.contains(recorded["error"].as_str().unwrap());
            assert!(is_same, "`{line}` must fail with {recorded}: {ran:#?}");
        }
    }

    /// Repeats some commands until each daemon has exported the metrics and labels that it exported in the release.
    pub(super) fn assert_metrics_kept(&self, commands: &[&str]) {
        for (address, recorded) in self.record["metrics"].as_object().unwrap() {
            let expected = || strings(recorded).filter(|name| !name.starts_with(STATE_TRANSFER_METRIC));
            let mut series = BTreeSet::new();
            // After a timeout, the assertion below names the missing series.
            let _ = wait::holds_within(wait::TIMEOUT, || {
                add_series(&metrics(address).unwrap_or_default(), &mut series);
                if expected().all(|name| series.contains(name)) {
                    return true;
                }
                for line in commands {
                    self.run(line);
                }
                false
            });
            assert_kept(&format!("metrics at {address}"), expected(), &series);
        }
    }
}

/// The sorted lines of the `sqlite3` shell's dump.
pub(super) fn sqlite_dump(database: &Path) -> Vec<String> {
    let dump = Ran::from(Command::new("sqlite3").arg(database).arg(".dump").output().unwrap()).done().out;
    let mut lines: Vec<String> = dump.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

/// Adds the path of each field of a JSON document.
fn add_fields(value: &Value, path: &str, fields: &mut BTreeSet<String>) {
    for (name, field) in value.as_object().into_iter().flatten() {
        add_fields(field, &format!("{path}.{name}"), fields);
        fields.insert(format!("{path}.{name}"));
    }
    for item in value.as_array().into_iter().flatten() {
        add_fields(item, &format!("{path}[]"), fields);
    }
}

/// Adds `name` for each series of a metrics page, and `name{label}` for each of its labels.
fn add_series(page: &str, series: &mut BTreeSet<String>) {
    for line in page.lines().filter(|line| line.starts_with("strongroom_")) {
        let (name, labels) = line.split_once(['{', ' ']).unwrap();
        series.insert(name.to_owned());
        let labels = labels.split(',').filter_map(|pair| pair.split_once('='));
        series.extend(labels.map(|(label, _)| format!("{name}{{{label}}}")));
    }
}
