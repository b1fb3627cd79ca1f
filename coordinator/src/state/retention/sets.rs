//! Finds the snapshots that the members of a recovery set took together, so that retention keeps them together.
//!
//! Only the encrypted manifests name a set's snapshot. But the ids of its members' snapshots end with the same mark.

use std::collections::BTreeSet;

use strongroom_core::id::SourceId;
use strongroom_retention::Sequences;
use strongroom_retention::state::SourceState;

use crate::state::base::rows::{Rows, Unreadable};
use crate::state::catalog::retention::{newest, snapshot_at, tombstones};
use crate::state::query::PAGE_ROWS_MAX;
use crate::state::registry::contracts::Contracts;

/// A snapshot's sequence number and the mark of its capture.
type Marked = (u64, u128);

/// Adds a source's shares of its recovery set's snapshots to its state. The cost follows the retained snapshots.
pub(crate) fn with_set_shares(rows: &Rows, state: SourceState) -> Result<SourceState, Unreadable> {
    let Some(set) = state.policy.as_ref().and_then(|it| it.set.as_ref()) else { return Ok(state) };
    let (mut others, mut after) = (Vec::new(), None);
    loop {
        let page = rows.list::<Contracts>(&[], after.as_ref(), PAGE_ROWS_MAX)?;
        let Some((last, _)) = page.last() else { break };
        after = Some(*last);
        for (member, policy) in page {
            if member != state.source && policy.contract().set.as_ref().is_some_and(|it| it.name == set.name) {
                others.push(marked(rows, member)?.into_iter().map(|(_, mark)| mark).collect());
            }
        }
    }
    let shares = shares(&marked(rows, state.source)?, &others);
    Ok(state.with_set_shares(&shares))
}

/// A source's retained, complete snapshots, the oldest first.
fn marked(rows: &Rows, source: SourceId) -> Result<Vec<Marked>, Unreadable> {
    let retained = Sequences::range(1, newest(rows, source)?).without(&tombstones(rows, source)?.forgotten);
    let mut marked = Vec::new();
    for sequence in retained.numbers() {
        let complete = snapshot_at(rows, source, sequence)?.filter(|(_, row)| row.facts.is_complete);
        marked.extend(complete.map(|(id, _)| (sequence, id.capture_mark())));
    }
    Ok(marked)
}

/// The snapshots for which the other members have one too. A member is needed from the first capture that it took part in.
fn shares(own: &[Marked], others: &[BTreeSet<u128>]) -> Sequences {
    let (mut joined, mut shares) = (BTreeSet::new(), Vec::new());
    for (sequence, mark) in own {
        let present: BTreeSet<usize> = (0..).zip(others).filter(|(_, it)| it.contains(mark)).map(|it| it.0).collect();
        joined.extend(present.iter().copied());
        if !present.is_empty() && present == joined {
            shares.push(*sequence);
        }
    }
    shares.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_needs_every_member_that_had_joined() {
        let own = [(1, 10), (2, 20), (3, 30), (4, 40), (5, 50), (6, 60)];
        let others = [[20, 30, 40, 60].into(), [30, 60].into(), [70].into()];
        assert_eq!(shares(&own, &others).numbers().collect::<Vec<_>>(), [2, 3, 6]);
    }
}
