//! Registers receipts: a depot's signed confirmation that it holds packs durably.
//!
//! The proposer verifies the signature, which is kept as evidence. A receipt is rejected if the depot is lost or the
//! source's backup policy does not allow it.

mod signed;

use serde::{Deserialize, Serialize};
pub use signed::ReceiptSigner;
use strongroom_core::id::{DepotId, MerkleRoot, PackId, SourceId};

use crate::state::base::bytes::Signature;
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;
use crate::state::catalog::copies::{CopyCheck, CopyRow, PACK_COPIES_MAX, PackCopies};
use crate::state::catalog::heads::{HeadRow, Heads, RuleVersions};
use crate::state::catalog::holdings;
use crate::state::catalog::packs::{PackRow, Packs};
use crate::state::catalog::pending;
use crate::state::catalog::pending::PlacedPacks;
use crate::state::catalog::retention::pruning;
use crate::state::catalog::uploads::Epochs;
use crate::state::registry::sources::Sources;

/// Maximum number of packs in one receipt.
pub const PACKS_PER_RECEIPT_MAX: usize = 8_192;

tables! {
    /// Receipts by depot and Merkle root.
    Receipts = RECEIPTS: (DepotId, MerkleRoot) => ReceiptRow;
}

/// A receipt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiptRow {
    /// The source that the packs belong to.
    pub source: SourceId,
    /// The upload epoch under which the packs were sent.
    pub epoch: u64,
    /// How often the depot had been marked as lost when the receipt was registered. Receipts of an earlier generation
    /// don't count.
    pub generation: u32,
    /// The number of packs in the receipt. From `FeatureLevel::COMPACT_HISTORY` on, it is decremented whenever the
    /// depot's copy of one of these packs is removed.
    pub packs: u32,
    /// The depot's signature over the packs' Merkle root and the upload session.
    pub signature: Signature,
    /// Cluster time of the registration.
    pub registered_ms: u64,
}

/// Registers a receipt. Registering it again has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterReceipt {
    /// The depot that signed the receipt.
    pub depot: DepotId,
    /// The source that the packs belong to.
    pub source: SourceId,
    /// The upload epoch under which the packs were sent; that upload may have ended since. 0 if this cluster has seen
    /// no upload of the source.
    pub epoch: u64,
    /// The Merkle root over the packs.
    pub root: MerkleRoot,
    /// The packs, ascending by id.
    pub packs: Vec<PackId>,
    /// The depot's signature over the packs' Merkle root and the upload session.
    pub signature: Signature,
}

impl Effect for RegisterReceipt {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("receipt.register", &self.root))
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + 3 * self.packs.len() + pending::ROWS_RECHECKED_MAX
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        require((1..=PACKS_PER_RECEIPT_MAX).contains(&self.packs.len()), Refusal::TooMany(ResourceKind::Pack))?;
        require(self.packs.is_sorted_by(|a, b| a < b), Refusal::PackListBroken)?;
        let source = cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        let epochs = cx.change.get::<Epochs>(&self.source)?.unwrap_or_default();
        // Upload epoch 0 is allowed, because receipts for snapshots recovered from depots may arrive before the agent
        // opens an upload.
        require(self.epoch <= epochs.epoch, Refusal::Missing(ResourceKind::Upload))?;
        let mut checker = CopyCheck::new(cx, self.source, &source.terms)?;
        let generation = checker.require_compliant(cx, self.depot)?.generation;
        if let Some(row) = cx.change.get::<Receipts>(&(self.depot, self.root))? {
            // Don't compare upload epochs: if an agent missed the first receipt, the depot may sign the same packs
            // again under a later epoch.
            require(row.source == self.source, Refusal::Exists(ResourceKind::Receipt))?;
            if row.generation == generation && self.is_counted(cx)? {
                return Ok(Answer::Protected(is_protected(cx.change.get::<Heads>(&self.source)?.as_ref())));
            }
        }
        let mut head = cx.change.get::<Heads>(&self.source)?;
        if let Some(head) = &mut head {
            let judged = RuleVersions::now(cx, &source)?;
            if head.judged != judged {
                head.judged = judged;
                pending::recheck_packs(cx, &mut checker, self.source, head)?;
            }
        }
        self.count_copies(cx, &mut checker, generation, head.as_mut())?;
        self.store(cx, generation)?;
        holdings::receipted(cx, self.source, self.depot)?;
        if let Some(head) = &head {
            cx.put::<Heads>(&self.source, head)?;
        }
        Ok(Answer::Protected(is_protected(head.as_ref())))
    }
}

impl RegisterReceipt {
    /// Whether the catalog still records the depot's copy of every pack in this receipt. The depot may have released
    /// its copies since the receipt was first registered.
    fn is_counted(&self, cx: &Context<'_>) -> Result<bool, Fault> {
        for pack in &self.packs {
            if cx.change.get::<PackCopies>(&(*pack, self.depot))?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn count_copies(
        &self,
        cx: &mut Context<'_>,
        checker: &mut CopyCheck,
        generation: u32,
        mut head: Option<&mut HeadRow>,
    ) -> Result<(), Fault> {
        let mut placed = PlacedPacks::default();
        for pack in &self.packs {
            let row = cx.change.get::<Packs>(pack)?;
            require(row.is_none_or(|row| row.source == self.source), Refusal::PackListBroken)?;
            let copies = cx.change.list_before::<PackCopies>(pack.as_bytes(), None, PACK_COPIES_MAX)?;
            let others = copies.iter().filter(|((_, depot), _)| *depot != self.depot);
            let mut copies: Vec<_> = others.map(|((_, depot), copy)| (*depot, copy.generation)).collect();
            require(copies.len() < PACK_COPIES_MAX, Refusal::TooMany(ResourceKind::Pack))?;
            copies.push((self.depot, generation));
            remove_copy(cx, *pack, self.depot)?;
            cx.put::<PackCopies>(&(*pack, self.depot), &CopyRow { generation, receipt: self.root })?;
            if let Some(row) = row.filter(|row| !row.is_placed)
                && checker.is_enough(cx, &copies)?
            {
                let row = PackRow { is_placed: true, ..row };
                cx.put::<Packs>(pack, &row)?;
                placed.note(&row);
                if let Some(head) = head.as_deref_mut().filter(|_| row.dropped.is_none()) {
                    head.unplaced = head.unplaced.saturating_sub(1);
                }
            }
        }
        match head {
            Some(head) => placed.settle(cx, self.source, head),
            None => Ok(()),
        }
    }

    fn store(&self, cx: &mut Context<'_>, generation: u32) -> Result<(), Fault> {
        let row = ReceiptRow {
            source: self.source,
            epoch: self.epoch,
            generation,
            packs: u32::try_from(self.packs.len()).unwrap_or(u32::MAX),
            signature: self.signature.clone(),
            registered_ms: cx.now_ms,
        };
        cx.put::<Receipts>(&(self.depot, self.root), &row)
    }
}

/// Removes the record of a depot's copy of a pack, if there is one. If history pruning is enabled, also removes the
/// copy's receipt once no other copy refers to that receipt.
pub(in crate::state) fn remove_copy(cx: &mut Context<'_>, pack: PackId, depot: DepotId) -> Result<(), Fault> {
    let Some(copy) = cx.change.get::<PackCopies>(&(pack, depot))? else { return Ok(()) };
    cx.change.remove::<PackCopies>(&(pack, depot));
    if pruning::is_enabled(&cx.change)? {
        let key = (depot, copy.receipt);
        match cx.change.get::<Receipts>(&key)? {
            Some(row) if row.packs > 1 => cx.put::<Receipts>(&key, &ReceiptRow { packs: row.packs - 1, ..row })?,
            _ => cx.change.remove::<Receipts>(&key),
        }
    }
    Ok(())
}

/// Whether the newest snapshot of a source is protected.
fn is_protected(head: Option<&HeadRow>) -> bool {
    head.is_some_and(|head| head.unplaced == 0)
}
