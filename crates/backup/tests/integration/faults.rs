//! What goes wrong around a capture, and what must not: a restore never yields anything but what the source held.

use strongroom_backup::capture::backup::BackupOutcome;
use strongroom_connector::source::Finding;
use strongroom_core::error::Code;
use strongroom_testkit::copy_dir::copy_dir;

use strongroom_testkit::engine::host::Host;
use strongroom_testkit::engine::table::{Table, Tables};

fn source() -> Tables {
    let mut table = Table::keyed();
    table.rows = (0..4000_u32)
        .map(|id| vec![Some(id.to_string()), Some(format!("name {id}")), None, Some((id % 9).to_string())])
        .collect();
    Tables::with("public.device", table)
}

fn touch(source: &Tables, day: u32) {
    source.edit("public.device", |table| {
        for at in (day as usize..4000).step_by(101) {
            table.rows[at][1] = Some(format!("name {at} of day {day}"));
        }
    });
}

#[test]
fn a_lost_cache_costs_one_full_store() {
    let (host, source) = (Host::new(), source());
    let first = host.backup_and_check(&source);
    std::fs::remove_dir_all(host.cache()).unwrap();
    touch(&source, 1);
    let second = host.backup_and_check(&source);
    assert!(!second.classes[0].1.incremental);
    assert_eq!(second.classes[0].1.class, first.classes[0].1.class, "the class keeps its id and its tree line");
    touch(&source, 2);
    assert!(host.backup_and_check(&source).classes[0].1.incremental);
}

#[test]
fn a_cache_that_is_rolled_back_is_not_used() {
    let (host, source) = (Host::new(), source());
    host.backup_and_check(&source);
    let kept = host.dir.path().join("kept");
    copy_dir(&host.cache(), &kept);
    touch(&source, 1);
    host.backup_and_check(&source);
    std::fs::remove_dir_all(host.cache()).unwrap();
    copy_dir(&kept, &host.cache());
    touch(&source, 2);
    assert!(!host.backup_and_check(&source).classes[0].1.incremental);
}

#[test]
fn a_cache_that_is_ahead_is_not_used() {
    let (host, source) = (Host::new(), source());
    host.backup_and_check(&source);
    let kept = host.dir.path().join("kept");
    copy_dir(&host.dir.path().join("state"), &kept);
    touch(&source, 1);
    host.backup_and_check(&source);
    // The depot and the ledger go back, the cache does not.
    host.depot.manifests.lock().unwrap().remove(&2);
    std::fs::remove_dir_all(host.dir.path().join("state")).unwrap();
    copy_dir(&kept, &host.dir.path().join("state"));
    assert!(!host.backup_and_check(&source).classes[0].1.incremental);
}

/// Also not for a class that is away while the cache begins anew. Its one row is long enough for a change to be a
/// delta.
#[test]
fn a_cache_that_came_to_the_same_records_by_a_way_that_is_lost_is_not_used() {
    let (host, source) = (Host::new(), source());
    let mut site = Table::keyed();
    site.rows = vec![vec![Some("1".into()), None, Some("n".repeat(900)), None]];
    source.tables.lock().unwrap().insert("public.site".into(), site);
    let take = |name: &str| {
        source.edit("public.device", |table| table.rows[17][1] = Some(name.to_owned()));
        if source.tables.lock().unwrap().contains_key("public.site") {
            source.edit("public.site", |table| table.rows[0][1] = Some(name.to_owned()));
        }
        host.backup_and_check(&source);
    };
    take("first");
    take("second");
    let kept = host.dir.path().join("kept");
    copy_dir(&host.dir.path().join("state"), &kept);
    let depot = (host.depot.packs.lock().unwrap().clone(), host.depot.manifests.lock().unwrap().clone());
    for name in ["third", "fourth", "fifth", "second"] {
        take(name);
    }
    // Depot and ledger go back to a snapshot of the same records. What the cache names as bases went with the rest.
    (*host.depot.packs.lock().unwrap(), *host.depot.manifests.lock().unwrap()) = depot;
    std::fs::remove_dir_all(host.dir.path().join("state")).unwrap();
    copy_dir(&kept, &host.dir.path().join("state"));
    let site = source.tables.lock().unwrap().remove("public.site").unwrap();
    take("sixth");
    source.tables.lock().unwrap().insert("public.site".into(), site);
    for name in ["second", "fifth", "seventh", "eighth", "ninth"] {
        take(name);
    }
}

#[test]
fn an_image_that_is_lost_or_damaged_makes_the_class_whole_again() {
    for damage in [true, false] {
        let (host, source) = (Host::new(), source());
        host.backup_and_check(&source);
        for entry in std::fs::read_dir(host.cache().join("image")).unwrap() {
            let path = entry.unwrap().path();
            if damage {
                let mut bytes = std::fs::read(&path).unwrap();
                let middle = bytes.len() / 2;
                bytes[middle] ^= 0x40;
                std::fs::write(&path, bytes).unwrap();
            } else {
                std::fs::remove_file(&path).unwrap();
            }
        }
        touch(&source, 1);
        host.backup_and_check(&source);
        touch(&source, 2);
        host.backup_and_check(&source);
    }
}

#[test]
fn a_class_that_the_cache_can_not_take_in_is_stored_whole_next_time_and_no_other() {
    let (host, source) = (Host::new(), source());
    let same = source.tables.lock().unwrap()["public.device"].clone();
    source.tables.lock().unwrap().insert("public.site".into(), same);
    let first = host.backup_and_check(&source);
    let next = host.cache().join(format!("trees/{}.next", first.classes[0].1.class));
    let incremental =
        |outcome: &BackupOutcome| outcome.classes.iter().map(|(_, class)| class.incremental).collect::<Vec<_>>();
    // Nothing can be written where a folder stands.
    std::fs::create_dir(&next).unwrap();
    touch(&source, 1);
    let second = host.backup_and_check(&source);
    let told = second.findings.iter().find(|finding| finding.subject == "cache").unwrap();
    assert!(told.message.contains("public.device,"), "{}", told.message);
    std::fs::remove_dir(&next).unwrap();
    touch(&source, 2);
    let third = host.backup_and_check(&source);
    touch(&source, 3);
    let fourth = host.backup_and_check(&source);
    assert_eq!([&second, &third, &fourth].map(incremental), [[true, true], [false, true], [true, true]]);
}

#[test]
fn a_depot_that_was_put_back_gets_a_whole_snapshot() {
    let (host, source) = (Host::new(), source());
    host.backup_and_check(&source);
    let depot = (host.depot.packs.lock().unwrap().clone(), host.depot.manifests.lock().unwrap().clone());
    touch(&source, 1);
    host.backup_and_check(&source);
    (*host.depot.packs.lock().unwrap(), *host.depot.manifests.lock().unwrap()) = depot;
    for incremental in [false, true] {
        touch(&source, 2);
        let outcome = host.backup_and_check(&source);
        assert_eq!(outcome.classes[0].1.incremental, incremental);
        let is_told = |finding: &Finding| finding.message.contains("everything is stored again");
        assert_eq!(outcome.findings.iter().any(is_told), !incremental);
    }
}

#[test]
fn a_cache_that_can_not_be_read_is_begun_anew() {
    let (host, source) = (Host::new(), source());
    host.backup_and_check(&source);
    let path = host.cache().join("places/db");
    for part in 0..16 {
        let mut bytes = std::fs::read(&path).unwrap();
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        let from = used * part / 16;
        bytes[from..from + used / 16].iter_mut().for_each(|byte| *byte ^= 0xa5);
        std::fs::write(&path, bytes).unwrap();
        touch(&source, part as u32);
        host.backup_and_check(&source);
    }
}

#[test]
fn keys_that_nothing_needs_any_more_do_not_stay_in_the_cache() {
    let (host, source) = (Host::new(), source());
    let cache = host.cache();
    let strays = ["trees/00000000000000000000000000000007.next", "staged", "index/db"].map(|name| cache.join(name));
    for known in [false, true] {
        for stray in &strays {
            std::fs::create_dir_all(stray.parent().unwrap()).unwrap();
            std::fs::write(stray, "a key").unwrap();
        }
        assert_eq!(host.backup_and_check(&source).classes[0].1.incremental, known);
        assert!(strays.iter().all(|stray| !stray.exists()));
    }
}

#[test]
fn a_commit_whose_answer_is_lost_is_adopted() {
    let (host, source) = (Host::new(), source());
    host.backup_and_check(&source);
    touch(&source, 1);
    *host.depot.lose_acknowledgement.lock().unwrap() = true;
    assert_eq!(host.backup(&source).unwrap_err().code(), Code::VolumeFailed);
    *host.depot.lose_acknowledgement.lock().unwrap() = false;
    touch(&source, 2);
    let third = host.backup_and_check(&source);
    assert_eq!(third.sequence, 3);
}

#[test]
fn a_connection_lost_while_reading_commits_nothing() {
    let (host, source) = (Host::new(), source());
    host.backup_and_check(&source);
    touch(&source, 1);
    let broken = Tables { fail_after: Some(700), ..source.clone() };
    assert_eq!(host.backup(&broken).unwrap_err().code(), Code::SourceLost);
    assert_eq!(host.depot.manifests.lock().unwrap().len(), 1);
    let next = host.backup_and_check(&source);
    assert!(next.classes[0].1.incremental);
    assert_eq!(next.sequence, 2);
}

#[test]
fn rows_that_do_not_arrive_make_the_snapshot_incomplete() {
    let (host, source) = (Host::new(), source());
    let thinned = Tables { hide_rows: 1, ..source };
    let outcome = host.backup(&thinned).unwrap();
    assert!(!outcome.complete);
    assert!(outcome.findings.iter().any(|finding| finding.subject == "public.device"));
}

#[test]
fn two_rows_under_one_key_are_refused() {
    let (host, source) = (Host::new(), source());
    source.edit("public.device", |table| table.rows.push(table.rows[9].clone()));
    assert!(host.backup(&source).is_err());
    assert!(host.depot.manifests.lock().unwrap().is_empty());
}

#[test]
fn a_depot_that_is_full_ends_the_backup_and_commits_nothing() {
    let (host, source) = (Host::new(), source());
    source.edit("public.device", |table| {
        table.rows = (0..60_000_u64)
            .map(|id| {
                let noise = (0..6).map(|n| format!("{:016x}", (id * 6 + n).wrapping_mul(0x9e37_79b9_7f4a_7c15)));
                vec![Some(id.to_string()), Some(noise.collect()), None, None]
            })
            .collect();
    });
    *host.depot.room.lock().unwrap() = Some(100_000);
    assert_eq!(host.backup(&source).unwrap_err().code(), Code::NoSpace);
    assert!(host.depot.manifests.lock().unwrap().is_empty());
    *host.depot.room.lock().unwrap() = None;
    host.backup_and_check(&source);
}

#[test]
fn a_ledger_that_was_rolled_back_is_refused_before_anything_is_read() {
    let (host, source) = (Host::new(), source());
    host.backup_and_check(&source);
    let kept = host.dir.path().join("kept");
    copy_dir(&host.dir.path().join("state"), &kept);
    touch(&source, 1);
    host.backup_and_check(&source);
    std::fs::remove_dir_all(host.dir.path().join("state")).unwrap();
    copy_dir(&kept, &host.dir.path().join("state"));
    let packs = host.depot.packs.lock().unwrap().len();
    assert_eq!(host.backup(&source).unwrap_err().code(), Code::LedgerBehind);
    assert_eq!(host.depot.packs.lock().unwrap().len(), packs);
}

#[test]
fn a_class_that_was_empty_gets_leaves_of_a_fit_size_once_it_has_records() {
    let (host, source) = (Host::new(), Tables::with("public.device", Table::keyed()));
    host.backup_and_check(&source);
    source.edit("public.device", |table| {
        table.rows = (0..500).map(|id| vec![Some(id.to_string()), Some("x".repeat(900)), None, None]).collect();
    });
    let outcome = host.backup_and_check(&source);
    assert!(outcome.classes[0].1.params.leaf_records_target < 100);
}

#[test]
fn many_equal_rows_without_a_key_cost_no_more_than_others() {
    let host = Host::new();
    let mut table = Table::keyless();
    table.rows = vec![vec![Some("7".into()), Some("same".into()), None, None]; 60_000];
    let source = Tables::with("public.device", table);
    host.backup_and_check(&source);
    source.edit("public.device", |table| table.rows.truncate(59_000));
    let outcome = host.backup_and_check(&source);
    assert_eq!((outcome.classes[0].1.tally.removed, outcome.classes[0].1.tally.added), (1000, 0));
}
