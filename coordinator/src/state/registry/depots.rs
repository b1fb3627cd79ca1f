//! The registry of depots: where each is, and whether its copies count towards backup policies.
//!
//! The states of a depot:
//!
//! ```text
//!   joins ─► active ◄──► draining
//!              │  ▲         │
//!              ▼  │         ▼
//!              lost ◄───────┘
//! ```
//!
//! Copies in a lost depot do not count. If the depot returns, it has a new generation number, which invalidates its
//! earlier receipts. Its copies count again only after it has signed new receipts for them.

use serde::{Deserialize, Serialize};
use strongroom_core::id::DepotId;

use crate::state::base::bytes::PublicKey;
use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;
use crate::state::base::text::{Address, Name, Subject};
use crate::state::identity::denials::{Denial, refuse_denied};
use crate::state::identity::holders::{REVOCATION_ROWS_MAX, revoke_all};

tables! {
    /// Depots.
    Depots = DEPOTS: DepotId => DepotRow;
    /// Depot ids by name.
    DepotNames = DEPOT_NAMES: Name => DepotId;
}

/// A depot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DepotRow {
    /// Its name.
    pub name: Name,
    /// The site where it is located.
    pub site: Name,
    /// The identity in the depot's certificates.
    pub subject: Subject,
    /// Whether the depot is active, draining or lost.
    pub state: DepotState,
    /// Number of times that the depot was marked as lost. Each receipt records this number, and receipts with a lower
    /// number are no longer valid.
    pub generation: u32,
    /// The depot's capacity, receipt-signing key and address.
    pub facts: DepotFacts,
}

/// The metadata that a depot reports about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DepotFacts {
    /// The depot's capacity.
    pub capacity_bytes: u64,
    /// The public key that verifies the depot's receipts.
    pub key: PublicKey,
    /// The address at which agents reach the depot.
    pub address: Address,
}

/// Whether a depot accepts new packs, and whether its copies count towards backup policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DepotState {
    /// The depot accepts packs.
    Active,
    /// The depot receives no new packs and is being emptied. Its copies still count towards backup policies.
    Draining,
    /// The depot was marked as lost, so its copies do not count towards backup policies.
    Lost,
}

/// A depot that joins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewDepot {
    /// The depot.
    pub depot: DepotId,
    /// Its name.
    pub name: Name,
    /// The identity in the depot's certificates.
    pub subject: Subject,
    /// The depot's capacity, receipt-signing key and address.
    pub facts: DepotFacts,
}

/// Moves a depot from one state to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetDepotState {
    /// The depot.
    pub depot: DepotId,
    /// The state that the caller expects the depot to be in.
    pub from: DepotState,
    /// The new state.
    pub to: DepotState,
}

/// Changes a depot's capacity, key or address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeDepot {
    /// The depot.
    pub depot: DepotId,
    /// The depot's new capacity, key and address.
    pub facts: DepotFacts,
}

/// Removes a lost depot, frees its name and revokes its certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveDepot {
    /// The depot.
    pub depot: DepotId,
}

impl Effect for RemoveDepot {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("depot.remove", &self.depot))
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + REVOCATION_ROWS_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Depots>(&self.depot, ResourceKind::Depot)?;
        require(row.state == DepotState::Lost, Refusal::Referenced(ResourceKind::Depot))?;
        cx.release_site(&row.site)?;
        cx.count_down(Counter::DepotsLost)?;
        cx.change.remove::<DepotNames>(&row.name);
        cx.change.remove::<Depots>(&self.depot);
        revoke_all(cx, &row.subject)?;
        Ok(Answer::Applied)
    }
}

impl NewDepot {
    /// Registers the depot at the site that its join token names.
    pub(in crate::state) fn register(&self, cx: &mut Context<'_>, site: Name) -> Result<(), Fault> {
        cx.need_none::<Depots>(&self.depot, ResourceKind::Depot)?;
        cx.need_none::<DepotNames>(&self.name, ResourceKind::Depot)?;
        refuse_denied(cx, &Denial::Identity(self.subject.clone()))?;
        cx.refer_to_site(&site)?;
        cx.put::<DepotNames>(&self.name, &self.depot)?;
        cx.count_up(Counter::DepotsActive)?;
        let row = DepotRow {
            name: self.name.clone(),
            site,
            subject: self.subject.clone(),
            state: DepotState::Active,
            generation: 0,
            facts: self.facts.clone(),
        };
        cx.put::<Depots>(&self.depot, &row)
    }
}

impl Effect for SetDepotState {
    fn audited(&self) -> Option<Audited> {
        let action = match self.to {
            DepotState::Active => "depot.activate",
            DepotState::Draining => "depot.drain",
            DepotState::Lost => "depot.lose",
        };
        Some(Audited::new(action, &self.depot))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Depots>(&self.depot, ResourceKind::Depot)?;
        require(row.state == self.from, Refusal::Changed(ResourceKind::Depot))?;
        let is_back_to_drain = self.from == DepotState::Lost && self.to == DepotState::Draining;
        require(!is_back_to_drain, Refusal::DepotLost)?;
        if self.from == self.to {
            return Ok(Answer::Applied);
        }
        cx.count_down(counter(self.from))?;
        cx.count_up(counter(self.to))?;
        let is_lost = self.to == DepotState::Lost;
        if is_lost {
            cx.count_up(Counter::PlacementVersion)?;
        }
        let generation = row.generation.saturating_add(u32::from(is_lost));
        cx.put::<Depots>(&self.depot, &DepotRow { state: self.to, generation, ..row })?;
        Ok(Answer::Applied)
    }
}

impl Effect for ChangeDepot {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("depot.change", &self.depot))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Depots>(&self.depot, ResourceKind::Depot)?;
        cx.put::<Depots>(&self.depot, &DepotRow { facts: self.facts.clone(), ..row })?;
        Ok(Answer::Applied)
    }
}

const fn counter(state: DepotState) -> Counter {
    match state {
        DepotState::Active => Counter::DepotsActive,
        DepotState::Draining => Counter::DepotsDraining,
        DepotState::Lost => Counter::DepotsLost,
    }
}
