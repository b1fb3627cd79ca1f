//! The choice of a base snapshot and a point.

use strongroom_core::error::Code;
use strongroom_core::manifest::JournalCheck;
use strongroom_core::time::WallTime;
use strongroom_journal::TransactionId::Xid;
use strongroom_journal::{Entry, Gap};

use super::fixture::{Intervals, mark, transaction};
use crate::snapshot::replay::{Target, common_time, locate};

const PASSED: Option<JournalCheck> = Some(JournalCheck::Passed);

/// Transactions by id and time, and a mark.
fn marked(commits: &[(u64, i64)], until: i64) -> Vec<Entry> {
    commits.iter().flat_map(|(xid, time)| transaction(*xid, *time, Vec::new())).chain(mark(until, None)).collect()
}

fn at(time: i64) -> Target {
    Target::At(WallTime(time))
}

/// The base, the number of transactions, and whether they are checked.
fn point(history: &Intervals, target: Target) -> (u64, u64, bool) {
    let point = locate(history, target).unwrap();
    (point.base, point.transactions, point.check == JournalCheck::Passed)
}

#[test]
fn a_time_stops_before_the_first_later_commit() {
    let history = Intervals(vec![
        (100, "1:1:", marked(&[(1, 110), (3, 130), (2, 120)], 190), PASSED),
        (200, "4:4:", [marked(&[(4, 210)], 220), transaction(5, 230, Vec::new())].concat(), None),
    ]);
    for (time, expected) in [(100, (0, 0, true)), (125, (0, 1, true)), (130, (0, 3, true)), (199, (0, 3, true))] {
        assert_eq!(point(&history, at(time)), expected, "{time}");
    }
    assert_eq!(point(&history, at(200)), (1, 0, false));
    assert_eq!(point(&history, Target::Latest), (1, 1, false));
    assert_eq!(point(&history, Target::Before(Xid(2))), (0, 2, true));
    assert_eq!(point(&history, Target::After(Xid(3))), (0, 2, true));
    assert_eq!(locate(&history, Target::After(Xid(5))).unwrap_err().code(), Code::NotFound, "no mark confirms it");
}

#[test]
fn the_error_bound_of_a_point_covers_its_last_transaction() {
    let mut estimated = marked(&[(1, 110)], 160);
    let Some(Entry::Mark(wide)) = estimated.last_mut() else { unreachable!() };
    wide.error_us = 50;
    let history = Intervals(vec![(100, "1:1:", [estimated, marked(&[(2, 180)], 190)].concat(), None)]);
    let bounds = [Target::After(Xid(1)), at(120), at(170)].map(|it| locate(&history, it).unwrap().error_us);
    assert_eq!(bounds, [50, 40, 0]);
}

#[test]
fn a_gap_is_refused_with_the_nearest_points() {
    let gap = vec![Entry::Gap(Gap::new("the schema changed"))];
    let history = Intervals(vec![
        (100, "1:1:", [marked(&[(1, 110)], 120), transaction(2, 130, Vec::new()), gap].concat(), None),
        (200, "3:3:", marked(&[(3, 210)], 310), Some(JournalCheck::Failed("rows differ".to_owned()))),
        (300, "4:4:", Vec::new(), None),
        (400, "4:4:", marked(&[], 410), None),
    ]);
    for (target, reason, nearest) in [
        (at(99), "oldest snapshot", vec![100]),
        (at(121), "the schema changed", vec![120, 200]),
        (Target::Before(Xid(2)), "the schema changed", vec![120, 200]),
        (at(250), "rows differ", vec![200, 300]),
        (Target::After(Xid(3)), "rows differ", vec![200, 300]),
        (at(305), "no journal", vec![300, 400]),
        (at(411), "does not reach", vec![410]),
    ] {
        let failure = locate(&history, target).unwrap_err();
        assert!(failure.code() == Code::JournalGap && failure.to_string().contains(reason), "{target:?}: {failure}");
        for time in nearest {
            assert!(failure.next().contains(&WallTime(time).to_string()), "{target:?}: {}", failure.next());
            locate(&history, at(time)).unwrap();
        }
    }
}

#[test]
fn the_common_time_of_sources_is_in_none_of_their_gaps() {
    let source = |spans: [(i64, i64); 2]| {
        Intervals(spans.into_iter().map(|(from, until)| (from, "1:1:", marked(&[], until), None)).collect())
    };
    let common = |other| common_time(&[source([(100, 150), (200, 250)]), source(other)], WallTime(250)).unwrap();
    assert_eq!(common([(100, 150), (200, 300)]), Some(WallTime(250)));
    assert_eq!(common([(100, 240), (260, 300)]), Some(WallTime(240)));
    assert_eq!(common([(100, 180), (260, 300)]), Some(WallTime(150)));
    assert_eq!(common([(160, 180), (260, 300)]), None);
}

#[test]
fn a_snapshot_that_contains_a_later_commit_is_not_the_base() {
    let history = Intervals(vec![
        (100, "1:1:", marked(&[(1, 180), (2, 190), (3, 205)], 210), PASSED),
        (200, "1:3:1", marked(&[(1, 180), (3, 205)], 220), None),
    ]);
    assert_eq!(point(&history, Target::Before(Xid(1))), (0, 0, true));
    assert_eq!(point(&history, Target::After(Xid(1))), (0, 1, false));
    assert_eq!(point(&history, Target::Before(Xid(3))), (1, 1, false));
}

#[test]
fn commits_during_a_backup_are_found_before_its_own_interval_arrives() {
    let history =
        Intervals(vec![(100, "1:1:", marked(&[(1, 110), (2, 205)], 210), PASSED), (200, "2:2:", Vec::new(), None)]);
    for target in [Target::Latest, at(208), Target::After(Xid(2))] {
        assert_eq!(point(&history, target), (0, 2, false), "{target:?}");
    }
}

#[test]
fn transactions_of_a_replaced_server_are_still_found() {
    let history = Intervals(vec![
        (100, "90:90:", marked(&[(90, 110)], 120), None),
        (200, "5:5:", marked(&[(5, 210)], 220), None),
    ]);
    assert_eq!(point(&history, Target::After(Xid(90))), (0, 1, false));
    assert_eq!(point(&history, Target::After(Xid(5))), (1, 1, false));
}
