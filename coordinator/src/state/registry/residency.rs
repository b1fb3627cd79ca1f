//! Resolves residency rules, locks and the locations of sites, for commands and queries alike.

use strongroom_core::contract::BackupPolicy;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_residency::lock::Lock;
use strongroom_residency::{Countries, Location, Policy, Residency};

use crate::state::base::rows::{Lookup, Unreadable};
use crate::state::base::tables;
use crate::state::base::text::{JurisdictionName, Name};
use crate::state::registry::depots::DepotRow;
use crate::state::registry::places::{Jurisdictions, Regions, Sites};
use crate::state::registry::policies::Locks;
use crate::state::registry::settings::Features;

pub(crate) fn is_active(rows: &impl Lookup) -> Result<bool, Unreadable> {
    Ok(rows.row::<Features>(&())?.unwrap_or_default() >= FeatureLevel::RESIDENCY)
}

fn countries(rows: &impl Lookup, name: &JurisdictionName) -> Result<Option<Countries>, Unreadable> {
    Ok(rows.row::<Jurisdictions>(name)?.map(|row| row.codes.iter().map(ToString::to_string).collect()))
}

pub(crate) fn location(rows: &impl Lookup, site: &Name) -> Result<Option<Location>, Unreadable> {
    let Some(site) = rows.row::<Sites>(site)? else { return Ok(None) };
    let Some(region) = rows.row::<Regions>(&site.region)? else { return Ok(None) };
    let jurisdiction = region.jurisdiction.to_string();
    Ok(countries(rows, &region.jurisdiction)?.map(|countries| Location { jurisdiction, countries }))
}

pub(crate) fn rules(rows: &impl Lookup, contract: &BackupPolicy) -> Result<Policy, Unreadable> {
    Policy::of(contract, |group| JurisdictionName::new(group).map_or(Ok(None), |name| countries(rows, &name)))
}

pub(crate) fn lock_of(rows: &impl Lookup, source: SourceId) -> Result<Option<Lock>, Unreadable> {
    let lock = rows.row::<Locks>(&source)?.map(|signed| signed.contents()).transpose();
    lock.map_err(|_| Unreadable::Malformed { table: tables::POLICY_LOCKS })
}

pub(crate) fn allows(
    rows: &impl Lookup,
    residency: &Residency,
    depot: DepotId,
    row: &DepotRow,
) -> Result<bool, Unreadable> {
    Ok(location(rows, &row.site)?.is_some_and(|at| residency.depot(depot, Some(&at)).is_allowed()))
}
