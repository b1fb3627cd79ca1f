//! An index that lets a report on a time period skip most of the audit log.
//!
//! A report needs all events within its period. Outside the period, it needs only those that are not *routine*, where
//! routine events are those that recur on a schedule. The wall clock can jump, so the log is not sorted by time.
//!
//! The index has one row per block of consecutive events. The row holds the block's earliest and latest time, and the
//! positions of its non-routine events. Blocks without a row are read in full.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use strongroom_core::audit::{AuditEvent, LeafIndex};
use strongroom_core::features::FeatureLevel;
use strongroom_core::time::WallTime;

use super::AuditEvents;
use crate::state::base::context::Context;
use crate::state::base::features::Features;
use crate::state::base::outcome::Fault;
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::tables;
use crate::state::base::tables::tables;

const BLOCK_EVENTS: u64 = 256;
/// Maximum state rows read for one page of an audit log search. The search runs on the member's thread, and must not
/// block it for long.
const SEARCH_ROWS: usize = 512;

/// The audit actions that recur on a schedule. The stored audit log index depends on this list, so changing the list
/// needs a new feature level.
const ROUTINE: [&str; 16] = [
    "catalog.state",
    "certificate.issue",
    "certificate.renew",
    "group.backup",
    "placement.confirm",
    "receipt.register",
    "retention.collect",
    "run.finish",
    "run.force",
    "run.queue",
    "run.request",
    "run.result",
    "run.start",
    "snapshot.commit",
    "snapshot.forget",
    "source.read",
];

tables! {
    /// The summary of each block of consecutive audit events, keyed by the position of the block's first event.
    AuditBlocks = AUDIT_BLOCKS: u64 => BlockSummary;
    /// The number of audit events that the summaries in `AuditBlocks` cover.
    AuditIndexed = AUDIT_INDEXED: () => u64;
}

/// The summary of a block of events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockSummary {
    earliest: WallTime,
    latest: WallTime,
    /// The audit log positions of the block's events whose action is not in `ROUTINE`.
    notable: Vec<u64>,
}

/// One page of results from a search of the audit log.
#[derive(Debug, Default)]
pub(crate) struct Matches {
    /// The audit log position and canonical bytes of each matching event.
    pub(crate) events: Vec<(u64, Vec<u8>)>,
    /// The position at which the search continues; `None` at the end of the log.
    pub(crate) next: Option<u64>,
}

/// Adds the next block of events to the index, if an audit log of `size` events contains that whole block. This runs
/// for each appended event, so the index of an older log catches up by one block per event.
pub(super) fn extend(cx: &mut Context<'_>, size: u64) -> Result<(), Fault> {
    let start = cx.change.get::<AuditIndexed>(&())?.unwrap_or_default();
    let end = start + BLOCK_EVENTS;
    if size < end || cx.change.get::<Features>(&())?.unwrap_or_default() < FeatureLevel::COMPACT_HISTORY {
        return Ok(());
    }
    let mut summary = BlockSummary { earliest: WallTime(i64::MAX), latest: WallTime(i64::MIN), notable: Vec::new() };
    for position in start..end {
        let event = decode(&cx.change.get::<AuditEvents>(&LeafIndex(position))?.unwrap_or_default())?;
        (summary.earliest, summary.latest) = (summary.earliest.min(event.wall), summary.latest.max(event.wall));
        summary.notable.extend(is_notable(&event).then_some(position));
    }
    cx.put::<AuditBlocks>(&start, &summary)?;
    cx.put::<AuditIndexed>(&(), &end)
}

/// Searches the audit log from position `from`. Finds all events within `period`, and the events outside it whose
/// action is not in `ROUTINE`.
pub(crate) fn find(rows: &Rows, mut from: u64, period: &RangeInclusive<WallTime>) -> Result<Matches, Unreadable> {
    let (size, mut events, mut read) = (super::frontier(rows)?.size().0, Vec::new(), 0);
    while from < size && read < SEARCH_ROWS {
        let start = from - from % BLOCK_EVENTS;
        let end = size.min(start + BLOCK_EVENTS);
        let candidates = match rows.get::<AuditBlocks>(&start)? {
            Some(block) if block.latest < *period.start() || block.earliest > *period.end() => block.notable,
            _ => (start..end).collect(),
        };
        read += 1 + candidates.len();
        for position in candidates.into_iter().filter(|position| *position >= from) {
            let bytes = rows.get::<AuditEvents>(&LeafIndex(position))?.unwrap_or_default();
            let event = decode(&bytes)?;
            if is_notable(&event) || period.contains(&event.wall) {
                events.push((position, bytes));
            }
        }
        from = end;
    }
    Ok(Matches { events, next: (from < size).then_some(from) })
}

fn is_notable(event: &AuditEvent) -> bool {
    !ROUTINE.contains(&event.action.as_str())
}

fn decode(bytes: &[u8]) -> Result<AuditEvent, Unreadable> {
    AuditEvent::decode(bytes).map_err(|_| Unreadable::Malformed { table: tables::AUDIT_EVENTS })
}
