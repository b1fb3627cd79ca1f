//! The streams between members.
//!
//! Keeps one outgoing stream to each other member, behind a bounded queue. A message that does not fit is dropped, and
//! the peer is reported to Raft as unreachable. An outgoing connection must authenticate as the intended member, and an
//! incoming message is accepted only if its sender matches the connection's identity.
//!
//! A proposal from another member is authorised here by that identity, and must be a `Housekeeping` command. Raft
//! snapshots are accepted only from the leader, one at a time, and are written on a separate thread.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use prost::Message as _;
use prost::bytes::Bytes;
use rustls::ClientConfig;
use strongroom_host::dial::DialError;
use strongroom_platform::clock::pause;
use strongroom_platform::disk::{Disk, DiskError, Pieces};
use strongroom_platform::tls::{PeerIdentity, Role};
use strongroom_proto::peers::v1::get_agreed_reply::Result as Agreed;
use strongroom_proto::peers::v1::peers_client::PeersClient;
use strongroom_proto::peers::v1::peers_server::Peers;
use strongroom_proto::peers::v1::propose_reply::Result as Proposed;
use strongroom_proto::peers::v1::snapshot_part::Part;
use strongroom_proto::peers::v1::{
    Envelope, GetAgreedReply, GetAgreedRequest, ProposeReply, ProposeRequest, Received, SnapshotPart,
};
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::dial::{dial_member, dial_member_watched};
use super::engine::{Engine, EngineError, member_of};
use super::forward::{Housekeeping, authorise};
use super::open::OpenConnections;
use crate::id::MemberId;
use crate::member::{Answer, Event, FolderLock, FolderShares, Incoming, Member, SnapshotJob, StageError, Staged};
use crate::raft::Role as RaftRole;
use crate::state::base::text::Subject;
use crate::state::registry::members::is_shut_out;
use crate::state::{Actor, Command, Decision, Outcome, Refusal, Request as StateRequest};

/// Maximum messages queued for one other member. Further messages are dropped, and Raft retransmits them.
const WAITING_MAX: usize = 4_096;
/// Maximum bytes of messages queued for one other member, including the message being sent.
const WAITING_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum size of a message between members: a batch of Raft log entries and its `Envelope`.
pub const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The size of the chunks in which a Raft snapshot is sent.
const PART_BYTES: usize = 256 * 1024;
/// Maximum received chunks of a Raft snapshot waiting to be written. At the limit, the sender's stream is blocked.
const PARTS_WAITING_MAX: usize = 8;
/// Delay before a broken stream is reconnected.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

/// The outgoing streams to the other members.
pub struct Links {
    me: MemberId,
    tls: Arc<ClientConfig>,
    disk: Arc<dyn Disk>,
    runtime: tokio::runtime::Handle,
    engine: OnceCell<Engine>,
    open: OnceCell<Arc<OpenConnections>>,
    routes: BTreeMap<String, String>,
    out: Mutex<BTreeMap<MemberId, Link>>,
}

struct Link {
    address: String,
    queue: mpsc::Sender<Waiting>,
    bytes: Arc<Semaphore>,
}

/// A queued message, with the permit that counts its size against the queue's byte limit.
type Waiting = (Envelope, OwnedSemaphorePermit);

impl Link {
    /// Queues an envelope. Returns false if that would exceed the count or byte limit.
    fn offer(&self, envelope: Envelope) -> bool {
        let bytes = u32::try_from(envelope.encoded_len()).unwrap_or(u32::MAX);
        let Ok(permit) = Arc::clone(&self.bytes).try_acquire_many_owned(bytes) else { return false };
        self.queue.try_send((envelope, permit)).is_ok()
    }
}

impl Links {
    /// Creates a `Links` that has no streams to other members yet.
    pub fn new(me: MemberId, tls: Arc<ClientConfig>, disk: Arc<dyn Disk>, runtime: tokio::runtime::Handle) -> Self {
        Self {
            me,
            tls,
            disk,
            runtime,
            engine: OnceCell::new(),
            open: OnceCell::new(),
            routes: BTreeMap::new(),
            out: Mutex::default(),
        }
    }

    /// Sets address overrides. `routes` maps a member's advertised address to the address to connect to instead.
    #[must_use]
    pub fn routed(self, routes: BTreeMap<String, String>) -> Self {
        Self { routes, ..self }
    }

    /// The other members and their addresses.
    pub fn known(&self) -> Vec<(MemberId, String)> {
        let out = self.out.lock().unwrap_or_else(PoisonError::into_inner);
        out.iter().map(|(member, link)| (*member, link.address.clone())).collect()
    }

    /// Sets the engine that is notified when a member is unreachable.
    pub fn attach(&self, engine: Engine) {
        drop(self.engine.set(engine));
    }

    /// Sets the connection registry, which closes an outgoing stream once its peer is no longer authorised.
    pub fn watched_by(&self, open: Arc<OpenConnections>) {
        drop(self.open.set(open));
    }

    /// Connects to a member whose address is known.
    pub async fn channel_to(&self, member: MemberId) -> Option<Result<Channel, DialError>> {
        let address = self.address_of(member)?;
        Some(self.dialler().dial(member, &address).await)
    }

    fn dialler(&self) -> Dialler {
        Dialler { tls: Arc::clone(&self.tls), open: self.open.get().cloned() }
    }

    /// Sets the members' addresses. Streams to members that are not listed are closed.
    pub fn know(self: &Arc<Self>, addresses: &BTreeMap<MemberId, String>) {
        let mut out = self.out.lock().unwrap_or_else(PoisonError::into_inner);
        let routed = |address: &String| self.routes.get(address).unwrap_or(address).clone();
        let addresses: BTreeMap<MemberId, String> = addresses.iter().map(|(id, it)| (*id, routed(it))).collect();
        out.retain(|member, link| addresses.get(member) == Some(&link.address));
        for (member, address) in addresses.iter().filter(|(member, _)| **member != self.me) {
            out.entry(*member).or_insert_with(|| self.open(*member, address));
        }
    }

    /// Queues a message for another member. Drops the message if that member is unknown or its queue is full.
    pub fn send(&self, envelope: Envelope) {
        let Some(to) = MemberId::from_number(envelope.to) else { return };
        let out = self.out.lock().unwrap_or_else(PoisonError::into_inner);
        let sent = out.get(&to).map(|link| link.offer(envelope));
        if sent == Some(false) {
            drop(out);
            self.unreachable(to);
        }
    }

    /// Sends a Raft snapshot to another member, and reports the result to this member's engine.
    pub fn send_snapshot(&self, job: SnapshotJob) {
        let address = self.address_of(job.to);
        let (dialler, disk, engine) = (self.dialler(), Arc::clone(&self.disk), self.engine.get().cloned());
        self.runtime.spawn(async move {
            let to = job.to;
            let sent = match address {
                Some(address) => transfer(&address, dialler, disk, job).await,
                None => Err(TransferError::NoAddress),
            };
            if let Err(error) = &sent {
                tracing::warn!(%to, %error, "a snapshot was not sent");
            }
            if let Some(engine) = engine {
                engine.tell(Event::SnapshotSent { to, is_done: sent.is_ok() }).await.ok();
            }
        });
    }

    fn address_of(&self, member: MemberId) -> Option<String> {
        let out = self.out.lock().unwrap_or_else(PoisonError::into_inner);
        out.get(&member).map(|link| link.address.clone())
    }

    fn unreachable(&self, member: MemberId) {
        if let Some(engine) = self.engine.get() {
            engine.event(Event::Unreachable(member)).ok();
        }
    }

    fn open(self: &Arc<Self>, member: MemberId, address: &str) -> Link {
        let (queue, waiting) = mpsc::channel(WAITING_MAX);
        let (links, to) = (Arc::downgrade(self), address.to_owned());
        let dialler = self.dialler();
        self.runtime.spawn(async move {
            let mut waiting = waiting;
            loop {
                let ended = stream(member, &to, &dialler, waiting).await;
                let Some((back, error)) = ended else { return };
                waiting = back;
                let Some(links) = links.upgrade() else { return };
                tracing::debug!(%member, ?error, "the stream to a member ended");
                links.unreachable(member);
                drop(links);
                pause(RECONNECT_DELAY).await;
                while waiting.try_recv().is_ok() {}
            }
        });
        Link { address: address.to_owned(), queue, bytes: Arc::new(Semaphore::new(WAITING_BYTES_MAX)) }
    }
}

/// Opens connections to other members.
struct Dialler {
    tls: Arc<ClientConfig>,
    open: Option<Arc<OpenConnections>>,
}

impl Dialler {
    async fn dial(&self, member: MemberId, address: &str) -> Result<Channel, DialError> {
        match &self.open {
            Some(open) => dial_member_watched(member, address, Arc::clone(&self.tls), Arc::clone(open)).await,
            None => dial_member(member, address, Arc::clone(&self.tls)).await,
        }
    }
}

/// Sends envelopes until the stream breaks, then returns the queue and the error. Returns `None` if the queue is
/// closed.
async fn stream(
    member: MemberId,
    address: &str,
    dialler: &Dialler,
    mut waiting: mpsc::Receiver<Waiting>,
) -> Option<(mpsc::Receiver<Waiting>, String)> {
    let channel = match dialler.dial(member, address).await {
        Ok(channel) => channel,
        Err(error) => {
            let text = format!("{error:?}");
            return if waiting.is_closed() { None } else { Some((waiting, text)) };
        }
    };
    let (relay, relayed) = mpsc::channel::<Waiting>(64);
    let mut client = PeersClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let exchange = client.exchange(ReceiverStream::new(relayed).map(|(envelope, _)| envelope));
    tokio::pin!(exchange);
    loop {
        tokio::select! {
            ended = &mut exchange => return Some((waiting, format!("{ended:?}"))),
            next = waiting.recv() => match next {
                Some(envelope) => {
                    tokio::select! {
                        sent = relay.send(envelope) => if sent.is_err() {
                            return Some((waiting, "the stream is closed".to_owned()));
                        },
                        ended = &mut exchange => return Some((waiting, format!("{ended:?}"))),
                    }
                }
                None => return None,
            },
        }
    }
}

/// Why a Raft snapshot was not sent.
#[derive(Debug, thiserror::Error)]
enum TransferError {
    #[error("the member's address is not known")]
    NoAddress,
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("the copy can't be read")]
    Disk(#[source] DiskError),
    #[error("the peer rejected the request: {0}")]
    Refused(Box<Status>),
}

async fn transfer(address: &str, dialler: Dialler, disk: Arc<dyn Disk>, job: SnapshotJob) -> Result<(), TransferError> {
    let channel = dialler.dial(job.to, address).await?;
    let (parts, sent) = mpsc::channel(8);
    let reading = tokio::task::spawn_blocking(move || read_parts(disk.as_ref(), job, &parts));
    let mut client = PeersClient::new(channel);
    let installed = client.install(ReceiverStream::new(sent)).await;
    match reading.await {
        Ok(read) => read.map_err(TransferError::Disk)?,
        Err(_) => return Err(TransferError::NoAddress),
    }
    installed.map(|_| ()).map_err(|status| TransferError::Refused(Box::new(status)))
}

fn read_parts(disk: &dyn Disk, job: SnapshotJob, parts: &mpsc::Sender<SnapshotPart>) -> Result<(), DiskError> {
    let file = disk.open_read(&job.path)?;
    let send = |part| parts.blocking_send(SnapshotPart { part: Some(part) }).is_ok();
    if !send(Part::Envelope(job.envelope)) {
        return Ok(());
    }
    for piece in Pieces::of(file.as_ref(), PART_BYTES)? {
        if !send(Part::Bytes(piece?.into())) {
            return Ok(());
        }
    }
    Ok(())
}

/// The service that other members call.
pub struct PeerService {
    engine: Engine,
    disk: Arc<dyn Disk>,
    /// Keeps the member's directory locked while a Raft snapshot is received into it.
    folder: FolderShares,
    /// Allows one incoming Raft snapshot at a time, because the disk may lack space for two. The writer thread holds
    /// this lock until it finishes.
    installing: Arc<tokio::sync::Mutex<()>>,
    snapshots_received: AtomicU64,
}

impl PeerService {
    /// Creates the service for a member.
    pub fn new(engine: Engine, disk: Arc<dyn Disk>, folder: FolderShares) -> Self {
        Self { engine, disk, folder, installing: Arc::default(), snapshots_received: AtomicU64::new(0) }
    }
}

#[deny(clippy::missing_trait_methods)]
#[tonic::async_trait]
impl Peers for PeerService {
    async fn exchange(&self, request: Request<Streaming<Envelope>>) -> Result<Response<Received>, Status> {
        let from = sender(&request)?;
        admit(&self.engine, &request).await?;
        let mut envelopes = request.into_inner();
        while let Some(envelope) = envelopes.message().await? {
            if envelope.from != from.number() {
                return Err(Status::permission_denied("the envelope names a different sender"));
            }
            self.engine.envelope(envelope).await.map_err(|error| Status::unavailable(error.to_string()))?;
        }
        Ok(Response::new(Received {}))
    }

    async fn install(&self, request: Request<Streaming<SnapshotPart>>) -> Result<Response<Received>, Status> {
        let from = sender(&request)?;
        admit(&self.engine, &request).await?;
        self.require_leader(from).await?;
        let Ok(exclusive) = Arc::clone(&self.installing).try_lock_owned() else {
            return Err(Status::resource_exhausted("another snapshot is being received"));
        };
        let Some(share) = self.folder.take() else { return Err(Status::unavailable("the member has stopped")) };
        let mut parts = request.into_inner();
        let first = parts.message().await?.and_then(|part| part.part);
        let Some(Part::Envelope(envelope)) = first else {
            return Err(Status::invalid_argument("a snapshot must begin with its envelope"));
        };
        if envelope.from != from.number() {
            return Err(Status::permission_denied("the envelope names a different sender"));
        }
        // Each received Raft snapshot gets its own file name, because the previous one may not be installed yet.
        let number = self.snapshots_received.fetch_add(1, Ordering::Relaxed);
        // Share the lock guard with the thread that writes the Raft snapshot, because that thread may outlive this
        // request.
        let exclusive = Arc::new(exclusive);
        let (disk, held) = (Arc::clone(&self.disk), Arc::clone(&exclusive));
        let write = move |arriving| {
            let staged = write(&disk, share, envelope, number, arriving);
            drop(held);
            staged
        };
        let staged = match receive(write, &mut parts).await {
            Ok(staged) => staged,
            Err(ReceiveError::Stream(status)) => return Err(*status),
            Err(ReceiveError::Refused(error)) => {
                tracing::warn!(%from, ?error, "failed to install the state that another member sent");
                let status = stage_error_status(&error);
                self.engine.tell(Event::Unstaged(error)).await.ok();
                return Err(status);
            }
        };
        let taken = self.engine.tell(Event::Staged(Box::new(staged))).await;
        drop(exclusive);
        taken.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(Received {}))
    }

    async fn propose(&self, request: Request<ProposeRequest>) -> Result<Response<ProposeReply>, Status> {
        let (from, actor) = (sender(&request)?, actor(&request)?);
        let decoded = StateRequest::decode(&request.into_inner().request);
        let (asked, _) = decoded.map_err(|refusal| Status::invalid_argument(refusal.to_string()))?;
        let action = asked.command.action();
        let Some(command) = Housekeeping::of(asked.command) else {
            tracing::warn!(%from, action, "a member sent an invalid request");
            return Ok(Response::new(ProposeReply {
                result: Some(outcome_reply(&Outcome::Rejected(Refusal::Forbidden))),
            }));
        };
        // Ignore the actor and the authorisation decision that the sender supplied. The actor is the connection's
        // identity, and this member authorises it.
        let StateRequest { session, acknowledged_below, stamp, .. } = asked;
        let decision = Decision::default();
        let request = move |command| StateRequest { session, acknowledged_below, actor, decision, stamp, command };
        Ok(Response::new(ProposeReply { result: Some(self.proposed(from, command, request).await) }))
    }

    async fn get_agreed(&self, request: Request<GetAgreedRequest>) -> Result<Response<GetAgreedReply>, Status> {
        sender(&request)?;
        admit(&self.engine, &request).await?;
        let standing = self.engine.inspect(Member::standing).await;
        let standing = standing.map_err(|error| Status::unavailable(error.to_string()))?;
        let result = match standing.role {
            RaftRole::Leader => Agreed::Index(standing.committed.0),
            _ => Agreed::NotLeader(standing.leader.map_or(0, MemberId::number)),
        };
        Ok(Response::new(GetAgreedReply { result: Some(result) }))
    }
}

impl PeerService {
    /// Refuses a Raft snapshot unless its sender is the leader. A leader sends a snapshot only after the recipient has
    /// answered one of its messages, so even a new member knows the leader by then. If an election causes a wrong
    /// refusal, the leader retries.
    async fn require_leader(&self, from: MemberId) -> Result<(), Status> {
        let standing = self.engine.inspect(Member::standing).await;
        match standing.map_err(|error| Status::unavailable(error.to_string()))?.leader {
            Some(leader) if leader == from => Ok(()),
            Some(_) => Err(Status::permission_denied("only the leader may send a state snapshot")),
            None => Err(Status::unavailable("this member does not know the leader yet")),
        }
    }

    /// Proposes another member's command, if this member is the leader and the sender may submit it.
    async fn proposed(
        &self,
        from: MemberId,
        command: Housekeeping,
        request: impl FnOnce(Command) -> StateRequest + Send + 'static,
    ) -> Proposed {
        let prepared = self.engine.submit_prepared(move |member| {
            let is_leader = member.standing().role == RaftRole::Leader;
            if is_leader && !command.may_come_from(from, member.machine().configuration()) {
                tracing::warn!(%from, ?command, "a member sent a request that its role does not allow");
                return Err(Answer::Refused(Refusal::Forbidden));
            }
            authorise(member, request(command.into()))
        });
        match prepared.await {
            Ok(Ok(answer) | Err(answer)) => proposal(answer),
            Err(EngineError::Overloaded) => Proposed::Busy(true),
            Err(EngineError::Ended) => Proposed::Unknown(true),
        }
    }
}

/// Passes a Raft snapshot's bytes to the writer thread, and waits for its result. The thread always finishes, even if
/// the stream breaks or this future is dropped.
async fn receive(
    write: impl FnOnce(mpsc::Receiver<SnapshotInput>) -> Result<Option<Staged>, StageError> + Send + 'static,
    parts: &mut Streaming<SnapshotPart>,
) -> Result<Staged, ReceiveError> {
    let (relay, arriving) = mpsc::channel(PARTS_WAITING_MAX);
    let writing = tokio::task::spawn_blocking(move || write(arriving));
    let relayed = relay_parts(parts, relay).await;
    let written = writing.await.map_err(|_| Status::internal("the snapshot could not be verified"))?;
    match (relayed, written?) {
        (Ok(()), Some(staged)) => Ok(staged),
        (Ok(()), None) => Err(Status::internal("the snapshot was not written completely").into()),
        (Err(status), _) => Err(status.into()),
    }
}

/// A message to the thread that writes an incoming Raft snapshot.
enum SnapshotInput {
    Bytes(Bytes),
    /// All bytes of the Raft snapshot have arrived.
    End,
}

async fn relay_parts(parts: &mut Streaming<SnapshotPart>, relay: mpsc::Sender<SnapshotInput>) -> Result<(), Status> {
    while let Some(part) = parts.message().await? {
        let Some(Part::Bytes(bytes)) = part.part else {
            return Err(Status::invalid_argument("a snapshot must have exactly one envelope"));
        };
        if relay.send(SnapshotInput::Bytes(bytes)).await.is_err() {
            // The writer thread has failed, and will report the error.
            return Ok(());
        }
    }
    relay.send(SnapshotInput::End).await.ok();
    Ok(())
}

/// Writes an incoming Raft snapshot to disk, and stages it for installation once all bytes have arrived. A failed or
/// incomplete transfer leaves no files.
fn write(
    disk: &Arc<dyn Disk>,
    share: FolderLock,
    envelope: Envelope,
    number: u64,
    mut arriving: mpsc::Receiver<SnapshotInput>,
) -> Result<Option<Staged>, StageError> {
    let mut incoming = Incoming::begin(disk, share, envelope, number)?;
    loop {
        match arriving.blocking_recv() {
            Some(SnapshotInput::Bytes(bytes)) => incoming.take(&bytes)?,
            Some(SnapshotInput::End) => return incoming.stage().map(Some),
            None => return Ok(None),
        }
    }
}

/// Why a Raft snapshot was not received.
enum ReceiveError {
    /// The stream failed or was malformed.
    Stream(Box<Status>),
    /// The Raft snapshot could not be staged for installation.
    Refused(StageError),
}

impl From<Status> for ReceiveError {
    fn from(status: Status) -> Self {
        Self::Stream(Box::new(status))
    }
}

impl From<StageError> for ReceiveError {
    fn from(error: StageError) -> Self {
        Self::Refused(error)
    }
}

/// The gRPC status for the sender of a Raft snapshot that could not be staged. A local disk error is not reported as
/// the sender's fault.
fn stage_error_status(error: &StageError) -> Status {
    match error {
        StageError::Disk(_) | StageError::Store(_) => Status::unavailable(error.to_string()),
        _ => Status::invalid_argument(error.to_string()),
    }
}

/// Converts an answer into the reply for the member that sent the proposal.
fn proposal(answer: Answer) -> Proposed {
    match answer {
        Answer::Refused(refusal) => outcome_reply(&Outcome::Rejected(refusal)),
        Answer::Applied { outcome, .. } => outcome_reply(&outcome),
        Answer::NotLeader { leader } => Proposed::NotLeader(leader.map_or(0, MemberId::number)),
        Answer::Busy | Answer::TooLong(_) | Answer::Unchanged(_) | Answer::Damaged => Proposed::Busy(true),
        Answer::Unknown => Proposed::Unknown(true),
    }
}

fn outcome_reply(outcome: &Outcome) -> Proposed {
    // Serialising to memory can't fail. If it did, the sender would retry to learn the outcome.
    postcard::to_vec(outcome).map_or(Proposed::Unknown(true), |bytes| Proposed::Outcome(bytes.into()))
}

/// Refuses a caller that is known to have been removed from the cluster. An unknown caller is accepted, because this
/// member may still lack the Raft log entry that added the caller. Raft then accepts only the messages that the caller
/// sends as a leader or candidate.
async fn admit<T>(engine: &Engine, request: &Request<T>) -> Result<(), Status> {
    let subject = subject(request)?;
    let looked = engine.inspect(move |member| is_shut_out(member.machine().rows(), &subject)).await;
    match looked.map_err(|error| Status::unavailable(error.to_string()))? {
        Ok(false) => Ok(()),
        Ok(true) => Err(Status::permission_denied("the caller is not a member of the cluster")),
        Err(_) => Err(Status::unavailable("the members can't be read")),
    }
}

/// The calling member, as the actor of a log entry.
fn actor<T>(request: &Request<T>) -> Result<Actor, Status> {
    subject(request).map(Actor::Identity)
}

fn subject<T>(request: &Request<T>) -> Result<Subject, Status> {
    let peer = request.extensions().get::<PeerIdentity>();
    let subject = peer.and_then(|peer| Subject::new(&peer.id.to_string()).ok());
    subject.ok_or_else(|| Status::permission_denied("the member's name is too long"))
}

/// The id of the calling member.
fn sender<T>(request: &Request<T>) -> Result<MemberId, Status> {
    let peer = request.extensions().get::<PeerIdentity>();
    let peer = peer.filter(|peer| peer.id.role == Role::Coordinator);
    let member = peer.and_then(|peer| member_of(peer.id.subject.0));
    member.ok_or_else(|| Status::permission_denied("only coordinator members may use this service"))
}

#[cfg(test)]
mod tests;
