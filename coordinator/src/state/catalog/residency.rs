//! The residency of a source whose snapshots are in the catalog, whether it is registered or removed.

use strongroom_core::id::SourceId;
use strongroom_residency::{Policy, Residency};

use crate::state::base::rows::{Lookup, Unreadable};
use crate::state::catalog::retention::Tracked;
use crate::state::registry::contracts::Contracts;
use crate::state::registry::residency::{lock_of, rules};

/// The residency rules of a registered source, or the last rules of a removed one.
pub(crate) fn policy(rows: &impl Lookup, source: SourceId) -> Result<Policy, Unreadable> {
    let document = match rows.row::<Contracts>(&source)? {
        None => rows.row::<Tracked>(&source)?.and_then(|it| it.final_policy),
        registered => registered,
    };
    document.map_or_else(|| Ok(Policy::default()), |it| rules(rows, it.contract()))
}

pub(crate) fn read(rows: &impl Lookup, source: SourceId) -> Result<Residency, Unreadable> {
    Ok(Residency { policy: policy(rows, source)?, lock: lock_of(rows, source)? })
}
