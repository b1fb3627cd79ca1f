//! Compares the coordinator's catalog of a source with the manifests in the room's depot.

use strongroom_agent::spool::SpoolPosition;
use strongroom_coordinator::state::query;
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_retention::Sequences;

use super::Room;
use super::coordinator::{Member, RoomCoordinator, state_unreadable};

/// How a source's newest snapshot in the catalog compares with that in the depot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Agreement {
    /// Both have the same newest snapshot, or none.
    Same,
    /// A snapshot waits in the spool: its backup was interrupted.
    Undelivered,
    /// The depot has more: the catalog was restored from a copy, or release 0.1.0 was interrupted before a commit.
    DepotAhead,
    /// The coordinator has committed a snapshot that the depot does not have.
    DepotLacks(SnapshotId),
    /// The depot has later snapshots, but lacks the next one.
    Gap(Gap),
}

/// Missing manifests within a source's chain. The later ones can't be proven to follow the committed ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Gap {
    /// The first missing sequence number.
    first: u64,
    /// The next sequence number that is present.
    next: u64,
}

impl Gap {
    /// The first gap at or after a sequence number, in one source's ascending manifests.
    pub(crate) fn from(place: u64, sequences: impl IntoIterator<Item = u64>) -> Option<Self> {
        let mut first = place;
        for next in sequences.into_iter().skip_while(|sequence| *sequence < place) {
            if next > first {
                return Some(Self { first, next });
            }
            first = next.saturating_add(1);
        }
        None
    }

    /// The error that reports this gap.
    pub(crate) fn to_failure(self, name: &str) -> Failure {
        let missing = match self.next - self.first {
            1 => format!("manifest {} of {name}", self.first),
            _ => format!("manifests {} to {} of {name}", self.first, self.next - 1),
        };
        let what = format!("the depot is missing {missing}, but has manifest {}", self.next);
        Failure::new(Code::ChainGap, what)
    }
}

/// The failure for a committed snapshot that the depot does not hold.
pub(crate) fn lost(name: &str, snapshot: SnapshotId) -> Failure {
    let what = format!("snapshot {snapshot} of {name} was committed, but the depot does not hold its manifest");
    Failure::new(Code::SnapshotLost, what)
}

impl Room {
    /// Whether a snapshot of a source waits in the spool.
    pub(crate) fn has_undelivered(&self, source: SourceId) -> Result<bool, Failure> {
        let position = SpoolPosition::read(self.agent().disk().as_ref(), source);
        Ok(position.attempt(|| format!("can't read the spool of source {source}"))?.has_undelivered())
    }

    /// The first gap in the depot's chain of a source, at or after a sequence number.
    pub(crate) fn gap_from(&self, source: SourceId, place: u64) -> Result<Option<Gap>, Failure> {
        Ok(Gap::from(place, self.depot().sequences(source).attempt(|| "can't list the depot's manifests")?))
    }
}

impl<M: Member> RoomCoordinator<'_, M> {
    /// How a source's newest snapshot in the catalog compares with that in the depot.
    pub(crate) fn agreement(&self, source: SourceId) -> Result<Agreement, Failure> {
        let newest = query::head(self.rows(), &source).attempt(state_unreadable)?;
        self.room().agreement(source, newest.map(|head| (head.sequence, head.snapshot)))
    }
}

impl Room {
    /// Compares the depot with the sequence number and the id of a source's newest committed snapshot.
    pub(crate) fn agreement(&self, source: SourceId, newest: Option<(u64, SnapshotId)>) -> Result<Agreement, Failure> {
        if self.has_undelivered(source)? {
            return Ok(Agreement::Undelivered);
        }
        let sequence = newest.map_or(0, |(sequence, _)| sequence);
        let depot = self.depot();
        let what = || format!("can't look up the newest snapshot of source {source}");
        if let Some((_, snapshot)) = newest
            && depot.snapshot_at(source, sequence).attempt(what)? != Some(snapshot)
        {
            return Ok(Agreement::DepotLacks(snapshot));
        }
        let next = sequence.saturating_add(1);
        if depot.snapshot_at(source, next).attempt(what)?.is_some() {
            return Ok(Agreement::DepotAhead);
        }
        let Some(gap) = self.gap_from(source, next)? else { return Ok(Agreement::Same) };
        let lost =
            Sequences::range(gap.first, gap.next - 1).without(&depot.tombstones(source).attempt(what)?.collected);
        Ok(if lost.is_empty() { Agreement::DepotAhead } else { Agreement::Gap(gap) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_found_wherever_a_chain_has_one_and_nowhere_else() {
        let gap = |place, sequences: &[u64]| Gap::from(place, sequences.iter().copied());
        assert_eq!([gap(1, &[]), gap(1, &[1, 2, 3]), gap(3, &[1, 2]), gap(2, &[1, 2])], [None; 4]);
        assert_eq!(gap(1, &[2]), Some(Gap { first: 1, next: 2 }));
        assert_eq!(gap(1, &[1, 2, 5, 9]), Some(Gap { first: 3, next: 5 }));
        assert_eq!(gap(3, &[1, 2, 5]), Some(Gap { first: 3, next: 5 }));
        assert_eq!(gap(6, &[1, 2, 5, 6, 9]), Some(Gap { first: 7, next: 9 }));
        assert_eq!(gap(u64::MAX, &[u64::MAX]), None);
        let message = Gap { first: 3, next: 5 }.to_failure("cmdb").to_string();
        assert_eq!(message, "the depot is missing manifests 3 to 4 of cmdb, but has manifest 5");
    }
}
