//! Selects the sources that get per-source metrics, and looks up their site and region.
//!
//! The number of sources is limited, because each adds several time series. A source is labelled with its id, its site
//! and that site's region, never with its name.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::id::SourceId;
use strongroom_core::schedule::{SourceStatus, SourceView};
use strongroom_core::time::WallTime;
use strongroom_retention::journal::JournalStatus;

use crate::scheduler::{Forecast, Outlook};
use crate::server::engine::BackupCounts;
use crate::server::journals::Observation;
use crate::state::catalog::retention::suspects;
use crate::state::placement::snapshot_holders;
use crate::state::{Rows, query};

/// Maximum number of sources with per-source metrics. Further sources count only towards the cluster-wide metrics.
pub(super) const SOURCES_MAX: usize = 4_096;
/// Maximum number of sources whose overdue time is reported. The most overdue come first.
const OVERDUE_SOURCES_MAX: usize = 100;

/// The number of sources whose details are looked up in one call on the member's thread. Each call blocks that thread.
pub(super) const LOOKUP_BATCH: usize = 256;

/// The metrics of one source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SourceMetrics {
    pub(super) source: SourceId,
    /// The site of the source's agent. Empty if the site is unknown.
    pub(super) site: String,
    pub(super) region: String,
    /// The counts of this source's backup runs that this process has recorded, if any.
    pub(super) counts: Option<BackupCounts>,
    /// The snapshot time of the newest protected snapshot. Set only on the leader.
    pub(super) last_success: Option<WallTime>,
    /// The seconds by which the source exceeds its RPO. Set only on the leader.
    pub(super) debt_s: Option<u64>,
    /// The number of reachable copies of the newest snapshot, and the number that the backup policy requires. Set only
    /// on the leader.
    pub(super) copies: Option<(u64, u64)>,
    /// The number of snapshots that were flagged as suspect and have been neither accepted by an operator nor repaired.
    /// Set only on the leader.
    pub(super) suspect_snapshots: Option<u64>,
    /// The journal's status. Set only on the leader. [`select_sources`] sets a placeholder if the source has a journal,
    /// and `add_details` fills in the real status.
    pub(super) journal: Option<JournalStatus>,
}

/// Seconds by which a source exceeds its RPO on the wall clock. This can be more than the scheduler's overdue time,
/// because the scheduler uses cluster time, which stops while the cluster is down.
fn wall_clock_debt_s(view: &SourceView, now: WallTime) -> Option<u64> {
    let newest = view
        .last_success
        .filter(|_| view.standing != SourceStatus::Disabled && !view.terms.contract().is_imported())?;
    let age_s = u64::try_from(now.0.saturating_sub(newest.cut_wall.0) / 1_000_000).ok()?;
    age_s.checked_sub(view.terms.contract().snapshot_rpo_s()).filter(|debt_s| *debt_s > 0)
}

/// Returns the sources that get per-source metrics, overdue sources first. `add_details` fills in the site and region
/// later.
pub(super) fn select_sources(
    counts: &BTreeMap<SourceId, BackupCounts>,
    outlook: &Outlook,
    forecast: &Forecast,
    now: WallTime,
) -> Vec<SourceMetrics> {
    let mut debts: BTreeMap<SourceId, u64> =
        outlook.plan.debts.iter().take(OVERDUE_SOURCES_MAX).map(|debt| (debt.source, debt.rpo_debt_s)).collect();
    for (source, debt_s) in
        forecast.views.values().filter_map(|view| Some((view.source, wall_clock_debt_s(view, now)?)))
    {
        if debts.len() < OVERDUE_SOURCES_MAX || debts.contains_key(&source) {
            debts.entry(source).and_modify(|known| *known = debt_s.max(*known)).or_insert(debt_s);
        }
    }
    let success = |source: &SourceId| {
        let view = forecast.views.get(source).filter(|view| !view.terms.contract().is_imported())?;
        view.last_success.map(|it| it.cut_wall)
    };
    let in_debt = debts.keys().copied();
    let others = counts.keys().chain(forecast.views.keys()).copied().collect::<BTreeSet<_>>();
    let others: Vec<SourceId> = others.into_iter().filter(|source| !debts.contains_key(source)).collect();
    let of = |source| SourceMetrics {
        source,
        counts: counts.get(&source).copied(),
        last_success: success(&source),
        debt_s: debts.get(&source).copied(),
        copies: None,
        journal: forecast
            .views
            .get(&source)
            .filter(|it| it.terms.contract().is_continuous())
            .map(|_| JournalStatus::default()),
        suspect_snapshots: forecast.views.contains_key(&source).then_some(0),
        site: String::new(),
        region: String::new(),
    };
    in_debt.chain(others).map(of).collect()
}

/// Fills in each selected source's site, region and other details from the cluster's state. Drops sources that no
/// longer exist.
pub(super) fn add_details(rows: &Rows, selected: Vec<SourceMetrics>, now: Observation<'_>) -> Vec<SourceMetrics> {
    let depots = now.depots;
    let place = |it: SourceMetrics| {
        let row = query::source(rows, &it.source).ok().flatten()?;
        let site = query::agent(rows, &row.facts.agent).ok().flatten().map(|agent| agent.site);
        let region = site.as_ref().and_then(|site| query::site(rows, site).ok().flatten()).map(|site| site.region);
        let [site, region] = [site, region].map(|name| name.map_or_default(|name| name.to_string()));
        let newest = it.last_success.and_then(|_| query::snapshots(rows, it.source, None, 1).ok()?.rows.pop());
        let holders = newest.and_then(|(id, newest)| snapshot_holders(rows, &id, &newest).ok());
        let reachable = holders.map(|all| all.iter().filter(|depot| depots.of(depot).is_reachable()).count() as u64);
        let copies = reachable.map(|copies| (copies, row.terms.copies.into()));
        let findings = it.suspect_snapshots.and_then(|_| suspects::state(rows, it.source).ok());
        let policy = it.journal.as_ref().and_then(|_| query::contract(rows, &it.source).ok()?);
        let journal = policy.and_then(|policy| now.status(rows, it.source, &row, policy.contract()).ok()?);
        let debt_s = journal.as_ref().map_or(it.debt_s, |it| (it.debt_ms > 0).then(|| it.debt_ms.div_ceil(1_000)));
        Some(SourceMetrics {
            site,
            region,
            copies,
            journal,
            debt_s,
            suspect_snapshots: findings.map(|it| it.open().count()),
            ..it
        })
    };
    selected.into_iter().filter_map(place).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use strongroom_core::schedule::{OverdueTime, Plan};

    use super::*;

    fn id(number: u16) -> SourceId {
        let mut id = [0; 16];
        id[..2].copy_from_slice(&number.to_be_bytes());
        SourceId(id)
    }

    #[test]
    fn overdue_sources_come_first_up_to_a_limit_without_duplicates() {
        let debt = |number: u16| OverdueTime {
            source: id(60_000 + number),
            rpo_debt_s: 60,
            rpo_s: 3_600,
            failures: 0,
            is_unprotected: false,
        };
        let plan = Plan { debts: (0..200).map(debt).collect(), ..Plan::default() };
        let outlook = Outlook { plan, ..Outlook::default() };
        let counts = (0..5_000).map(|number| (id(number), BackupCounts::default())).collect();
        let selected = select_sources(&counts, &outlook, &Arc::<Forecast>::default(), WallTime(0));
        assert_eq!(selected.len(), 5_000 + OVERDUE_SOURCES_MAX);
        assert!(selected.iter().take(OVERDUE_SOURCES_MAX).all(|it| it.debt_s.is_some()));
        assert_eq!(selected.iter().filter(|it| it.debt_s.is_some()).count(), OVERDUE_SOURCES_MAX);
        let distinct: BTreeSet<_> = selected.iter().map(|it| it.source).collect();
        assert_eq!(distinct.len(), selected.len());
    }
}
