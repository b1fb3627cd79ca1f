//! `import`, on the files of the real dump tools, and on scripts in the forms of other programs.

mod batches;
mod mysql;
mod postgres;
mod slow;

use std::process::Command;

use serde_json::Value;
use strongroom_testkit::postgres::{Cluster, clusters};

use crate::harness::{Place, Ran};
use crate::mysql::assert_prints;

const DEVICES: &str =
    "CREATE TABLE device (id int PRIMARY KEY, name text); INSERT INTO device VALUES (1, 'edge'), (2, 'core');";

fn room() -> Place {
    let place = Place::empty();
    place.run(&["init", "--jurisdiction", "DE"]).done();
    place
}

fn run(place: &Place, line: &str) -> Ran {
    place.run(&line.split(' ').collect::<Vec<_>>())
}

fn json(ran: Ran) -> Value {
    ran.done().documents().pop().unwrap()
}

fn pg_dump(cluster: &Cluster, database: &str, place: &Place, file: &str, options: &[&str]) {
    let mut dump = cluster.client_tool("pg_dump");
    assert!(dump.args(options).arg("-f").arg(place.path(file)).arg(database).status().unwrap().success());
}

/// Compresses a file under its own name, and returns its size.
fn compress(place: &Place, file: &str, program: &str) -> u64 {
    let output = Command::new(program).arg("-c").arg(place.path(file)).output().unwrap();
    assert!(output.status.success(), "{program}");
    std::fs::write(place.path(file), &output.stdout).unwrap();
    output.stdout.len() as u64
}

fn write(place: &Place, file: &str, contents: impl AsRef<[u8]>) {
    std::fs::create_dir_all(place.path(file).parent().unwrap()).unwrap();
    std::fs::write(place.path(file), contents).unwrap();
}

/// Runs a shell script that prepares files.
fn shell(place: &Place, script: &str) {
    assert!(Command::new("sh").args(["-ec", script]).current_dir(place.path("")).status().unwrap().success());
}

/// The rows of the class `device`, on one line.
fn devices(place: &Place, snapshot: &str) -> String {
    let csv = run(place, &format!("export {snapshot} --format csv --class device")).done().out;
    csv.lines().skip(1).collect::<Vec<_>>().join(" ")
}

fn edit(place: &Place, file: &str, from: &str, to: &str) {
    let text = std::fs::read_to_string(place.path(file)).unwrap();
    assert!(text.contains(from), "{text}");
    std::fs::write(place.path(file), text.replacen(from, to, 1)).unwrap();
}

/// The behaviour that is the same in every kind of installation. `agent` and `key` are the options that a cluster needs.
fn check_history(cluster: &Cluster, place: &Place, [agent, key]: [&str; 2], command: impl Fn(&[&str]) -> Ran) {
    let run = |line: &str| command(&line.split_whitespace().collect::<Vec<_>>());
    let database = cluster.database("cmdb", DEVICES);
    pg_dump(cluster, &database, place, "b-20210305T0200Z.sql", &[]);
    cluster.psql(&database, "DELETE FROM device WHERE id = 1");
    pg_dump(cluster, &database, place, "a-20220305T0200Z.sql", &[]);
    let import = format!("import a-20220305T0200Z.sql b-20210305T0200Z.sql --source old --keep daily=7 {agent}");
    assert_prints(&run(&import).ended_with(2), &["Retention would forget 1 of these dumps", "--yes"]);
    let import = import.replace("--keep daily=7", "");
    run(&format!("{import} --jurisdictions JP")).ended_with(21);
    assert_prints(&run(&import).done(), &["Retention would forget 0", "Imported 2 dumps into old"]);
    assert_prints(&run(&import).done(), &["already imported", "Imported 0 dumps"]);
    let older = format!("import b-20210305T0200Z.sql --taken 2021-09-01T00:00Z --source old {agent} {key}");
    assert_prints(&run(&older).done(), &["1 later dump of old must be stored again", "Imported 1 dump"]);
    assert_prints(&run(&import).done(), &["Imported 0 dumps"]);

    let listed = json(run("snapshots old --json"));
    assert_eq!(listed.as_array().unwrap().len(), 3);
    assert_prints(&run(&format!("show old@latest {key}")).done(), &["a-20220305T0200Z.sql"]);
    for (at, date) in ["2021-03-05T02:00", "2021-09-01T00:00", "2022-03-05T02:00"].into_iter().enumerate() {
        assert!(
            listed[at]["started"].as_str().unwrap().starts_with(date) && listed[at]["imported"] == true,
            "{listed}"
        );
    }
    assert_prints(&run(&format!("show old@2021-06-01 {key}")).done(), &["strongroom:imported"]);
    assert_prints(&run(&format!("search old@latest edge --deleted {key}")).done(), &["device:1", "--to URL"]);
    run(&format!("erasure add old device:2 --column name --reason asked {key}")).done();
    assert!(!run(&format!("find old@2021-06-01 device:2 {key}")).done().out.contains("core"));
    for line in ["backup old", "schedule run old", "schedule resume old", "schedule set old --every 1h"] {
        assert_prints(&run(line).ended_with(2), &["holds imported dumps"]);
    }
    run("schedule set old --keep daily=7 --snapshot-tag archive").done();
    let status = run("status --json").documents().remove(0);
    assert!(!status["findings"].to_string().contains("source old"), "{status}");
    assert!(status["sources"][0]["imported"] == true && status["sources"][0]["debt_ms"] == 0, "{status}");
    assert!(!run("report compliance --section rpo").done().out.lines().any(|line| line.starts_with("old ")));
    assert_prints(&run("gc --plan").done(), &["no backup displaces imported dumps"]);
    assert!(!run("forget old --yes").done().out.contains("tomorrow's backup"));
    assert_eq!(json(run("snapshots old --json")).as_array().unwrap().len(), 1);
}

#[test]
fn dumps_become_a_dated_history_without_objectives() {
    let Some(cluster) = clusters("dumps_become_a_dated_history").into_iter().next() else { return };
    let place = room();
    check_history(&cluster, &place, ["", ""], |words| place.run(words));
    run(&place, "doctor").done();
    place.source("live", DEVICES);
    assert_prints(&run(&place, "import b-20210305T0200Z.sql --source live").ended_with(2), &["is a live source"]);
    assert_prints(&run(&place, "schedule set live --snapshot-tag strongroom:imported").ended_with(2), &["reserved"]);
    run(&place, "backup live").done();
    let erased = run(&place, "erasure add live device:1 --column name --reason asked").done();
    assert_prints(&erased, &["does not cover the imported dumps in old", "strongroom erasure add old RECORD"]);
    let planned = run(&place, "import b-20210305T0200Z.sql --source older --plan").done();
    assert_prints(&planned, &["the erasures of live do not cover older", "the erasures of old do not cover older"]);
    std::fs::write(place.path("all.toml"), run(&place, "config show").done().out).unwrap();
    run(&place, "apply all.toml --prune --yes").done();
    std::fs::remove_dir_all(place.room().join("state/coordinator")).unwrap();
    run(&place, "backup live").done();
    assert_prints(&run(&place, "snapshots old").done(), &["complete, imported"]);
}
