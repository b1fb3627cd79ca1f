//! The table of pack copies, and the check whether they satisfy a source's policy.
//!
//! A depot is compliant if the source's residency rules allow its site. A lost depot does not count.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_core::contract::COPIES_MAX;
use strongroom_core::id::{DepotId, MerkleRoot, PackId, SourceId};
use strongroom_platform::mutant::{Mutant, is_active};
use strongroom_residency::Residency;

use crate::state::base::context::Context;
use crate::state::base::outcome::{Fault, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;
use crate::state::base::text::Name;
use crate::state::catalog::residency::read;
use crate::state::registry::contracts::EnforcedTerms;
use crate::state::registry::depots::{DepotState, Depots};
use crate::state::registry::places::Sites;
use crate::state::registry::residency::allows;

/// Maximum number of recorded copies of a pack: twice the most that a policy can require, so that every copy can be
/// moved to another depot at the same time.
pub const PACK_COPIES_MAX: usize = 16;

const _: () = assert!(2 * COPIES_MAX as usize <= PACK_COPIES_MAX, "all copies of a pack can move at once");

tables! {
    /// The depots that have given a receipt for each pack.
    PackCopies = PACK_COPIES: (PackId, DepotId) => CopyRow;
}

/// A copy of a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyRow {
    /// The depot's generation (how often it had been marked as lost) when it signed the receipt. Copies from an earlier
    /// generation don't count.
    pub generation: u32,
    /// The Merkle root of the receipt that confirmed this copy.
    pub receipt: MerkleRoot,
}

/// Checks the copies of a source's packs against its backup policy. Caches depot lookups for one command.
pub(crate) struct CopyCheck {
    copies: usize,
    regions: usize,
    residency: Residency,
    depots: BTreeMap<DepotId, Option<CompliantDepot>>,
}

/// A depot whose copies count towards the policy.
#[derive(Clone)]
pub(in crate::state) struct CompliantDepot {
    region: Name,
    pub(in crate::state) generation: u32,
}

impl CopyCheck {
    /// Creates the checker for a backup policy. Reads one row for each jurisdiction that the policy names.
    pub(in crate::state) fn new(cx: &Context<'_>, source: SourceId, terms: &EnforcedTerms) -> Result<Self, Fault> {
        let (copies, regions) = (terms.copies.into(), terms.regions.into());
        Ok(Self { copies, regions, residency: read(&cx.change, source)?, depots: BTreeMap::new() })
    }

    /// Whether the source's residency rules allow a depot's site, even if the depot is lost or draining.
    pub(in crate::state) fn allows(&self, cx: &Context<'_>, depot: DepotId) -> Result<bool, Fault> {
        Ok(allows(&cx.change, &self.residency, depot, &cx.need::<Depots>(&depot, ResourceKind::Depot)?)?)
    }

    /// Looks up the depot that gives a receipt. Refuses if the depot is lost or not compliant.
    pub(in crate::state) fn require_compliant(
        &mut self,
        cx: &Context<'_>,
        depot: DepotId,
    ) -> Result<CompliantDepot, Fault> {
        let row = cx.need::<Depots>(&depot, ResourceKind::Depot)?;
        require(row.state != DepotState::Lost, Refusal::DepotLost)?;
        Ok(self.compliant(cx, depot)?.ok_or(Refusal::Unlawful)?)
    }

    /// Whether a pack has enough compliant copies. Reads at most [`PACK_COPIES_MAX`] copies.
    pub(in crate::state) fn is_placed(&mut self, cx: &Context<'_>, pack: PackId) -> Result<bool, Fault> {
        let copies = cx.change.list_before::<PackCopies>(pack.as_bytes(), None, PACK_COPIES_MAX)?;
        let copies: Vec<_> = copies.into_iter().map(|((_, depot), copy)| (depot, copy.generation)).collect();
        self.is_enough(cx, &copies)
    }

    /// Whether these copies of a pack satisfy the backup policy. Each copy is given as a depot, and that depot's
    /// generation when it signed the receipt.
    pub(in crate::state) fn is_enough(&mut self, cx: &Context<'_>, copies: &[(DepotId, u32)]) -> Result<bool, Fault> {
        let mut counted = 0_usize;
        let mut regions = BTreeSet::new();
        for (depot, generation) in copies {
            if let Some(compliant) = self.compliant(cx, *depot)?.filter(|compliant| compliant.generation == *generation)
            {
                counted += 1;
                regions.insert(compliant.region);
            }
        }
        if is_active(Mutant::OneCopyEnough) {
            return Ok(counted > 0);
        }
        Ok(counted >= self.copies && regions.len() >= self.regions)
    }

    fn compliant(&mut self, cx: &Context<'_>, depot: DepotId) -> Result<Option<CompliantDepot>, Fault> {
        if let Some(known) = self.depots.get(&depot) {
            return Ok(known.clone());
        }
        let compliant = self.look_up(cx, depot)?;
        self.depots.insert(depot, compliant.clone());
        Ok(compliant)
    }

    fn look_up(&self, cx: &Context<'_>, depot: DepotId) -> Result<Option<CompliantDepot>, Fault> {
        let Some(row) = cx.change.get::<Depots>(&depot)? else { return Ok(None) };
        if row.state == DepotState::Lost {
            return Ok(None);
        }
        let region = cx.need::<Sites>(&row.site, ResourceKind::Site)?.region;
        let is_allowed = allows(&cx.change, &self.residency, depot, &row)?;
        Ok(is_allowed.then_some(CompliantDepot { region, generation: row.generation }))
    }
}
