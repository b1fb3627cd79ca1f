//! The uploader of one source: sends spooled snapshots to their depots, and commits them at the coordinator.
//!
//! The `delivery` module decides the order of the steps:
//!
//! 1. One `Shipping` per depot sends the packs over its connections. The depot returns receipts, which count only after
//!    their signatures are verified.
//! 2. The snapshot is committed at the coordinator.
//! 3. The manifest is sent to the depots, and the snapshot is removed from the spool.
//!
//! Only one upload is in progress at a time. It starts with a backup's first pack, so packs are sent while the source
//! is still being read. Failures are retried indefinitely.
//!
//! Data is never dropped from the spool before at least one depot has it. Data that an unavailable depot still lacks is
//! dropped only when the spool needs space.

mod spool_reader;
mod commit;
mod delivery;
mod connections;
mod coordinator_client;
pub mod residency;
mod session;
mod speed;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use connections::{DepotEvent, run_connection, run_extra_connection};
pub use coordinator_client::CoordinatorClient;
use delivery::{Delivery, Step};
use residency::ResidencyError;
use session::{DepotUpload, UploadSession};
use speed::Speed;
use spool_reader::SpoolReader;
use strongroom_backup::snapshot::rate_limit::RateLimiter;
use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::incident::{Incident, IncidentKind};
use strongroom_core::upload::{Object, Opening, SenderEvent, UploadItem};
use strongroom_host::chain_of;
use strongroom_host::residency::PolicyStore;
use strongroom_host::uploads::Shipping;
use strongroom_platform::clock::{Clock, MonotonicTime, pause};
use strongroom_platform::transport::Connection;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tracing::Instrument as _;

use crate::folder::AgentFolder;
use crate::group::{Destination, GroupError, OpenedUpload, Route};
use crate::spool::{SourceSpool, SpoolError};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{CoordinatorClient as Office, DepotConnector as Reach, UploadStatus as Standing, Uploader as Courier};

/// The minimum and maximum delay before a retry.
const BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_mins(1));
/// How long a commit waits for an unresponsive depot after another depot has signed.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a commit waits for depots that are slower than the first one that has signed.
const LAG_MAX: Duration = Duration::from_secs(30);
/// How long a depot may lag before a full spool drops data that the depot still lacks. The wait is long because the
/// fastest depot might only be fast because it discards the data.
const LAG_RETENTION: Duration = Duration::from_hours(1);
/// Interval between checks for a lagging depot.
const LAG_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long all depots may lack the base snapshot before the agent falls back to a full snapshot. The wait gives the
/// depots time to replicate the base.
const MISSING_BASE_TIMEOUT: Duration = Duration::from_hours(1);
/// Interval between checks whether the coordinator still assigns the same depots. While a depot is unavailable,
/// [`LAG_CHECK_INTERVAL`] applies instead.
const ROUTE_CHECK_INTERVAL: Duration = Duration::from_mins(1);
/// How long connections may take to close after everything is sent.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of extra connections per depot. On a lossy or shared link, each extra connection gets as much
/// bandwidth as the first connection.
const EXTRA_CONNECTIONS_MAX: usize = 3;
/// The estimated remaining time above which a transfer gets an extra connection.
const LONG_TRANSFER: Duration = Duration::from_secs(10);
/// Capacity of the queue of depot events.
const EVENT_QUEUE_CAPACITY: usize = 256;

/// Opens connections to depots.
#[async_trait]
pub trait DepotConnector: Send + Sync {
    /// Connects to a depot, and rejects any other peer at its address.
    async fn dial(&self, depot: &Destination) -> std::io::Result<Connection>;
}

/// The status of an uploader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UploadStatus {
    /// The highest committed sequence number that this process knows of.
    pub committed: u64,
    /// The highest sequence number whose manifest a depot has stored, so that the snapshot can be restored.
    pub kept: u64,
    /// Whether the newest committed snapshot is protected.
    pub is_protected: bool,
    /// The number of packs that depots have stored. It grows while any depot makes progress.
    pub packs_kept: u64,
    /// Estimated time until the slowest depot has all pending data, at the last minute's throughput; `None` if unknown.
    pub takes: Option<Duration>,
    /// The error that blocks commits; `None` while the upload makes progress.
    pub trouble: Option<(Code, String)>,
    /// Whether a full snapshot is needed. This is the case when the depots that hold the base snapshot are down, so
    /// that no depot can store the spooled increments.
    pub needs_full_snapshot: bool,
}

impl UploadStatus {
    /// Whether a depot has refused the upload because of the quota in the source's backup policy.
    pub(crate) fn is_over_quota(&self) -> bool {
        self.trouble.as_ref().is_some_and(|(code, reason)| connections::is_quota_refusal(*code, reason))
    }
}

/// Why an upload was aborted.
#[derive(Debug, thiserror::Error)]
enum UploadError {
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error(transparent)]
    Spool(#[from] SpoolError),
    #[error(transparent)]
    Residency(#[from] ResidencyError),
    #[error("no depot that the source's policy allows is up: its snapshots wait in the spool")]
    NoDepot,
    #[error(
        "the source has moved to another agent, so its unsent snapshots stay on this host; list them with \
         `strongroom snapshots --from-agent DIR`"
    )]
    NotAssigned(#[source] GroupError),
    #[error("its packs are now uploaded to other depots")]
    Moved,
}

impl UploadError {
    fn code(&self) -> Code {
        match self {
            Self::Group(error) if error.needs_readoption() => Code::LedgerBehind,
            Self::Group(error) | Self::NotAssigned(error) => error.code(),
            Self::Spool(error) => error.code(),
            Self::Residency(error) => error.code(),
            Self::NoDepot => Code::NotProtected,
            Self::Moved => Code::Busy,
        }
    }
}

/// Uploads one source's snapshots to its depots.
pub struct Uploader<O> {
    spool: SourceSpool,
    keyring: Arc<Vec<u8>>,
    folder: Option<AgentFolder>,
    coordinator: O,
    reach: Arc<dyn DepotConnector>,
    clock: Arc<dyn Clock>,
    pace: Option<Arc<RateLimiter>>,
    policies: Arc<PolicyStore>,
    standing: watch::Sender<UploadStatus>,
    /// Since when no available depot has had the base snapshot.
    base_missing_since: Option<MonotonicTime>,
}

/// The running connection tasks, and the handles needed to start more.
struct ConnectionTasks {
    reach: Arc<dyn DepotConnector>,
    events: mpsc::Sender<(DepotId, DepotEvent)>,
    tasks: JoinSet<()>,
}

impl<O: CoordinatorClient> Uploader<O> {
    /// Creates an idle uploader. An empty keyring is not uploaded.
    pub fn new(
        spool: SourceSpool,
        keyring: Vec<u8>,
        coordinator: O,
        (reach, clock): (Arc<dyn DepotConnector>, Arc<dyn Clock>),
    ) -> Self {
        let standing = UploadStatus { committed: spool.delivered(), kept: spool.delivered(), ..Standing::default() };
        Self {
            spool,
            keyring: Arc::new(keyring),
            folder: None,
            coordinator,
            reach,
            clock,
            pace: None,
            policies: Arc::default(),
            standing: watch::channel(standing).0,
            base_missing_since: None,
        }
    }

    /// Makes the uploader reread the keyring from `folder` before each upload, because the keyring may have gained a
    /// key epoch.
    pub(crate) fn with_keyring_in(self, folder: AgentFolder) -> Self {
        Self { folder: Some(folder), ..self }
    }

    /// Limits the upload rate.
    #[must_use]
    pub fn at_pace(self, pace: Option<Arc<RateLimiter>>) -> Self {
        Self { pace, ..self }
    }

    /// Keeps the source's residency policy in this store instead of in memory.
    #[must_use]
    pub fn with_policies(self, policies: Arc<PolicyStore>) -> Self {
        Self { policies, ..self }
    }

    /// Subscribes to the uploader's status.
    pub fn standing(&self) -> watch::Receiver<UploadStatus> {
        self.standing.subscribe()
    }

    fn source(&self) -> SourceId {
        self.spool.source()
    }

    /// Uploads everything that is added to the spool. Never returns.
    pub async fn keep(mut self) {
        let mut changes = self.spool.changes();
        let mut failures = 0_u32;
        loop {
            changes.mark_unchanged();
            if !self.has_work() {
                // The channel can't close, because `self.spool` holds the sender.
                drop(changes.changed().await);
                continue;
            }
            let delivered = self.deliver(&mut changes).await;
            self.standing.send_if_modified(|standing| standing.takes.take().is_some());
            let Err(error) = delivered else {
                failures = 0;
                continue;
            };
            if !matches!(error, UploadError::Moved) {
                tracing::warn!(source = %self.source(), error = chain_of(&error), "snapshots remain in the spool");
                self.report_failure(error.code(), &error);
            }
            failures = failures.saturating_add(1);
            pause(BACKOFF.0).await;
            // New data in the spool ends the backoff, because the backup that wrote the data is waiting for a result.
            changes.mark_unchanged();
            let wait = BACKOFF.0.saturating_mul(1 << failures.min(10)).min(BACKOFF.1);
            drop(tokio::time::timeout(wait, changes.changed()).await);
        }
    }

    /// Delivers until the spool is empty and no backup writes to it. Unlike [`Self::keep`], it fails instead of retrying.
    pub async fn deliver_all(mut self) -> Result<(), (Code, String)> {
        let (mut changes, mut standing) = (self.spool.changes(), self.standing());
        while self.has_work() {
            let failed = tokio::select! {
                delivered = self.deliver(&mut changes) => delivered.err().map(|error| (error.code(), chain_of(&error))),
                _ = standing.wait_for(|standing| standing.trouble.is_some()) => None,
            };
            standing.borrow().trouble.clone().or(failed).map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    fn report_failure(&self, code: Code, error: &dyn std::error::Error) {
        self.standing.send_modify(|standing| standing.trouble = Some((code, chain_of(error))));
    }

    fn has_work(&self) -> bool {
        self.spool.run().is_some() || !self.spool.packs().is_empty() || !self.spool.manifests().is_empty()
    }

    /// Opens an upload, and sends data to all depots until the spool is empty.
    async fn deliver(&mut self, changes: &mut watch::Receiver<u64>) -> Result<(), UploadError> {
        let route = self.route().await?;
        if route.depots.is_empty() {
            return Err(UploadError::NoDepot);
        }
        let run = self.spool.run().and_then(|it| it.run);
        let upload = self.coordinator.open_upload(run).await?;
        let (source, run) = (self.source(), run.map(tracing::field::display));
        let span = tracing::info_span!("upload", run, upload = %upload.upload, %source);
        self.run_upload(upload, route, changes).instrument(span).await
    }

    /// Asks the coordinator which depots to upload to, and records whether the next snapshot must be a full snapshot.
    async fn route(&mut self) -> Result<Route, UploadError> {
        let route = self.coordinator.route(self.spool.delivered()).await;
        let mut route = route.map_err(|error| {
            if error.is_refusal("not-yours") { UploadError::NotAssigned(error) } else { error.into() }
        })?;
        residency::check_route(&self.policies, &mut self.coordinator, self.spool.source(), &mut route).await?;
        let is_needed = route.lacks_base() && !self.spool.has_full_snapshot();
        self.standing.send_if_modified(|it| std::mem::replace(&mut it.needs_full_snapshot, is_needed) != is_needed);
        Ok(route)
    }

    /// Fails if the session's depots are no longer those assigned to the source.
    async fn check_route(&mut self, round: &mut UploadSession) -> Result<(), UploadError> {
        let route = self.route().await?;
        round.delivery.keeps_skipped = route.base_exists();
        if round.has_destinations(&route.depots) { Ok(()) } else { Err(UploadError::Moved) }
    }

    /// Runs an open upload until the spool is empty.
    async fn run_upload(
        &mut self,
        upload: OpenedUpload,
        route: Route,
        changes: &mut watch::Receiver<u64>,
    ) -> Result<(), UploadError> {
        tracing::info!(depots = route.depots.len(), "packs are on their way");
        let (events, mut queue) = mpsc::channel(EVENT_QUEUE_CAPACITY);
        let mut lanes = ConnectionTasks { reach: Arc::clone(&self.reach), events, tasks: JoinSet::new() };
        let keeps_skipped = route.base_exists();
        let mut round = self.begin(upload, route.depots);
        round.delivery.keeps_skipped = keeps_skipped;
        for (depot, transfer) in &round.transfers {
            let Some(destination) = round.destinations.get(depot) else { continue };
            let (reach, events) = (Arc::clone(&lanes.reach), lanes.events.clone());
            lanes.tasks.spawn(run_connection(reach, destination.clone(), transfer.load.clone(), events));
        }
        let (mut route_check, mut lag_check) =
            (tokio::time::interval(ROUTE_CHECK_INTERVAL), tokio::time::interval(LAG_CHECK_INTERVAL));
        route_check.reset();
        lag_check.reset();
        while self.has_work() {
            if round.is_obsolete(&self.spool) {
                return Err(UploadError::Moved);
            }
            if self.spool.is_short() && self.free_spool_space(&round)? {
                // Snapshots were dropped from the spool, so end this upload session. The next session starts from a
                // newer base snapshot.
                return Ok(());
            }
            self.load(&mut round);
            if self.step(&mut round).await? {
                continue;
            }
            tokio::select! {
                // The rare timers come first, so that frequent events can't starve them.
                biased;
                _ = route_check.tick() => self.check_route(&mut round).await?,
                _ = lag_check.tick() => {
                    self.check_lagging_depots(&mut round);
                    self.update_estimate(&mut round, &mut lanes);
                    if round.delivery.has_unavailable() {
                        route_check.reset_immediately();
                    }
                }
                Some((depot, event)) = queue.recv() => self.handle_event(&mut round, depot, event).await,
                _ = changes.changed() => {}
            }
        }
        round.transfers.values().for_each(|transfer| transfer.load.close());
        let ending = async { while lanes.tasks.join_next().await.is_some() {} };
        drop(tokio::time::timeout(CLOSE_TIMEOUT, ending).await);
        // Ignore a failure to close the upload: opening the next upload invalidates this upload anyway.
        drop(self.coordinator.close_upload(upload).await);
        Ok(())
    }

    /// Stops waiting for unresponsive or lagging depots, and checks whether any depot has the base snapshot on which
    /// the spooled increments depend.
    fn check_lagging_depots(&mut self, round: &mut UploadSession) {
        let now = self.clock.monotonic();
        let behind = round.delivery.behind();
        round.waiting_since = round.waiting_since.or(Some(now)).filter(|_| !behind.is_empty());
        let waited = round.waiting_since.map_or(Duration::ZERO, |since| now.since(since));
        for depot in behind {
            if round.heard.get(&depot).is_none_or(|heard| now.since(*heard) > RESPONSE_TIMEOUT) {
                tracing::warn!(
                    source = %self.source(),
                    %depot,
                    "a depot is not responding: snapshots are committed without it"
                );
                round.delivery.mark_unavailable(depot);
            } else if waited > LAG_RETENTION && self.spool.is_short() {
                round.delivery.mark_unavailable(depot);
            } else if waited > LAG_MAX && round.delivery.lags(depot) {
                tracing::warn!(source = %self.source(), %depot, "a depot is slow: snapshots are committed before it has them");
            }
        }
        if !round.delivery.is_base_lost() {
            if self.base_missing_since.take().is_some() {
                self.spool.set_needs_full_snapshot(false);
            }
            return;
        }
        let since = *self.base_missing_since.get_or_insert(now);
        if now.since(since) > MISSING_BASE_TIMEOUT {
            tracing::warn!(
                source = %self.source(),
                "no depot has earlier snapshots of the source: the next one will be a full snapshot"
            );
            self.spool.set_needs_full_snapshot(true);
            self.base_missing_since = Some(now);
        }
    }

    /// Estimates the remaining time, and opens an extra connection if that is long. A rate-limited host opens none,
    /// because the connections would share the limit.
    fn update_estimate(&self, round: &mut UploadSession, lanes: &mut ConnectionTasks) {
        while lanes.tasks.try_join_next().is_some() {}
        let (now, available) = (self.clock.monotonic(), round.delivery.available());
        // If any available depot has no estimate, the overall estimate is unknown.
        let mut longest = (!available.is_empty()).then_some(Duration::ZERO);
        for (depot, transfer) in &mut round.transfers {
            let course = transfer.load.course();
            if transfer.speed.last() < course.sent {
                round.heard.insert(*depot, now);
            }
            transfer.speed.note(now, course.sent);
            let takes = transfer.speed.time_for(course.left);
            if !available.contains(depot) {
                continue;
            }
            longest = longest.zip(takes).map(|(longest, takes)| longest.max(takes));
            let is_long = course.has_waiting && self.pace.is_none() && takes.is_some_and(|takes| takes > LONG_TRANSFER);
            if let Some(destination) = round.destinations.get(depot).filter(|_| is_long)
                && let Ok(place) = Arc::clone(&transfer.extra_connections).try_acquire_owned()
            {
                let (reach, events) = (Arc::clone(&lanes.reach), lanes.events.clone());
                lanes.tasks.spawn(run_extra_connection(
                    reach,
                    destination.clone(),
                    transfer.load.clone(),
                    events,
                    place,
                ));
            }
        }
        self.standing.send_if_modified(|standing| std::mem::replace(&mut standing.takes, longest) != longest);
    }

    /// Frees spool space by dropping snapshots that all available depots have. Unavailable depots will replicate them
    /// from the others. Returns whether anything was dropped.
    fn free_spool_space(&self, round: &UploadSession) -> Result<bool, UploadError> {
        let Some(sequence) = round.delivery.delivered_to_available() else { return Ok(false) };
        self.spool.note_delivered(sequence)?;
        let source = self.source();
        tracing::warn!(
            %source,
            sequence,
            "the spool is full: unreachable depots will replicate snapshots from other depots"
        );
        Ok(true)
    }

    fn begin(&self, upload: OpenedUpload, destinations: Vec<Destination>) -> UploadSession {
        let base = self.spool.delivered();
        let opening = Opening { source: self.source(), upload: upload.upload, epoch: upload.epoch, base };
        let current = self.folder.as_ref().and_then(|folder| folder.keyring(self.source()).ok()??.to_json().ok());
        let keyring = current.map_or_else(|| Arc::clone(&self.keyring), Arc::new);
        let reader = Arc::new(SpoolReader::new(self.spool.clone(), Arc::clone(&keyring), self.pace.clone()));
        let now = self.clock.monotonic();
        let transfer = |destination: &Destination| {
            let load = Shipping::new(opening, Arc::clone(&reader));
            if !keyring.is_empty() {
                load.add(UploadItem::Keyring, keyring.len() as u64);
            }
            let mut speed = Speed::default();
            speed.note(now, 0);
            (
                destination.depot,
                DepotUpload { load, speed, extra_connections: Arc::new(Semaphore::new(EXTRA_CONNECTIONS_MAX)) },
            )
        };
        UploadSession {
            opening,
            upload,
            heard: destinations.iter().map(|it| (it.depot, now)).collect(),
            strays_removed: self.spool.strays_removed(),
            waiting_since: None,
            is_refused: false,
            transfers: destinations.iter().map(transfer).collect(),
            delivery: Delivery::to(destinations.iter().map(|it| it.depot), base),
            destinations: destinations.into_iter().map(|it| (it.depot, it)).collect(),
            packs: BTreeMap::new(),
            newest: base,
            known_committed: base,
        }
    }

    /// Queues newly spooled packs for each depot, and adds new manifests to the `Delivery` state machine.
    fn load(&self, round: &mut UploadSession) {
        for waiting in self.spool.packs() {
            if round.packs.contains_key(&waiting.pack) {
                continue;
            }
            round.load(waiting.pack, waiting.bytes, waiting.root, waiting.is_in_doubt);
            self.spool.note_offered(waiting.pack);
        }
        let newest = round.newest;
        for manifest in self.spool.manifests().into_iter().filter(|manifest| manifest.sequence > newest) {
            for pack in &manifest.packs {
                // The pack's file may have been deleted because all depots had it, so query the depots.
                if !round.packs.contains_key(&pack.pack) {
                    round.load(pack.pack, pack.bytes, pack.root, true);
                }
            }
            let packs = manifest.packs.iter().map(|pack| pack.pack).collect();
            round.delivery.add(manifest.sequence, packs, manifest.stands_alone);
            round.newest = manifest.sequence;
            round.transfers.values().for_each(|transfer| transfer.load.settle());
        }
    }

    /// Performs the delivery steps that are ready, such as committing a snapshot or sending a manifest. Returns whether
    /// any step was ready.
    async fn step(&mut self, round: &mut UploadSession) -> Result<bool, UploadError> {
        let steps = round.delivery.steps();
        let has_steps = !steps.is_empty();
        for step in steps {
            match step {
                Step::Commit(sequence) => {
                    let is_protected = self.commit(round, sequence).await?;
                    round.delivery.committed(sequence);
                    self.standing.send_modify(|standing| {
                        (standing.committed, standing.is_protected, standing.trouble) = (sequence, is_protected, None);
                    });
                }
                Step::SendManifest(depot, sequence) => {
                    let manifests = self.spool.manifests();
                    let manifest = manifests.iter().find(|manifest| manifest.sequence == sequence);
                    if let (Some(transfer), Some(manifest)) = (round.transfers.get(&depot), manifest) {
                        transfer.load.add(UploadItem::Manifest(sequence), manifest.bytes);
                    }
                }
                Step::Delivered(sequence) => {
                    self.spool.note_delivered(sequence)?;
                    tracing::info!(source = %self.source(), sequence, "a snapshot is with all its depots");
                }
            }
        }
        Ok(has_steps)
    }

    async fn handle_event(&mut self, round: &mut UploadSession, depot: DepotId, event: DepotEvent) {
        if matches!(event, DepotEvent::News(_)) {
            round.heard.insert(depot, self.clock.monotonic());
            round.delivery.heard(depot);
        }
        match event {
            DepotEvent::News(SenderEvent::Ready { has_base }) => {
                if !has_base {
                    tracing::warn!(
                        source = %self.source(), %depot,
                        "a depot lacks earlier snapshots of the source: it stores new packs, but no \
                         manifests until replication catches up"
                    );
                }
                round.delivery.ready(depot, has_base);
            }
            DepotEvent::News(SenderEvent::Kept(Object::Pack(pack))) => {
                self.standing.send_modify(|standing| standing.packs_kept += 1);
                if round.is_held_by_all(depot, pack) {
                    self.spool.note_held(pack);
                }
            }
            DepotEvent::News(SenderEvent::Kept(Object::Manifest(sequence))) => {
                round.delivery.kept(depot, sequence);
                self.standing.send_modify(|standing| standing.kept = standing.kept.max(sequence));
            }
            DepotEvent::News(SenderEvent::Receipt(packs, signature)) => {
                if round.is_signed(depot, &packs, &signature) {
                    round.delivery.signed(depot, packs);
                } else {
                    tracing::error!(
                        source = %self.source(),
                        %depot,
                        "a depot signed a receipt for data that it was not sent: the receipt is ignored"
                    );
                    round.delivery.mark_unavailable(depot);
                    self.coordinator
                        .report(Incident::of_depot(IncidentKind::FalseReceipt, depot, self.spool.source()))
                        .await;
                }
            }
            DepotEvent::News(SenderEvent::Kept(Object::Keyring) | SenderEvent::Refused { .. }) => {}
            DepotEvent::Refused(code, why) => {
                tracing::warn!(source = %self.source(), %depot, why, "a depot rejected the rest of this upload");
                round.delivery.mark_unavailable(depot);
                round.is_refused = true;
                self.standing.send_modify(|standing| standing.trouble = Some((code, why)));
            }
            DepotEvent::Unavailable(code, why) => {
                tracing::warn!(source = %self.source(), %depot, why, "a depot is temporarily not accepting uploads");
                round.delivery.mark_unavailable(depot);
                self.standing.send_modify(|standing| standing.trouble = Some((code, why)));
            }
        }
    }
}
