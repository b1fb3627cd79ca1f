//! Tests of the follower's decisions.

use proptest::prelude::*;
use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::{AbsorbedJournal, JournalCheck};
use strongroom_core::time::WallTime;
use strongroom_journal::{
    Change, Commit, Entries, Entry, Gap, Mark, Operation, PART_BYTES_TARGET, Position, TransactionId,
};

use super::interval::Interval;
use super::snapshot::report;
use super::state::{Base, Observed, Slot, State, Step};

const URL: &str = "postgres://db.example/cmdb";

fn ids() -> IdFunctions {
    IdFunctions::new(CipherSuite::Blake3, &IdKey::from_bytes([1; 32]))
}

fn slot(created: i64) -> Slot {
    Slot { created: WallTime(created), url: URL.to_owned() }
}

fn base(number: u8) -> Base {
    let (snapshot, sequences) = (SnapshotId([number; 16]), Some(ids().blob(b"base")));
    Base { snapshot, sequence: number.into(), slot: slot(1), time: WallTime(1), is_complete: true, sequences }
}

fn mark(at: u32, sequences: &[u8]) -> Mark {
    Mark {
        position: Position(at.into()),
        time: WallTime(at.into()),
        ahead_us: 0,
        error_us: 0,
        sequences: Some(sequences.to_vec()),
    }
}

fn after(newest: &Base) -> Observed<'_> {
    Observed { url: URL, newest: Some(newest.snapshot), offered: Some(newest), is_capturing: false }
}

fn following() -> State {
    let mut interval = Interval::new(base(1));
    interval.mark(mark(5, b"base"), &ids()).unwrap();
    State { slot: Some(slot(1)), interval: Some(interval), ..State::default() }
}

fn entries(part: &[u8]) -> Vec<Entry> {
    Entries::new(part).map(Result::unwrap).collect()
}

#[test]
fn only_a_snapshot_that_is_newer_than_the_slot_is_a_base() {
    let step = |slot| State { slot, ..State::default() }.next_step(after(&base(1)));
    assert_eq!(
        [None, Some(slot(2)), Some(slot(1))].map(step),
        [Step::CreateSlot, Step::AwaitSnapshot, Step::Begin(base(1))]
    );
}

#[test]
fn the_interval_continues_during_a_backup_and_after_a_failed_one() {
    let (state, next) = (following(), base(2));
    assert_eq!(state.next_step(Observed { is_capturing: true, ..after(&next) }), Step::Follow);
    assert_eq!(state.next_step(Observed { offered: Some(&next), ..after(&base(1)) }), Step::Follow);
    assert_eq!(state.next_step(after(&next)), Step::Begin(base(2)));
    assert!(matches!(state.next_step(Observed { offered: Some(&next), ..after(&base(3)) }), Step::End(_)));
}

#[test]
fn a_gap_keeps_the_slot_only_if_that_has_advanced() {
    let mut state = following();
    assert!(state.end(Gap::new("the schema changed")).is_some() && state.end(Gap::new("again")).is_none());
    assert_eq!(state.next_step(after(&base(1))), Step::AwaitSnapshot);
    state.begin(base(2));
    state.end(Gap::new("the schema changed"));
    assert_eq!(state.next_step(after(&base(2))), Step::CreateSlot);
    state.slot = Some(slot(2));
    assert_eq!((state.next_step(after(&base(2))), state.needs_full_scan), (Step::AwaitSnapshot, false));
}

#[test]
fn another_url_needs_a_new_slot_and_a_full_scan() {
    let (mut state, newest) = (following(), base(2));
    let moved = Observed { url: "postgres://other.example/cmdb", ..after(&newest) };
    let Step::End(gap) = state.next_step(moved) else { panic!("the interval continues") };
    state.end(gap);
    assert_eq!((state.next_step(moved), state.needs_full_scan), (Step::CreateSlot, true));
}

#[test]
fn an_idle_source_stores_only_its_last_mark_and_only_before_a_change() {
    let mut interval = Interval::new(base(1));
    assert!((1..100).all(|at| interval.mark(mark(at, b"base"), &ids()).unwrap().is_none()));
    let idle = |at| Entry::Mark(Mark { sequences: None, ..mark(at, b"") });
    let part = interval.mark(mark(100, b"advanced"), &ids()).unwrap().unwrap();
    assert_eq!(entries(&part)[1..], [idle(99), Entry::Mark(mark(100, b"advanced"))]);
    assert_eq!(interval.mark(mark(101, b"advanced"), &ids()), Ok(None));
    interval.push(&Entry::Begin(TransactionId::Xid(7))).unwrap();
    assert_eq!(entries(&interval.end(Gap::new("why"))), [idle(101), Entry::Gap(Gap::new("why"))]);
    assert_eq!(interval.part_until, Some(WallTime(101)));
}

#[test]
fn only_a_step_of_the_clock_moves_the_recovery_point_back() {
    let mut interval = Interval::new(base(1));
    let reached = [5_000_000, 4_999_000, 50].map(|at| {
        interval.mark(mark(at, b"base"), &ids()).unwrap();
        interval.reach().0
    });
    assert_eq!(reached, [5_000_000, 5_000_000, 50]);
}

#[test]
fn a_report_has_a_gap_for_every_time_that_is_not_recoverable() {
    let interval = following().interval.unwrap();
    let (check, parts) = (JournalCheck::Passed, Vec::new());
    let passed =
        AbsorbedJournal { base: interval.base.snapshot, base_sequence: 1, parts, until: None, gap: None, check };
    let start = |it: &Interval, absorbed: Option<&AbsorbedJournal>| {
        report(Some(it), absorbed, WallTime(9)).gaps.first().map(|gap| gap.from.0)
    };
    assert_eq!((start(&interval, Some(&passed)), start(&interval, None)), (None, Some(5)));
    assert_eq!(start(&interval, Some(&AbsorbedJournal { gap: Some("why".into()), ..passed.clone() })), Some(5));
    assert_eq!(start(&Interval::new(Base { is_complete: false, ..base(1) }), Some(&passed)), Some(1));
    assert_eq!(
        start(&interval, Some(&AbsorbedJournal { check: JournalCheck::Failed("why".into()), ..passed })),
        Some(1)
    );
}

/// Builds a log in which transaction `n` has `sizes[n]` changes. Three changes fill `PART_BYTES_TARGET`. A `Mark` entry
/// follows every second transaction.
fn log(sizes: &[usize], resume: Option<Position>) -> Vec<Entry> {
    let change = Entry::Change(Change {
        class: "c".repeat(PART_BYTES_TARGET / 3),
        operation: Operation::Truncate,
        cascades: false,
    });
    let mut log = Vec::new();
    for (number, size) in (0_u32..).zip(sizes).filter(|(number, _)| Some(Position((*number).into())) > resume) {
        log.push(Entry::Begin(TransactionId::Xid(number.into())));
        log.extend(vec![change.clone(); *size]);
        log.push(Entry::Commit(Commit { position: Position(number.into()), time: WallTime(1) }));
        log.extend((number % 2 == 1).then(|| Entry::Mark(mark(number, b"base"))));
    }
    log.push(Entry::Mark(mark(100, b"base")));
    log
}

#[test]
fn a_mark_covers_the_estimated_times_of_an_interrupted_reader() {
    for (id, expected) in [(TransactionId::Binlog(Position(1)), 49), (TransactionId::Xid(1), 0)] {
        let mut interval = Interval::new(base(1));
        for entry in [Entry::Begin(id)].iter().chain(&log(&[1, 3], None)[1..7]) {
            interval.push(entry).unwrap();
        }
        let mut resumed: Interval = serde_json::from_slice(&serde_json::to_vec(&interval).unwrap()).unwrap();
        resumed.connected(strongroom_journal::Coverage::default()).unwrap();
        let part = resumed.mark(mark(50, b"base"), &ids()).unwrap().unwrap();
        assert_eq!(entries(&part), [Entry::Mark(Mark { error_us: expected, sequences: None, ..mark(50, b"") })]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn kills_lose_and_repeat_no_transaction(
        sizes in prop::collection::vec(1_usize..5, 1..5),
        kills in prop::collection::vec(0_usize..14, 0..4),
    ) {
        let (mut saved, mut stored) = (serde_json::to_vec(&Interval::new(base(1))).unwrap(), Vec::new());
        for lifetime in kills.into_iter().chain([usize::MAX]) {
            let mut interval: Interval = serde_json::from_slice(&saved).unwrap();
            for entry in log(&sizes, interval.resume).into_iter().take(lifetime) {
                let part = if let Entry::Mark(mark) = entry { interval.mark(mark, &ids()) } else { interval.push(&entry) };
                if let Some(part) = part.unwrap() {
                    stored.extend(entries(&part));
                    saved = serde_json::to_vec(&interval).unwrap();
                }
            }
        }
        let (mut changes, mut committed, mut marked) = (0, Vec::new(), Vec::new());
        for entry in stored {
            match entry {
                Entry::Change(_) => changes += 1,
                Entry::Commit(commit) => committed.push((commit.position.0, changes)),
                Entry::Mark(_) => marked.append(&mut committed),
                _ => changes = 0,
            }
        }
        prop_assert_eq!(marked, (0_u64..).zip(sizes).collect::<Vec<_>>());
    }
}
