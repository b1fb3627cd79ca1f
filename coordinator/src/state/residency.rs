//! Read-only queries of residency: a source's rules and policy lock, the sites' locations, and the policies and
//! directives sent to agents and depots.

use strongroom_core::contract::{BackupPolicy, ResidencyDefault};
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::incident::Suspect;
use strongroom_failover::detector::Liveness;
use strongroom_residency::inventory::Holding;
use strongroom_residency::local::PolicyCopy;
use strongroom_residency::messages::{Directive, HostReport, PolicyUpdate, SourceResidency};
use strongroom_residency::{Location, Residency};

use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::text::Name;
use crate::state::catalog::holdings::Holdings;
pub use crate::state::catalog::holdings::holdings;
use crate::state::catalog::residency::{policy, read};
use crate::state::catalog::retention::newest;
use crate::state::placement::{DepotConditions, Placement};
use crate::state::query;
use crate::state::registry::depots::DepotRow;
use crate::state::registry::policies::{Defaults, Locks, PolicyReports};
use crate::state::registry::residency::{allows, is_active, location, rules};

/// Whether residency is enabled: the cluster records where each source is stored, and sends residency policies to
/// agents and depots.
pub fn is_enabled(rows: &Rows) -> Result<bool, Unreadable> {
    is_active(rows)
}

/// A source's residency rules and policy lock.
pub fn of(rows: &Rows, source: SourceId) -> Result<Residency, Unreadable> {
    read(rows, source)
}

/// The residency rules that would result from a backup policy, without any policy lock.
pub fn of_contract(rows: &Rows, contract: &BackupPolicy) -> Result<Residency, Unreadable> {
    Ok(Residency { policy: rules(rows, contract)?, lock: None })
}

/// The jurisdiction of a site.
pub fn site_location(rows: &Rows, site: &Name) -> Result<Option<Location>, Unreadable> {
    location(rows, site)
}

/// Whether a depot may store a source.
pub fn is_compliant(rows: &Rows, source: SourceId, depot: DepotId, row: &DepotRow) -> Result<bool, Unreadable> {
    allows(rows, &read(rows, source)?, depot, row)
}

/// The default residency rules per environment or tag.
pub fn defaults(rows: &Rows) -> Result<Vec<ResidencyDefault>, Unreadable> {
    Ok(rows.get::<Defaults>(&())?.unwrap_or_default())
}

/// The coordinator's record of a source's copy in one depot.
pub fn holding(rows: &Rows, source: SourceId, depot: DepotId) -> Result<Option<Holding>, Unreadable> {
    rows.get::<Holdings>(&(source, depot))
}

/// The results of the agents' and depots' own checks of a source's residency policy.
pub fn reports(rows: &Rows, source: SourceId) -> Result<Vec<(Suspect, HostReport)>, Unreadable> {
    Ok(rows.get::<PolicyReports>(&source)?.unwrap_or_default())
}

fn copy(rows: &Rows, source: SourceId) -> Result<PolicyCopy, Unreadable> {
    Ok(PolicyCopy { policy: policy(rows, source)?, lock: rows.get::<Locks>(&source)? })
}

/// The full residency state of a source.
pub fn describe(rows: &Rows, source: SourceId) -> Result<SourceResidency, Unreadable> {
    let (holdings, reports) = (holdings(rows, source)?, reports(rows, source)?);
    Ok(SourceResidency { copy: copy(rows, source)?, is_active: is_active(rows)?, holdings, reports })
}

/// A source's residency policy, as sent to a host at `site`. Returns `None` until residency is enabled, because until
/// then a member of an older release could become leader and change the policy without telling the hosts.
pub fn update(rows: &Rows, source: SourceId, host: Suspect, site: &Name) -> Result<Option<PolicyUpdate>, Unreadable> {
    if !is_active(rows)? {
        return Ok(None);
    }
    let Some(location) = location(rows, site)? else { return Ok(None) };
    let reported = reports(rows, source)?.into_iter().find(|(by, _)| *by == host).map(|(_, report)| report);
    Ok(Some(PolicyUpdate { copy: copy(rows, source)?, location, reported: reported.unwrap_or_default() }))
}

/// Whether a depot's copy of a registered source may be removed: residency rules forbid the copy, and all depots chosen
/// to replace it are up.
pub fn may_remove(
    rows: &Rows,
    source: SourceId,
    depot: DepotId,
    conditions: &DepotConditions,
) -> Result<bool, Unreadable> {
    let (Some(row), Some(own)) = (query::source(rows, &source)?, query::depot(rows, &depot)?) else { return Ok(false) };
    if !is_active(rows)? || is_compliant(rows, source, depot, &own)? {
        return Ok(false);
    }
    let replicas = Placement::read(rows, source, &row, conditions)?.replicas();
    Ok(!replicas.is_empty() && replicas.iter().all(|(id, _)| conditions.of(id).liveness == Liveness::Up))
}

/// What residency rules require a depot to do about its copy of a source, at cluster time `cluster_ms`.
pub fn directive(
    rows: &Rows,
    source: SourceId,
    depot: DepotId,
    cluster_ms: u64,
    conditions: &DepotConditions,
) -> Result<Directive, Unreadable> {
    let holding = holding(rows, source, depot)?;
    let is_listed = holding.as_ref().is_some_and(|it| it.removed.is_none());
    Ok(Directive {
        is_allowed: query::depot(rows, &depot)?.map_or(Ok(false), |row| is_compliant(rows, source, depot, &row))?,
        may_remove: is_listed && may_remove(rows, source, depot, conditions)?,
        is_listed,
        is_due: holding.as_ref().is_some_and(|it| it.is_due(cluster_ms)),
        revision: holding.map_or(0, |it| it.revision),
        newest: newest(rows, source)?,
    })
}
