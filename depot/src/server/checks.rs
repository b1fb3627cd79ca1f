//! Checks this depot's copies of snapshots for missing or corrupt files. Reports any damage to the coordinator, and
//! repairs it from other depots.
//!
//! How much is checked depends on the occasion:
//!
//! - Before the depot confirms to the coordinator that it stores an incremental snapshot, it checks the names and sizes
//!   of the files in that snapshot's chain. It also checks the manifests on which the snapshot is based.
//! - Periodically, for one source after another, the depot checks the names and sizes of all files.
//! - When the scrub finds damage, or while the coordinator has damage on record, the depot checks all names and sizes.
//!   It also reads every byte of the damaged snapshots.
//! - On the coordinator's request, the depot reads every byte, also of the journal segments.
//!
//! The coordinator stores the results, so nothing here has to survive a restart.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::VerifyingKey;
use strongroom_platform::clock::{Clock, MonotonicTime, pause};
use strongroom_retention::Sequences;
use strongroom_retention::integrity::{Confirmed, CopyState, Extent};
use tokio::sync::Notify;

use super::collection::locked;
use super::{Assignment, Damage, Maintenance, Refusal, Server, ServerContext, SourceInfo, beside};
use crate::depot::Depot;
use crate::integrity::{Check, Checked};

/// The shortest interval between routine checks of a source.
const ROUTINE_INTERVAL: Duration = Duration::from_secs(30);
/// Routine checks take at most 1/`TIME_SHARE` of the time, and so do repeated checks of one damaged copy.
const TIME_SHARE: u32 = 100;
/// The first and the longest delay between attempts to repair a copy.
const RETRY_MIN: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_mins(10);

/// A source for which this depot has confirmed snapshots.
#[derive(Clone, Debug)]
pub struct SourceCheck {
    /// The source.
    pub source: SourceId,
    /// The source's keys and domain.
    pub welcome: SourceInfo,
    /// What the coordinator has recorded about this depot's copy of the source.
    pub state: CopyState,
}

/// The schedule on which this depot checks its copy of each source for damage.
#[derive(Default)]
pub(super) struct Checks {
    pub(super) wake: Notify,
    latest: Mutex<BTreeMap<SourceId, LatestCheck>>,
}

#[derive(Clone, Copy)]
struct LatestCheck {
    ended: MonotonicTime,
    /// The delay before the snapshots with recorded damage are read again, and the time at which that delay ends.
    retry: Option<(Duration, MonotonicTime)>,
    /// Number of snapshots that lacked a file in the latest routine check. A decrease means that files have reappeared.
    listed: Option<u64>,
    failure: Option<Code>,
}

impl ServerContext {
    async fn confirmed(&self, source: SourceId, extent: Extent) -> Result<Vec<Confirmed>, Refusal> {
        let (mut snapshots, mut next) = (Vec::new(), Some(0));
        while let Some(after) = next {
            let page = self.group.confirmed(source, extent, after).await?;
            snapshots.extend(page.snapshots);
            next = page.more_after.filter(|more_after| *more_after > after);
        }
        Ok(snapshots)
    }

    /// Reports the missing files of the source's newest chain to the coordinator, and returns whether there are any.
    /// Performs blocking storage I/O.
    pub(super) async fn check_chain(
        &self,
        depot: &Depot,
        source: SourceId,
        signer: &VerifyingKey,
    ) -> Result<bool, Refusal> {
        let extent = Extent::NewestChain;
        let confirmed = self.confirmed(source, extent).await?;
        let checked = Check { source, signers: vec![signer.clone()], extent, confirmed, read: Sequences::default() }
            .run(Some(depot))?;
        self.record(source, &CopyState::default(), &checked).await.map(|()| !checked.snapshots.is_empty())
    }

    async fn record(&self, source: SourceId, known: &CopyState, checked: &Checked) -> Result<(), Refusal> {
        let Some(report) = known.report(&checked.snapshots) else { return Ok(()) };
        if !report.damaged.is_empty() {
            let snapshots = report.damaged.count();
            tracing::warn!(%source, snapshots, "confirmed snapshots have corrupt or missing files");
        }
        self.group.report_damage(source, report).await
    }
}

impl Server {
    /// Checks this depot's copy of a source, and reports the result to the coordinator. Snapshots with a file in
    /// `suspects` are read in full, in addition to those that `order` requires.
    pub async fn check(&self, order: &SourceCheck, suspects: &Damage) -> Result<Checked, Refusal> {
        let checked = self.find_damage(order, order.state.to_read(), suspects).await?;
        self.site.record(order.source, &order.state, &checked).await.map(|()| checked)
    }

    async fn find_damage(&self, order: &SourceCheck, read: Sequences, suspects: &Damage) -> Result<Checked, Refusal> {
        let SourceCheck { source, ref welcome, .. } = *order;
        // Fetch the confirmed snapshots before listing the files. In the opposite order, a snapshot that arrived
        // between the two steps would be reported as missing.
        let confirmed = self.site.confirmed(source, Extent::All).await?;
        let is_suspect = |it: &&Confirmed| {
            suspects.manifests.contains(&it.sequence)
                || it.packs.iter().any(|(pack, ..)| suspects.packs.iter().any(|suspect| suspect.pack == *pack))
        };
        let read = read.union(&confirmed.iter().filter(is_suspect).map(|it| it.sequence).collect());
        let check = Check { source, signers: welcome.signers(), extent: Extent::All, confirmed, read };
        let (stores, domain, profile) = (Arc::clone(&self.site.stores), welcome.domain, welcome.signer.profile());
        let checked = beside(move || {
            stores.repair_format(source)?;
            check.run(stores.find(source, domain, profile)?.as_ref())
        });
        Ok(checked.await??)
    }

    /// Schedules an immediate recheck of all recorded damage, because files may have been repaired.
    pub fn recheck_damage(&self) {
        locked(&self.checks.latest).values_mut().for_each(|latest| latest.retry = None);
        self.checks.wake.notify_one();
    }

    /// The error code of each source whose latest check failed.
    pub(crate) fn failed_checks(&self) -> Vec<Code> {
        locked(&self.checks.latest).values().filter_map(|latest| latest.failure).collect()
    }
}

impl Maintenance {
    /// Checks and repairs this depot's copy of each source, for as long as the depot runs.
    pub async fn keep_checked(&self, clock: &dyn Clock) {
        let (checks, mut routine_at) = (&self.server.checks, clock.monotonic());
        loop {
            let mut wait = RETRY_MIN;
            if let Ok(orders) = self.group.checks().await {
                let is_routine = clock.monotonic() >= routine_at;
                let spent = self.check_due(orders, is_routine, clock).await;
                if is_routine {
                    routine_at =
                        clock.monotonic().plus(spent.saturating_mul(TIME_SHARE).clamp(ROUTINE_INTERVAL, RETRY_MAX));
                }
                let retry_at = locked(&checks.latest).values().filter_map(|it| it.retry).map(|(_, at)| at).min();
                wait = retry_at.map_or(routine_at, |at| at.min(routine_at)).since(clock.monotonic());
            }
            drop(tokio::time::timeout(wait.min(ROUTINE_INTERVAL), checks.wake.notified()).await);
            // Wait briefly, so that one pass handles all the check requests that arrive together.
            pause(Duration::from_millis(200)).await;
        }
    }

    /// Checks each source whose check is due. Returns the time spent on routine checks that found no damage.
    async fn check_due(&self, mut orders: Vec<SourceCheck>, is_routine: bool, clock: &dyn Clock) -> Duration {
        let latest = {
            let mut all = locked(&self.server.checks.latest);
            *all = orders.iter().filter_map(|it| Some((it.source, *all.get(&it.source)?))).collect();
            all.clone()
        };
        orders.sort_by_key(|it| (it.state.request.is_none(), latest.get(&it.source).map(|it| it.ended)));
        let (mut spent, mut assignments) = (Duration::ZERO, None);
        for order in orders {
            let (source, began) = (order.source, clock.monotonic());
            let mut retry = latest.get(&source).and_then(|it| it.retry);
            let is_due =
                order.state.request.is_some() || retry.map_or(!order.state.damaged.is_empty(), |(_, at)| began >= at);
            let mut listed = latest.get(&source).and_then(|it| it.listed);
            let mut result = if is_routine && spent < ROUTINE_INTERVAL / TIME_SHARE {
                let found = self.server.find_damage(&order, Sequences::default(), &Damage::default()).await;
                found.map(|Checked { snapshots, .. }| {
                    let before = listed.replace(snapshots.count()).unwrap_or_default();
                    is_due || snapshots.count() < before || !snapshots.without(&order.state.damaged).is_empty()
                })
            } else if is_due {
                Ok(true)
            } else {
                continue;
            };
            if result == Ok(false) {
                spent += clock.monotonic().since(began);
            } else {
                if result.is_ok() {
                    result = self.check_and_repair(order, &mut assignments).await;
                }
                let delay = retry.filter(|_| is_due).map_or(RETRY_MIN, |(delay, _)| (delay * 2).min(RETRY_MAX));
                let share =
                    if delay < RETRY_MAX { delay } else { clock.monotonic().since(began).saturating_mul(TIME_SHARE) };
                retry = (result != Ok(false)).then(|| (delay, clock.monotonic().plus(delay.max(share))));
            }
            let failure =
                result.inspect_err(|refusal| tracing::warn!(%source, %refusal, "failed to check a copy")).err();
            // An outage of the coordinator is not a problem of this depot.
            let failure = failure.map(|it| it.code).filter(|code| !matches!(code, Code::NoLeader | Code::GroupUnknown));
            locked(&self.server.checks.latest)
                .insert(source, LatestCheck { ended: clock.monotonic(), retry, listed, failure });
        }
        spent
    }

    /// Checks and repairs this depot's copy of a source, and returns whether it is still damaged. `assignments` caches
    /// the depot's assignments during one pass over the sources.
    async fn check_and_repair(
        &self,
        order: SourceCheck,
        assignments: &mut Option<Vec<Assignment>>,
    ) -> Result<bool, Refusal> {
        let (server, source) = (&self.server, order.source);
        if order.state.request.is_some() {
            server.request_journal_scrub();
        }
        let Checked { snapshots, files } = server.check(&order, &Damage::default()).await?;
        if snapshots.is_empty() {
            return Ok(false);
        }
        if snapshots != order.state.damaged {
            // Wake replication to copy the snapshots whose manifests are missing. Replication needs the tombstones,
            // which may be missing too, so also repeat the deletion order that stores them.
            server.collections.repeat(source);
            server.gaps.notify_one();
        }
        if assignments.is_none() {
            *assignments = Some(self.group.charges().await?);
        }
        let Some(assignment) = assignments.iter().flatten().find(|it| it.source == source && !it.holders.is_empty())
        else {
            return Ok(true);
        };
        match server.mend(assignment.clone(), self.neighbours.holders(assignment), files.clone()).await {
            Ok(left) if left != files => {
                let order = SourceCheck { state: CopyState { damaged: snapshots, request: None }, ..order };
                return Ok(!server.check(&order, &Damage::default()).await?.snapshots.is_empty());
            }
            Ok(_) => {}
            Err(refusal) => tracing::info!(%source, %refusal, "damaged files can't be replaced yet"),
        }
        Ok(true)
    }
}
