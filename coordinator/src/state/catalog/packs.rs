//! Tracks each pack's source, the snapshots that use it, and whether it has enough compliant copies.
//!
//! A manifest head records only the packs that were added or dropped since the previous head. A pack's row therefore
//! holds the range of heads that list the pack. Applying a new head leaves the rows of unchanged packs alone, so its
//! cost depends only on the packs added or dropped. For example, these are the ranges of two packs over six heads:
//!
//! ```text
//!   heads      1   2   3   4   5   6
//!   pack a         ├───────────┤          added by 2, dropped by 5: listed by 2, 3 and 4
//!   pack b             ├──────────►       live: the newest head lists it
//! ```
//!
//! A pack is *live* while its source's newest head lists it. The set of live packs is also stored for each source. A
//! pack belongs to one source permanently.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{MerkleRoot, PackId, SourceId};

use crate::state::base::context::Context;
use crate::state::base::outcome::{Fault, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;
use crate::state::catalog::copies::CopyCheck;
use crate::state::catalog::heads::HeadRow;
use crate::state::catalog::retention::is_collected;

/// Maximum number of packs that one head adds or drops. With packs of 64 MiB, that is half a terabyte per snapshot.
pub const PACKS_PER_COMMIT_MAX: usize = 8_192;
/// Maximum number of packs that a source's newest manifest head may list. This bounds the state rows written when a
/// head replaces the whole pack list.
pub const PACKS_LIVE_MAX: usize = 65_536;

tables! {
    /// Packs that a committed manifest head lists or once listed.
    Packs = PACKS: PackId => PackRow;
    /// Packs that the newest head of a source lists.
    LivePacks = LIVE_PACKS: (SourceId, PackId) => ();
}

/// A pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackRow {
    /// The source that it belongs to.
    pub source: SourceId,
    /// The size of the pack file.
    pub bytes: u64,
    /// The Merkle root of its ciphertext.
    pub root: MerkleRoot,
    /// The sequence number of the first manifest head that listed the pack.
    pub first: u64,
    /// The sequence number of the manifest head since which the pack has been listed without interruption.
    pub since: u64,
    /// The sequence number of the manifest head that stopped listing the pack; `None` while the newest head lists the
    /// pack.
    pub dropped: Option<u64>,
    /// Whether the pack has enough compliant copies.
    pub is_placed: bool,
}

/// A pack that a manifest head adds to the source's pack list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AddedPack {
    /// The pack.
    pub pack: PackId,
    /// The size of the pack file.
    pub bytes: u64,
    /// The Merkle root of its ciphertext.
    pub root: MerkleRoot,
}

/// The difference between a head's pack list and that of the previous head.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackDifference {
    /// Whether the manifest head replaces the whole pack list. If so, `added` has every pack that the snapshot needs.
    pub restarts: bool,
    /// Packs added, ascending by id.
    pub added: Vec<AddedPack>,
    /// Packs removed from the list, ascending by id; empty if `restarts` is set.
    pub dropped: Vec<PackId>,
}

impl PackDifference {
    /// Refuses a difference that is too large or unsorted, or that drops packs although it restarts the list.
    pub(in crate::state) fn require_valid(&self) -> Result<(), Refusal> {
        let most = self.added.len().max(self.dropped.len());
        require(most <= PACKS_PER_COMMIT_MAX, Refusal::TooMany(ResourceKind::Pack))?;
        let is_ordered = self.added.is_sorted_by(|a, b| a.pack < b.pack) && self.dropped.is_sorted_by(|a, b| a < b);
        let has_drops_of_its_own = self.restarts && !self.dropped.is_empty();
        require(is_ordered && !has_drops_of_its_own, Refusal::PackListBroken)
    }
}

/// Updates the pack tables with the packs that the manifest head numbered `sequence` adds and drops.
pub(crate) fn list(
    cx: &mut Context<'_>,
    checker: &mut CopyCheck,
    source: SourceId,
    sequence: u64,
    difference: &PackDifference,
    head: &mut HeadRow,
) -> Result<(), Fault> {
    if difference.restarts {
        let live = cx.change.list_before::<LivePacks>(source.as_bytes(), None, PACKS_LIVE_MAX)?;
        for ((_, pack), ()) in live {
            drop_pack(cx, source, sequence, pack, head)?;
        }
    }
    for pack in &difference.dropped {
        drop_pack(cx, source, sequence, *pack, head)?;
    }
    for added in &difference.added {
        add_pack(cx, checker, source, sequence, added, head)?;
    }
    let live = usize::try_from(head.live_packs).unwrap_or(usize::MAX);
    Ok(require(live <= PACKS_LIVE_MAX, Refusal::TooMany(ResourceKind::Pack))?)
}

fn drop_pack(
    cx: &mut Context<'_>,
    source: SourceId,
    sequence: u64,
    pack: PackId,
    head: &mut HeadRow,
) -> Result<(), Fault> {
    let row = cx.change.get::<Packs>(&pack)?.filter(|row| row.source == source && row.dropped.is_none());
    let row = row.ok_or(Refusal::PackListBroken)?;
    head.live_packs = head.live_packs.saturating_sub(1);
    head.live_bytes = head.live_bytes.saturating_sub(row.bytes);
    head.unplaced = head.unplaced.saturating_sub(u32::from(!row.is_placed));
    head.last_drop = sequence;
    cx.change.remove::<LivePacks>(&(source, pack));
    cx.put::<Packs>(&pack, &PackRow { dropped: Some(sequence), ..row })
}

fn add_pack(
    cx: &mut Context<'_>,
    checker: &mut CopyCheck,
    source: SourceId,
    sequence: u64,
    added: &AddedPack,
    head: &mut HeadRow,
) -> Result<(), Fault> {
    let known = cx.change.get::<Packs>(&added.pack)?;
    let (first, since) = match known {
        None => (sequence, sequence),
        Some(row) => {
            let is_same = row.source == source && row.root == added.root && row.bytes == added.bytes;
            require(!is_collected(&cx.change, &row)?, Refusal::PackListBroken)?;
            let dropped = row.dropped.filter(|_| is_same).ok_or(Refusal::PackListBroken)?;
            // A pack that one head drops and adds again counts as listed continuously.
            (row.first, if dropped == sequence { row.since } else { sequence })
        }
    };
    // Check the pack's copies against the policy now. That was not done for receipts that arrived while no manifest
    // head listed the pack.
    let is_placed = checker.is_placed(cx, added.pack)?;
    let (bytes, root) = (added.bytes, added.root);
    head.live_packs = head.live_packs.saturating_add(1);
    head.live_bytes = head.live_bytes.saturating_add(bytes);
    head.unplaced = head.unplaced.saturating_add(u32::from(!is_placed));
    cx.put::<LivePacks>(&(source, added.pack), &())?;
    cx.put::<Packs>(&added.pack, &PackRow { source, bytes, root, first, since, dropped: None, is_placed })
}
