//! The gRPC service for depots.
//!
//! Authorises each caller and verifies its signatures: a receipt is proposed only if it is signed with the key that was
//! registered at the depot's enrolment. A depot may only act for itself, and can't change that key.

mod assignments;
mod damage;
mod erasures;
mod heartbeat;
mod invalidation;
mod keys;
mod orders;
mod policies;
mod reading;
mod recovery;
mod restrictions;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::id::{ClientSession, DepotId, MerkleRoot, PackId, SourceId, UploadId};
use strongroom_failover::detector::Signal;
use strongroom_platform::clock::Clock;
use strongroom_platform::tls::{PeerIdentity, Role, Serial};
use strongroom_proto::common::v1::{Failure, SourceReport};
use strongroom_proto::depots::v1::ReportKeysRequest;
use strongroom_proto::depots::v1::depots_server::Depots;
use strongroom_proto::depots::v1::{
    AnnounceRequest, ChangeReply, Copies, Done, FollowReply, FollowRequest, GetChargesReply, GetChargesRequest,
    GetCopiesReply, GetCopiesRequest, GetHeadReply, GetHeadRequest, HeartbeatReply, HeartbeatRequest,
    JudgeReadingReply, JudgeReadingRequest, JudgeUploadReply, JudgeUploadRequest, OpenSessionRequest,
    RegainSnapshotRequest, RegisterReceiptRequest, Standing, Welcome, change_reply, follow_reply, get_charges_reply,
    get_copies_reply, get_head_reply, heartbeat_reply, judge_reading_reply, judge_upload_reply,
};
use strongroom_proto::depots::v1::{GetConfirmedReply, GetConfirmedRequest, get_confirmed_reply};
use strongroom_proto::depots::v1::{
    GetOrdersReply, GetOrdersRequest, Orders, ReleaseCopiesRequest, ReportCollectionRequest, get_orders_reply,
};
use strongroom_proto::depots::v1::{SyncRestrictionsReply, SyncRestrictionsRequest, sync_restrictions_reply};
use strongroom_proto::operators::v1::{BackupPart, BackupRequest};
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::agents::key_of;
use super::api::{Backups, Follow};
use super::certifier::serial_of;
use super::engine::Engine;
use super::failure::rejected;
use super::incidents::answer;
use super::liveness::HostLiveness;
use super::requests::{ask, fixed, in_session, look, no_session, peer_of, session, sessionless};
use crate::id::Position;
use crate::state::base::bytes::{PublicKey, Signature};
use crate::state::base::counters::{Counter, count};
use crate::state::base::text::{Address, Subject};
use crate::state::catalog::receipts::{PACKS_PER_RECEIPT_MAX, ReceiptSigner, RegisterReceipt};
use crate::state::cluster::session::OpenSession;
use crate::state::identity::denials::Denial;
use crate::state::placement::{keepers, signers_of};
use crate::state::registry::agents::AgentState;
use crate::state::registry::depots::{ChangeDepot, DepotFacts, DepotRow, DepotState};
use crate::state::registry::sources::SourceFacts;
use crate::state::{Answer, Rows, Unreadable, query, residency, retention};

/// Interval between checks for changes in a depot's status.
const STATUS_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum status updates queued for a depot.
const CHANGES_MAX: usize = 4;

/// The gRPC service for depots.
#[derive(Clone)]
pub struct DepotService {
    engine: Engine,
    backups: Backups,
    clock: Arc<dyn Clock>,
    /// The connections to the other members. `None` in a room, which has only one member.
    members: Option<Arc<super::peers::Links>>,
    /// Tracks which depots are up. `None` in a room (a local installation).
    liveness: Option<Arc<HostLiveness>>,
}

impl DepotService {
    /// Creates the service for a member.
    pub fn new(engine: Engine, backups: Backups, clock: Arc<dyn Clock>) -> Self {
        Self { engine, backups, clock, members: None, liveness: None }
    }

    /// Gives the service the connections to the other members.
    #[must_use]
    pub fn with_members(self, members: Arc<super::peers::Links>) -> Self {
        Self { members: Some(members), ..self }
    }

    async fn registered(&self, peer: &PeerIdentity) -> Result<DepotRow, Failure> {
        let caller = peer.clone();
        look(&self.engine, move |rows| registered(rows, &caller)).await
    }

    /// Makes the service report to a failure detector.
    #[must_use]
    pub fn with_liveness(self, liveness: Arc<HostLiveness>) -> Self {
        Self { liveness: Some(liveness), ..self }
    }

    /// Records a liveness signal from a depot whose request the leader has answered.
    fn heard(&self, peer: &PeerIdentity, signal: Signal) {
        if let Some(liveness) = &self.liveness {
            liveness.record(DepotId(peer.id.subject.0), signal);
        }
    }

    async fn open_session(&self, peer: &PeerIdentity, id: &[u8]) -> Result<Done, Failure> {
        self.registered(peer).await?;
        let open = OpenSession { session: ClientSession(fixed(id, "a session's id")?) };
        Ok(done(ask(&self.engine, sessionless(open.into(), peer)?).await?))
    }

    async fn announce(&self, peer: &PeerIdentity, asked: AnnounceRequest) -> Result<Done, Failure> {
        let given = asked.session.ok_or_else(no_session)?;
        let within = session(&given.id, given.sequence, given.acknowledged_below)?;
        let malformed = |error: &dyn std::error::Error| rejected("malformed", &error.to_string());
        let key = PublicKey::new(&asked.key).map_err(|error| malformed(&error))?;
        let address = Address::new(&asked.address).map_err(|error| malformed(&error))?;
        if self.registered(peer).await?.facts.key != key {
            return Err(rejected("other-key", "a depot's key is registered at enrolment and can't change"));
        }
        let facts = DepotFacts { capacity_bytes: asked.capacity_bytes, key, address };
        let change = ChangeDepot { depot: DepotId(peer.id.subject.0), facts };
        Ok(done(ask(&self.engine, in_session(change.into(), peer, within)?).await?))
    }

    async fn register(&self, peer: &PeerIdentity, asked: RegisterReceiptRequest) -> Result<Done, Failure> {
        if asked.packs.len() > PACKS_PER_RECEIPT_MAX {
            return Err(rejected("too-many", "too many packs in one receipt"));
        }
        let row = self.registered(peer).await?;
        let command = receipt(DepotId(peer.id.subject.0), &row, &asked)?;
        Ok(done(ask(&self.engine, sessionless(command.into(), peer)?).await?))
    }

    async fn judge_upload(&self, peer: &PeerIdentity, asked: JudgeUploadRequest) -> Result<Welcome, Failure> {
        let source = SourceId(fixed(&asked.source, "a source's id")?);
        let upload = UploadId(fixed(&asked.upload, "an upload's id")?);
        let (id, depot) = (DepotId(peer.id.subject.0), self.registered(peer).await?);
        look(&self.engine, move |rows| {
            if is_denied(rows, &asked.names, &asked.serials)? {
                return Ok(Err(rejected("denied", "the agent or its issuer is on the deny-list")));
            }
            let agent = asked.names.first().map_or_default(String::as_str);
            let judged = judge_upload(rows, id, &depot, (source, upload, asked.epoch), agent)?;
            judged.map_or_else(
                |failure| Ok(Err(failure)),
                |it| policies::with_policy(rows, source, id, &depot, it).map(Ok),
            )
        })
        .await
    }

    async fn head(&self, peer: &PeerIdentity, asked: GetHeadRequest) -> Result<Vec<u8>, Failure> {
        let (source, sequence) = (SourceId(fixed(&asked.source, "a source's id")?), asked.sequence);
        self.registered(peer).await?;
        look(&self.engine, move |rows| {
            // The listing is newest first, so read the first row below `sequence + 1`.
            let found = query::snapshots(rows, source, sequence.checked_add(1), 1)?.rows;
            let head = found.into_iter().map(|(_, row)| row.facts).find(|facts| facts.sequence == sequence);
            let missing = || rejected("missing", "the cluster has committed no snapshot with this sequence number");
            Ok(head.map(|facts| facts.head.0.to_vec()).ok_or_else(missing))
        })
        .await
    }

    async fn copies(&self, peer: &PeerIdentity, pack: &[u8]) -> Result<Copies, Failure> {
        let pack = PackId(fixed(pack, "a pack's id")?);
        self.registered(peer).await?;
        let signers = look(&self.engine, move |rows| {
            if retention::is_collected(rows, &pack)? { Ok(Ok(Vec::new())) } else { signers_of(rows, pack).map(Ok) }
        });
        let signers = signers.await?;
        Ok(Copies { depots: signers.iter().map(|depot| depot.0.to_vec()).collect() })
    }

    /// Refuses a state backup to a depot that is not assigned to store state backups.
    async fn require_state_backup_depot(&self, peer: &PeerIdentity) -> Result<(), Failure> {
        self.registered(peer).await?;
        let depot = DepotId(peer.id.subject.0);
        let is_keeper = look(&self.engine, move |rows| Ok(Ok(keepers(rows)?.contains(&depot)))).await?;
        is_keeper
            .then_some(())
            .ok_or_else(|| rejected("no-keeper", "other depots are assigned to store the cluster's state backups"))
    }

    async fn standing(&self, peer: &PeerIdentity) -> Result<Standing, Failure> {
        let caller = peer.clone();
        look(&self.engine, move |rows| {
            let deny_version = count(rows, Counter::DenyVersion)?;
            let row = registered(rows, &caller)?;
            Ok(row.map(|row| Standing { state: word(row.state).to_owned(), generation: row.generation, deny_version }))
        })
        .await
    }

    /// Sends the depot's status whenever it changes, until a read fails or the stream closes.
    async fn follow(self, peer: PeerIdentity, changes: mpsc::Sender<Result<FollowReply, Status>>) {
        let mut interval = tokio::time::interval(STATUS_CHECK_INTERVAL);
        let mut last_sent = None;
        while !changes.is_closed() {
            interval.tick().await;
            let (result, is_over) = match self.standing(&peer).await {
                Ok(standing) if last_sent.as_ref() == Some(&standing) => continue,
                Ok(standing) => {
                    last_sent = Some(standing.clone());
                    (follow_reply::Result::Standing(standing), false)
                }
                Err(failure) => (follow_reply::Result::Failure(failure), true),
            };
            if changes.send(Ok(FollowReply { result: Some(result) })).await.is_err() || is_over {
                return;
            }
        }
    }
}

/// Returns the calling depot's registration. Fails unless the depot is registered with the name and region in its
/// certificate.
pub(super) fn registered(rows: &Rows, peer: &PeerIdentity) -> Result<Result<DepotRow, Failure>, Unreadable> {
    let row = query::depot(rows, &DepotId(peer.id.subject.0))?;
    let Some(row) = row.filter(|row| row.subject.as_str() == peer.id.to_string()) else {
        return Ok(Err(rejected("unknown-depot", "the depot is not enrolled in this cluster")));
    };
    let site = query::site(rows, &row.site)?;
    let is_there = site.is_some_and(|site| site.region.as_str() == peer.id.region.as_str());
    Ok(if is_there { Ok(row) } else { Err(rejected("other-region", "the depot's site is in another region")) })
}

/// Whether any name or serial number presented to a depot is on the deny-list. An invalid one counts as denied.
fn is_denied(rows: &Rows, names: &[String], serials: &[Vec<u8>]) -> Result<bool, Unreadable> {
    let names = names.iter().map(|name| Subject::new(name).ok().map(Denial::Identity));
    let serial = |bytes: &Vec<u8>| Serial::from_bytes(bytes).and_then(|serial| serial_of(&serial)).map(Denial::Serial);
    for denial in names.chain(serials.iter().map(serial)) {
        let Some(denial) = denial else { return Ok(true) };
        if query::denied_since(rows, &denial)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Authorises an upload. It must come from the source's agent, be the source's current upload, and go to a depot that
/// the backup policy allows.
fn judge_upload(
    rows: &Rows,
    id: DepotId,
    depot: &DepotRow,
    (source, upload, epoch): (SourceId, UploadId, u64),
    agent: &str,
) -> Result<Result<Welcome, Failure>, Unreadable> {
    let Some(row) = query::source(rows, &source)? else {
        return Ok(Err(rejected("missing", "the source is not registered")));
    };
    let its_agent = query::agent(rows, &row.facts.agent)?;
    if !its_agent.is_some_and(|it| it.state == AgentState::Active && it.subject.as_str() == agent) {
        return Ok(Err(rejected("not-yours", "the source is not assigned to this agent")));
    }
    let live = query::epoch(rows, &source)?.unwrap_or_default();
    let is_current = if (upload, epoch) == (UploadId([0; 16]), 0) {
        // A journal upload has no upload session, and only requires that the source is assigned to the agent. So moving
        // the source to another agent fences a journal upload, but starting a snapshot does not. The backup policy need
        // not be continuous, so that the agent can still upload spooled segments after continuous protection is turned
        // off.
        query::source_moves(rows, &source)?.and_then(|it| it.current).is_none_or(|it| it.is_adopted)
    } else {
        (live.live, live.epoch) == (Some(upload), epoch)
    };
    if !is_current {
        return Ok(Err(rejected("fenced", "the upload is not the current upload of its source")));
    }
    if depot.state == DepotState::Lost || !residency::is_compliant(rows, source, id, depot)? {
        return Ok(Err(rejected("unlawful", "the source's backup policy does not allow a copy in this depot")));
    }
    let run = query::upload(rows, source, epoch)?.and_then(|upload| upload.run);
    let (run, (stored_bytes, quota_bytes)) =
        (run.map_or_default(|run| run.0.to_vec()), retention::usage(rows, source)?);
    let keys = keys::update(rows, source, row.facts.domain, None)?;
    Ok(Ok(Welcome { run, quota_bytes, stored_bytes, keys, ..welcome(rows, source, &row.facts)? }))
}

/// The signing keys and home domain of a source, which a depot needs.
fn welcome(rows: &Rows, source: SourceId, facts: &SourceFacts) -> Result<Welcome, Unreadable> {
    let former = query::source_moves(rows, &source)?.unwrap_or_default().former_signers;
    Ok(Welcome {
        signer: facts.signer.as_bytes().to_vec(),
        domain: facts.domain.0.to_vec(),
        former_signers: former.iter().map(|key| key.as_bytes().to_vec()).collect(),
        ..Welcome::default()
    })
}

/// Converts a receipt into a command, after verifying the depot's signature.
fn receipt(depot: DepotId, row: &DepotRow, asked: &RegisterReceiptRequest) -> Result<RegisterReceipt, Failure> {
    let source = SourceId(fixed(&asked.source, "a source's id")?);
    let pack = |pack: &strongroom_proto::depots::v1::HeldPack| {
        Ok((PackId(fixed(&pack.pack, "a pack's id")?), MerkleRoot(fixed(&pack.root, "a pack's root")?)))
    };
    let packs: Vec<(PackId, MerkleRoot)> = asked.packs.iter().map(pack).collect::<Result<_, Failure>>()?;
    let signature = Signature::new(&asked.signature).map_err(|error| rejected("malformed", &error.to_string()))?;
    let (profile, key) = key_of(&row.facts.key).ok_or_else(|| rejected("bad-key", "the depot's key is invalid"))?;
    let by = ReceiptSigner { depot, profile, key: &key };
    let command = RegisterReceipt::signed(by, source, asked.epoch, &packs, signature);
    command.ok_or_else(|| rejected("bad-signature", "the depot's key did not sign this receipt"))
}

const fn word(state: DepotState) -> &'static str {
    match state {
        DepotState::Active => "active",
        DepotState::Draining => "draining",
        DepotState::Lost => "lost",
    }
}

fn done((at, answer): (Position, Answer)) -> Done {
    Done { index: at.index.0, is_protected: answer == Answer::Protected(true) }
}

fn reply(result: Result<Done, Failure>) -> Response<ChangeReply> {
    answer(result, |result| ChangeReply {
        result: Some(result.map_or_else(change_reply::Result::Failure, change_reply::Result::Done)),
    })
}

fn orders_reply(result: Result<Orders, Failure>) -> Response<GetOrdersReply> {
    answer(result, |result| GetOrdersReply {
        result: Some(result.map_or_else(get_orders_reply::Result::Failure, get_orders_reply::Result::Orders)),
    })
}

type StatusStream = Pin<Box<dyn Stream<Item = Result<FollowReply, Status>> + Send>>;

#[deny(clippy::missing_trait_methods)]
#[tonic::async_trait]
impl Depots for DepotService {
    type FollowStream = StatusStream;
    type BackupStream = Follow<BackupPart>;

    async fn regain_snapshot(&self, request: Request<RegainSnapshotRequest>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(reply(self.regain(&peer, &request.into_inner().signed_head).await))
    }

    async fn backup(&self, request: Request<BackupRequest>) -> Result<Response<Follow<BackupPart>>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(Response::new(match self.require_state_backup_depot(&peer).await {
            Ok(()) => self.backups.clone().follow(self.engine.clone(), peer),
            Err(failure) => Backups::refused(failure),
        }))
    }

    async fn open_session(&self, request: Request<OpenSessionRequest>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(reply(self.open_session(&peer, &request.into_inner().id).await))
    }

    async fn announce(&self, request: Request<AnnounceRequest>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(reply(self.announce(&peer, request.into_inner()).await))
    }

    async fn heartbeat(&self, request: Request<HeartbeatRequest>) -> Result<Response<HeartbeatReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        let reply = self.heartbeat(&peer, request.into_inner()).await.unwrap_or_else(|failure| HeartbeatReply {
            result: Some(heartbeat_reply::Result::Failure(failure)),
            ..HeartbeatReply::default()
        });
        Ok(Response::new(reply))
    }

    async fn register_receipt(
        &self,
        request: Request<RegisterReceiptRequest>,
    ) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(reply(self.register(&peer, request.into_inner()).await))
    }

    async fn judge_upload(&self, request: Request<JudgeUploadRequest>) -> Result<Response<JudgeUploadReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        let result = match self.judge_upload(&peer, request.into_inner()).await {
            Ok(welcome) => judge_upload_reply::Result::Welcome(welcome),
            Err(failure) => judge_upload_reply::Result::Failure(failure),
        };
        Ok(Response::new(JudgeUploadReply { result: Some(result) }))
    }

    async fn judge_reading(
        &self,
        request: Request<JudgeReadingRequest>,
    ) -> Result<Response<JudgeReadingReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        let result = match self.judge_reading(&peer, request.into_inner()).await {
            Ok(welcome) => judge_reading_reply::Result::Welcome(welcome),
            Err(failure) => judge_reading_reply::Result::Failure(failure),
        };
        Ok(Response::new(JudgeReadingReply { result: Some(result) }))
    }

    async fn get_charges(&self, request: Request<GetChargesRequest>) -> Result<Response<GetChargesReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        let request = request.into_inner();
        let result = match self.charges(&peer, &request).await {
            Ok(charges) => {
                self.heard(&peer, if request.sends_heartbeats { Signal::Heartbeat } else { Signal::Poll });
                get_charges_reply::Result::Charges(charges)
            }
            Err(failure) => get_charges_reply::Result::Failure(failure),
        };
        Ok(Response::new(GetChargesReply { result: Some(result) }))
    }

    async fn get_orders(&self, request: Request<GetOrdersRequest>) -> Result<Response<GetOrdersReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(orders_reply(self.orders(&peer, &request.into_inner().after).await))
    }

    async fn get_policies(&self, request: Request<GetOrdersRequest>) -> Result<Response<GetOrdersReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(orders_reply(self.policies(&peer, &request.into_inner().after).await))
    }

    async fn get_checks(&self, request: Request<GetOrdersRequest>) -> Result<Response<GetOrdersReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(orders_reply(self.checks(&peer, &request.into_inner().after).await))
    }

    async fn get_confirmed(
        &self,
        request: Request<GetConfirmedRequest>,
    ) -> Result<Response<GetConfirmedReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(answer(self.confirmed(&peer, request.into_inner()).await, |result| GetConfirmedReply {
            result: Some(result.map_or_else(get_confirmed_reply::Result::Failure, get_confirmed_reply::Result::Page)),
        }))
    }

    async fn report_damage(&self, request: Request<SourceReport>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(reply(self.record_damage(&peer, request.get_ref()).await))
    }

    async fn restore_erasures(&self, request: Request<SourceReport>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(reply(self.import_erasures(&peer, request.get_ref()).await))
    }

    async fn sync_restrictions(
        &self,
        request: Request<SyncRestrictionsRequest>,
    ) -> Result<Response<SyncRestrictionsReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(answer(self.exchange_restrictions(&peer, &request.get_ref().request).await, |result| {
            SyncRestrictionsReply {
                result: Some(
                    result
                        .map_or_else(sync_restrictions_reply::Result::Failure, sync_restrictions_reply::Result::Reply),
                ),
            }
        }))
    }

    async fn report_inventory(&self, request: Request<SourceReport>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(reply(self.record_inventory(&peer, request.get_ref()).await))
    }

    async fn report_policy(&self, request: Request<SourceReport>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(reply(self.record_check(&peer, request.get_ref()).await))
    }

    async fn report_keys(&self, request: Request<ReportKeysRequest>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(reply(self.record_keys(&peer, &request.get_ref().report).await))
    }

    async fn report_collection(
        &self,
        request: Request<ReportCollectionRequest>,
    ) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(reply(self.report(&peer, request.into_inner()).await))
    }

    async fn release_copies(&self, request: Request<ReleaseCopiesRequest>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(reply(self.release(&peer, request.into_inner()).await))
    }

    async fn get_head(&self, request: Request<GetHeadRequest>) -> Result<Response<GetHeadReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        let result = match self.head(&peer, request.into_inner()).await {
            Ok(head) => get_head_reply::Result::Head(head),
            Err(failure) => get_head_reply::Result::Failure(failure),
        };
        Ok(Response::new(GetHeadReply { result: Some(result) }))
    }

    async fn get_copies(&self, request: Request<GetCopiesRequest>) -> Result<Response<GetCopiesReply>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        Ok(answer(self.copies(&peer, &request.into_inner().pack).await, |result| GetCopiesReply {
            result: Some(result.map_or_else(get_copies_reply::Result::Failure, get_copies_reply::Result::Copies)),
        }))
    }

    async fn follow(&self, request: Request<FollowRequest>) -> Result<Response<StatusStream>, Status> {
        let peer = peer_of(&request, Role::Depot)?;
        let (changes, waiting) = mpsc::channel(CHANGES_MAX);
        tokio::spawn(self.clone().follow(peer, changes));
        Ok(Response::new(Box::pin(ReceiverStream::new(waiting))))
    }
}
