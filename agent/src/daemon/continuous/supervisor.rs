//! Keeps a follower and an uploader running for each continuous source, and drops the replication slots that are no
//! longer needed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_backup::snapshot::profile::is_masking;
use strongroom_core::contract::{BackupPolicy, QUOTA_REACHED};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_host::CorrectedClock;
use strongroom_host::problems::{Kind, Problem};
use strongroom_host::residency::source_report;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::clock::{MonotonicTime, pause};
use strongroom_proto::common::v1::SourceReport;
use strongroom_retention::journal::{CATALOG_CHANGED, Progress};
use tokio::task::{JoinHandle, spawn_blocking};

use super::control::{Control, Recovery, Shared, Stop};
use super::follower::{Follower, Outlet};
use super::store::{RECOVERY, Store};
use crate::daemon::agent_state::AgentState;
use crate::daemon::job::JobContext;
use crate::spool::SegmentSpool;

const TICK: Duration = Duration::from_secs(1);
/// The interval between requests for the policies, while any source is continuous.
const POLICY_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between attempts to drop an unused replication slot.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(30);
/// How long a command or a shutdown waits for the coordinator, a follower or a server.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The transaction log followers of one agent, by source.
#[derive(Default)]
pub(in crate::daemon) struct Followers(Mutex<BTreeMap<SourceId, Supervised>>);

#[derive(Default)]
struct Supervised {
    control: Arc<Control>,
    /// The policy with which the follower was started.
    policy: Option<BackupPolicy>,
    /// When continuous protection was last enabled. Earlier depot receipts are ignored, because the disabled period
    /// would otherwise count as an RPO breach.
    enabled: Option<MonotonicTime>,
    /// The recovery point that was saved last.
    saved: Option<WallTime>,
    uploader: Option<(SegmentSpool, JoinHandle<()>)>,
    maintenance: Option<(MonotonicTime, std::thread::JoinHandle<()>)>,
}

/// Supervises the followers until the future is dropped or the agent stops.
pub(in crate::daemon) async fn supervise(agent: Arc<AgentState>) {
    let is_used = || agent.policy_cache().has_continuous() || !agent.folder().sources_with_slots().is_empty();
    if is_used() {
        // The policies may have changed while the agent was stopped.
        drop(tokio::time::timeout(WAIT_MAX, agent.fetch_policies()).await);
    }
    let learn = async {
        while !agent.is_stopping() {
            pause(POLICY_INTERVAL).await;
            if is_used() {
                agent.fetch_policies().await;
            }
        }
    };
    let tick = async {
        while !agent.is_stopping() {
            reconcile(&agent);
            pause(TICK).await;
        }
    };
    tokio::join!(learn, tick);
}

/// Applies a source's current policy. If the source's transaction log is no longer followed, waits briefly until its
/// replication slot is dropped.
pub(in crate::daemon) async fn refresh(agent: &Arc<AgentState>, source: SourceId) {
    agent.fetch_policies().await;
    let control = agent.followers().control(source);
    let is_retired =
        agent.policy_cache().followed(source).is_none() && agent.folder().sources_with_slots().contains(&source);
    if is_retired {
        stop_follower(Arc::clone(&control), Stop::Retire).await;
    }
    reconcile(agent);
    let dropped = async {
        while is_retired && agent.folder().sources_with_slots().contains(&source) && !control.lock().has_undropped_slot
        {
            pause(TICK / 20).await;
        }
    };
    drop(tokio::time::timeout(WAIT_MAX, dropped).await);
}

/// Lets a follower catch up, and stops it.
async fn stop_follower(control: Arc<Control>, stop: Stop) {
    let stopping = spawn_blocking(move || {
        control.sync(TICK, &AtomicBool::new(false));
        control.update(|shared| shared.signals.stop = Some(stop));
        control.wait(WAIT_MAX, |shared| !shared.is_running);
    });
    drop(stopping.await);
}

fn reconcile(agent: &Arc<AgentState>) {
    // Skip sources that `source rm` has removed on this host. The cached policies still list them until the next
    // request to the coordinator.
    let mut wanted = agent.policy_cache().all_followed();
    wanted.retain(|source, _| !matches!(agent.folder().source(*source), Ok(None)));
    let (with_slots, mut all) = (agent.folder().sources_with_slots(), agent.followers().lock());
    if agent.is_stopping() {
        return;
    }
    for source in wanted.keys().chain(&with_slots) {
        all.entry(*source).or_default();
    }
    for (source, supervised) in &mut *all {
        supervised.reconcile(agent, *source, wanted.get(source), with_slots.contains(source));
    }
}

impl Supervised {
    fn reconcile(&mut self, agent: &Arc<AgentState>, source: SourceId, wanted: Option<&BackupPolicy>, has_slot: bool) {
        let is_running = self.control.lock().is_running;
        if is_running && self.policy.as_ref() != wanted {
            let stop = if wanted.is_some() { Stop::Suspend } else { Stop::Retire };
            return self.control.update(|shared| shared.signals.stop = Some(stop));
        }
        if let Some(policy) = wanted {
            if !is_running && let Err(failure) = self.start(agent, source, policy) {
                self.control.lock().failure = Some((failure.code(), failure.to_string()));
            }
            self.observe(agent.context());
            self.save_if_due(agent, source, policy.rpo_s);
        } else {
            if self.policy.take().is_some() {
                (self.maintenance, self.control.lock().recovery) = (None, Recovery::default());
            }
            let is_gone = || agent.policy_cache().contract(source).is_none();
            if let Some((_, task)) =
                self.uploader.take_if(|(spool, _)| spool.progress().waiting_bytes == 0 || is_gone())
            {
                task.abort();
            }
        }
        self.control.lock().has_undropped_slot &= has_slot;
        let now = agent.machine().clock.monotonic();
        if has_slot
            && self
                .maintenance
                .as_ref()
                .is_none_or(|(at, thread)| thread.is_finished() && now.since(*at) >= MAINTENANCE_INTERVAL)
        {
            let (agent, control) = (Arc::clone(agent), Arc::clone(&self.control));
            self.maintenance =
                std::thread::Builder::new().spawn(move || maintain(&agent, source, &control)).ok().map(|it| (now, it));
        }
    }

    fn start(&mut self, agent: &AgentState, source: SourceId, policy: &BackupPolicy) -> Result<(), Failure> {
        let what = "the agent can't start to follow the transaction log";
        if self.policy.replace(policy.clone()).is_none() {
            self.enabled = Some(agent.machine().clock.monotonic());
            let saved = store(agent.context(), source).and_then(|store| store.read(RECOVERY).ok()?);
            self.control.lock().recovery = saved.map_or_default(|(recovery, _)| recovery);
        }
        let snapshots = agent.spool_of(source).attempt(|| what)?;
        let segments = if let Some((segments, _)) = &self.uploader {
            segments.clone()
        } else {
            let segments = SegmentSpool::open(&snapshots).attempt(|| what)?;
            self.uploader = Some((segments.clone(), tokio::spawn(agent.shipper(source, segments.clone()).run())));
            segments
        };
        self.control.update(|shared| {
            (shared.is_running, shared.signals.stop, shared.awaits_snapshot, shared.failure) = (true, None, None, None);
        });
        let (context, control, policy) = (agent.context().clone(), Arc::clone(&self.control), policy.clone());
        let spawned = std::thread::Builder::new().name("follower".to_owned()).spawn(move || {
            let outlet = Outlet { segments, snapshots };
            Follower { context: &context, control: &control, source, policy: &policy, outlet: Some(&outlet) }.run();
        });
        spawned.map(drop).map_err(|error| {
            self.control.update(|shared| shared.is_running = false);
            Failure::because(Code::Internal, what, error)
        })
    }

    /// Saves the recovery point often enough that, after a crash, the saved value neither hides a real RPO breach nor
    /// suggests a false one.
    fn save_if_due(&mut self, agent: &Arc<AgentState>, source: SourceId, rpo_s: u64) {
        let Some(confirmed) = self.control.lock().recovery.confirmed else { return };
        if self.saved.is_none_or(|saved| confirmed.0.abs_diff(saved.0) / 1_000_000 >= rpo_s / 4) {
            self.saved = Some(confirmed);
            let (agent, control) = (Arc::clone(agent), Arc::clone(&self.control));
            spawn_blocking(move || save_recovery(agent.context(), source, &control));
        }
    }

    /// Updates the recovery point from the depots' receipts. Returns `None` if the source is not followed.
    fn observe(&self, context: &JobContext) -> Option<Progress> {
        let (policy, reading) = (self.policy.as_ref()?, context.machine.clock.reading());
        let (ahead_us, _) = context.corrected.as_ref().and_then(CorrectedClock::ahead).unwrap_or_default();
        let now = WallTime(reading.wall.0.saturating_sub(ahead_us));
        let uploads = self.uploader.as_ref().map(|(spool, _)| spool.progress());
        // The coordinator omits depots that are down from the upload destinations, so there may be fewer destinations
        // than required copies. The recovery point must not advance in that case.
        let lacks_depots =
            uploads.as_ref().is_some_and(|it| (1..usize::from(policy.copies)).contains(&it.depots.len()));
        let mut shared = self.control.lock();
        shared.is_damaged = uploads.iter().flat_map(|it| &it.failure).any(|(code, _)| *code == Code::Damaged);
        let recovery = &mut shared.recovery;
        if let Some(uploads) = uploads.as_ref().filter(|_| !lacks_depots)
            && let Some(at) = uploads.confirmed_until().filter(|at| Some(*at) >= self.enabled)
            // Converted again after a step of the wall clock, the point would cover the segments that wait.
            && (recovery.confirmed_at.replace(at) != Some(at) || uploads.waiting_bytes == 0)
        {
            recovery.confirmed = Some(WallTime(now.0.saturating_sub(reading.monotonic.micros_after(at))));
        }
        if let Some(confirmed) = recovery.confirmed {
            recovery.breaches.observe(confirmed, now, policy.rpo_s);
        }
        let failure = uploads.and_then(|it| it.failure).map(|(code, why)| {
            let what = match code {
                _ if why.contains(QUOTA_REACHED) => QUOTA_REACHED,
                Code::Damaged => "a depot lacks an intact copy of a journal segment",
                _ => "the agent can't upload the journal to a depot",
            };
            (code, what)
        });
        let shortage = lacks_depots.then_some((Code::NotProtected, "fewer depots are up than the policy requires"));
        Some(progress(&shared, failure.or(shortage), now))
    }
}

fn progress(shared: &Shared, upload_failure: Option<(Code, &str)>, now: WallTime) -> Progress {
    let upload_failure = upload_failure.map(|(code, what)| (code, what.to_owned()));
    let (code, failure) = shared.failure.clone().or(upload_failure).unzip();
    let (gap_since, gap) = shared.gap.clone().unzip();
    let gap = gap.or_else(|| (shared.is_outdated && failure.is_none()).then(|| CATALOG_CHANGED.to_owned()));
    Progress {
        confirmed_age_ms: shared.recovery.confirmed.map(|at| now.0.abs_diff(at.0) / 1_000),
        unbroken_since: shared.recovery.tip.map_or(0, |(base, ..)| base),
        tip: shared.recovery.tip,
        gap_since,
        wants_snapshot: shared.wants_snapshot(),
        failure: code.map(Code::number),
        reason: gap.into_iter().chain(failure).collect::<Vec<_>>().join(", and "),
        breaches: shared.recovery.breaches.spans(),
    }
}

fn store(context: &JobContext, source: SourceId) -> Option<Store<'_>> {
    Store::open(context, &context.registered(source).ok()?).ok()
}

/// Saves the source's recovery point and RPO breaches. Errors are ignored: only the record of recent breaches is lost,
/// and the log follower reports disk errors itself.
fn save_recovery(context: &JobContext, source: SourceId, control: &Control) {
    let recovery = control.lock().recovery.clone();
    if let Some(store) = recovery.confirmed.and_then(|_| store(context, source)) {
        store.write(RECOVERY, &recovery, &[]).ok();
    }
}

fn maintain(agent: &AgentState, source: SourceId, control: &Control) {
    let _slots = control.lock_slots();
    let is_followed = agent.policy_cache().followed(source).is_some();
    let is_masked = agent.context().registered(source).is_ok_and(|it| is_masking(&it.facts.profile));
    let (context, has_left) = (agent.context(), agent.policy_cache().contract(source).is_none());
    // A former agent's copy of the journal may have transactions that no depot has. It goes with the rest of its cache.
    let failure = if has_left && matches!(agent.folder().source(source), Ok(Some(_))) {
        agent.folder().release_only_slots(source, &|it| context.hand_over_slot(it)).err()
    } else {
        context.release_unused_slots(source, is_followed && !is_masked).err()
    };
    let was_known = std::mem::replace(&mut control.lock().has_undropped_slot, failure.is_some());
    if let Some(failure) = failure.filter(|_| !was_known) {
        tracing::warn!(%source, why = failure.chain().join(": "), next = failure.next(), "failed to drop a replication slot");
    }
}

impl Followers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<SourceId, Supervised>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::daemon) fn control(&self, source: SourceId) -> Arc<Control> {
        Arc::clone(&self.lock().entry(source).or_default().control)
    }

    pub(in crate::daemon) fn is_following(&self, source: SourceId) -> bool {
        self.control(source).lock().is_running
    }

    pub(in crate::daemon) fn wanting_snapshots(&self) -> BTreeSet<SourceId> {
        self.lock().iter().filter(|(_, it)| it.control.lock().wants_snapshot()).map(|(source, _)| *source).collect()
    }

    /// The progress of each journal, for the heartbeat.
    pub(in crate::daemon) fn reports(&self, context: &JobContext) -> Vec<SourceReport> {
        self.lock().iter().filter_map(|(source, it)| Some(source_report(*source, &it.observe(context)?))).collect()
    }

    pub(in crate::daemon) fn problems(&self, context: &JobContext) -> Vec<Problem> {
        let (now, mut problems) = (context.machine.clock.wall(), Vec::new());
        for (source, supervised) in &*self.lock() {
            let shared = supervised.control.lock();
            let losses = shared.losses.iter().filter(|(loss, _)| loss.is_recent(now));
            problems.extend(losses.map(|(_, message)| Kind::COMMITS_LOST.problem(message)));
            problems.extend(shared.has_undropped_slot.then(|| context.folder.slot_problem(*source)));
        }
        problems
    }

    /// Stops a source's follower and uploader. The supervisor starts them again if the source's backup policy still
    /// requires them.
    pub(in crate::daemon) async fn release(&self, source: SourceId) {
        stop_follower(self.control(source), Stop::Suspend).await;
        let uploader = self.lock().get_mut(&source).and_then(|it| it.uploader.take());
        if let Some((_, task)) = uploader {
            task.abort();
            drop(task.await);
        }
    }

    /// Stops all followers and uploaders at shutdown. The replication slots are kept.
    pub(in crate::daemon) async fn stop(&self, context: &JobContext) {
        let mut all = std::mem::take(&mut *self.lock());
        all.retain(|_, it| it.uploader.is_some());
        let stopping: tokio::task::JoinSet<_> =
            all.values().map(|it| stop_follower(Arc::clone(&it.control), Stop::Suspend)).collect();
        stopping.join_all().await;
        for (source, supervised) in all {
            supervised.observe(context);
            save_recovery(context, source, &supervised.control);
            if let Some((_, task)) = supervised.uploader {
                task.abort();
                drop(task.await);
            }
        }
    }
}
