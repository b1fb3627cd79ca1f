//! The state that an agent's backups and uploaders share.
//!
//! It holds the cached backup policies, a lock per source that serialises its snapshots, and the uploaders. Each source
//! with a spool has one uploader, which runs from its first use until the agent stops.

use super::requests::Jobs;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use strongroom_backup::snapshot::rate_limit::RateLimiter;
use strongroom_core::id::{HostGroup, SourceId};
use strongroom_core::schedule::Now;
use strongroom_host::residency::PolicyStore;
use strongroom_host::{Machine, Members, chain_of};
use strongroom_platform::clock::MonotonicTime;
use strongroom_platform::disk::durable_replace;
use tokio::sync::{Notify, OwnedMutexGuard, watch};
use tokio::task::JoinHandle;

use super::backup_counters::BackupCounters;
use super::continuous::Followers;
use super::dialers::DepotConnections;
use super::job::JobContext;
use super::{DaemonError, Settings};
use crate::cached_policies::{CachedPolicies, ReportedSource, TimeBase};
use crate::folder::{AgentFolder, FolderError};
use crate::group::{SourceClient, sources_with_erasures};
use crate::report::Failed;
use crate::shipper::Shipper;
use crate::spool::{SegmentSpool, SourceSpool, Spool};
use crate::uploader::residency::check_route;
use crate::uploader::{UploadStatus, Uploader};

/// The file with the cached backup policies.
const POLICY_CACHE_FILE: &str = "promises.json";
const POLICY_CACHE_BYTES_MAX: u64 = 64 << 20;
/// Controls how saves of the policy cache are batched, because each save rewrites the policies of all sources. The
/// number of run starts and ends that may stay unsaved is the number of sources divided by this value. If a crash loses
/// them, an offline agent takes a few backups early.
const SOURCES_PER_UNSAVED_CHANGE: usize = 32;

/// The shared state of a running agent.
pub(super) struct AgentState {
    context: JobContext,
    spool: Arc<Spool>,
    members: Arc<Members>,
    reach: Arc<DepotConnections>,
    /// The upload rate limit, shared by all sources.
    pace: Option<Arc<RateLimiter>>,
    /// The read rate limit, shared by all sources.
    reading: Option<Arc<RateLimiter>>,
    counters: BackupCounters,
    jobs: Jobs,
    followers: Followers,
    sync_request: Notify,
    /// Held while the policies are requested, so that an older reply never replaces a newer one.
    policy_refresh_lock: tokio::sync::Mutex<()>,
    policies: Arc<PolicyStore>,
    uploaders: Mutex<BTreeMap<SourceId, UploaderTask>>,
    /// For each source, the lock that is held while a snapshot is taken.
    source_locks: Mutex<BTreeMap<SourceId, SourceLock>>,
    policy_cache: Mutex<CachedPolicies>,
    unsaved_changes: AtomicUsize,
    is_stopping: AtomicBool,
    /// When this process started (`began`), and the value of the agent's elapsed-time counter at that moment
    /// (`time_base`).
    began: MonotonicTime,
    time_base: TimeBase,
}

/// The lock that is held while a snapshot of a source is taken.
type SourceLock = Arc<tokio::sync::Mutex<()>>;

/// An uploader's status and its task handle.
type UploaderTask = (watch::Receiver<UploadStatus>, JoinHandle<()>);

impl AgentState {
    pub(super) fn new(
        context: JobContext,
        spool: Arc<Spool>,
        members: Arc<Members>,
        reach: Arc<DepotConnections>,
    ) -> Self {
        let JobContext { folder, machine, settings, .. } = &context;
        let kept = folder.disk().read_if_there(POLICY_CACHE_FILE, POLICY_CACHE_BYTES_MAX).ok().flatten();
        let mut policy_cache = kept.and_then(|json| CachedPolicies::parse(&json)).unwrap_or_default();
        let (began, time_base) = (machine.clock.monotonic(), policy_cache.begin(machine.clock.wall()));
        let (uploaders, source_locks, policy_cache) = (Mutex::default(), Mutex::default(), Mutex::new(policy_cache));
        let bound = |most: Option<u64>| most.map(|most| Arc::new(RateLimiter::new(most, Arc::clone(&machine.clock))));
        let (pace, reading) = (bound(settings.bandwidth_bytes_s_max), bound(settings.read_bytes_s_max));
        let (counters, is_stopping) = (BackupCounters::default(), AtomicBool::new(false));
        let policies = Arc::new(PolicyStore::new(Arc::clone(folder.disk()), &folder.agent().0));
        Self {
            context,
            spool,
            members,
            reach,
            pace,
            reading,
            counters,
            jobs: Jobs::default(),
            followers: Followers::default(),
            sync_request: Notify::new(),
            policy_refresh_lock: tokio::sync::Mutex::default(),
            policies,
            uploaders,
            source_locks,
            policy_cache,
            unsaved_changes: AtomicUsize::new(0),
            is_stopping,
            began,
            time_base,
        }
    }

    /// The current wall-clock time, and the agent's own count of elapsed time, which stands in for cluster time.
    pub(super) fn now(&self) -> Now {
        let clock = &self.context.machine.clock;
        self.time_base.now(clock.monotonic().since(self.began), clock.wall())
    }

    /// The cached backup policies.
    pub(super) fn policy_cache(&self) -> MutexGuard<'_, CachedPolicies> {
        self.policy_cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the cached policies, and saves them. If saving fails, only this process sees the update.
    pub(super) fn update_policy_cache<T>(&self, note: impl FnOnce(&mut CachedPolicies, Now) -> T) {
        let json = {
            let mut policy_cache = self.policy_cache();
            note(&mut policy_cache, self.now());
            self.unsaved_changes.store(0, Ordering::Relaxed);
            policy_cache.to_json()
        };
        let Ok(json) = json else { return };
        if let Err(error) = durable_replace(self.context.folder.disk(), POLICY_CACHE_FILE, &json) {
            self.unsaved_changes.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(%error, "failed to save the backup policies");
        }
    }

    /// Updates the policy cache for the start or end of a run. Unlike [`Self::update_policy_cache`], it batches saves,
    /// so that the average cost does not grow with the number of sources.
    pub(super) fn record_run(&self, note: impl FnOnce(&mut CachedPolicies, Now)) {
        let allowed = self.policy_cache().source_count() / SOURCES_PER_UNSAVED_CHANGE;
        if self.unsaved_changes.fetch_add(1, Ordering::Relaxed) < allowed {
            note(&mut self.policy_cache(), self.now());
        } else {
            self.update_policy_cache(note);
        }
    }

    /// Requests the policies of all sources, and saves them if they have changed.
    pub(super) async fn fetch_policies(&self) {
        let _refresh_guard = self.policy_refresh_lock.lock().await;
        let listed = match sources_with_erasures(&self.members).await {
            Ok(listed) => listed,
            Err(error) => return tracing::info!(error = chain_of(&error), "failed to refresh the backup policies"),
        };
        for (source, erasures) in listed.iter().filter_map(|(it, list)| Some((it.source, list.as_ref()?))) {
            if let Err(error) = self.folder().update_erasures(source, erasures) {
                tracing::warn!(%source, error = chain_of(&error), "failed to save the list of erasures");
            }
        }
        let host_group = |source| self.folder().source(source).ok().flatten().and_then(|kept| kept.facts.host_group);
        let reported = listed.into_iter().map(|(it, _)| ReportedSource {
            source: it.source,
            host_group: host_group(it.source).unwrap_or(HostGroup(it.source.0)),
            contract: it.contract,
            is_active: it.is_active,
        });
        let reported = reported.collect();
        let has_changed = self.policy_cache().learn(reported, self.now());
        if has_changed || self.unsaved_changes.load(Ordering::Relaxed) > 0 {
            self.update_policy_cache(|_, _| ());
        }
    }

    pub(super) const fn followers(&self) -> &Followers {
        &self.followers
    }

    /// The uploader of a source's journal segments.
    pub(super) fn shipper(&self, source: SourceId, spool: SegmentSpool) -> Shipper<SourceClient> {
        let (coordinator, policies) = (self.client_for(source), Arc::clone(&self.policies));
        Shipper {
            spool,
            office: coordinator,
            reach: Arc::clone(&self.reach) as _,
            policies,
            rate_limit: self.pace.clone(),
        }
    }

    /// The read rate limit, if there is one.
    pub(super) fn reading(&self) -> Option<Arc<RateLimiter>> {
        self.reading.clone()
    }

    /// Waits for a source's lock, which is needed to take its snapshot.
    pub(super) async fn source_lock(&self, source: SourceId) -> OwnedMutexGuard<()> {
        self.source_mutex(source).lock_owned().await
    }

    /// Takes a source's lock if it is free.
    pub(super) fn try_source_lock(&self, source: SourceId) -> Option<OwnedMutexGuard<()>> {
        self.source_mutex(source).try_lock_owned().ok()
    }

    fn source_mutex(&self, source: SourceId) -> SourceLock {
        Arc::clone(self.source_locks.lock().unwrap_or_else(PoisonError::into_inner).entry(source).or_default())
    }

    /// Notified when the leader has tasks for this agent, such as switching a source to a new key epoch.
    pub(super) const fn sync_request(&self) -> &Notify {
        &self.sync_request
    }

    pub(super) const fn context(&self) -> &JobContext {
        &self.context
    }

    pub(super) const fn folder(&self) -> &AgentFolder {
        &self.context.folder
    }

    pub(super) const fn machine(&self) -> &Machine {
        &self.context.machine
    }

    pub(super) const fn settings(&self) -> &Settings {
        &self.context.settings
    }

    pub(super) const fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    pub(super) const fn counters(&self) -> &BackupCounters {
        &self.counters
    }

    pub(super) fn spool(&self) -> &Spool {
        &self.spool
    }

    /// The status of each uploader.
    pub(super) fn upload_statuses(&self) -> BTreeMap<SourceId, UploadStatus> {
        let uploaders = self.uploaders.lock().unwrap_or_else(PoisonError::into_inner);
        uploaders.iter().map(|(source, (standing, _))| (*source, standing.borrow().clone())).collect()
    }

    pub(super) const fn members(&self) -> &Arc<Members> {
        &self.members
    }

    /// Resumes the uploads that the previous process left in the spool.
    pub(super) fn resume(&self) -> Result<(), DaemonError> {
        for (source, kept) in self.context.folder.all()? {
            if let Err(error) = kept {
                tracing::warn!(%source, %error, "the local state of a source is unusable");
                continue;
            }
            let spool = self.spool.of(source)?;
            if !spool.manifests().is_empty() {
                drop(self.ensure_uploader(&spool)?);
            }
        }
        Ok(())
    }

    /// The part of the spool that belongs to a source.
    pub(super) fn spool_of(&self, source: SourceId) -> Result<SourceSpool, DaemonError> {
        Ok(self.spool.of(source)?)
    }

    /// Starts a source's uploader if necessary, and returns a receiver for the uploader's status.
    pub(super) fn ensure_uploader(&self, spool: &SourceSpool) -> Result<watch::Receiver<UploadStatus>, DaemonError> {
        let source = spool.source();
        let mut uploaders = self.uploaders.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((standing, _)) = uploaders.get(&source) {
            return Ok(standing.clone());
        }
        let keyring = self.context.folder.keyring(source)?.ok_or(FolderError::NoKeyring { id: source })?;
        let keyring = keyring.to_json().map_err(|error| FolderError::Keyring { id: source, source: error })?;
        let ways = (Arc::clone(&self.reach) as _, Arc::clone(&self.context.machine.clock));
        let uploader = Uploader::new(spool.clone(), keyring, self.client_for(source), ways).at_pace(self.pace.clone());
        let uploader = uploader.with_policies(Arc::clone(&self.policies)).with_keyring_in(self.folder().clone());
        let standing = uploader.standing();
        uploaders.insert(source, (standing.clone(), tokio::spawn(uploader.keep())));
        Ok(standing)
    }

    /// Fetches a source's residency policy, and runs the same policy check that precedes an upload.
    pub(super) async fn refresh_policy(&self, source: SourceId) -> Result<(), Failed> {
        let mut group = self.client_for(source);
        let mut route = group.route(0).await.map_err(|error| Failed::of(error.code(), &error))?;
        check_route(&self.policies, &mut group, source, &mut route)
            .await
            .map_err(|error| Failed::of(error.code(), &error))
    }

    /// A new coordinator client for a source.
    pub(super) fn client_for(&self, source: SourceId) -> SourceClient {
        SourceClient::new(Arc::clone(&self.members), Arc::clone(&self.context.machine.entropy), source)
    }

    /// Stops a source's uploader and closes its spool. The next run reads all of the source's files again. The caller
    /// must hold the source's lock.
    pub(super) async fn release(&self, source: SourceId) {
        let uploader = self.uploaders.lock().unwrap_or_else(PoisonError::into_inner).remove(&source);
        if let Some((_, uploader)) = uploader {
            uploader.abort();
            drop(uploader.await);
        }
        self.followers.release(source).await;
        self.spool.close(source);
    }

    /// Whether backups must stop as soon as possible.
    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Stops backups and uploaders. Unfinished uploads stay in the spool, and the next process asks the depots what
    /// they have already received.
    pub(super) async fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        let source_locks: Vec<SourceLock> =
            self.source_locks.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect();
        for source_lock in source_locks {
            // Wait for the source's backup to stop. A backup holds this lock for as long as it uses the agent's
            // directory.
            drop(source_lock.lock_owned().await);
        }
        self.followers.stop(&self.context).await;
        if self.unsaved_changes.load(Ordering::Relaxed) > 0 {
            self.update_policy_cache(|_, _| ());
        }
        let uploaders = std::mem::take(&mut *self.uploaders.lock().unwrap_or_else(PoisonError::into_inner));
        for (_, uploader) in uploaders.into_values() {
            uploader.abort();
            drop(uploader.await);
        }
    }
}
