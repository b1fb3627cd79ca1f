//! The retention function against examples, and against a naive reference that walks the calendar.

use jiff::{ToSpan as _, Zoned};
use proptest::prelude::*;

use super::*;
use crate::holds::Scope;

/// Changes at 02:00, at midnight, by half an hour, by a whole day, and none.
const ZONES: [&str; 7] = [
    "Europe/Berlin",
    "America/Los_Angeles",
    "America/Santiago",
    "Australia/Lord_Howe",
    "Pacific/Apia",
    "Asia/Kathmandu",
    "UTC",
];
/// Days before changes of the clocks, of the year and of the date line.
const STARTS: [&str; 6] = ["2011-12-27", "2026-03-05", "2026-03-27", "2026-04-02", "2026-10-23", "2026-12-26"];
const MINUTE_US: i64 = 60_000_000;

fn at(text: &str) -> WallTime {
    WallTime::parse(text).unwrap()
}

fn good(sequence: u64, taken: WallTime) -> Entry {
    let snapshot = SnapshotId([0; 16]);
    let (is_complete, is_protected, is_ordered) = (true, true, true);
    Entry { sequence, snapshot, taken, is_complete, is_protected, is_ordered, is_full: false, pack_bytes: 0 }
}

fn hold(scope: Scope) -> Hold {
    Hold { id: 1, scope, reason: "case 7".to_owned().try_into().unwrap(), added_by: String::new(), added: WallTime(0) }
}

/// One snapshot at noon on each of the first days of 2026.
fn daily(days: u64) -> Vec<Entry> {
    (1..=days).map(|day| good(day, crate::later(at("2025-12-31T12:00Z"), day * DAY_MS))).collect()
}

fn kept(retention: Retention, snapshots: &[Entry], now: &str, is_removed: bool) -> Vec<u64> {
    let rules = Rules { retention, zone: &TimeZone::UTC, holds: &[], is_removed, now: at(now) };
    let decided = snapshots.iter().zip(rules.decide(snapshots));
    decided.filter(|(_, reason)| reason.keeps()).map(|(entry, _)| entry.sequence).collect()
}

#[test]
fn days_and_weeks_count_back_from_the_newest_snapshot_until_the_source_is_removed() {
    let rules = Retention { daily: 3, weekly: 3, ..Retention::default() };
    // January 11 and 18 are Sundays.
    assert_eq!(kept(rules, &daily(22), "2026-01-22T13:00Z", false), [11, 18, 20, 21, 22]);
    assert_eq!(kept(rules, &daily(22), "2027-01-01T00:00Z", false), [11, 18, 20, 21, 22]);
    assert_eq!(kept(rules, &daily(22), "2026-01-26T00:00Z", true), [18, 22]);
    assert_eq!(kept(Retention { last: 2, ..rules }, &daily(22), "2026-03-01T00:00Z", true), [0; 0]);
}

#[test]
fn the_maximum_age_spares_only_the_newest_protected_snapshot() {
    let mut snapshots = daily(5);
    (snapshots[3].is_complete, snapshots[4].is_protected) = (false, false);
    let rules = Retention { daily: 30, days_max: 7, ..Retention::default() };
    assert_eq!(kept(rules, &snapshots, "2026-06-01T00:00Z", false), [3, 4, 5]);
    assert_eq!(kept(rules, &snapshots, "2026-06-01T00:00Z", true), [0; 0]);
}

#[test]
fn snapshots_of_a_wrong_clock_are_kept_and_displace_nothing() {
    let mut snapshots = daily(6);
    (snapshots[3].taken, snapshots[4].taken) = (at("2036-01-04T12:00Z"), at("2016-01-05T12:00Z"));
    let rules = Retention { daily: 2, days_min: 5, days_max: 30, ..Retention::default() };
    assert_eq!(kept(rules, &snapshots, "2026-01-06T13:00Z", false), [2, 3, 4, 5, 6]);
}

/// The first day of the day, week, month or year that has a time, and the length of such a period.
fn calendar_period(kind: Reason, time: &Zoned) -> (Date, jiff::Span) {
    let date = time.date();
    match kind {
        Reason::Daily => (date, 1.day()),
        Reason::Weekly => (date - date.weekday().to_monday_zero_offset().days(), 1.week()),
        Reason::Monthly => (date.first_of_month(), 1.month()),
        _ => (date.first_of_year(), 1.year()),
    }
}

fn reference(rules: &Rules<'_>, all: &[Entry], at: usize) -> Reason {
    let (policy, own) = (rules.retention, all[at]);
    let is_future = |time: WallTime| time.0 > rules.now.0 + 60 * MINUTE_US;
    let time_of = |at: usize| {
        let before = all[..at].iter().filter(|it| it.is_ordered && !is_future(it.taken)).map(|it| it.taken);
        before.chain([all[at].taken]).max().unwrap()
    };
    let supersedes =
        |it: &Entry| it.is_ordered && (it.is_complete || !own.is_complete) && (it.is_protected || !own.is_protected);
    let newer = (at + 1..all.len()).filter(|it| supersedes(&all[*it])).map(time_of);
    let (newer, time): (Vec<WallTime>, _) = (newer.filter(|it| !is_future(*it)).collect(), time_of(at));
    let is_older_than = |days: u32| time.0 <= rules.now.0 - i64::from(days) * 1_440 * MINUTE_US;
    let anchor = if rules.is_removed { rules.now } else { newer.iter().copied().max().unwrap_or(time) };
    let zoned = |time: WallTime| Timestamp::from_microsecond(time.0).unwrap().to_zoned(rules.zone.clone());
    let counts = [policy.hourly, policy.daily, policy.weekly, policy.monthly, policy.yearly];
    // For each rule: whether the snapshot is in its window, and whether a newer one is in the same period.
    let periods = PERIOD_REASONS.into_iter().zip(counts).filter(|(_, count)| *count > 0).map(|(kind, count)| {
        if kind == Reason::Hourly {
            let hour = |time: WallTime| time.0 - time.0 % (60 * MINUTE_US);
            let first = hour(anchor) - i64::from(count - 1) * 60 * MINUTE_US;
            return (kind, time.0 >= first, newer.iter().any(|it| hour(*it) == hour(time)));
        }
        let start = |time| calendar_period(kind, &zoned(time)).0;
        let (last, length) = calendar_period(kind, &zoned(anchor));
        let first = (1..count).fold(last, |start, _| start - length);
        (kind, start(time) >= first, newer.iter().any(|it| start(*it) == start(time)))
    });
    let periods: Vec<_> = periods.collect();
    let last_applies = !rules.is_removed || periods.is_empty() || periods.iter().any(|it| it.1);
    let has_no_other_rule = periods.is_empty() && policy.last == 0 && policy.days_min == 0;
    let tests = [
        (Reason::Hold, rules.holds.iter().any(|hold| hold.scope.covers(own.sequence, own.taken))),
        (Reason::Newest, !rules.is_removed && newer.is_empty()),
        (Reason::FutureTime, is_future(time)),
        (Reason::DaysMax, policy.days_max > 0 && is_older_than(policy.days_max)),
        (Reason::Age, (policy.days_min > 0 && !is_older_than(policy.days_min)) || has_no_other_rule),
        (Reason::Last, last_applies && newer.len() < policy.last as usize),
    ];
    let by_period = periods.iter().map(|(kind, is_in_window, is_taken)| (*kind, *is_in_window && !is_taken));
    tests.into_iter().chain(by_period).find(|(_, applies)| *applies).map_or(Reason::NoRule, |(reason, _)| reason)
}

fn policies() -> impl Strategy<Value = Retention> {
    prop::array::uniform8(prop_oneof![2 => Just(0_u32), 3 => 1..6_u32, 1 => 6..40_u32]).prop_map(|counts| {
        let [last, hourly, daily, weekly, monthly, yearly, days_min, more] = counts;
        let days_max = if more % 2 == 0 { 0 } else { days_min + 9 * more };
        Retention { last, hourly, daily, weekly, monthly, yearly, days_min, days_max }
    })
}

/// Snapshots minutes to months apart, of which some are bad or have a wrong time, and a time after the last.
fn histories() -> impl Strategy<Value = (Vec<Entry>, WallTime)> {
    let gap = || prop_oneof![4 => 1..90_i64, 6 => 90..1_500_i64, 1 => 1_500..90_000_i64];
    let error = prop_oneof![30 => Just(0_i64), 1 => -6_000_000..6_000_000_i64];
    let snapshot = (gap(), error, prop::array::uniform3(prop::bool::weighted(0.85)));
    (prop::sample::select(&STARTS[..]), prop::collection::vec(snapshot, 1..45), gap()).prop_map(|(start, all, idle)| {
        let mut time = at(&format!("{start}T00:00Z")).0;
        let entry =
            |(sequence, (gap, error, [is_complete, is_protected, is_ordered])): (u64, (i64, i64, [bool; 3]))| {
                time += gap * MINUTE_US;
                Entry { is_complete, is_protected, is_ordered, ..good(sequence, WallTime(time + error * MINUTE_US)) }
            };
        let entries = (1..).zip(all).map(entry).collect();
        (entries, WallTime(time + idle * MINUTE_US))
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3_000))]

    #[test]
    fn decisions_equal_the_naive_reference(
        retention in policies(),
        (snapshots, now) in histories(),
        zone in prop::sample::select(&ZONES[..]),
        is_removed in prop::bool::weighted(0.2),
        held in 0..150_usize,
    ) {
        let period = snapshots.get(held / 2).map(|it| Scope::Period { from: Some(it.taken), until: None });
        let holds: Vec<Hold> = [Scope::Snapshot(held as u64)].into_iter().chain(period).map(hold).collect();
        let rules = Rules { retention, zone: &TimeZone::get(zone).unwrap(), holds: &holds, is_removed, now };
        let expected: Vec<Reason> = (0..snapshots.len()).map(|at| reference(&rules, &snapshots, at)).collect();
        prop_assert_eq!(rules.decide(&snapshots), expected);
    }

    #[test]
    fn snapshots_that_nobody_ordered_change_no_other_decision(retention in policies(), (all, now) in histories()) {
        let rules = Rules { retention, zone: &TimeZone::UTC, holds: &[], is_removed: false, now };
        let is_flood = |it: &Entry| !it.is_ordered && !it.sequence.is_multiple_of(3);
        let others: Vec<Entry> = all.iter().copied().filter(|it| !is_flood(it)).collect();
        let with_flood = all.iter().zip(rules.decide(&all)).filter(|(it, _)| !is_flood(it)).map(|(_, reason)| reason);
        prop_assert_eq!(with_flood.collect::<Vec<_>>(), rules.decide(&others));
    }

    #[test]
    fn incomplete_snapshots_displace_no_complete_one(retention in policies(), (mut all, now) in histories()) {
        // Incomplete snapshots still correct the times of later ones, so the clock is right here.
        let mut times: Vec<WallTime> = all.iter().map(|it| it.taken).collect();
        times.sort();
        all.iter_mut().zip(times).for_each(|(it, time)| it.taken = time);
        let rules = Rules { retention, zone: &TimeZone::UTC, holds: &[], is_removed: false, now };
        let complete: Vec<Entry> = all.iter().copied().filter(|it| it.is_complete).collect();
        let among_all = all.iter().zip(rules.decide(&all)).filter(|(it, _)| it.is_complete).map(|(_, reason)| reason);
        prop_assert_eq!(among_all.collect::<Vec<_>>(), rules.decide(&complete));
    }
}

#[test]
fn a_journal_keeps_the_snapshot_before_the_window() {
    let kept = |days_max| -> Vec<u64> {
        let (retention, snapshots) = (Retention { days_min: 2, days_max, ..Retention::default() }, daily(9));
        let rules =
            Rules { retention, zone: &TimeZone::UTC, holds: &[], is_removed: false, now: at("2026-01-09T13:00Z") };
        let mut reasons = rules.decide(&snapshots);
        rules.keep_recovery_window(&snapshots, &mut reasons);
        (1..).zip(reasons).filter(|(_, reason)| reason.keeps()).map(|(sequence, _)| sequence).collect()
    };
    assert_eq!(kept(0), [7, 8, 9]);
    assert_eq!(kept(2), [8, 9]);
}

#[test]
fn the_journal_of_a_held_period_needs_the_snapshots_on_both_sides() {
    let mut snapshots = daily(9);
    snapshots[5].is_complete = false;
    let needed = |day: &str| -> Vec<u64> {
        let [from, until] = ["14", "15"].map(|hour| Some(at(&format!("{day}T{hour}:00Z"))));
        needed_by_journal(Scope::Period { from, until }, &snapshots).numbers().collect()
    };
    assert!(needed("2025-12-31").is_empty());
    assert_eq!(needed("2026-01-02"), [2, 3]);
    assert_eq!(needed("2026-01-05"), [5, 6, 7]);
    assert_eq!(needed("2026-01-09"), [9]);
}
