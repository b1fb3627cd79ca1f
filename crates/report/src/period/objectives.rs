//! The sections on recovery objectives: RPO, RTO and drills.

use strongroom_core::contract::Contract;
use strongroom_core::time::WallTime;
use strongroom_model::drills::{DRILL_ACTION, ReportDrill};
use strongroom_model::runs::RunOutcome;
use strongroom_operations::coordinator::history::Entry;
use strongroom_operations::coordinator::rows;
use strongroom_operations::status::drills::DrillSeen;
use strongroom_operations::status::model::Overview;
use strongroom_retention::elapsed_ms;
use strongroom_retention::journal::{BREACH_ACTION, JournalStatus, Span};

use super::evidence::{Evidence, Source, row};
use super::{Period, cells};
use crate::{Cell, Section};

/// How old a source's newest snapshot became in a period.
#[derive(Debug, Default, PartialEq, Eq)]
struct Exposure {
    worst_ms: u64,
    breaches: u64,
    breached_ms: u64,
    /// The times at which the breaches ended.
    ends: Vec<WallTime>,
}

/// `times` are those of complete snapshots, in order. Before the first, the age counts from the start of the period.
fn exposure(times: &[WallTime], period: Period, rpo_ms: u64) -> Exposure {
    let ms = |from: WallTime, to: WallTime| u64::try_from(to.0.saturating_sub(from.0) / 1_000).unwrap_or(0);
    let mut newest = times.iter().rfind(|time| **time <= period.from).copied().unwrap_or(period.from);
    let mut exposure = Exposure::default();
    for end in times.iter().copied().filter(|time| *time > period.from && *time < period.to).chain([period.to]) {
        let age_ms = ms(newest, end);
        exposure.worst_ms = exposure.worst_ms.max(age_ms);
        if age_ms > rpo_ms {
            exposure.breaches += 1;
            exposure.breached_ms += (age_ms - rpo_ms).min(ms(period.from, end));
            exposure.ends.push(end);
        }
        newest = end;
    }
    exposure
}

/// The exposure of a continuous source: by its snapshots until the journal started, and by the journal's breaches since.
fn journal_exposure(source: &Source, journal: &JournalStatus, rpo_ms: u64, overview: &Overview) -> Exposure {
    let Period { from, to } = source.lifetime();
    let history = &journal.history;
    // A journal that never started is judged from when it should have.
    let overdue = history.enabled.filter(|_| journal.debt_ms > 0);
    let start = history.started.or(overdue).map_or(to, |(_, time)| time.max(from).min(to));
    let mut found = Exposure::default();
    if start > from {
        found =
            exposure(&source.complete_times(), Period { from, to: start }, history.former_rpo_s.saturating_mul(1_000));
    }
    if start == to {
        return found;
    }
    if found.breaches == 0 {
        found.worst_ms = rpo_ms;
    }
    let audited = source.ever(&[BREACH_ACTION]).filter_map(|entry| {
        let mut times = entry.object.split(' ').skip(1).map(WallTime::parse);
        Some(Span { from: times.next()??, until: times.next()?? })
    });
    let current = overview.sources.iter().find(|it| it.source == source.row.source && it.debt_ms > 0);
    let open = current.and_then(|it| it.journal.as_ref());
    let open = open.map(|it| Span { from: it.recoverable_until.unwrap_or(start), until: overview.now });
    for span in Span::merged(audited.chain(journal.progress.breaches.iter().copied()).chain(open)) {
        let end = span.until.min(to);
        let age_ms = elapsed_ms(span.from, end);
        if end > start && age_ms > rpo_ms {
            found.worst_ms = found.worst_ms.max(age_ms);
            found.breaches += 1;
            found.breached_ms += (age_ms - rpo_ms).min(elapsed_ms(start, end));
            found.ends.push(end);
        }
    }
    found
}

pub(super) fn rpo(evidence: &Evidence) -> Section {
    let note = "The greatest age of the newest complete snapshot during the period, against today's policy. Time in which a \
                source was paused or disabled counts too. A snapshot that retention has deleted counts from the end of its run.";
    let continuous = " For a continuous source, the age is that of its newest recovery point, and is shown as the RPO unless it was \
                      greater. The time before its journal started is judged by the RPO that it had then.";
    let has_journal = evidence.sources.iter().any(|it| rows::is_continuous(&it.row));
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
    for source in &evidence.sources {
        let Some(rpo_ms) = source.policy().map(|policy| policy.rpo_s.saturating_mul(1_000)) else { continue };
        let (times, lifetime) = (source.complete_times(), source.lifetime());
        let journal = rows::journal(&source.row).filter(|_| source.policy().is_some_and(Contract::is_continuous));
        let Exposure { worst_ms, breaches, breached_ms, ends } = journal.map_or_else(
            || exposure(&times, lifetime, rpo_ms),
            |journal| journal_exposure(source, &journal, rpo_ms, &evidence.overview),
        );
        let result = match (times.first().is_some_and(|first| *first <= lifetime.to), breaches) {
            (false, _) => "no snapshot",
            (true, 0) => "met",
            (true, _) => "missed",
        };
        let is_success = |outcome| matches!(outcome, RunOutcome::Succeeded { .. } | RunOutcome::Durable { .. });
        let successes: Vec<&Entry> =
            source.runs().filter(|(_, outcome)| is_success(*outcome)).map(|(it, _)| it).collect();
        let ending = ends.iter().filter_map(|end| successes.iter().find(|it| it.time >= *end).copied());
        let ending =
            if rows::is_continuous(&source.row) { source.during(&[BREACH_ACTION]).collect() } else { ending.collect() };
        let cells = [
            source.label(),
            cells::limit(rpo_ms),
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
}

pub(super) fn rto(evidence: &Evidence) -> Section {
    let note = "The longest verified restore of a whole source in a drill or a failover, against today's policy. Drills of \
                random records do not count.";
    let columns = [
        ("source", "source"),
        ("rto_ms", "#RTO"),
        ("worst_ms", "#slowest"),
        ("measurements", "#measurements"),
        ("result", "result"),
    ];
    let mut section = Section::new("rto", "Recovery time objective", note, &columns);
    for source in &evidence.sources {
        let Some(rto_ms) = source.policy().map(|policy| policy.rto_s.saturating_mul(1_000)) else { continue };
        let drilled = drills_of(source)
            .filter(|(_, it)| it.kind != "records")
            .filter_map(|(entry, it)| Some((it.rto_ms?, entry)));
        let failed_over = source.during(&["failover.finish", "move.finish"]).filter_map(|entry| {
            Some((entry.object.split(' ').find_map(|word| word.strip_prefix("rto_ms="))?.parse().ok()?, entry))
        });
        let mut measured: Vec<(u64, &Entry)> = drilled.chain(failed_over).collect();
        measured.sort_by_key(|(ms, _)| *ms);
        let worst_ms = measured.last().map(|(ms, _)| *ms);
        let result = worst_ms.map_or("not measured", |ms| if ms <= rto_ms { "met" } else { "missed" });
        let cells = [
            source.label(),
            cells::limit(rto_ms),
            cells::optional(worst_ms, cells::length),
            cells::count(measured.len() as u64),
            Cell::text(result),
        ];
        section.push(cells, row(result != "met", measured.iter().map(|(_, entry)| *entry)));
    }
    section
}

pub(super) fn drills(evidence: &Evidence) -> Section {
    let note = "Test restores into a sandbox. A source needs attention if it had no drill in the period, or if the last run of \
                one of its drills failed.";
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
        section.push(cells, row(all.is_empty() || !open.is_empty(), all.iter().map(|(entry, _)| *entry)));
    }
    section
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measure(times: &[i64], from: i64, to: i64) -> (u64, u64, u64) {
        let time = |ms: i64| WallTime(ms * 1_000);
        let times: Vec<WallTime> = times.iter().copied().map(time).collect();
        let found = exposure(&times, Period { from: time(from), to: time(to) }, 10);
        (found.worst_ms, found.breaches, found.breached_ms)
    }

    #[test]
    fn only_the_part_of_a_gap_within_the_period_counts() {
        assert_eq!(measure(&[95, 105, 115], 100, 120), (10, 0, 0));
        assert_eq!(measure(&[0, 105, 130, 500], 100, 135), (105, 2, 5 + 15));
        assert_eq!(measure(&[100], 100, 150), (50, 1, 40));
        assert_eq!(measure(&[], 100, 150), (50, 1, 40));
    }
}
