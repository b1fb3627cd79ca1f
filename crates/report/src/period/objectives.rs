//! The sections on recovery objectives: RPO, RTO and drills.

use strongroom_core::time::WallTime;
use strongroom_model::drills::{DRILL_ACTION, ReportDrill};
use strongroom_model::runs::RunOutcome;
use strongroom_operations::installation::coordinator::history::Entry;
use strongroom_operations::protect::status::drills::DrillSeen;
use strongroom_retention::journal::BREACH_ACTION;

use super::evidence::{Evidence, row};
use super::exposure::{Exposure, RecoveryHistory};
use super::source::Source;
use super::{CHART_INTERVALS, Period, cells};
use crate::chart::{Chart, Mark, Series, Unit};
use crate::{Cell, Section};

/// A chart leaves out an RTO that is this many times the slowest restore, because it would flatten all measurements.
const DISTANT_LIMIT: u64 = 10;

pub(super) fn rpo(evidence: &Evidence) -> Section {
    let note = "The greatest age of the newest complete snapshot, judged at each moment by the policy of that moment. The RPO \
                shown is the strictest that was missed, or else the last. Time in which a source was paused or disabled counts too.";
    let continuous = " For a continuous source, the age is that of its newest recovery point, and is shown as the RPO unless it was \
                      greater. The time before its journal started is judged by the RPO that it had then.";
    let mut policies = evidence.sources.iter().flat_map(Source::policies);
    let has_journal =
        policies.any(|(period, policy)| policy.is_continuous() && period.within(evidence.period).is_some());
    let note = &[note, if has_journal { continuous } else { "" }].concat();
    let columns = [
        ("source", "source"),
        ("rpo_ms", "#RPO"),
        ("worst_ms", "#worst age"),
        ("breaches", "#breaches"),
        ("breached_ms", "#time in breach"),
        ("result", "result"),
    ];
    let mut section = Section::new("rpo", "Recovery point objective", note, &columns);
    for source in with_objectives(evidence) {
        let Some(rpo_ms) = source.policy().map(|policy| policy.rpo_s.saturating_mul(1_000)) else { continue };
        let (times, lifetime) = (source.complete_times(), source.lifetime());
        let Exposure { worst_ms, breached_ms, ends, breached_rpo_ms } =
            RecoveryHistory::of(source, &evidence.overview).exposure(lifetime);
        let breaches = ends.len() as u64;
        let result = match (times.first().is_some_and(|first| *first <= lifetime.to), breaches) {
            (false, _) => "no snapshot",
            (true, 0) => "met",
            (true, _) => "missed",
        };
        let is_success = |outcome| matches!(outcome, RunOutcome::Succeeded { .. } | RunOutcome::Durable { .. });
        let successes: Vec<&Entry> =
            source.runs().filter(|(_, outcome)| is_success(*outcome)).map(|(it, _)| it).collect();
        let ending = ends.iter().filter_map(|end| successes.iter().find(|it| it.time >= *end).copied());
        let mut ending: Vec<&Entry> = ending.chain(source.during(&[BREACH_ACTION])).collect();
        ending.dedup();
        let cells = [
            source.label(),
            cells::limit(breached_rpo_ms.unwrap_or(rpo_ms)),
            cells::length(worst_ms),
            cells::count(breaches),
            cells::length(breached_ms),
            Cell::text(result),
        ];
        section.push(cells, row(result != "met", if breaches > 0 { ending } else { successes.clone() }));
    }
    section
}

fn drills_of(source: &Source) -> impl Iterator<Item = (&Entry, DrillSeen)> {
    source
        .during(&[DRILL_ACTION])
        .filter_map(|it| Some((it, DrillSeen::of_event(&ReportDrill::from_object(&it.object)?, it.time))))
        .filter(|(_, it)| it.kind != strongroom_operations::protect::failover::warm::NAME)
}

/// The durations of whole restores in drills and failovers, the slowest last.
fn restore_times(source: &Source) -> Vec<(u64, &Entry)> {
    let drilled =
        drills_of(source).filter(|(_, it)| it.kind != "records").filter_map(|(entry, it)| Some((it.rto_ms?, entry)));
    let failed_over = source.during(&["failover.finish", "move.finish"]).filter_map(|entry| {
        Some((entry.object.split(' ').find_map(|word| word.strip_prefix("rto_ms="))?.parse().ok()?, entry))
    });
    let mut measured: Vec<(u64, &Entry)> = drilled.chain(failed_over).collect();
    measured.sort_by_key(|(ms, _)| *ms);
    measured
}

pub(super) fn rto(evidence: &Evidence) -> Section {
    let note = "The longest verified restore of a whole source in a drill or a failover, against the policy of its day. Drills of \
                random records do not count.";
    let columns = [
        ("source", "source"),
        ("rto_ms", "#RTO"),
        ("worst_ms", "#slowest"),
        ("measurements", "#measurements"),
        ("result", "result"),
    ];
    let mut section = Section::new("rto", "Recovery time objective", note, &columns);
    for source in with_objectives(evidence) {
        let Some(rto_ms) = source.policy().map(|policy| policy.rto_s.saturating_mul(1_000)) else { continue };
        let measured = restore_times(source);
        let limit = |entry: &Entry| source.policy_at(entry.time).map_or(rto_ms, |it| it.rto_s.saturating_mul(1_000));
        // One that missed its RTO is worse than a slower one that had more time.
        let worst = measured.iter().map(|(ms, entry)| (*ms, limit(entry))).max_by_key(|(ms, limit)| (ms > limit, *ms));
        let result = worst.map_or("not measured", |(ms, limit)| if ms <= limit { "met" } else { "missed" });
        let (worst_ms, rto_ms) = worst.map_or((None, rto_ms), |(ms, limit)| (Some(ms), limit));
        let cells = [
            source.label(),
            cells::limit(rto_ms),
            cells::optional(worst_ms, cells::length),
            cells::count(measured.len() as u64),
            Cell::text(result),
        ];
        section.push(cells, row(result == "missed", measured.iter().map(|(_, entry)| *entry)));
    }
    section
}

/// Whether a drill of the source was scheduled from the start of the period to its end.
fn has_drill_schedule(source: &Source) -> bool {
    let mut since = std::collections::BTreeMap::new();
    for entry in source.ever(&["drill.schedule", "drill.unschedule"]) {
        if entry.action == "drill.schedule" {
            since.entry(&entry.object).or_insert(entry.time);
        } else {
            since.remove(&entry.object);
        }
    }
    since.values().any(|time| *time <= source.period.from)
}

pub(super) fn drills(evidence: &Evidence) -> Section {
    let note = "Test restores into a sandbox. A source needs attention if the last run of one of its drills failed, or \
                if it has a drill schedule and none ran. To test one, run `strongroom drill run SOURCE`.";
    let columns = [
        ("source", "source"),
        ("passed", "#passed"),
        ("failed", "#failed"),
        ("last", "last drill"),
        ("kind", "kind"),
        ("operator", "by"),
        ("result", "result"),
    ];
    let mut section = Section::new("drills", "Drills", note, &columns);
    for source in &evidence.sources {
        let all: Vec<(&Entry, DrillSeen)> = drills_of(source).collect();
        let passed = all.iter().filter(|(_, it)| it.passed).count() as u64;
        let newest: std::collections::BTreeMap<&str, &DrillSeen> =
            all.iter().map(|(_, it)| (it.drill.as_str(), it)).collect();
        let open: Vec<String> =
            newest.values().filter(|it| !it.passed).map(|it| format!("{} {}", it.drill, it.result())).collect();
        let result = match (all.is_empty(), open.is_empty()) {
            (true, _) => "not tested".to_owned(),
            (false, true) => "passed".to_owned(),
            (false, false) => open.join("; "),
        };
        let last = all.last();
        let cells = [
            source.label(),
            cells::count(passed),
            cells::count(all.len() as u64 - passed),
            cells::optional(last, |(_, it)| cells::time(it.time)),
            cells::optional(last, |(_, it)| Cell::text(&it.kind)),
            cells::optional(last, |(entry, _)| Cell::text(&entry.actor)),
            Cell::text(result),
        ];
        section.push(
            cells,
            row(
                (all.is_empty() && has_drill_schedule(source)) || !open.is_empty(),
                all.iter().map(|(entry, _)| *entry),
            ),
        );
    }
    section
}

/// A line that has one value throughout each period.
fn steps(label: &'static str, mark: Mark, values: impl Iterator<Item = (Period, u64)>) -> Series {
    Series {
        label,
        mark,
        points: values.flat_map(|(period, value)| [(period.from, value), (period.to, value)]).collect(),
    }
}

/// All sources but those of imported dumps.
fn with_objectives(evidence: &Evidence) -> impl Iterator<Item = &Source> {
    evidence.sources.iter().filter(|it| !it.policy().is_some_and(strongroom_core::contract::BackupPolicy::is_imported))
}

/// The charts of all sources' RPO and RTO, those nearest to their limits first.
pub(super) fn charts(evidence: &Evidence) -> Vec<Chart> {
    let share = |ms: u64, limit_ms: Option<u64>| ms.saturating_mul(1_000) / limit_ms.unwrap_or(u64::MAX).max(1);
    let mut charts = Vec::new();
    for source in with_objectives(evidence) {
        let (history, lifetime) = (RecoveryHistory::of(source, &evidence.overview), source.lifetime());
        let chart = |section, title: &str, series| Chart {
            section,
            title: format!("{}: {title}", source.label().1),
            unit: Unit::Milliseconds,
            series,
        };
        let time = |index: i64| WallTime(lifetime.to.0 - (lifetime.to.0 - lifetime.from.0) / CHART_INTERVALS * index);
        let intervals = (0..CHART_INTERVALS).rev().map(|index| Period { from: time(index + 1), to: time(index) });
        let ages = steps("greatest age", Mark::Line, intervals.map(|it| (it, history.exposure(it).worst_ms)));
        let rpo = steps("RPO", Mark::Limit, history.objectives.iter().map(|it| (it.period, it.rpo_ms)));
        let rank =
            history.objectives.iter().map(|it| share(history.exposure(it.period).worst_ms, Some(it.rpo_ms))).max();
        charts.extend(rank.map(|rank| (rank, chart("rpo", "age of the newest recovery point", vec![ages, rpo]))));

        let measured = restore_times(source);
        let Some(&(slowest_ms, _)) = measured.last() else { continue };
        let points = measured.iter().map(|(ms, entry)| (entry.time, *ms)).collect();
        let limits = source.policies().into_iter();
        let limits = limits.filter_map(|(period, it)| Some((period.within(lifetime)?, it.rto_s.saturating_mul(1_000))));
        let rank = share(slowest_ms, limits.clone().map(|(_, ms)| ms).min());
        let mut series = vec![Series { label: "restore", mark: Mark::Dots, points }];
        series.extend((rank >= 1_000 / DISTANT_LIMIT).then(|| steps("RTO", Mark::Limit, limits)));
        charts.push((rank, chart("rto", "duration of drills and failovers", series)));
    }
    charts.sort_by_key(|(rank, _)| std::cmp::Reverse(*rank));
    charts.into_iter().map(|(_, chart)| chart).collect()
}
