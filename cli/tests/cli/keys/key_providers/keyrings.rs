//! Signed keyrings: modifications, interrupted changes, and the upgrade of a released room.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use strongroom_testkit::not_run::not_run;

use super::{Host, words};
use crate::harness::{Place, Ran, contents, files_below};
use crate::sweeps::system_calls::{Fault, Sweep, can_trace};

const FAULTS: [Fault; 2] = [
    ("killed", "fsync,fdatasync,rename,renameat,renameat2", "signal=SIGKILL"),
    ("failed sync", "fsync,fdatasync", "error=EIO"),
];

fn keyring(place: &Place) -> Value {
    serde_json::from_slice(&std::fs::read(place.find("depot/keys", ".keyring")).unwrap()).unwrap()
}

#[test]
fn a_wrap_or_a_signer_that_was_added_to_a_signed_keyring_is_detected() {
    let (host, other) = (Host::new(&[]), Host::new(&[]));
    host.back_up_in("");
    other.back_up_in("");
    host.run("key rotate").done();
    let (signed, foreign) = (keyring(&host.place), keyring(&other.place));
    let store =
        |keyring: &Value| std::fs::write(host.place.find("depot/keys", ".keyring"), keyring.to_string()).unwrap();
    let with_added = |list: &str| {
        let mut modified = signed.clone();
        modified.pointer_mut(list).unwrap().as_array_mut().unwrap().push(foreign.pointer(list).unwrap()[0].clone());
        modified
    };
    let list = "rescue --depot room/depot --key room/keys/room.key --ls";
    assert_eq!(host.run(list).done().err, "");

    store(&with_added("/sources/0/signing_keys"));
    let warned = host.run(list).done().err;
    assert!(warned.contains("was added to source") && warned.contains("without a key"), "{warned}");

    let mut unsigned = signed.clone();
    unsigned.as_object_mut().unwrap().remove("signed");
    unsigned.as_object_mut().unwrap().remove("succession");
    unsigned["version"] = 1.into();
    for (modified, how) in
        [(unsigned, "signature was removed"), (with_added("/epochs/0/private_key"), "a key was added")]
    {
        store(&modified);
        host.fails(list, 26, &["SR0112", how]);
        for line in [&format!("{list} --trust-keyring"), "ls latest"] {
            assert!(host.run(line).done().err.contains("SR0112"), "{line}");
        }
    }
    // The next change starts from the published keyring, and so does not sign the foreign wrap.
    host.run("key rotate").done();
    assert_eq!((host.keys().len(), host.run(list).done().err.as_str()), (1, ""));
}

/// Strikes a key command at its system calls. The room must stay usable, and a repetition must leave only these keys valid.
fn sweep(host: &Host, line: &str, valid: &[&str]) {
    let judge = |place: &Place, point: &str| {
        let run = |line: &str| place.run(&words(line));
        let succeeds = |line: &str| {
            let ran = run(line);
            assert_eq!(ran.code, Some(0), "{point}: {line}: {ran:#?}");
        };
        succeeds("export latest --format jsonl");
        // The remaining key also reads a snapshot that is taken before a revocation is repeated.
        if let [remaining] = valid {
            place.change("cmdb.db", "INSERT INTO ci VALUES (2, 'meanwhile')");
            succeeds("backup cmdb");
            succeeds(&format!("rescue --depot room/depot --key {remaining} --ls --read-data"));
        }
        // A revocation that was complete has no key left to revoke.
        let repeated = run(line);
        assert!(repeated.code == Some(0) || repeated.err.contains("has no single key"), "{point}: {repeated:#?}");
        let listed = place.json(&["key", "ls"]);
        assert_eq!(listed[0]["keys"].as_array().unwrap().len(), valid.len(), "{point}");
        assert_eq!(keyring(place)["signed"]["revision"], listed[0]["revision"], "{point}");
        assert_eq!(listed[0]["epoch"], if valid.len() == 1 { 2 } else { 1 }, "{point}");
        assert_eq!(listed[0]["pending_agents"], Value::Array(Vec::new()), "{point}");
        succeeds("backup cmdb");
        for key in valid {
            succeeds(&format!("rescue --depot room/depot --key {key} --ls --read-data"));
        }
        succeeds("verify --read-data");
    };
    let arguments = |_: &Place| words(line).into_iter().map(str::to_owned).collect();
    let outcomes = Sweep { name: line, faults: &FAULTS, most: usize::MAX }.run(&host.place, arguments, judge);
    assert!(outcomes.of("killed") > 2);
}

#[test]
fn slow_sweep_of_an_interrupted_rotation() {
    if !can_trace() {
        return not_run("sweep_of_an_interrupted_rotation", "strace, and the right to use it");
    }
    let host = Host::new(&[]);
    host.back_up_in("");
    sweep(&host, "key rotate new.key --create", &["room/keys/room.key", "new.key"]);
}

#[test]
fn slow_sweep_of_an_interrupted_revocation() {
    if !can_trace() {
        return not_run("sweep_of_an_interrupted_revocation", "strace, and the right to use it");
    }
    let host = Host::new(&[]);
    host.back_up_in("");
    host.run("key add new.key --create --jurisdiction DE").done();
    host.fails("key revoke room/keys/room.key --yes", 20, &["SR0113", "were not tried"]);
    sweep(&host, "key revoke room/keys/room.key --prove new.key --yes", &["new.key"]);
}

#[test]
fn slow_a_released_room_is_upgraded_by_its_first_key_command() {
    let releases = files_below(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases"));
    let rooms: Vec<_> =
        releases.iter().filter(|it| it.ends_with("room.tar.zst") || it.ends_with("room-up.tar.zst")).collect();
    assert!(!rooms.is_empty());
    for archive in rooms {
        let host = Host::new(&[("STRONGROOM_PASSPHRASE", "golden"), ("NO_FAKE_STAT", "1")]);
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--zstd", "--no-same-owner", "--file"]).arg(archive).current_dir(host.place.path(""));
        Ran::from(tar.output().unwrap()).done();
        let record = std::fs::read(archive.with_extension("").with_extension("json")).unwrap();
        let record: Value = serde_json::from_slice(&record).unwrap();
        host.place.set_clocks_to(record["created"].as_i64().unwrap() + 60);
        let (oldest, packs) = (record["snapshots"][0]["snapshot"].as_str().unwrap(), || {
            let mut files = contents(&host.place.room());
            files.retain(|path, _| path.extension().is_some_and(|it| it == "pack"));
            files
        });
        let (expected, before) = (host.run(&format!("export {oldest} --format jsonl")).done().out, packs());

        let old = host.json("key ls").as_array().unwrap()[0].clone();
        assert_eq!((&old["revision"], &host.json("key rotate new.key --create")["revision"]), (&0.into(), &1.into()));
        assert_eq!(host.json(&format!("key revoke {} --yes", old["keys"][0]["key"].as_str().unwrap()))["epoch"], 2);
        assert_eq!(packs(), before);
        host.run("backup cmdb").done();
        host.run("rescue --depot room --key room/keys/room.key --ls").ended_with(12);
        let rescued = host.run(&format!("rescue --depot room --key new.key --snapshot {oldest} --format jsonl")).done();
        assert!(rescued.out == expected && !rescued.err.contains("warning"), "{}", rescued.err);
    }
}
