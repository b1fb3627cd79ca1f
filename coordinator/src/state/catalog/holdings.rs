//! Tracks which depots store a source, and writes that history to the audit log.
//!
//! A holding is the record that one depot stores one source. It begins with the depot's first receipt or inventory, and
//! ends with its signed, empty inventory. Holdings are neither recorded nor audited until `FeatureLevel::RESIDENCY` is
//! enabled.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{DepotId, SourceId};
use strongroom_residency::events::Event;
use strongroom_residency::inventory::{Holding, SignedInventory, Stated};

use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::PAGE_ROWS_MAX;
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::tables::tables;
use crate::state::registry::depots::Depots;
use crate::state::registry::residency::{is_active, location};
use crate::state::registry::sources::{RetiredSources, Sources};

tables! {
    /// For each source, the depots that store it or used to store it.
    Holdings = HOLDINGS: (SourceId, DepotId) => Holding;
}

/// Records a depot's inventory of a source. The proposer verifies the signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportInventory {
    /// The depot.
    pub depot: DepotId,
    /// The source.
    pub source: SourceId,
    /// The inventory.
    pub signed: SignedInventory,
}

impl Effect for ReportInventory {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let key @ (source, depot) = (self.source, self.depot);
        if cx.change.get::<Sources>(&source)?.is_none() {
            cx.need::<RetiredSources>(&source, ResourceKind::Source)?;
        }
        let before = cx.change.get::<Holdings>(&key)?;
        let (mut holding, event) = if self.signed.inventory.is_empty() {
            let Some(holding) = before.filter(|it| it.removed.is_none()) else { return Ok(Answer::Applied) };
            // Accept an empty inventory only if it is up to date: the depot may have received a pack since it took the
            // inventory.
            require(holding.revision == self.signed.revision, Refusal::Changed(ResourceKind::Depot))?;
            (Holding { removed: Some(cx.wall), ..holding }, Event::End(depot, self.signed.clone()))
        } else {
            (open(cx, source, depot, before)?, Event::Confirm(depot, self.signed.inventory))
        };
        holding.stated = Some(Stated { signed: self.signed.clone(), wall: cx.wall, cluster_ms: cx.now_ms });
        cx.audit(event.encode(source));
        cx.put::<Holdings>(&key, &holding)?;
        Ok(Answer::Applied)
    }
}

/// Returns the record that this depot stores this source. Starts a new record if there is none, or if the depot had
/// removed its copy.
fn open(cx: &mut Context<'_>, source: SourceId, depot: DepotId, before: Option<Holding>) -> Result<Holding, Fault> {
    let revision = before.as_ref().map_or(0, |it| it.revision);
    if let Some(holding) = before.filter(|it| it.removed.is_none()) {
        return Ok(holding);
    }
    let row = cx.need::<Depots>(&depot, ResourceKind::Depot)?;
    let jurisdiction = location(&cx.change, &row.site)?.ok_or(Refusal::Missing(ResourceKind::Site))?.jurisdiction;
    cx.audit(Event::Begin { depot, name: row.name.to_string(), jurisdiction }.encode(source));
    Ok(Holding { revision, since: cx.wall, removed: None, stated: None })
}

/// Records that a depot has given a receipt.
pub(crate) fn receipted(cx: &mut Context<'_>, source: SourceId, depot: DepotId) -> Result<(), Fault> {
    if !is_active(&cx.change)? {
        return Ok(());
    }
    let before = cx.change.get::<Holdings>(&(source, depot))?;
    let holding = open(cx, source, depot, before)?;
    cx.put::<Holdings>(&(source, depot), &Holding { revision: holding.revision.saturating_add(1), ..holding })
}

/// Records that a depot may have deleted data, so that a new inventory is needed.
pub(crate) fn reduced(cx: &mut Context<'_>, source: SourceId, depot: DepotId) -> Result<(), Fault> {
    let Some(holding) = cx.change.get::<Holdings>(&(source, depot))? else { return Ok(()) };
    cx.put::<Holdings>(&(source, depot), &Holding { revision: holding.revision.saturating_add(1), ..holding })
}

/// The depots that store a source or used to store it.
pub fn holdings(rows: &Rows, source: SourceId) -> Result<Vec<(DepotId, Holding)>, Unreadable> {
    let found = rows.list::<Holdings>(source.as_bytes(), None, PAGE_ROWS_MAX)?;
    Ok(found.into_iter().map(|((_, depot), holding)| (depot, holding)).collect())
}
