//! Finds the journal's transactions that a new primary lacks, and describes how to apply them again.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use strongroom_connector::log::Divergence;
use strongroom_core::id::SnapshotId;
use strongroom_core::time::WallTime;
use strongroom_journal::{Entry, Position, TransactionId};
use strongroom_model::text;
use strongroom_retention::{DAY_MS, elapsed_ms};

/// Committed transactions that the journal has and the server no longer has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Loss {
    noticed: WallTime,
    transactions: u64,
    /// The ids of the first and of the last of them.
    ids: [String; 2],
    /// The base snapshot of the interval that has the last one.
    base: SnapshotId,
    /// Whether the server may also lack transactions from before the intervals that the agent still has.
    is_partial: bool,
}

impl Loss {
    /// Whether `status` still reports it.
    pub(super) fn is_recent(&self, now: WallTime) -> bool {
        elapsed_ms(self.noticed, now) < DAY_MS
    }

    /// Whether both describe one failover.
    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        (self.base, &self.ids[1]) == (other.base, &other.ids[1])
    }

    /// A clause that names no class, with the command at its end.
    pub(super) fn describe(&self, source: &str) -> String {
        let ([first, last], base) = (&self.ids, text::short(self.base));
        let range = text::quoted(&format!("{source}@before:{first}/{base}..after:{last}/{base}"));
        let count = text::plural(self.transactions, "committed transaction", "committed transactions");
        let earlier = if self.is_partial { ", and perhaps earlier ones" } else { "" };
        format!(
            "the server of {source} has lost {count}{earlier}. To apply what the journal has: `strongroom revert {range} \
             --reapply --to {}`",
            text::quoted(source)
        )
    }
}

/// The commits of consecutive intervals, in commit order. Intervals overlap while a snapshot is taken.
#[derive(Default)]
pub(super) struct Commits {
    /// Each with its interval's base snapshot, once a mark has confirmed it.
    all: Vec<(TransactionId, Position, Option<SnapshotId>)>,
    known: HashSet<TransactionId>,
    /// The commits before this index are confirmed.
    confirmed: usize,
    open: Option<TransactionId>,
    /// The position after which no commit is missing.
    lowest: Option<Position>,
}

impl Commits {
    /// No commits yet. Those that will be added are complete after the position of a mark, if that is known.
    pub(super) fn after(mark: Option<Position>) -> Self {
        Self { lowest: mark, ..Self::default() }
    }

    /// Adds the next entry of the interval after the snapshot `base`.
    pub(super) fn add(&mut self, base: SnapshotId, entry: &Entry) {
        match entry {
            Entry::Begin(id) => self.open = Some(*id).filter(|id| *id != TransactionId::UNKNOWN),
            Entry::Commit(commit) => {
                self.lowest = Some(self.lowest.map_or(commit.position, |it| it.min(commit.position)));
                let id = self.open.take().filter(|id| self.known.insert(*id));
                self.all.extend(id.map(|id| (id, commit.position, None)));
            }
            Entry::Mark(_) => {
                self.all.iter_mut().skip(self.confirmed).for_each(|(.., interval)| *interval = Some(base));
                self.confirmed = self.all.len();
            }
            Entry::Start(_) | Entry::Change(_) | Entry::Gap(_) => {}
        }
    }

    /// The confirmed transactions that a diverged server lacks, if there are any.
    pub(super) fn loss(&self, divergence: Divergence, now: WallTime) -> Option<Loss> {
        let (kept, is_partial) = match divergence {
            Divergence::After(branch) => {
                (self.all.partition_point(|(_, position, _)| *position <= branch), self.lowest > Some(branch))
            }
            Divergence::Last(count) => {
                let kept = usize::try_from(count).ok().and_then(|count| self.all.len().checked_sub(count));
                (kept.unwrap_or_default(), kept.is_none())
            }
            _ => (0, true),
        };
        let missing = self.all.get(kept..self.confirmed)?;
        let ((first, ..), (last, _, base)) = (missing.first()?, missing.last()?);
        let ids = [first, last].map(ToString::to_string);
        Some(Loss { noticed: now, transactions: missing.len() as u64, ids, base: (*base)?, is_partial })
    }
}

#[cfg(test)]
mod tests {
    use strongroom_journal::{Commit, Mark};

    use super::*;

    /// Two overlapping intervals, in which each transaction commits at the position of its id. No mark confirms 50.
    fn commits() -> Commits {
        let mut commits = Commits::after(Some(Position(8)));
        for (base, ids, is_marked) in [(1, &[10, 20, 30][..], true), (2, &[30, 40], true), (2, &[50], false)] {
            let (base, time) = (SnapshotId([base; 16]), WallTime(0));
            for id in ids {
                commits.add(base, &Entry::Begin(TransactionId::Xid(*id)));
                commits.add(base, &Entry::Commit(Commit { position: Position(*id), time }));
            }
            if is_marked {
                let mark = Mark { position: Position(45), time, ahead_us: 0, error_us: 0, sequences: None };
                commits.add(base, &Entry::Mark(mark));
            }
        }
        commits
    }

    #[test]
    fn a_loss_counts_each_confirmed_transaction_once() {
        let lost = |divergence| commits().loss(divergence, WallTime(0)).map(|it| (it.transactions, it.is_partial));
        assert_eq!(lost(Divergence::After(Position(9))), Some((4, false)));
        let after = [5, 10, 39, 40].map(|branch| lost(Divergence::After(Position(branch))));
        assert_eq!(after, [Some((4, true)), Some((3, false)), Some((1, false)), None]);
        assert_eq!(
            [6, 5, 2, 1].map(|count| lost(Divergence::Last(count))),
            [after[0], Some((4, false)), after[2], None]
        );
    }

    #[test]
    fn the_command_names_the_interval_because_ids_are_used_again() {
        let loss = commits().loss(Divergence::After(Position(10)), WallTime(0)).unwrap();
        let base = text::short(SnapshotId([2; 16]));
        assert!(loss.describe("cmdb").contains(&format!("cmdb@before:20/{base}..after:40/{base}")));
    }
}
