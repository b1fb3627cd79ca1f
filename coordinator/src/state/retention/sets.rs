//! Finds the snapshots that the members of a recovery set took together, so that retention keeps them together.
//!
//! Only the encrypted manifests name a set's snapshot. But its runs wait for each other, so each of them has begun before
//! any of them commits. That is not true of backups that follow each other.

use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_retention::state::SourceState;
use strongroom_retention::{Sequences, elapsed_ms, later};

use crate::state::base::rows::{Rows, Unreadable};
use crate::state::catalog::retention::{newest, snapshot_at, tombstones};
use crate::state::query::PAGE_ROWS_MAX;
use crate::state::registry::contracts::Contracts;

/// The longest time between the runs of one snapshot of a set. It applies where a commit was late, or its time is unknown.
const APART_MS_MAX: u64 = 120_000;

/// From the start of a complete snapshot to its commit.
#[derive(Clone, Copy)]
struct Run {
    sequence: u64,
    taken: WallTime,
    committed: WallTime,
}

/// Adds a source's shares of its recovery set's snapshots to its state. The cost follows the retained snapshots.
pub(crate) fn with_set_shares(rows: &Rows, state: SourceState) -> Result<SourceState, Unreadable> {
    let Some(set) = state.policy.as_ref().and_then(|it| it.set.as_ref()) else { return Ok(state) };
    let (mut shares, mut after) = (runs(rows, state.source)?, None);
    loop {
        let page = rows.list::<Contracts>(&[], after.as_ref(), PAGE_ROWS_MAX)?;
        let Some((last, _)) = page.last() else { break };
        after = Some(*last);
        for (member, policy) in page {
            if member != state.source && policy.contract().set.as_ref().is_some_and(|it| it.name == set.name) {
                let others = runs(rows, member)?;
                shares.retain(|run| has_partner(*run, &others));
            }
        }
    }
    Ok(state.with_set_shares(&shares.iter().map(|it| it.sequence).collect()))
}

/// The runs of a source's retained snapshots, in the order of their times.
fn runs(rows: &Rows, source: SourceId) -> Result<Vec<Run>, Unreadable> {
    let retained = Sequences::range(1, newest(rows, source)?).without(&tombstones(rows, source)?.forgotten);
    let mut runs = Vec::new();
    for sequence in retained.numbers() {
        if let Some((_, row)) = snapshot_at(rows, source, sequence)?.filter(|(_, row)| row.facts.is_complete) {
            let taken = super::taken(rows, &row)?;
            // The commit time of a snapshot that was recovered from a depot is lost.
            let committed = if row.epoch == 0 { later(taken, APART_MS_MAX) } else { row.committed_wall };
            runs.push(Run { sequence, taken, committed });
        }
    }
    runs.sort_by_key(|it| it.taken);
    Ok(runs)
}

/// Whether another member's run overlapped this one. A member that has joined the set since is not needed.
fn has_partner(run: Run, others: &[Run]) -> bool {
    let until = run.committed.min(later(run.taken, APART_MS_MAX));
    let earlier = others.split_at(others.partition_point(|it| it.taken <= until)).0;
    let mut near = earlier.iter().rev().take_while(|it| elapsed_ms(it.taken, run.taken) <= APART_MS_MAX);
    earlier.is_empty() || near.any(|it| it.committed >= run.taken)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(taken_s: i64, committed_s: i64) -> Run {
        Run { sequence: 1, taken: WallTime(taken_s * 1_000_000), committed: WallTime(committed_s * 1_000_000) }
    }

    #[test]
    fn only_runs_that_overlap_were_taken_together() {
        let others = [run(1_000, 1_010), run(2_000, 9_000)];
        let has = |taken_s, committed_s| has_partner(run(taken_s, committed_s), &others);
        assert!(has(995, 1_001) && has(1_005, 1_020) && has(2_050, 2_060));
        assert!(!has(1_011, 1_020) && !has(1_990, 1_999), "one backup after the other");
        assert!(!has(5_000, 5_010) && !has(1_500, 9_000), "a snapshot that has waited in a spool");
        assert!(has(500, 510), "before the other member's first snapshot");
    }
}
