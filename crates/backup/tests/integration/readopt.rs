//! A host that lost what it remembers of a source, or was put back from an old copy, and goes on from the depot.

use serde_json::Value;
use strongroom_backup::capture::backup::{Readoption, Remembered};
use strongroom_backup::capture::checkpoint::{Checkpoint, CheckpointStore};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{SnapshotView, compare};
use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::HostKey;
use strongroom_platform::rng::SystemEntropy;
use strongroom_testkit::copy_dir::copy_dir;

use strongroom_testkit::engine::depot::Opened;
use strongroom_testkit::engine::host::Host;
use strongroom_testkit::engine::table::{Table, Tables};

fn table(rows: u32) -> Table {
    let row = |id: u32| vec![Some(id.to_string()), Some(format!("name {id}")), None, Some((id % 9).to_string())];
    Table { rows: (0..rows).map(row).collect(), ..Table::keyed() }
}

fn rename(source: &Tables, id: usize, name: &str) {
    source.edit("public.device", |table| table.rows[id][1] = Some(name.to_owned()));
}

fn store(host: &Host) -> CheckpointStore {
    CheckpointStore::new(host.disk(), "state", HostKey::new(CipherSuite::Blake3, [9; 32]), SourceId([1; 16])).unwrap()
}

/// The checkpoint without its chain's age and weight, which a readopted one counts from the next backup.
fn ledger(host: &Host) -> Value {
    serde_json::to_value(Checkpoint { chain: None, ..store(host).load().unwrap().unwrap() }).unwrap()
}

/// Writes the ledger anew, as a custodian does who has the keys.
fn readopt(host: &Host) {
    let opened = Opened::new(&host.depot, &host.epoch);
    let newest = *host.depot.manifests.lock().unwrap().keys().last().unwrap();
    let body = host.body(newest);
    let view = SnapshotView::new(&opened, &host.ids, &body).unwrap();
    let mut readoption = Readoption::of(&host.verified(newest), &view).unwrap();
    for earlier in (1..newest).rev() {
        if readoption.lacks_any_of(host.verified(earlier).head()) {
            let body = host.body(earlier);
            readoption.recall(&SnapshotView::new(&opened, &host.ids, &body).unwrap()).unwrap();
        }
    }
    readoption.write(&store(host), &SystemEntropy).unwrap();
}

fn lose_state(host: &Host) {
    std::fs::remove_dir_all(host.dir.path().join("state")).unwrap();
}

#[test]
fn a_readopted_ledger_says_what_the_lost_one_said() {
    let (host, source) = (Host::new(), Tables::with("public.device", table(3000)));
    source.tables.lock().unwrap().insert("public.site".into(), table(40));
    source.tables.lock().unwrap().insert("public.empty".into(), Table::keyless());
    host.backup_and_check(&source);
    source.tables.lock().unwrap().remove("public.site");
    rename(&source, 17, "another");
    host.backup_and_check(&source);
    host.backup_and_check(&source);
    let before = ledger(&host);
    assert_eq!(before["gone"], serde_json::json!(["public.site"]));
    lose_state(&host);
    assert!(matches!(Remembered::read(&store(&host), &host.depot).unwrap(), Remembered::Nothing));
    readopt(&host);
    assert_eq!(ledger(&host), before);
    // The cache was not lost: it describes the very snapshot, and is used.
    rename(&source, 18, "another");
    assert!(host.backup_and_check(&source).classes[0].1.incremental);
}

#[test]
fn a_host_put_back_by_two_snapshots_goes_on_with_one_full_store() {
    let (host, source) = (Host::new(), Tables::with("public.device", table(3000)));
    source.tables.lock().unwrap().insert("public.site".into(), table(40));
    let first = host.backup_and_check(&source);
    let kept = host.dir.path().join("kept");
    for folder in ["state", "cache"] {
        copy_dir(&host.dir.path().join(folder), &kept.join(folder));
    }
    source.tables.lock().unwrap().remove("public.site");
    for name in ["second", "third"] {
        rename(&source, 17, name);
        host.backup_and_check(&source);
    }
    for folder in ["state", "cache"] {
        std::fs::remove_dir_all(host.dir.path().join(folder)).unwrap();
        copy_dir(&kept.join(folder), &host.dir.path().join(folder));
    }
    assert_eq!(host.backup(&source).unwrap_err().code(), Code::LedgerBehind);
    let remembered = Remembered::read(&store(&host), &host.depot).unwrap();
    assert!(matches!(remembered, Remembered::Snapshot { sequence: 1, .. }), "{remembered:?}");
    readopt(&host);

    rename(&source, 17, "fourth");
    source.tables.lock().unwrap().insert("public.site".into(), table(41));
    let fourth = host.backup_and_check(&source);
    assert_eq!((fourth.sequence, fourth.classes[0].1.incremental), (4, false));
    let ids = |outcome: &strongroom_backup::capture::backup::BackupOutcome| -> Vec<_> {
        outcome.classes.iter().map(|(name, class)| (name.clone(), class.class)).collect()
    };
    assert_eq!(ids(&fourth), ids(&first), "also a class that was gone and comes back keeps its id");
    rename(&source, 18, "fifth");
    let fifth = host.backup_and_check(&source);
    assert!(fifth.classes[0].1.incremental);

    // Across the readoption, snapshots are compared record by record.
    let (opened, before, after) = (Opened::new(&host.depot, &host.epoch), host.body(1), host.body(5));
    let before = SnapshotView::new(&opened, &host.ids, &before).unwrap();
    let after = SnapshotView::new(&opened, &host.ids, &after).unwrap();
    let found = compare(&before, &after, None, &Progress::default(), None).unwrap();
    let counts: Vec<_> = found.iter().map(|class| (class.class.as_str(), class.added, class.changed)).collect();
    assert_eq!(counts, [("public.device", 0, 2), ("public.site", 1, 0)]);
}

#[test]
fn a_ledger_that_does_not_open_is_told_as_such_and_replaced() {
    let (host, source) = (Host::new(), Tables::with("public.device", table(100)));
    host.backup_and_check(&source);
    let before = ledger(&host);
    for name in ["ledger", "ledger-pending"] {
        std::fs::write(host.dir.path().join("state").join(name), b"torn").unwrap();
        assert!(matches!(Remembered::read(&store(&host), &host.depot).unwrap(), Remembered::Unreadable(_)), "{name}");
        assert_eq!(host.backup(&source).unwrap_err().code(), Code::LedgerBehind, "{name}");
        readopt(&host);
        assert_eq!(ledger(&host), before, "{name}");
    }
    host.backup_and_check(&source);
}

#[test]
fn another_id_key_is_refused() {
    let (host, source) = (Host::new(), Tables::with("public.device", table(100)));
    host.backup_and_check(&source);
    let (opened, body) = (Opened::new(&host.depot, &host.epoch), host.body(1));
    let other = IdFunctions::new(CipherSuite::Blake3, &IdKey::from_bytes([8; 32]));
    assert!(SnapshotView::new(&opened, &other, &body).is_err());
}
