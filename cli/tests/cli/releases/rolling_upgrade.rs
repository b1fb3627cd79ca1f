//! A three-site cluster of an earlier release's program is upgraded one host at a time, while backups run.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::sync::mpsc::{TryRecvError, sync_channel};

use serde_json::Value;
use strongroom_testkit::postgres::logical_clusters;

use crate::harness::{Place, Ran, program};
use crate::support::webhook::Webhook;
use crate::up::{Running, free_address, wait_for};

const HOSTS: [&str; 3] = ["paris", "berlin", "lyon"];

/// The commit of the last release before continuous protection and key epochs.
const RELEASE_0_2: &str = "6ac7e277";
const RELEASE_0_3: &str = "fd952a69";

/// The program of a release, which `scripts/check.sh` builds.
fn released_program(commit: &str, test: &str) -> Option<PathBuf> {
    let directory = std::env::var_os("STRONGROOM_RELEASES");
    if directory.is_none() {
        strongroom_testkit::not_run::not_run(test, "run scripts/check.sh --full upgrade");
    }
    Some(Path::new(&directory?).join(format!("release-{commit}/strongroom")))
}

/// One release of the program.
struct Release<'a> {
    place: &'a Place,
    program: &'a Path,
}

impl Release<'_> {
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(self.program);
        command.env_clear().current_dir(self.place.path("")).args(line.split_whitespace());
        command
    }

    fn run(&self, line: &str) -> Ran {
        self.command(line).output().unwrap().into()
    }

    /// The last document of a command that succeeds.
    fn json(&self, line: &str) -> Option<Value> {
        let ran = Some(self.run(&format!("{line} --json"))).filter(|it| it.code == Some(0))?;
        serde_json::Deserializer::from_str(&ran.out).into_iter().last()?.ok()
    }

    fn up(&self, host: &str, options: &str) -> Running {
        let log = std::fs::File::options().create(true).append(true).open(self.place.path(&format!("{host}.log")));
        Running::of(self.command(&format!("--room {host} up {options}")).stderr(log.unwrap()).spawn().unwrap())
    }

    /// Whether a command is refused because a host lacks the feature level of continuous protection.
    fn refuses_continuous(&self, line: &str, host: &str) -> bool {
        let ran = self.run(line);
        assert_ne!(ran.code, Some(0), "{}", ran.out);
        ran.err.contains("needs feature level 12") && ran.err.contains(host)
    }

    /// Starts three hosts and registers a source. Also returns the options that reach the cluster.
    fn create_cluster(&self, webhook: &Webhook) -> (BTreeMap<&'static str, Running>, String) {
        let endpoints: BTreeMap<_, _> = HOSTS.map(|host| (host, free_address())).into();
        let listen = |host| format!("--listen {} --depot-listen {}", endpoints[host], free_address());
        let all = endpoints.values().cloned().collect::<Vec<_>>().join(",");
        let cluster = format!("--endpoint {all} --identity berlin/up/coordinator/operator");
        self.run("--room berlin init --site berlin --jurisdiction DE").done();
        self.run(&format!("--room berlin notify set --webhook {}", webhook.url())).done();
        let mut hosts = BTreeMap::from([("berlin", self.up("berlin", &listen("berlin")))]);
        let voters = || self.run(&format!("coordinator members {cluster} --json")).out.matches("\"voter\"").count();
        wait_for(self.place, "the first member", || voters() == 1);
        for host in ["paris", "lyon"] {
            self.run(&format!("site add {host} --region {host} --jurisdiction FR {cluster}")).done();
            let root_key = "--root-key berlin/up/coordinator/root/root-key.pem";
            let token =
                self.run(&format!("--room berlin token --site {host} --roles coordinator,depot {root_key}")).done();
            self.run(&format!("--room {host} join {} {}", token.out, listen(host))).done();
            hosts.insert(host, self.up(host, ""));
        }
        wait_for(self.place, "three voters", || voters() == 3);
        self.place.change("cmdb.db", "PRAGMA journal_mode = WAL; CREATE TABLE item (id INTEGER PRIMARY KEY)");
        self.run("--room berlin source add cmdb sqlite:cmdb.db --jurisdictions EU --copies 3").done();
        (hosts, cluster)
    }
}

#[test]
fn slow_three_sites_of_0_2_are_upgraded_one_at_a_time_while_backups_run() {
    upgrade_three_sites(RELEASE_0_2);
}

#[test]
fn slow_three_sites_of_0_3_are_upgraded_one_at_a_time_while_backups_run() {
    upgrade_three_sites(RELEASE_0_3);
}

fn upgrade_three_sites(commit: &str) {
    let Some(previous) = released_program(commit, "the rolling upgrade") else { return };
    let (place, webhook) = (&Place::empty(), Webhook::start());
    let (old, new) =
        (Release { place, program: previous.as_ref() }, Release { place, program: &program("strongroom") });
    assert_ne!(old.run("--version").out, new.run("--version").out);
    let (mut hosts, cluster) = old.create_cluster(&webhook);
    // Each protected snapshot, with the number of rows that it must have.
    let protected = Mutex::new(Vec::new());
    let wait_for_backups = |what: &str| {
        let before = protected.lock().unwrap().len();
        wait_for(place, what, || protected.lock().unwrap().len() >= before + 3);
    };
    std::thread::scope(|scope| {
        let (_until_dropped, stop) = sync_channel::<()>(0);
        scope.spawn(|| {
            for rows in (1_i64..).take_while(move |_| stop.try_recv() == Err(TryRecvError::Empty)) {
                place.change("cmdb.db", "INSERT INTO item DEFAULT VALUES");
                let client = if rows % 2 == 0 { &old } else { &new };
                let report = client.json(&format!("backup cmdb {cluster}")).filter(|it| it["protected"] == true);
                protected.lock().unwrap().extend(report.map(|it| (it["snapshot"].as_str().unwrap().to_owned(), rows)));
            }
        });
        wait_for_backups("backups before the upgrade");
        for host in HOSTS {
            if commit == RELEASE_0_2 {
                let line = format!("source set cmdb --continuous {cluster}");
                wait_for(place, "the refusal of --continuous", || new.refuses_continuous(&line, host));
            }
            drop(hosts.remove(host));
            hosts.insert(host, new.up(host, ""));
            wait_for_backups(&format!("backups after the upgrade of {host}"));
        }
    });
    for (snapshot, rows) in protected.into_inner().unwrap() {
        new.run(&format!("--room berlin restore {snapshot} --to sqlite:{snapshot}.db")).done();
        let restored = rusqlite::Connection::open(place.path(&format!("{snapshot}.db"))).unwrap();
        assert_eq!(restored.query_row("SELECT count(*) FROM item", [], |row| row.get(0)), Ok(rows));
    }
    assert_eq!(new.json("--room berlin verify --read-data").unwrap()["depots"].as_array().unwrap().len(), 3);
    wait_for(place, "a healthy status", || new.run("--room berlin status").out.contains("No problems found"));
}

#[test]
fn slow_status_names_the_hosts_that_hold_back_a_feature_level() {
    let Some(previous) = released_program(RELEASE_0_2, "an outdated host") else { return };
    let place = &Place::empty();
    let (old, new) =
        (Release { place, program: previous.as_ref() }, Release { place, program: &program("strongroom") });
    let status = || new.run("--room berlin status -v").out;
    old.run("--room berlin init --site berlin --jurisdiction DE").done();
    let listen = format!("--listen {} --depot-listen {}", free_address(), free_address());
    let _berlin = new.up("berlin", &listen);
    wait_for(place, "the first host", || status().contains(" ago"));
    new.run("--room berlin site add paris --region paris --jurisdiction FR").done();
    let token = new.run("--room berlin token --site paris --roles agent,depot").done().out;
    old.run(&format!("--room paris join {token} --depot-listen {}", free_address())).done();
    let paris = old.up("paris", "");
    wait_for(place, "both findings", || {
        status().matches("paris: it has not reported the current feature level").count() == 2
    });
    let server = logical_clusters("status_names_the_hosts_that_hold_back_a_feature_level").next();
    let add = server.as_ref().map(|it| format!("--room berlin source add cmdb {} --continuous", it.url("postgres")));
    if let Some(add) = &add {
        assert!(new.refuses_continuous(&format!("{add} --plan"), "depot paris"));
        assert!(new.refuses_continuous(add, "agent paris"));
    }
    drop(paris);
    let _paris = new.up("paris", "");
    wait_for(place, "a healthy status", || status().contains("No problems found"));
    if let Some(add) = &add {
        new.run(add).done();
    }
}

#[test]
fn slow_a_revocation_without_an_epoch_is_reported_until_one_starts() {
    let Some(previous) = released_program(RELEASE_0_2, "an earlier revocation") else { return };
    let place = &Place::empty();
    let (old, new) =
        (Release { place, program: previous.as_ref() }, Release { place, program: &program("strongroom") });
    let run = |release: &Release<'_>, line: &str| release.run(&format!("--room berlin {line}"));
    let pending = || run(&new, "status --json").out.matches("revocation_pending").count();
    run(&old, "init --site berlin --jurisdiction DE").done();
    run(&old, "key add leaver.key --create --jurisdiction DE").done();
    run(&old, "key add safe.key --create --jurisdiction DE").done();
    assert_eq!(pending(), 0);
    run(&old, "key revoke leaver.key --prove safe.key --yes").done();
    assert!(run(&new, "status").ended_with(1).out.contains("key rotate --new-epoch"));

    // The first change of a second domain is a revocation under the old leader.
    let berlin = old.up("berlin", &format!("--listen {} --depot-listen {}", free_address(), free_address()));
    wait_for(place, "the old host", || run(&old, "status").out.contains(" ago"));
    run(&old, "key create keys --recovery CH,DE,FR").done();
    let domain = "--keyring keys/domain.keyring";
    let revoked = run(&new, &format!("key revoke keys/CH.key --key keys/DE.key --prove keys/FR.key {domain} --yes"));
    assert!(revoked.done().err.contains("key rotate --new-epoch"));
    assert_eq!(pending(), 2);
    drop(berlin);

    assert!(run(&new, "key rotate --new-epoch").ended_with(20).err.contains("presented once"));
    for (options, left) in [
        (String::new(), 2),
        ("--key safe.key".to_owned(), 1),
        (format!("--key keys/FR.key {domain}"), 1),
        (format!("--key keys/DE.key {domain} --new-epoch"), 0),
    ] {
        run(&new, &format!("key rotate {options}")).done();
        assert_eq!(pending(), left, "{options}");
    }
}
