//! Measures the age of a source's newest recovery point against the RPO that applied at each moment.

use strongroom_core::time::WallTime;
use strongroom_operations::installation::coordinator::rows;
use strongroom_operations::protect::status::model::Overview;
use strongroom_retention::elapsed_ms;
use strongroom_retention::journal::{BREACH_ACTION, Span};

use super::Period;
use super::source::Source;

/// How old a source's newest recovery point became in a period.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Exposure {
    pub(super) worst_ms: u64,
    pub(super) breached_ms: u64,
    /// The times at which the breaches ended.
    pub(super) ends: Vec<WallTime>,
    /// The strictest RPO that was breached.
    pub(super) breached_rpo_ms: Option<u64>,
}

/// An RPO, and when it applied.
#[derive(Clone, Copy, Debug)]
pub(super) struct Objective {
    pub(super) period: Period,
    pub(super) rpo_ms: u64,
    /// Whether the recovery points are those of the journal.
    has_journal: bool,
}

/// A source's recovery points and objectives.
pub(super) struct RecoveryHistory {
    /// In order, and within the source's lifetime.
    pub(super) objectives: Vec<Objective>,
    /// From each complete snapshot to the next.
    snapshot_gaps: Vec<Span>,
    /// The breaches of the journal, each from a recovery point to the next.
    journal_gaps: Vec<Span>,
}

/// The gaps between ordered times. Before the first, the age counts from `start`.
fn gaps(times: &[WallTime], start: WallTime) -> Vec<Span> {
    let first = times.first().is_none_or(|first| *first > start).then_some(start);
    let all = first.into_iter().chain(times.iter().copied()).chain([WallTime(i64::MAX)]);
    all.clone().zip(all.skip(1)).map(|(from, until)| Span { from, until }).collect()
}

impl RecoveryHistory {
    pub(super) fn of(source: &Source, overview: &Overview) -> Self {
        let (times, lifetime) = (source.complete_times(), source.lifetime());
        let journal = rows::journal(&source.row).unwrap_or_default();
        // A journal that never started is judged from when it should have.
        let overdue = journal.history.enabled.filter(|_| journal.history.started.is_none() && journal.debt_ms > 0);
        let overdue = overdue.filter(|_| !source.is_closed).map(|(_, time)| time);
        let (mut objectives, mut journal_start, mut former_rpo_s) = (Vec::new(), None, None);
        for (period, policy) in source.policies() {
            let mut add = |from, to, rpo_s: u64, has_journal| {
                let part = Period { from, to }.within(period).and_then(|it| it.within(lifetime));
                objectives.extend(part.map(|period| Objective {
                    period,
                    rpo_ms: rpo_s.saturating_mul(1_000),
                    has_journal,
                }));
            };
            if policy.is_continuous() {
                // A journal starts with the next snapshot. Until then the former RPO applies.
                let next = overdue.iter().chain(&times).filter(|time| **time >= period.from).min();
                let start = *journal_start.get_or_insert(next.copied().unwrap_or(WallTime(i64::MAX)));
                add(period.from, start, former_rpo_s.unwrap_or_else(|| policy.snapshot_rpo_s()), false);
                add(start, period.to, policy.rpo_s, true);
            } else {
                (journal_start, former_rpo_s) = (None, Some(policy.rpo_s));
                add(period.from, period.to, policy.rpo_s, false);
            }
        }
        let audited = source.ever(&[BREACH_ACTION]).filter_map(|entry| {
            let mut times = entry.object.split(' ').skip(1).map(WallTime::parse);
            Some(Span { from: times.next()??, until: times.next()?? })
        });
        let current = overview.sources.iter().find(|it| it.source == source.row.source && it.debt_ms > 0);
        let open = current.and_then(|it| it.journal.as_ref()?.recoverable_until.or(journal_start));
        let open = open.map(|from| Span { from, until: overview.now });
        let journal_gaps = Span::merged(audited.chain(journal.progress.breaches).chain(open));
        Self { objectives, snapshot_gaps: gaps(&times, lifetime.from), journal_gaps }
    }

    pub(super) fn exposure(&self, period: Period) -> Exposure {
        let (mut found, mut last_breach) = (Exposure::default(), None);
        for &Objective { period: own, rpo_ms, has_journal } in &self.objectives {
            let Some(Period { from, to }) = own.within(period) else { continue };
            let (gaps, least_ms) = if has_journal { (&self.journal_gaps, rpo_ms) } else { (&self.snapshot_gaps, 0) };
            found.worst_ms = found.worst_ms.max(least_ms);
            for gap in gaps.iter().skip(gaps.partition_point(|it| it.until <= from)).take_while(|it| it.from < to) {
                let end = gap.until.min(to);
                let age_ms = elapsed_ms(gap.from, end);
                found.worst_ms = found.worst_ms.max(age_ms);
                if age_ms > rpo_ms {
                    found.breached_ms += (age_ms - rpo_ms).min(elapsed_ms(from, end));
                    found.breached_rpo_ms = Some(found.breached_rpo_ms.map_or(rpo_ms, |it| it.min(rpo_ms)));
                    // A gap is one breach, under however many policies.
                    if last_breach.replace(gap.from) == Some(gap.from) {
                        found.ends.pop();
                    }
                    found.ends.push(end);
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each objective is a start, an end and an RPO. Returns the worst age, the breaches and their length.
    fn measure(times: &[i64], objectives: &[(i64, i64, u64)]) -> (u64, usize, u64) {
        let time = |ms: i64| WallTime(ms * 1_000);
        let period = |from, to| Period { from: time(from), to: time(to) };
        let history = RecoveryHistory {
            snapshot_gaps: gaps(&times.iter().copied().map(time).collect::<Vec<_>>(), time(objectives[0].0)),
            objectives: objectives
                .iter()
                .map(|it| Objective { period: period(it.0, it.1), rpo_ms: it.2, has_journal: false })
                .collect(),
            journal_gaps: Vec::new(),
        };
        let found = history.exposure(period(0, 1_000));
        (found.worst_ms, found.ends.len(), found.breached_ms)
    }

    #[test]
    fn only_the_part_of_a_gap_within_the_period_counts() {
        assert_eq!(measure(&[95, 105, 115], &[(100, 120, 10)]), (10, 0, 0));
        assert_eq!(measure(&[0, 105, 130, 500], &[(100, 135, 10)]), (105, 2, 5 + 15));
        assert_eq!(measure(&[100], &[(100, 150, 10)]), (50, 1, 40));
        assert_eq!(measure(&[], &[(100, 150, 10)]), (50, 1, 40));
    }

    #[test]
    fn each_moment_is_judged_by_the_rpo_that_applied_then() {
        assert_eq!(measure(&[0, 50], &[(0, 30, 10), (30, 60, 100)]), (50, 1, 20));
        assert_eq!(measure(&[0, 50], &[(0, 55, 100), (55, 60, 10)]), (50, 0, 0));
        assert_eq!(measure(&[0, 50], &[(0, 30, 10), (30, 60, 20)]), (50, 1, 40));
    }
}
