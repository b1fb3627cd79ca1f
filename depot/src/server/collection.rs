//! Executes the coordinator's deletion orders, without deleting files that a read or an upload still needs.
//!
//! - **Reads.** No file of a source is deleted while an operator reads that source from this depot.
//! - **Unlisted packs.** A pack that no manifest lists may belong to an upload in progress. It becomes an *orphan*,
//!   which may be deleted, only when both of these have happened since the depot first saw it:
//!   - The trash period (the time for which forgotten snapshots are kept) has passed.
//!   - A new backup has started and committed.
//! - **Removing the whole copy of a source.** Nothing else writes to the source during the removal. If an agent starts
//!   an upload, the removal stops.
//! - **Surplus copies.** A copy that the cluster no longer needs may contain unlisted packs that have receipts. It is
//!   kept until those packs are orphans, because the coordinator cancels only the receipts of committed snapshots. If
//!   the packs were deleted sooner, a later commit could rely on their receipts although the packs are gone.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::id::{PackId, SourceId};
use strongroom_core::time::MonotonicTime;
use strongroom_host::chain_of;
use strongroom_platform::mutant::{Mutant, is_active};
use strongroom_platform::threads;
use strongroom_retention::order::{ExtendedOrder, Order, Report, Role};
use strongroom_retention::{HOUR_MS, Sequences};
use tokio::runtime::Handle;
use tokio::sync::oneshot::error::TryRecvError;

use super::delayed::DelayedCollector;
use super::segments::JournalWriters;
use super::segments::handover::Handovers;
use super::{Refusal, Server, ServerContext, SourceInfo, beside};
use crate::Depot;
use crate::backend::{BackendError, Deletion, StoredPack};
use crate::delay::{DeletionDelay, Scope};
use crate::gc::{Collector, Swept};

/// The maximum number of snapshots in one `release_copies` request, which makes the coordinator stop counting this
/// depot's copies of them.
const RELEASE_BATCH_SIZE: u64 = 16;
/// Interval between renewals of Object Locks. The shortest lock lasts a day.
const RENEWAL_INTERVAL: Duration = Duration::from_hours(12);

/// A deletion order, with the source to which it applies.
#[derive(Clone, Debug)]
pub struct SourceOrder<O = Order> {
    /// The source.
    pub source: SourceId,
    /// The source's keys and domain.
    pub welcome: SourceInfo,
    /// The coordinator's deletion order for the source.
    pub order: O,
}

/// An [`ExtendedOrder`], with the source to which it applies.
pub type ExtendedSourceOrder = SourceOrder<ExtendedOrder>;

impl From<SourceOrder> for ExtendedSourceOrder {
    fn from(SourceOrder { source, welcome, order }: SourceOrder) -> Self {
        Self { source, welcome, order: order.into() }
    }
}

/// The in-memory state of garbage collection: the reads in progress, which block deletion, and what earlier passes
/// found. It is lost on restart, so the waiting periods before deletion then begin again.
#[derive(Default)]
pub(super) struct Collections {
    readers: Mutex<BTreeMap<SourceId, usize>>,
    progress: Mutex<BTreeMap<SourceId, Progress>>,
    pub(super) journals: JournalWriters,
    pub(super) handovers: Handovers,
    pub(super) is_journal_scrub_due: AtomicBool,
    pub(super) delay: Option<Arc<DeletionDelay>>,
}

#[derive(Default)]
struct Progress {
    /// The last deletion order that was carried out: its version, this depot's role in it, and when it was carried out.
    finished: Option<(u64, Role, MonotonicTime)>,
    renewed: Option<MonotonicTime>,
    /// For each pack without a manifest, a cluster time at which the pack already existed.
    unnamed: BTreeMap<PackId, Option<u64>>,
    surplus_since_ms: Option<u64>,
    /// Whether the latest deletion order came from a cluster that keeps the manifests of collected snapshots.
    keeps_manifests: bool,
    /// The snapshots that this depot's tombstones list as collected, and the latest deletion order does not.
    retained_again: Sequences,
}

/// Marks a read as in progress until the guard is dropped.
pub struct ReadGuard(Arc<Collections>, SourceId);

impl Drop for ReadGuard {
    fn drop(&mut self) {
        locked(&self.0.readers).entry(self.1).and_modify(|count| *count -= 1);
    }
}

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Collections {
    pub(super) fn with_delay(delay: Option<Arc<DeletionDelay>>) -> Self {
        Self { delay, ..Self::default() }
    }

    pub(super) fn delayed<'a>(&'a self, collector: Collector<'a>) -> DelayedCollector<'a> {
        DelayedCollector { collector, delay: self.delay.as_deref() }
    }

    /// How often a source's files are searched for garbage while its deletion order is unchanged.
    pub(super) fn interval(&self, order: &Order) -> Duration {
        let interval = Duration::from_millis((order.trash_ms / 4).clamp(1_000, 6 * HOUR_MS));
        self.delay.as_ref().map_or(interval, |delay| delay.interval().min(interval))
    }

    /// Makes the next garbage collection pass execute a source's deletion order again, even if the order is unchanged.
    pub(super) fn repeat(&self, source: SourceId) {
        locked(&self.progress).entry(source).or_default().finished = None;
    }

    /// Whether the manifests of all collected snapshots are to be replicated.
    pub(super) fn keeps_manifests(&self, source: SourceId) -> bool {
        locked(&self.progress).get(&source).is_some_and(|it| it.keeps_manifests)
    }

    /// The collected snapshots that a recovered coordinator needs again.
    pub(super) fn retained_again(&self, source: SourceId) -> Sequences {
        locked(&self.progress).get(&source).map_or_default(|it| it.retained_again.clone())
    }

    /// Whether this depot's whole copy of `source` may be removed: nobody is reading it, and no agent is adding to its
    /// journal.
    pub(super) fn is_unused(&self, source: SourceId) -> bool {
        self.is_unread(source) && self.journals.count(source) == 0
    }

    pub(super) fn is_unread(&self, source: SourceId) -> bool {
        locked(&self.readers).get(&source).is_none_or(|count| *count == 0) || is_active(Mutant::ReadFenceIgnored)
    }
}

impl Progress {
    /// Returns the packs in `unnamed` that no upload will ever commit. `unnamed` contains the packs that no manifest
    /// lists.
    fn orphans(&mut self, unnamed: Vec<StoredPack>, order: &Order) -> Vec<StoredPack> {
        // Record for each pack a cluster time at which it already existed. `order.cluster_ms` is such a time only if an
        // earlier pass saw the pack: the order was fetched before this pass listed the packs, so a newly seen pack may
        // be newer than the order.
        let since = |it: &StoredPack| (it.pack, self.unnamed.get(&it.pack).map(|ms| ms.unwrap_or(order.cluster_ms)));
        self.unnamed = unnamed.iter().map(since).collect();
        let is_due = |ms: u64| {
            let is_settled = |settled_ms: u64| settled_ms > ms || is_active(Mutant::UploadFenceIgnored);
            order.settled_ms.is_some_and(is_settled) && order.cluster_ms.saturating_sub(ms) >= order.trash_ms
        };
        unnamed.into_iter().filter(|it| self.unnamed.get(&it.pack).copied().flatten().is_some_and(is_due)).collect()
    }

    /// Whether this depot's copy of the source has been surplus (no longer needed) for a whole trash period.
    fn is_surplus(&mut self, order: &Order) -> bool {
        self.surplus_since_ms =
            (order.role == Role::Surplus).then(|| self.surplus_since_ms.unwrap_or(order.cluster_ms));
        self.surplus_since_ms.is_some_and(|ms| order.cluster_ms.saturating_sub(ms) >= order.trash_ms)
    }
}

impl Server {
    /// Blocks garbage collection of a source until the returned guard is dropped.
    pub fn begin_read(&self, source: SourceId) -> ReadGuard {
        *locked(&self.collections.readers).entry(source).or_default() += 1;
        ReadGuard(Arc::clone(&self.collections), source)
    }

    /// Makes the depot fetch its orders immediately.
    pub fn wake(&self) {
        self.gaps.notify_one();
        self.checks.wake.notify_one();
    }

    /// Executes a deletion order if it is due, and reports the result to the coordinator. Returns `false` if the order
    /// should be retried soon.
    pub async fn collect(&self, ordered: SourceOrder) -> bool {
        self.execute_order(ordered.into()).await
    }

    /// Like [`Self::collect`], for an extended order.
    pub(super) async fn execute_order(&self, ordered: ExtendedSourceOrder) -> bool {
        let (source, order, now) = (ordered.source, ordered.order.clone(), self.site.clock.monotonic());
        self.collections.handovers.update(source, &order);
        let is_surplus = {
            let mut all = locked(&self.collections.progress);
            let progress = all.entry(source).or_default();
            progress.keeps_manifests = !order.prunes_manifests;
            let is_surplus = progress.is_surplus(&order);
            let is_recent = |(version, role, at): (u64, Role, MonotonicTime)| {
                (version, role) == (order.version, order.role) && now.since(at) < self.collections.interval(&order)
            };
            if progress.finished.is_some_and(is_recent) {
                return true;
            }
            is_surplus
        };
        if order.role == Role::Surplus && !order.unabsorbed().is_empty() {
            // A depot that temporarily replaced another might hold only journal segments, which have no receipts.
            // Trigger an inventory, so that the source's assigned depots learn that this copy exists.
            self.examined.forget(source);
        }
        let mut report = Report { version: order.version, ..Report::default() };
        match self.carry_out(ordered, is_surplus).await {
            Ok(Some(swept)) => {
                self.site.capacity.release(swept.bytes);
                if swept.bytes > 0 {
                    self.collections.journals.invalidate(source);
                    tracing::info!(%source, bytes = swept.bytes, "packs were deleted");
                }
                if swept.is_interrupted {
                    return false;
                }
                report.locked_until = swept.locked_until;
            }
            Ok(None) if order.role == Role::Erased => {}
            Ok(None) => report = order.reported.clone().unwrap_or_default(),
            Err(refusal) if refusal.may_pass() || refusal.code == Code::GroupRefused => {
                tracing::info!(%source, %refusal, "garbage collection is postponed");
                return false;
            }
            Err(refusal) => {
                tracing::error!(%source, %refusal, finding = "deletion_failed", "garbage collection failed");
                report.failure = Some(refusal.code.number());
            }
        }
        let is_news = order.reported.clone().unwrap_or_default() != report;
        if is_news && self.site.group.report_collection(source, report).await.is_err() {
            return false;
        }
        locked(&self.collections.progress).entry(source).or_default().finished = Some((order.version, order.role, now));
        true
    }

    /// Executes a deletion order once. Returns `None` if the depot has no data of the source.
    async fn carry_out(&self, ordered: ExtendedSourceOrder, is_surplus: bool) -> Result<Option<Swept>, Refusal> {
        let (source, is_removal) = (ordered.source, is_surplus || ordered.order.role == Role::Erased);
        let (site, collections, runtime) = (Arc::clone(&self.site), Arc::clone(&self.collections), Handle::current());
        let mut pass = Pass { site, collections, runtime, ordered };
        let (pass, depot) = match beside(move || pass.open().map(|depot| (pass, depot))).await?? {
            (pass, Some(depot)) => (pass, depot),
            (pass, None) if pass.ordered.order.role == Role::Erased => {
                return beside(move || pass.erase_hidden()).await?;
            }
            (_, None) => return Ok(None),
        };
        let swept = if is_removal {
            self.as_writer(source, 0, move |mut cancelled| {
                pass.remove(&depot, || cancelled.try_recv() == Err(TryRecvError::Empty))
            })
            .await
        } else {
            beside(move || pass.sweep(&depot)).await?
        };
        swept.map(Some)
    }
}

/// Converts a deletion error. A denied deletion is not an outage: the depot lacks a permission, which must be reported.
pub(super) fn not_deleted(error: BackendError) -> Refusal {
    if error.code() == Code::DepotRefused { Refusal::new(Code::DepotRefused, chain_of(&error)) } else { error.into() }
}

/// Makes the coordinator stop counting this depot's copies of all snapshots, newest first.
pub(super) fn release_all(
    site: &ServerContext,
    runtime: &Handle,
    source: SourceId,
    newest: u64,
) -> Result<(), Refusal> {
    for batch in (0..newest.div_ceil(RELEASE_BATCH_SIZE)).rev() {
        let (first, last) = (batch * RELEASE_BATCH_SIZE + 1, newest.min((batch + 1) * RELEASE_BATCH_SIZE));
        threads::wait_for(runtime, site.group.release_copies(source, first, last))?;
    }
    Ok(())
}

/// One execution of a deletion order.
struct Pass {
    site: Arc<ServerContext>,
    collections: Arc<Collections>,
    runtime: Handle,
    ordered: ExtendedSourceOrder,
}

impl Pass {
    /// Opens the source's repository and updates its tombstones. If the source is newly assigned to this depot, the
    /// repository is created here, so that the tombstones are stored before replication copies anything.
    fn open(&mut self) -> Result<Option<Depot>, Refusal> {
        let SourceOrder { source, ref welcome, ref mut order } = self.ordered;
        let depot = if order.role == Role::Replica && order.version > 0 {
            Some(self.site.stores.of(source, welcome.domain, welcome.signer.profile())?)
        } else {
            self.site.stores.find(source, welcome.domain, welcome.signer.profile())?
        };
        if let Some(depot) = &depot {
            Collector { depot, source, signers: &[] }.accept(order)?;
            let lost = depot.tombstones(source)?.collected.without(&order.tombstones.collected);
            self.with_progress(|progress| progress.retained_again = lost);
        }
        Ok(depot)
    }

    /// Deletes the source's object versions that delete markers hide. In an object store, delete markers can make a
    /// whole repository seem absent while its data still exists.
    fn erase_hidden(&self) -> Result<Option<Swept>, Refusal> {
        if let Some(delay) = self.collections.delay.as_ref().filter(|_| self.site.stores.has_hidden_files()) {
            let hidden = [("hidden".to_owned(), 0)].into();
            if let Some(ms) = delay.admit(self.ordered.source, Scope::WholeCopy, &hidden, |_| false)?.wait_ms {
                return Ok(Some(Swept { locked_until: Some(delay.end_of(ms)), ..Swept::default() }));
            }
        }
        Ok(
            match self
                .site
                .stores
                .erase_hidden(self.ordered.source, self.ordered.welcome.domain)
                .map_err(not_deleted)?
            {
                Deletion::Done => None,
                Deletion::Locked(until) => Some(Swept { locked_until: Some(until), ..Swept::default() }),
            },
        )
    }

    fn with_progress<T>(&self, work: impl FnOnce(&mut Progress) -> T) -> T {
        work(locked(&self.collections.progress).entry(self.ordered.source).or_default())
    }

    fn sweep(&self, depot: &Depot) -> Result<Swept, Refusal> {
        let SourceOrder { source, ref welcome, ref order } = self.ordered;
        let collector = Collector { depot, source, signers: &welcome.signers() };
        let mut garbage = collector.survey(&collector.packs()?, &order.tombstones.collected, order.newest)?;
        garbage.collected.extend(self.with_progress(|progress| progress.orphans(garbage.orphans, order)));
        let now = self.site.clock.monotonic();
        if self.with_progress(|progress| progress.renewed.is_none_or(|at| now.since(at) >= RENEWAL_INTERVAL)) {
            // Don't renew the Object Locks of a surplus copy: they must expire so that the copy can be deleted.
            if order.role != Role::Surplus {
                collector.renew_all_locks(order, self.site.clock.wall())?;
            }
            self.with_progress(|progress| progress.renewed = order.lock_days_min.map(|_| now));
        }
        let delayed = self.collections.delayed(collector);
        delayed.expire_keyrings()?;
        delayed.sweep(&garbage.collected, order, &mut || self.collections.is_unread(source))
    }

    fn remove(&self, depot: &Depot, mut may_stay: impl FnMut() -> bool) -> Result<Swept, Refusal> {
        let SourceOrder { source, ref welcome, ref order } = self.ordered;
        let collector = Collector { depot, source, signers: &welcome.signers() };
        let mut may_go_on = || may_stay() && self.collections.is_unused(source);
        let delayed = self.collections.delayed(collector);
        delayed.expire_keyrings()?;
        if order.role == Role::Surplus {
            if !may_go_on() {
                return Ok(Swept { is_interrupted: true, ..Swept::default() });
            }
            if self.awaits_commit(&collector)?
                || !self.collections.handovers.is_complete(collector, welcome.signer.profile(), order.newest)?
            {
                let garbage = collector.survey(&collector.packs()?, &order.tombstones.collected, 0)?;
                return delayed.sweep(&garbage.collected, order, &mut may_go_on);
            }
            let stored = depot.sequences(source)?.last().copied();
            if stored.is_some() || !collector.packs()?.is_empty() {
                release_all(&self.site, &self.runtime, source, order.newest.max(stored.unwrap_or_default()))?;
            }
        }
        delayed.remove_all(Scope::WholeCopy, order.role, &mut may_go_on)
    }

    /// Whether this depot has signed a receipt for a pack whose snapshot may still be committed.
    fn awaits_commit(&self, collector: &Collector<'_>) -> Result<bool, Refusal> {
        let mut receipted = Vec::new();
        for stored in collector.unnamed()? {
            let signers = threads::wait_for(&self.runtime, self.site.group.signers_of(stored.pack))?;
            receipted.extend(signers.contains(&self.site.id).then_some(stored));
        }
        let count = receipted.len();
        Ok(self.with_progress(|progress| progress.orphans(receipted, &self.ordered.order)).len() < count)
    }
}
