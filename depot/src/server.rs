//! The depot's server: receives uploads from agents, signs receipts for them, and serves readers.
//!
//! A pack gets from an agent's connection into storage in these steps:
//!
//! 1. The server asks the coordinator whether this agent may upload packs of this source.
//! 2. The `upload` module runs the upload on its own thread. There, a `Receiver` handles the upload protocol.
//! 3. The `arrivals` module writes the pack, and checks that it matches what the agent declared.
//! 4. The pack is synced and gets its final name in the background. The `Receiver` is then told that the pack is
//!    stored, and is given the pack's root hash.
//!
//! Agents are not trusted, and no peer can change or remove stored data. The coordinator decides who may read, and what
//! is deleted.
//!
//! **Each source has one writer at a time**, such as an upload or replication. The right to write is called the
//! source's *writer slot*. A newer upload takes the slot from the previous upload, and resumes from the files that the
//! previous upload left. Missing data is replicated from peer depots only while the source has no other writer.

mod arrivals;
mod capacity;
mod challenges;
mod checks;
mod collection;
mod confirmation;
mod coordinator;
mod delayed;
mod erasures;
mod replication;
pub(crate) mod key_updates;
pub(crate) mod keyrings;
mod connection;
mod presence;
mod reading;
mod reregistration;
mod residency;
mod retention;
mod segments;
mod counters;
#[cfg(test)]
mod tests;
mod maintenance;
mod upload;
mod verification;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use arrivals::has_manifest;
pub use capacity::Capacity;
pub use challenges::ChallengeResult;
use checks::Checks;
pub use checks::SourceCheck;
use collection::Collections;
pub use collection::{ExtendedSourceOrder, ReadGuard, SourceOrder};
pub use coordinator::Group;
use counters::Counters;
pub use counters::ServerCounters;
pub use key_updates::KeyRevision;
pub use maintenance::{Maintenance, Neighbours};
pub use replication::Damage;
use reregistration::ReceiptThrottle;
use residency::Examined;
pub use residency::SourcePolicy;
use strongroom_access::messages::KeyUpdate;
use strongroom_core::digest::CipherSuite;
use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, DomainId, MerkleRoot, PackId, RunId, SourceId, UploadId};
use strongroom_core::incident::{Incident, IncidentKind};
use strongroom_core::receipt::Receipt;
use strongroom_core::seal::{SIGNATURE_LEN, SigningKey, VerifyingKey};
use strongroom_core::upload::{LaneId, Opening, PACKS_NAMED_MAX};
use strongroom_host::incidents::suspect_of;
use strongroom_host::residency::PolicyStore;
use strongroom_platform::clock::Clock;
use strongroom_platform::threads;
use strongroom_platform::tls::PeerIdentity;
use strongroom_residency::messages::PolicyUpdate;
use tokio::runtime::Handle;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};
use tracing::Instrument as _;
use upload::{Upload, UploadMessage};

use crate::backend::{BackendError, Deletion};
use crate::depot::{Depot, DepotError};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{
    Assignment as Charge, ChallengeResult as Possession, Maintenance as Upkeep, ServerContext as Site,
    ServerCounters as Done, SourceInfo as Welcome,
};

/// Maximum number of concurrent uploads, each of which has a thread.
const UPLOADS_MAX: usize = 256;
/// Maximum number of concurrent readers.
const READERS_MAX: usize = 256;
/// Maximum number of an upload's frames that are queued for the disk: at most 4 MiB.
const FRAMES_MAX: usize = 16;

/// The error with which a request or operation is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}")]
pub struct Refusal {
    /// The stable code.
    pub code: Code,
    /// A human-readable description.
    pub what: String,
}

impl Refusal {
    /// Creates a refusal.
    pub fn new(code: Code, what: impl Into<String>) -> Self {
        Self { code, what: what.into() }
    }

    /// Whether the error is transient, so that a retry may succeed.
    pub const fn may_pass(&self) -> bool {
        is_transient(self.code)
    }
}

const fn is_transient(code: Code) -> bool {
    matches!(code, Code::Busy | Code::NoSpace | Code::NoLeader | Code::GroupUnknown)
}

/// The assignment of a source to this depot.
#[derive(Clone, Debug)]
pub struct Assignment {
    /// The source.
    pub source: SourceId,
    /// The source's keys and domain.
    pub welcome: SourceInfo,
    /// The sequence number of the source's newest snapshot; 0 if the coordinator knows none.
    pub newest: u64,
    /// The source's newest upload epoch. An upload with a higher epoch replaces one with a lower epoch.
    pub epoch: u64,
    /// The other depots that are assigned the source or hold some of its packs.
    pub holders: Vec<Holder>,
    /// Whether this depot was marked as lost, so that its earlier receipts do not count.
    pub is_uncounted: bool,
    /// The sequence numbers of the snapshots that need more copies and lack a receipt from this depot for their packs.
    pub unsigned: Vec<u64>,
    /// The sequence numbers of the manifests that this depot has not yet confirmed as stored. An entry of 0 asks the
    /// depot to confirm all of its manifests.
    pub unconfirmed: Vec<u64>,
    /// Whether the source is assigned only to other depots. This depot then only checks whether it stores snapshots
    /// that are missing from the coordinator's catalog.
    pub is_elsewhere: bool,
    /// Sources with a higher number are replicated first.
    pub urgency: u32,
    /// The replication rate limit; 0 for no limit.
    pub bytes_per_s_max: u64,
}

/// Another depot that holds a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The depot.
    pub depot: DepotId,
    /// The depot's name.
    pub name: String,
    /// The depot's network address.
    pub address: String,
}

/// The coordinator's information about a source, returned when it authorises a request.
#[derive(Clone, Debug)]
pub struct SourceInfo {
    /// The key that verifies the source's manifest heads.
    pub signer: VerifyingKey,
    /// The key domain that encrypts the source's data.
    pub domain: DomainId,
    /// The run for which the upload was opened. The depot logs this id, as the agent and the coordinator do.
    pub run: Option<RunId>,
    /// The keys of the source's former agents, which signed earlier manifest heads.
    pub former_signers: Vec<VerifyingKey>,
    /// The bytes that an upload may add before the source exceeds its quota; `None` if it has no quota.
    pub quota_left: Option<u64>,
    /// The source's residency policy, if the reply includes it.
    pub policy: Option<PolicyUpdate>,
    /// The signed keys of the source's domain, if the reply includes them.
    pub keys: Option<KeyUpdate>,
}

impl SourceInfo {
    /// All keys that have signed manifest heads of the source.
    fn signers(&self) -> Vec<VerifyingKey> {
        std::iter::once(&self.signer).chain(&self.former_signers).cloned().collect()
    }
}

/// Maps each source to its repository.
pub trait Stores: Send + Sync {
    /// Returns the repository of a source whose domain uses the cipher suite `profile`, and creates it if necessary.
    fn of(&self, source: SourceId, domain: DomainId, profile: CipherSuite) -> Result<Depot, DepotError>;

    /// Returns the repository of a source, if it has one.
    fn find(&self, source: SourceId, domain: DomainId, profile: CipherSuite) -> Result<Option<Depot>, DepotError>;

    /// Deletes what is left of an erased source for which [`Self::find`] finds no repository: object versions that
    /// delete markers hide, and in a shared repository its quarantined packs and its list of erased records.
    fn erase_hidden(&self, _source: SourceId, _domain: DomainId) -> Result<Deletion, BackendError> {
        Ok(Deletion::Done)
    }

    /// A source's part of a shared repository, even if [`Self::find`] finds none of its snapshots or packs there.
    #[doc(hidden)]
    fn shared_view(&self, _source: SourceId, _domain: DomainId) -> Option<Depot> {
        None
    }

    /// Whether [`Self::erase_hidden`] can find anything to delete.
    #[doc(hidden)]
    fn has_hidden_files(&self) -> bool {
        false
    }

    /// Restores the directory and the `format` file of a source's repository, if they were lost while it was open.
    fn repair_format(&self, _source: SourceId) -> Result<(), DepotError> {
        Ok(())
    }
}

impl Stores for Depot {
    fn of(&self, _: SourceId, domain: DomainId, profile: CipherSuite) -> Result<Depot, DepotError> {
        let is_ours = domain == self.domain() && profile == self.profile();
        if is_ours { Ok(self.clone()) } else { Err(DepotError::ForeignDomain { found: domain }) }
    }

    fn find(&self, source: SourceId, domain: DomainId, profile: CipherSuite) -> Result<Option<Depot>, DepotError> {
        Stores::of(self, source, domain, profile).map(Some)
    }
}

/// A depot's signed statement that it durably holds certain packs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedReceipt {
    /// The source of the packs.
    pub source: SourceId,
    /// The epoch of the upload that delivered the packs.
    pub epoch: u64,
    /// The packs in ascending order, each with the Merkle root of its ciphertext.
    pub packs: Vec<(PackId, MerkleRoot)>,
    /// The signature.
    pub signature: [u8; SIGNATURE_LEN],
}

/// Limits on incoming data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// Bytes that must stay free on the volume that stores the packs.
    pub free_bytes_min: u64,
    /// Maximum total size of one source's packs in this depot; `None` for no limit.
    pub source_bytes_max: Option<u64>,
}

/// The configuration and dependencies of a depot's server.
pub struct ServerContext {
    /// Limits on incoming data.
    pub limits: Limits,
    /// The depot's total capacity and its usage.
    pub capacity: Arc<Capacity>,
    /// The repositories that store the packs.
    pub stores: Arc<dyn Stores>,
    /// This depot's id.
    pub id: DepotId,
    /// The key that signs receipts.
    pub key: SigningKey,
    /// The coordinator.
    pub group: Arc<dyn Group>,
    /// The clock, used to detect expired certificates.
    pub clock: Arc<dyn Clock>,
}

impl ServerContext {
    /// Reports a refused request as an incident, unless the error is transient. A lack of space is reported even though
    /// it is transient, because the peer may have caused it.
    async fn report(&self, kind: IncidentKind, peer: &PeerIdentity, source: Option<SourceId>, code: Code) {
        if let Some(suspect) = suspect_of(&peer.id).filter(|_| !is_transient(code) || code == Code::NoSpace) {
            self.group.report(Incident { kind, suspect, source, code }).await;
        }
    }

    /// Signs a receipt for packs of a source, which must be in ascending order.
    fn sign_receipt(
        &self,
        depot: &Depot,
        (source, epoch): (SourceId, u64),
        packs: Vec<(PackId, MerkleRoot)>,
    ) -> Result<SignedReceipt, Refusal> {
        // After a failed directory sync the disk accepts no more changes, and no receipt may be signed.
        depot.backend().ensure_durable()?;
        let receipt = Receipt::over(self.key.verifying_key().profile(), self.id, source, epoch, &packs);
        let signature = receipt.sign(&self.key).map_err(|error| Refusal::new(Code::Internal, error.to_string()))?;
        Ok(SignedReceipt { source, epoch, packs, signature })
    }

    /// Signs receipts for stored packs of a source, and registers them with the coordinator.
    fn sign_and_register(
        &self,
        runtime: &Handle,
        depot: &Depot,
        (source, epoch): (SourceId, u64),
        mut packs: Vec<(PackId, MerkleRoot)>,
    ) -> Result<(), Refusal> {
        packs.sort_unstable();
        for packs in packs.chunks(PACKS_NAMED_MAX) {
            let signed = self.sign_receipt(depot, (source, epoch), packs.to_vec())?;
            threads::wait_for(runtime, self.group.register(signed))?;
        }
        Ok(())
    }
}

/// Receives uploads and serves readers.
pub struct Server {
    site: Arc<ServerContext>,
    uploads: Mutex<Uploads>,
    lanes: AtomicU64,
    readers: Arc<Semaphore>,
    /// Limits how many refused uploads may report their incident to the coordinator at once, because each keeps its
    /// thread until the report is done.
    reports: Arc<Semaphore>,
    /// Notified when an upload finds that earlier snapshots are missing from this depot.
    gaps: Arc<Notify>,
    receipt_throttle: Arc<ReceiptThrottle>,
    collections: Arc<Collections>,
    checks: Checks,
    policies: PolicyStore,
    examined: Examined,
    counters: Arc<Counters>,
}

/// The upload or background task that is currently writing each source's files. A source has at most one writer.
type Uploads = BTreeMap<SourceId, ActiveUpload>;

/// An upload in progress.
struct ActiveUpload {
    opening: Opening,
    events: mpsc::Sender<UploadMessage>,
    /// Dropping this sender cancels the upload.
    _cancel: oneshot::Sender<()>,
    /// Resolves when the upload's thread has closed its files.
    finished: oneshot::Receiver<()>,
}

impl Server {
    /// Creates a server, which must be the only writer of the depot's storage.
    pub fn new(site: Arc<ServerContext>) -> Self {
        Self {
            site,
            uploads: Mutex::new(BTreeMap::new()),
            lanes: AtomicU64::new(1),
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            reports: Arc::new(Semaphore::new(UPLOADS_MAX)),
            gaps: Arc::default(),
            receipt_throttle: Arc::default(),
            collections: Arc::default(),
            checks: Checks::default(),
            policies: PolicyStore::default(),
            examined: Examined::default(),
            counters: Arc::default(),
        }
    }

    /// Makes the server keep residency policies in `policies` instead of in memory.
    #[must_use]
    pub fn with_policies(self, policies: PolicyStore) -> Self {
        Self { policies, ..self }
    }

    /// Makes the server wait before it deletes anything.
    pub(crate) fn with_delay(self, delay: Option<Arc<crate::delay::DeletionDelay>>) -> Self {
        Self { collections: Arc::new(Collections::with_delay(delay)), ..self }
    }

    pub(crate) fn delay(&self) -> Option<&crate::delay::DeletionDelay> {
        self.collections.delay.as_deref()
    }

    /// Returns the server's counters since it started.
    pub fn done(&self) -> ServerCounters {
        let live = self.uploads().values().filter(|live| !live.events.is_closed()).count();
        self.counters.read(live)
    }

    /// Ends all uploads, and waits until they have closed their files.
    pub async fn end_uploads(&self) {
        let ending: Vec<_> = std::mem::take(&mut *self.uploads()).into_values().map(|live| live.finished).collect();
        for finished in ending {
            drop(finished.await);
        }
    }

    fn next_lane(&self) -> LaneId {
        LaneId(self.lanes.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns the event sender of the upload that `opening` identifies. If that upload is not running yet, it is
    /// started and replaces the source's previous upload.
    fn upload(
        &self,
        agent: PeerIdentity,
        opening: &Opening,
        welcome: SourceInfo,
    ) -> Result<mpsc::Sender<UploadMessage>, Refusal> {
        let depot = self.site.stores.of(opening.source, welcome.domain, welcome.signer.profile())?;
        // Look for the base manifest before locking `uploads`, because an object store may take long to answer.
        let has_base = has_manifest(&depot, opening.source, opening.base)?;
        let mut uploads = self.uploads();
        match uploads.get(&opening.source) {
            Some(live) if live.opening == *opening && !live.events.is_closed() => return Ok(live.events.clone()),
            Some(live) if live.opening.epoch > opening.epoch => {
                return Err(Refusal::new(Code::GroupRefused, "a newer upload has replaced this one"));
            }
            None if uploads.len() >= UPLOADS_MAX => {
                return Err(Refusal::new(Code::Busy, "this depot is temporarily not accepting more uploads"));
            }
            _ => {}
        }
        if !has_base {
            self.gaps.notify_one();
        }
        let before = uploads.remove(&opening.source).map(|live| live.finished);
        let (site, runtime, opening, counters) =
            (Arc::clone(&self.site), Handle::current(), *opening, Arc::clone(&self.counters));
        let run = welcome.run.map(tracing::field::display);
        let span = tracing::info_span!("upload", run, upload = %opening.upload, source = %opening.source);
        let (events, place) = register_writer(&mut uploads, opening);
        let (within, reports) = (runtime.clone(), Arc::clone(&self.reports));
        let gaps = (!has_base).then(|| Arc::clone(&self.gaps));
        let life = async move {
            // Wait until the previous writer has closed its files, so that this upload can resume from them.
            if let Some(before) = before {
                drop(before.await);
            }
            let WriterSlot { inbox, self_sender, cancelled, done } = place;
            let upload = Upload::begin((Arc::clone(&site), depot, counters), opening, welcome, (self_sender, within));
            let refused = upload.run(inbox, cancelled).await;
            drop(done);
            // If the base snapshot was missing, wake replication again: it could not write the source's files during
            // the upload.
            gaps.inspect(|gaps| gaps.notify_one());
            if let Some(code) = refused
                && let Ok(_place) = reports.try_acquire()
            {
                site.report(IncidentKind::RefusedUpload, &agent, Some(opening.source), code).await;
            }
        };
        let begun = threads::live(thread_name(&opening), &runtime, life.instrument(span));
        require_thread(&mut uploads, &opening, begun)?;
        Ok(events)
    }

    /// Runs `work` on a thread, as the only writer of a source. The argument of `work` resolves when an agent's upload
    /// preempts the work.
    async fn as_writer<T: Send + 'static>(
        &self,
        source: SourceId,
        epoch: u64,
        work: impl FnOnce(oneshot::Receiver<()>) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let (sender, result) = oneshot::channel();
        let opening = Opening { source, upload: UploadId([0; 16]), epoch, base: 0 };
        {
            let mut uploads = self.uploads();
            if uploads.contains_key(&source) {
                return Err(Refusal::new(Code::Busy, "an agent is uploading packs of the source"));
            }
            // This writer receives no events. It ends when it finishes or is cancelled.
            let (_, WriterSlot { cancelled, done, .. }) = register_writer(&mut uploads, opening);
            let begun = threads::toil(thread_name(&opening), &Handle::current(), move || {
                drop(sender.send(work(cancelled)));
                drop(done);
            });
            require_thread(&mut uploads, &opening, begun)?;
        }
        let result = result.await.unwrap_or_else(|_| Err(Refusal::new(Code::Internal, "aborted by an internal error")));
        let own = {
            let mut uploads = self.uploads();
            let is_own = uploads.get(&source).is_some_and(|live| live.opening == opening);
            if is_own { uploads.remove(&source) } else { None }
        };
        if let Some(own) = own {
            // Another writer may start on this source only after the thread has closed all files.
            drop(own.finished.await);
        }
        result
    }

    /// Locks the map of current writers, and removes the finished ones.
    fn uploads(&self) -> MutexGuard<'_, Uploads> {
        let mut uploads = self.uploads.lock().unwrap_or_else(PoisonError::into_inner);
        // Keep an ended upload that still has files open, so that its successor can wait for it.
        uploads.retain(|_, live| !live.events.is_closed() || live.finished.try_recv() == Err(TryRecvError::Empty));
        uploads
    }
}

/// Runs blocking disk work outside the runtime's worker threads.
async fn beside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Refusal> {
    threads::beside(work).await.map_err(|error| Refusal::new(Code::Internal, error.to_string()))
}

/// The channels that connect a source's writer to the server.
struct WriterSlot {
    /// The writer's incoming messages.
    inbox: mpsc::Receiver<UploadMessage>,
    self_sender: mpsc::WeakSender<UploadMessage>,
    /// Resolves when the writer must stop.
    cancelled: oneshot::Receiver<()>,
    /// The writer drops this sender once it has closed all files.
    done: oneshot::Sender<()>,
}

/// Registers `opening` as the writer of its source.
fn register_writer(uploads: &mut Uploads, opening: Opening) -> (mpsc::Sender<UploadMessage>, WriterSlot) {
    let (events, inbox) = mpsc::channel(FRAMES_MAX);
    let ((cancel, cancelled), (done, finished)) = (oneshot::channel(), oneshot::channel());
    let self_sender = events.downgrade();
    uploads.insert(opening.source, ActiveUpload { opening, events: events.clone(), _cancel: cancel, finished });
    (events, WriterSlot { inbox, self_sender, cancelled, done })
}

/// Unregisters `opening` as its source's writer, and returns an error, if the writer's thread failed to start.
fn require_thread(uploads: &mut Uploads, opening: &Opening, begun: io::Result<()>) -> Result<(), Refusal> {
    begun.map_err(|error| {
        uploads.remove(&opening.source);
        Refusal::new(Code::Busy, format!("failed to start a thread for the upload: {error}"))
    })
}

fn thread_name(opening: &Opening) -> String {
    format!("upload {}", opening.epoch)
}
