//! Offline copies: `bundle create`, `verify` and `import`, and `rescue` from volumes.

use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use strongroom_testkit::not_run::not_run;

use crate::harness::{Place, Ran, contents, files_below, holding};
use crate::mysql::assert_prints;

fn backed_up(days: u64) -> Place {
    let place = Place::with_sample_in(&["--jurisdiction", "DE"]);
    for day in 0..days {
        place.day(day);
        place.run(&["backup", "cmdb"]).done();
    }
    std::fs::copy(place.room().join("keys/room.key"), place.path("operator.key")).unwrap();
    place
}

fn create(place: &Place, directory: &str, options: &[&str]) -> Value {
    place.json(&[&["bundle", "create", "--output", directory, "--volume-size", "16KiB"], options].concat())
}

fn volumes(place: &Place, directory: &str, bundle: &Value) -> Vec<PathBuf> {
    bundle["volumes"].as_array().unwrap().iter().map(|it| place.path(directory).join(it.as_str().unwrap())).collect()
}

fn rescue(place: &Place, directory: &str, options: &[&str]) -> Ran {
    place.run(&[&["rescue", "--bundle", directory, "--key", "operator.key"], options].concat())
}

fn export(place: &Place, selector: &str) -> String {
    place.run(&["export", selector, "--format", "jsonl"]).done().out
}

fn flip(path: &PathBuf, at: usize) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[at] ^= 1;
    std::fs::remove_file(path).and_then(|()| std::fs::write(path, bytes)).unwrap();
}

#[test]
fn a_bundle_is_restored_without_a_network_or_any_other_state() {
    let place = backed_up(2);
    place.run(&["source", "add", "planted", &place.url(place.plant())]).done();
    place.run(&["backup", "planted"]).done();
    std::fs::remove_file(place.room().join("keys/room.key")).unwrap();
    let bundle = create(&place, "tape", &[]);
    let sizes: Vec<u64> = volumes(&place, "tape", &bundle).iter().map(|it| it.metadata().unwrap().len()).collect();
    assert!(sizes.len() > 2 && sizes[..sizes.len() - 1].iter().all(|size| *size == 16 << 10), "{sizes:?}");
    assert_eq!(
        (json!(sizes.iter().sum::<u64>()), files_below(&place.path("tape")).len()),
        (bundle["bytes"].clone(), sizes.len())
    );
    for word in ["planted_class", "planted_column", "a planted value", "planted-file"] {
        assert_eq!(holding(&place.path("tape"), word), [""; 0], "{word}");
    }
    std::fs::remove_dir_all(place.room()).unwrap();
    assert_eq!(place.json(&["bundle", "verify", "tape"])["ok"], true);

    // The namespace has no interface that is up, and an empty home directory.
    let mut wrapper = vec!["unshare", "--map-root-user", "--net", "env", "-i", "HOME=/nonexistent"];
    if !Command::new("unshare").args(&wrapper[1..3]).arg("true").status().is_ok_and(|it| it.success()) {
        not_run("a_bundle_is_restored_without_a_network_or_any_other_state", "a network namespace");
        wrapper.clear();
    }
    let arguments =
        ["rescue", "--bundle", "tape", "--key", "operator.key", "--source", "cmdb", "--to", "sqlite:back.db"];
    Ran::from(place.program_under(&wrapper).args(arguments).output().unwrap()).done();
    let dump = |file: &str| {
        let dumped = Command::new("sqlite3").arg(place.path(file)).arg(".dump").output().unwrap().stdout;
        let mut lines: Vec<String> = String::from_utf8(dumped).unwrap().lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert!(dump("cmdb.db").len() > 100);
    assert_eq!(dump("back.db"), dump("cmdb.db"));
}

#[test]
fn a_missing_or_damaged_volume_is_named() {
    let place = backed_up(1);
    let all = volumes(&place, "tape", &create(&place, "tape", &[]));
    for path in [&all[0], &all[1], all.last().unwrap()] {
        let (name, intact) = (path.file_name().unwrap().to_str().unwrap(), std::fs::read(path).unwrap());
        let faults: [(&dyn Fn(), &str); 4] = [
            (&|| std::fs::remove_file(path).unwrap(), "is missing"),
            (&|| flip(path, intact.len() / 2), "checksum does not match"),
            (&|| flip(path, 30), "header is invalid"),
            (&|| std::fs::write(path, &intact[..100]).unwrap(), "100 bytes instead of"),
        ];
        for (fault, problem) in faults {
            fault();
            assert_prints(&place.run(&["bundle", "verify", "tape"]).ended_with(26), &[name, problem]);
            assert_prints(&place.run(&["bundle", "import", "tape"]).ended_with(1), &[name, "nothing was imported"]);
            let rescued = rescue(&place, "tape", &["--to", "sqlite:back.db"]);
            assert_prints(&rescued, &[name]);
            assert_eq!(std::fs::remove_file(place.path("back.db")).is_ok(), rescued.code == Some(0), "{rescued:?}");
            std::fs::write(path, &intact).unwrap();
        }
    }
    // Tape software may rename files.
    std::fs::rename(&all[1], place.path("tape/FILE0002.srvol")).unwrap();
    place.run(&["bundle", "verify", "tape"]).done();
}

#[test]
fn an_incremental_bundle_holds_what_is_new_and_names_the_bases_that_it_needs() {
    let place = backed_up(1);
    let mut bundles = vec![create(&place, "week0", &[])];
    for week in 1..=2 {
        place.day(10 + week);
        place.run(&["backup", "cmdb"]).done();
        bundles.push(create(&place, &format!("week{week}"), &["--base", &format!("week{}", week - 1)]));
    }
    assert_eq!(bundles[2]["needs"], json!([bundles[0]["bundle"], bundles[1]["bundle"]]));
    assert!(bundles[2]["bytes"].as_u64() < bundles[0]["bytes"].as_u64());
    let first = bundles[0]["bundle"].as_str().unwrap();
    assert_prints(&place.run(&["bundle", "verify", "week2"]).ended_with(26), &[first, "is missing"]);
    assert_prints(&rescue(&place, "week2", &["--to", "sqlite:back.db"]).ended_with(1), &[first]);
    place.run(&["bundle", "verify", "week2", "--allow-missing-base"]).done();
    for path in [files_below(&place.path("week0")), files_below(&place.path("week1"))].concat() {
        std::fs::rename(&path, place.path("week2").join(path.file_name().unwrap())).unwrap();
    }
    assert_eq!(place.json(&["bundle", "verify", "week2"])["bundles"].as_array().unwrap().len(), 3);
    for selector in ["cmdb@latest", "cmdb@latest~2"] {
        assert_eq!(
            rescue(&place, "week2", &["--snapshot", selector, "--format", "jsonl"]).done().out,
            export(&place, selector)
        );
    }
}

#[test]
fn slow_a_bundle_leaves_out_other_chains_and_becomes_a_new_room() {
    let place = backed_up(2);
    place.run(&["backup", "cmdb", "--full"]).done();
    for day in [7, 8] {
        place.day(day);
        place.run(&["backup", "cmdb"]).done();
    }
    assert_eq!(create(&place, "all", &["cmdb", "--all-snapshots", "--plan"])["sources"][0]["snapshots"], 5);
    assert!(!place.path("all").exists());
    let (ids, expected) = (place.snapshots(), export(&place, "cmdb@latest~1"));
    assert_eq!(create(&place, "tape", &["cmdb@latest~1"])["sources"][0]["snapshots"], 2);
    assert_prints(&rescue(&place, "tape", &["--ls", "--read-data"]).done(), &["Not in the bundle: 2 snapshots"]);

    std::fs::remove_dir_all(place.room()).unwrap();
    assert_prints(&place.run(&["bundle", "import", "tape"]).ended_with(10), &["--key"]);
    let import = ["bundle", "import", "tape", "--key", "operator.key"];
    assert_prints(
        &place.run(&[&import[..], &["--jurisdiction", "US"]].concat()).ended_with(21),
        &["may not be stored in US"],
    );
    place.run(&[&import[..], &["--plan"]].concat()).done();
    assert!(!place.room().exists());
    assert_eq!(place.json(&import)["new_room"], true);
    assert_eq!((place.snapshots(), export(&place, "cmdb@latest")), (ids[2..4].to_vec(), expected));
    place.run(&["verify", "--read-data"]).done();
    place.run(&["source", "add", "cmdb", &place.url("cmdb.db")]).done();
    place.run(&["backup", "cmdb"]).done();
}

#[test]
fn an_imported_source_is_not_bundled_for_another_country() {
    let place = backed_up(1);
    create(&place, "tape", &[]);
    std::fs::remove_dir_all(place.room()).unwrap();
    place.run(&["bundle", "import", "tape", "--key", "operator.key"]).done();
    assert_prints(&place.run(&["drill", "run", "cmdb"]).ended_with(1), &["restore cmdb@latest"]);
    assert_prints(&place.run(&["bundle", "create", "--output", "again"]).ended_with(1), &["cmdb@latest"]);
    let abroad = place.run(&["bundle", "create", "cmdb@latest", "--output", "again", "--destination", "US"]);
    assert_prints(&abroad.ended_with(21), &["policy is unknown"]);
    assert_eq!(create(&place, "again", &["cmdb@latest"])["sources"][0]["countries"], json!(["DE"]));
}

#[test]
fn an_import_repairs_a_room_and_writes_only_what_it_lacks() {
    let place = backed_up(3);
    let (depot, import) = (place.room().join("depot"), ["bundle", "import", "tape"]);
    create(&place, "tape", &[]);
    let written = |report: Value| json!([report["sources"][0]["manifests"], report["sources"][0]["packs"]]);
    assert_eq!(written(place.json(&import)), json!([0, 0]));
    let (packs, manifests) = (files_below(&depot.join("packs")), files_below(&depot.join("manifests")));
    let intact = contents(&depot.join("packs"));
    flip(&packs[0], 200);
    flip(&manifests[0], 200);
    std::fs::remove_file(&packs[1]).and_then(|()| std::fs::remove_file(&manifests[2])).unwrap();
    assert_eq!(written(place.json(&import)), json!([2, 2]));
    assert_eq!(contents(&depot.join("packs")), intact);

    std::fs::remove_dir_all(&depot).unwrap();
    assert_eq!(written(place.json(&import)), json!([3, packs.len()]));
    place.run(&["backup", "cmdb"]).done();
    place.run(&["verify", "--read-data"]).done();

    place.run(&["bundle", "import", "tape", "--depot", "unpacked"]).done();
    place.run(&["rescue", "--depot", "unpacked", "--key", "operator.key", "--ls", "--read-data"]).done();
    let other = Place::empty();
    other.run(&["init"]).done();
    assert_prints(&other.run(&["bundle", "import", place.path("tape").to_str().unwrap()]).ended_with(12), &["--room"]);
}

#[test]
fn a_refused_or_failed_bundle_leaves_no_volume() {
    let place = backed_up(1);
    let refused = |options: &[&str], code, text| {
        assert_prints(&place.run(&[&["bundle", "create", "-o", "tape"], options].concat()).ended_with(code), &[text]);
        assert!(std::fs::read_dir(place.path("tape")).map_or(true, |mut files| files.next().is_none()));
    };
    refused(&["--destination", "us"], 21, "a bundle of cmdb in US");
    refused(&["--destination", "DE", "--reader-site", "US", "--plan"], 21, "a bundle of cmdb in US");
    refused(&["--destination", "atlantis"], 2, "neither a site nor a country");
    refused(&["--volume-size", "100"], 2, "the minimum");
    refused(&["--base", "nothing"], 1, "leave it out");
    refused(&["other"], 1, "no snapshot other");
    refused(&["cmdb@latest", "--all-snapshots"], 2, "names of sources");
    let pack = files_below(&place.room().join("depot/packs"))
        .into_iter()
        .max_by_key(|it| it.metadata().unwrap().len())
        .unwrap();
    flip(&pack, 20_000);
    refused(&["--volume-size", "16KiB"], 1, "is damaged");
    std::fs::remove_file(pack).unwrap();
    refused(&["--plan"], 1, "is missing");
}

#[test]
fn slow_the_job_scripts_keep_the_base_until_a_job_has_succeeded() {
    let place = backed_up(1);
    let run = |script: &str, arguments: &[&str]| {
        let mut command = Command::new(format!("{}/../deploy/offline/{script}", env!("CARGO_MANIFEST_DIR")));
        command.env("STRONGROOM", env!("CARGO_BIN_EXE_strongroom")).env("STRONGROOM_ROOM", place.room());
        Ran::from(command.arg(place.path("offline")).args(arguments).output().unwrap())
    };
    let collect = |tape: &str| {
        std::fs::create_dir_all(place.path(tape)).unwrap();
        for path in files_below(&place.path("offline/collect")) {
            std::fs::copy(&path, place.path(tape).join(path.file_name().unwrap())).unwrap();
        }
    };
    let needs =
        || place.json(&["bundle", "verify", "offline/collect", "--allow-missing-base"])["bundles"][0]["needs"].clone();
    run("pre-job.sh", &["incremental"]).done();
    assert_eq!(needs(), json!([]));
    collect("tape");
    run("post-job.sh", &[]).done();
    for day in [5, 6] {
        // The job fails on the first day: nothing is collected, and the post-job script does not run.
        place.day(day);
        place.run(&["backup", "cmdb"]).done();
        run("pre-job.sh", &["incremental", "cmdb"]).done();
        assert_eq!(needs().as_array().unwrap().len(), 1);
    }
    collect("tape");
    run("post-job.sh", &[]).done();
    assert_eq!(rescue(&place, "tape", &["--format", "jsonl"]).done().out, export(&place, "cmdb@latest"));
    run("post-job.sh", &[]).ended_with(1);
    run("pre-job.sh", &["full"]).done();
    assert_eq!(needs(), json!([]));
    run("pre-job.sh", &["full", "--destination", "US"]).ended_with(21);
    assert_eq!(files_below(&place.path("offline/collect")), [] as [PathBuf; 0]);
}

#[test]
fn the_golden_bundles_of_format_1_are_read() {
    let (place, golden) = (Place::empty(), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/bundle-1"));
    let key = format!("{golden}/test.key");
    assert_eq!(place.json(&["bundle", "verify", golden])["bundles"].as_array().unwrap().len(), 2);
    place.run(&["rescue", "--bundle", golden, "--key", &key, "--to", "sqlite:back.db"]).done();
    let names = rusqlite::Connection::open(place.path("back.db")).unwrap();
    let names: String = names.query_row("SELECT group_concat(name) FROM ci", [], |row| row.get(0)).unwrap();
    assert_eq!(names, "edge-1,core-1");
    place.run(&["bundle", "import", golden, "--key", &key]).done();
    assert_eq!(place.snapshots().len(), 2);
}
