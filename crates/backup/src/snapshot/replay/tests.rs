//! Replays are compared with snapshots that were built from a model's rows.

mod fixture;
mod model;
mod points;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use fixture::{Intervals, Row, Snapshot, State, change, logged, mark, parts, schema, transaction};
use model::{Model, start};
use strongroom_core::manifest::JournalCheck;
use strongroom_journal::TransactionId::Xid;
use strongroom_journal::{Coverage, Entry, Gap, Operation};
use strongroom_platform::disk::{Disk as _, SimDisk};
use strongroom_platform::rng::SimEntropy;

use super::overlay::Layered;
use super::*;
use crate::snapshot::spill::{SpillArea, SpillMemory};
use crate::snapshot::view::SnapshotView;

fn area_on(disk: Arc<SimDisk>, buffer_bytes: usize) -> Arc<SpillArea> {
    let area = SpillArea::new(disk, "spool", &SimEntropy::from_seed(1)).unwrap();
    Arc::new(area.with_memory(SpillMemory { buffer_bytes, kept_bytes: 0 }))
}

/// An area that spills after a few edits.
fn area() -> Arc<SpillArea> {
    area_on(Arc::new(SimDisk::from_seed(1)), 8 << 10)
}

fn history(entries: &[Entry]) -> Intervals {
    Intervals(vec![(0, "1:1:", entries.to_vec(), None)])
}

fn replayed(base: &Snapshot, entries: &[Entry], target: Target, area: &Arc<SpillArea>) -> Replayed {
    replay(&base.view(), parts(entries), &locate(&history(entries), target).unwrap(), area).unwrap()
}

fn checked(base: &Snapshot, entries: &[Entry], mut new: Snapshot, xids: &str) -> JournalCheck {
    new.body.source_position.insert("snapshot".to_owned(), xids.to_owned());
    check_interval(&base.view(), &new.body, &|| parts(entries), &area())
}

fn row(id: &str, parent: &str) -> Row {
    [Some(id.to_owned()), Some(parent.to_owned()), None]
}

fn insert(class: &str, id: &str, parent: &str) -> Entry {
    change(class, Operation::Insert { row: logged(&row(id, parent)) })
}

fn delete(class: &str, id: &str) -> Entry {
    change(class, Operation::Delete { old: logged(&[Some(id.to_owned())]) })
}

/// An interval with one transaction for each change, with ids from 1.
fn interval(changes: Vec<Entry>) -> Vec<Entry> {
    let transactions = (1..).zip(changes).flat_map(|(xid, change)| transaction(xid, 1, vec![change]));
    std::iter::once(start()).chain(transactions).chain(mark(1, None)).collect()
}

fn docs(ids: &[&str]) -> Snapshot {
    Snapshot::new(&[("doc", ids.iter().map(|id| row(id, "")).collect())].into(), 8)
}

fn assert_rows(base: &Snapshot, replayed: &Replayed, state: &State, seed: u64) {
    let store = Layered { overlay: &replayed.overlay, base };
    for class in SnapshotView::new(&store, &base.ids, &replayed.body).unwrap().classes() {
        let (mut found, mut expected) =
            (Vec::new(), state[class.name()].iter().map(|it| logged(it)).collect::<Vec<_>>());
        class.scan(|record| class.row(record).map(Some), |row| found.push(row.as_bytes().to_vec())).unwrap();
        found.sort();
        expected.sort();
        assert!(found.iter().eq(&expected), "seed {seed}: the rows of {} differ", class.name());
    }
    assert_eq!(replayed.body.classes, Snapshot::new(state, 8).body.classes, "seed {seed}");
}

#[test]
fn random_histories_give_the_rows_and_roots_of_the_model() {
    for seed in 0..40 {
        let mut model = Model::new(seed);
        let (base, mut entries, mut states) = (Snapshot::new(&model.state, 8), vec![start()], Vec::new());
        for xid in 1..=40 {
            if model.below(10) == 0 {
                // The agent was restarted while it read this transaction.
                entries.extend([Entry::Begin(Xid(xid)), change("doc", Operation::Truncate)]);
            }
            entries.extend(transaction(xid, 1, (0..model.below(12)).flat_map(|_| model.statement()).collect()));
            entries.extend(mark(1, None).into_iter().filter(|_| xid % 5 == 0));
            states.extend([2, 13, 39].contains(&xid).then(|| (xid + 1, model.state.clone())));
        }
        let memory = area_on(Arc::new(SimDisk::from_seed(1)), if seed % 4 == 0 { 1 << 20 } else { 8 << 10 });
        for (next, state) in &states {
            assert_rows(&base, &replayed(&base, &entries, Target::Before(Xid(*next)), &memory), state, seed);
        }
        let (next, state) = &states[model.below(3)];
        let new = Snapshot::new(state, if seed % 2 == 0 { 8 } else { 11 });
        assert_eq!(checked(&base, &entries, new, &format!("1:{next}:")), JournalCheck::Passed, "seed {seed}");
    }
}

#[test]
fn a_change_reads_only_the_leaves_near_it() {
    let state: State = [("doc", (0..4000).map(|id| row(&id.to_string(), "")).collect())].into();
    let base = Snapshot::new(&state, 8);
    replayed(&base, &interval(vec![delete("doc", "2000")]), Target::Latest, &area());
    assert!(base.leaves_read.load(Ordering::Relaxed) < 15, "{:?} of about 500", base.leaves_read);
}

#[test]
fn scratch_files_are_encrypted_and_removed() {
    let (disk, secret) = (Arc::new(SimDisk::from_seed(1)), "confidential");
    let entries = interval(vec![insert("doc", secret, &secret.repeat(200))]);
    let result = replayed(&docs(&[]), &entries, Target::Latest, &area_on(Arc::clone(&disk), 1));
    let files = disk.file_names("spool").unwrap();
    let bytes: Vec<u8> = files.iter().flat_map(|name| disk.read(&format!("spool/{name}"), 1 << 20).unwrap()).collect();
    assert!(bytes.len() > 2000 && !String::from_utf8_lossy(&bytes).contains(secret));
    drop(result);
    assert!(disk.file_names("spool").unwrap().is_empty());
}

#[test]
fn sequences_come_from_the_first_sample_after_the_point() {
    let samples = (1..).zip([None, Some("two"), None, Some("four")]);
    let entries: Vec<_> =
        samples.flat_map(|(xid, it)| [transaction(xid, 1, Vec::new()), mark(1, it)].concat()).collect();
    let base = docs(&[]);
    for (xid, expected) in (1..).zip(["base", "two", "two", "four"]) {
        let Replayed { body, overlay, .. } = replayed(&base, &entries, Target::After(Xid(xid)), &area());
        let store = Layered { overlay: &overlay, base: &base };
        let blobs = SnapshotView::new(&store, &base.ids, &body).unwrap().native_blobs().unwrap();
        assert_eq!(blobs[0].content, expected.as_bytes());
    }
}

#[test]
fn a_data_migration_changes_the_application_version() {
    let mut profile =
        crate::snapshot::profile::known_profiles().iter().find(|it| it.name == "netbox").unwrap().parse().unwrap();
    let table = profile.versions.as_mut().unwrap();
    (table.class, table.name, table.version) = ("doc".into(), "parent".into(), "id".into());
    let mut base = docs(&[]);
    base.add_blob("profile", serde_json::to_vec(&profile).unwrap());
    let result = replayed(&base, &interval(vec![insert("doc", "7", "dcim")]), Target::Latest, &area());
    assert_eq!(result.body.application_versions["dcim"], "7");
}

#[test]
fn a_check_passes_only_if_the_visible_transactions_explain_the_snapshot() {
    let check = |entries: &[Entry], ids: &[&str], xids: &str| checked(&docs(&["a"]), entries, docs(ids), xids);
    let mut entries = interval(vec![insert("doc", "b", ""), insert("doc", "c", ""), delete("doc", "a")]);
    assert_eq!(check(&entries, &["a", "c"], "1:3:1"), JournalCheck::Passed);
    assert!(matches!(check(&entries, &["a", "b"], "1:3:1"), JournalCheck::Failed(_)));
    for impossible in [delete("doc", "x"), insert("doc", "a", ""), insert("unknown", "a", "")] {
        assert!(matches!(check(&interval(vec![impossible]), &["a"], "2:2:"), JournalCheck::Failed(_)));
    }
    assert!(matches!(check(&[], &["unlogged"], "1:1:"), JournalCheck::Failed(_)));
    let uncovered =
        Coverage { uncovered: [("doc".to_owned(), "unlogged table".to_owned())].into(), ..Coverage::default() };
    assert_eq!(check(&[Entry::Start(uncovered)], &["unlogged"], "1:1:"), JournalCheck::Passed);
    entries.push(Entry::Gap(Gap::new("the schema changed")));
    assert!(matches!(check(&entries, &[], "9:9:"), JournalCheck::Unchecked(_)));
}

#[test]
fn a_record_filter_follows_a_new_key_and_a_cascade() {
    let (created, renamed) = (logged(&row("x", "top")), logged(&row("y", "top")));
    let entries = interval(vec![
        insert("folder", "x", "top"),
        change("folder", Operation::Update { old: Some(created.clone()), row: renamed, unchanged: Vec::new() }),
        insert("folder", "x", "elsewhere"),
        delete("folder", "top"),
        change("folder", Operation::Truncate),
    ]);
    let (base, history) = (Snapshot::new(&[("folder", vec![row("top", "")])].into(), 8), history(&entries));
    let all = IntervalSummary::read(&history, &history.base(0).unwrap(), None).unwrap();
    let filter = RecordFilter { schema: &schema("folder"), keys: BTreeSet::new(), matches: &|row| row == created };
    let mut found = Vec::new();
    let mut visit = |it: TransactionSummary| found.push((it.transaction.id, it.classes["folder"].deleted));
    summarize(&base.view(), parts(&entries), &all, Some(filter), &area(), &mut visit).unwrap();
    assert_eq!(found, [(Xid(1), 0), (Xid(2), 0), (Xid(4), 2)]);
}
