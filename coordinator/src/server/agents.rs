//! The gRPC service for agents.
//!
//! The caller's certificate identifies an agent by name and region. The agent must be registered with that name and
//! region, and may only act on its own sources.
//!
//! When an agent commits a snapshot, the snapshot's metadata is taken only from the manifest head, which the source's
//! key has signed.

mod commit;
mod follow;
mod links;
mod sets;
mod tasks;

use crate::state::registry::contracts::BackupPolicyDocument;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use strongroom_core::features::FeatureLevel;
use strongroom_core::incident::Suspect;

pub(in crate::server) use commit::{claimed_source, key_of, verify};
pub use links::AgentLinks;
use strongroom_core::id::{AgentId, ClientSession, RunId, SourceId, UploadId};
use strongroom_platform::clock::Clock;
use strongroom_platform::tls::{PeerIdentity, Role};
use strongroom_proto::agents::v1::agents_server::Agents;
use strongroom_proto::agents::v1::from_agent::Message as AgentMessage;
use strongroom_proto::agents::v1::to_agent::Message;
use strongroom_proto::agents::v1::{
    BaseState as WireBase, ChangeReply, CloseUploadRequest, CommitSnapshotRequest, Depot, DepotList, Done, FromAgent,
    GetDepotsReply, GetDepotsRequest, GetSourcesReply, GetSourcesRequest, GetSuspectsReply, GetSuspectsRequest, Hello,
    OpenSessionRequest, OpenUploadRequest, Session, SetProgress, SetStep, SetStepReply, SetStepRequest, Source,
    Sources, SyncSourcesReply, SyncSourcesRequest, ToAgent, change_reply, get_depots_reply, get_sources_reply,
    get_suspects_reply, set_step_reply, sync_sources_reply,
};
use strongroom_proto::common::v1::{Failure, SourceReport};
use strongroom_retention::erasures::LIST_BYTES_MAX;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, once};
use tonic::{Request, Response, Status, Streaming};

use super::engine::Engine;
use super::failure::rejected;
use super::incidents::{DetectedIncident, answer};
use super::liveness::{HostLiveness, conditions};
use super::peers::Links;
use super::requests::{InSession, ask, fixed, in_session, look, no_session, peer_of, session, sessionless};
use super::residency::{policy_for, report_of};
use crate::id::Position;
use crate::state::catalog::retention::erasures;
use crate::state::catalog::retention::suspects::{self, ReportComparison};
use crate::state::catalog::uploads::CloseUpload;
use crate::state::cluster::session::OpenSession;
use crate::state::placement::{BaseState, Placement, base_state};
use crate::state::registry::agents::{AgentRow, AgentState};
use crate::state::registry::policies::ReportPolicy;
use crate::state::registry::sources::SourceRow;
use crate::state::schedule::open_upload::OpenUpload;
use crate::state::{Answer, Command, Rows, Unreadable, query, residency};

/// Timeout for an agent's `Hello` message.
const HELLO_TIME_MAX: Duration = Duration::from_secs(10);
/// Maximum sources per page. Their backup policies make a page large.
const PAGE_SOURCES_MAX: usize = 64;
/// The maximum number of sources that one request scans in search of the calling agent's sources.
const SEARCHED_MAX: usize = 256;

/// The gRPC service for agents.
pub struct AgentService {
    engine: Engine,
    links: Arc<AgentLinks>,
    clock: Arc<dyn Clock>,
    /// Tracks which hosts are up. `None` in a room (a local installation).
    liveness: Option<Arc<HostLiveness>>,
    sets: Option<sets::SetBarriers>,
    /// The connections to the other members. `None` in a room, which has only one member.
    members: Option<Arc<Links>>,
}

impl AgentService {
    /// Creates the service for a member.
    pub fn new(engine: Engine, links: Arc<AgentLinks>, clock: Arc<dyn Clock>) -> Self {
        Self { engine, links, clock, liveness: None, sets: None, members: None }
    }

    /// Makes the service avoid depots that are down or full.
    #[must_use]
    pub fn with_liveness(self, liveness: Arc<HostLiveness>) -> Self {
        Self { liveness: Some(liveness), ..self }
    }

    /// Makes the service synchronise the runs of each recovery set (sources that are backed up together). The
    /// scheduler's `forecast` says which sources are in each set.
    #[must_use]
    pub fn with_sets(self, forecast: tokio::sync::watch::Receiver<Arc<crate::scheduler::Forecast>>) -> Self {
        Self { sets: Some(sets::SetBarriers::new(forecast, Arc::clone(&self.clock))), ..self }
    }

    /// Lets the service query the other members' feature levels.
    #[must_use]
    pub fn with_members(self, members: Arc<Links>) -> Self {
        Self { members: Some(members), ..self }
    }

    async fn set_step(&self, peer: &PeerIdentity, asked: SetStepRequest) -> Result<SetProgress, Failure> {
        let (source, run) = (SourceId(fixed(&asked.source, "a source's id")?), RunId(fixed(&asked.run, "a run's id")?));
        let standing = self.engine.standing();
        if standing.role != crate::raft::Role::Leader {
            return Err(super::failure::not_leader(&self.engine, standing.leader).await);
        }
        // Only the `Ready` step checks that the caller owns the source. Later steps are accepted only for a run that
        // has passed `Ready`. Checking again would need a linearisable read, which would spread the recovery set's
        // snapshots over a longer time.
        if asked.step() == SetStep::Ready {
            self.own_source(peer, source).await?;
        }
        let member = sets::Participant { agent: AgentId(peer.id.subject.0), source, run };
        let sets = self.sets.as_ref().ok_or_else(|| rejected("missing", "this member runs no scheduler"))?;
        let progress = sets.reach(member, asked.step()).await;
        progress.ok_or_else(|| rejected("missing", "the run is not part of a capture of a recovery set"))
    }

    /// Submits a command about one of the caller's sources.
    async fn change(
        &self,
        peer: &PeerIdentity,
        source: SourceId,
        command: Command,
        within: InSession,
    ) -> Result<Done, Failure> {
        self.own_source(peer, source).await?;
        Ok(done(ask(&self.engine, in_session(command, peer, within)?).await?))
    }

    async fn own_source(&self, peer: &PeerIdentity, source: SourceId) -> Result<SourceRow, Failure> {
        let caller = peer.clone();
        look(&self.engine, move |rows| own_source(rows, &caller, source)).await
    }

    async fn open_session(&self, peer: &PeerIdentity, id: &[u8]) -> Result<Done, Failure> {
        let caller = peer.clone();
        look(&self.engine, move |rows| Ok(registered(rows, &caller)?.map(|_| ()))).await?;
        let open = OpenSession { session: ClientSession(fixed(id, "a session's id")?) };
        Ok(done(ask(&self.engine, sessionless(open.into(), peer)?).await?))
    }

    async fn open_upload(&self, peer: &PeerIdentity, asked: OpenUploadRequest) -> Result<Done, Failure> {
        let within = within(asked.session)?;
        let source = SourceId(fixed(&asked.source, "a source's id")?);
        let run = if asked.run.is_empty() { None } else { Some(RunId(fixed(&asked.run, "a run's id")?)) };
        let upload = UploadId(fixed(&asked.upload, "an upload's id")?);
        let open = OpenUpload { upload, source, agent: AgentId(peer.id.subject.0), run };
        let opened = self.change(peer, source, open.into(), within).await?;
        let run = run.map(tracing::field::display);
        tracing::info!(run, %upload, %source, epoch = opened.epoch, "an upload is open");
        Ok(opened)
    }

    async fn close_upload(&self, peer: &PeerIdentity, asked: CloseUploadRequest) -> Result<Done, Failure> {
        let within = within(asked.session)?;
        let source = SourceId(fixed(&asked.source, "a source's id")?);
        let upload = UploadId(fixed(&asked.upload, "an upload's id")?);
        self.change(peer, source, CloseUpload { source, upload, epoch: asked.epoch }.into(), within).await
    }

    async fn commit(
        &self,
        peer: &PeerIdentity,
        mut asked: CommitSnapshotRequest,
    ) -> Result<(Done, Option<DetectedIncident>), Failure> {
        let within = within(asked.session.clone())?;
        let source = claimed_source(&asked.signed_head)?;
        let caller = peer.clone();
        let (row, before, is_imported) = look(&self.engine, move |rows| {
            let before = query::snapshots(rows, source, None, 1)?.rows.pop();
            // If the previous snapshot predates the start of cluster time, its exact time is unknown.
            let before = before.filter(|(_, row)| row.cut_ms > 0).map(|(_, row)| row.cut_wall());
            let is_imported = query::contract(rows, &source)?.is_some_and(|it| it.contract().is_imported());
            Ok(own_source(rows, &caller, source)?.map(|row| (row, before, is_imported)))
        })
        .await?;
        let signed = verify(&asked.signed_head, source, &row)?;
        commit::refuse_pruned(&self.engine, signed.head()).await?;
        if is_imported {
            // An imported dump's date does not come from the agent's clock, so it is no evidence of clock skew.
            asked.cut_age_ms = strongroom_retention::elapsed_ms(signed.head().started, self.clock.wall());
        }
        let command = commit::command(&asked, &signed, self.clock.wall())?;
        let (upload, snapshot) = (command.upload, command.snapshot);
        let done = match ask(&self.engine, in_session(command.into(), peer, within)?).await {
            Ok(answer) => done(answer),
            Err(failure) => return Err(commit::explain_fork(&self.engine, signed.head(), failure).await),
        };
        tracing::info!(%upload, %source, %snapshot, is_protected = done.is_protected, "a snapshot is committed");
        Ok((
            done,
            commit::false_time(signed.head(), asked.cut_age_ms, before, self.clock.wall()).filter(|_| !is_imported),
        ))
    }

    async fn sources(&self, peer: &PeerIdentity, request: &GetSourcesRequest) -> Result<Sources, Failure> {
        let (after, level) = (&request.after, FeatureLevel(request.feature_level));
        let after = if after.is_empty() { None } else { Some(SourceId(fixed(after, "a source's id")?)) };
        if let Some(liveness) = &self.liveness {
            liveness.set_agent_level(AgentId(peer.id.subject.0), level);
        }
        let caller = peer.clone();
        look(&self.engine, move |rows| own_sources(rows, &caller, after, level)).await
    }

    async fn depots(&self, peer: &PeerIdentity, asked: GetDepotsRequest) -> Result<DepotList, Failure> {
        let source = SourceId(fixed(&asked.source, "a source's id")?);
        let (caller, conditions) = (peer.clone(), conditions(self.liveness.as_ref()));
        look(&self.engine, move |rows| {
            let row = match own_source(rows, &caller, source)? {
                Ok(row) => row,
                Err(failure) => return Ok(Err(failure)),
            };
            let base = match base_state(rows, source, asked.base, &conditions)? {
                None => WireBase::Unspecified,
                Some(BaseState::Available) => WireBase::Available,
                Some(BaseState::Unreachable) => WireBase::Unreachable,
                Some(BaseState::Lost) => WireBase::Lost,
            };
            let mut list = DepotList { base: base.into(), ..DepotList::default() };
            for (depot, row) in Placement::read(rows, source, &row, &conditions)?.uploads() {
                let Some(location) = residency::site_location(rows, &row.site)? else { continue };
                list.depots.push(Depot {
                    depot: depot.0.to_vec(),
                    name: row.name.to_string(),
                    address: row.facts.address.to_string(),
                    key: row.facts.key.as_bytes().to_vec(),
                    jurisdiction: location.jurisdiction,
                    countries: location.countries.into_iter().collect(),
                });
            }
            if let Some(agent) = query::agent(rows, &row.facts.agent)? {
                list.policy = policy_for(rows, source, Suspect::Agent(row.facts.agent), &agent.site)?;
            }
            Ok(Ok(list))
        })
        .await
    }

    async fn record_check(&self, peer: &PeerIdentity, request: &SourceReport) -> Result<Done, Failure> {
        let (source, report) = report_of(&self.engine, request).await?;
        let host = Suspect::Agent(self.own_source(peer, source).await?.facts.agent);
        Ok(done(ask(&self.engine, sessionless(ReportPolicy { source, host, report }.into(), peer)?).await?))
    }

    async fn record_comparison(&self, peer: &PeerIdentity, request: &SourceReport) -> Result<Done, Failure> {
        let source = SourceId(fixed(&request.source, "a source's id")?);
        let mut report =
            serde_json::from_slice(&request.report).map_err(|_| rejected("malformed", "the report is not valid"))?;
        self.own_source(peer, source).await?;
        self.links.journals(|it| it.add_stored_extent(source, &mut report));
        let command = Command::from(ReportComparison { source, report });
        super::features::ensure_implicitly(&self.engine, self.members.as_deref(), command.feature_level()).await?;
        Ok(done(ask(&self.engine, sessionless(command, peer)?).await?))
    }

    async fn comparison_context(&self, peer: &PeerIdentity, source: &[u8]) -> Result<Vec<u8>, Failure> {
        let (source, now) = (SourceId(fixed(source, "a source's id")?), self.clock.wall());
        self.own_source(peer, source).await?;
        let mut context = look(&self.engine, move |rows| suspects::context(rows, source, now).map(Ok)).await?;
        let hosts = self.liveness.as_ref().map_or_default(|it| it.levels());
        context.allows_delta_manifests =
            Some(super::features::allows_delta_manifests(&self.engine, self.members.clone(), hosts).await?);
        serde_json::to_vec(&context).map_err(|error| rejected("malformed", &error.to_string()))
    }

    async fn follow(
        &self,
        peer: PeerIdentity,
        mut incoming: Streaming<FromAgent>,
    ) -> Result<ReceiverStream<Result<ToAgent, Status>>, Failure> {
        let hello = hello(&mut incoming).await?;
        let (engine, links, clock) = (self.engine.clone(), Arc::clone(&self.links), Arc::clone(&self.clock));
        let (follower, orders) = follow::welcome(engine, links, clock, peer, hello).await?;
        tokio::spawn(follower.serve(incoming));
        Ok(ReceiverStream::new(orders))
    }
}

/// Waits for the `Hello` that must start a stream.
async fn hello(incoming: &mut Streaming<FromAgent>) -> Result<Hello, Failure> {
    match tokio::time::timeout(HELLO_TIME_MAX, incoming.message()).await {
        Ok(Ok(Some(FromAgent { message: Some(AgentMessage::Hello(hello)) }))) => Ok(hello),
        _ => Err(rejected("malformed", "a stream must begin with a hello")),
    }
}

/// Returns the calling agent's registration. Fails unless the agent is active, and is registered with the name and
/// region in its certificate.
fn registered(rows: &Rows, peer: &PeerIdentity) -> Result<Result<AgentRow, Failure>, Unreadable> {
    let row = query::agent(rows, &AgentId(peer.id.subject.0))?;
    let row = row.filter(|row| row.state == AgentState::Active && row.subject.as_str() == peer.id.to_string());
    let Some(row) = row else { return Ok(Err(rejected("unknown-agent", "the agent is not enrolled in this cluster"))) };
    let site = query::site(rows, &row.site)?;
    let is_there = site.is_some_and(|site| site.region.as_str() == peer.id.region.as_str());
    Ok(if is_there { Ok(row) } else { Err(rejected("other-region", "the agent's site is in another region")) })
}

pub(super) fn own_source(
    rows: &Rows,
    peer: &PeerIdentity,
    source: SourceId,
) -> Result<Result<SourceRow, Failure>, Unreadable> {
    if let Err(failure) = registered(rows, peer)? {
        return Ok(Err(failure));
    }
    let row = query::source(rows, &source)?.filter(|row| row.facts.agent.0 == peer.id.subject.0);
    Ok(row.ok_or_else(|| rejected("not-yours", "the source is not assigned to this agent")))
}

/// A page of the caller's sources. The scan is bounded, so an empty page is not necessarily the last.
fn own_sources(
    rows: &Rows,
    peer: &PeerIdentity,
    after: Option<SourceId>,
    level: FeatureLevel,
) -> Result<Result<Sources, Failure>, Unreadable> {
    if let Err(failure) = registered(rows, peer)? {
        return Ok(Err(failure));
    }
    let page = query::sources(rows, after.as_ref(), SEARCHED_MAX)?;
    let mut next_after = page.rows.last().filter(|_| page.has_more).map(|(source, _)| *source);
    let mut sources = Vec::new();
    for (source, row) in page.rows.into_iter().filter(|(_, row)| row.facts.agent.0 == peer.id.subject.0) {
        // An older agent rejects fields that it does not know.
        let limited =
            |it: BackupPolicyDocument| BackupPolicyDocument::new(it.contract().clone().limited_to(level)).ok();
        let contract = query::contract(rows, &source)?.and_then(limited);
        let erasures = Some(erasures::list(rows, source)?).filter(|it| !it.is_empty());
        sources.push(Source {
            erasures: erasures.and_then(|it| serde_json::to_vec(&it).ok()).unwrap_or_default(),
            source: source.0.to_vec(),
            name: row.facts.name.to_string(),
            domain: row.facts.domain.0.to_vec(),
            terms_version: row.terms_version,
            contract: contract.map_or_default(|document| document.as_bytes().to_vec()),
            is_paused: row.is_paused,
            is_disabled: row.is_disabled,
        });
        if sources.iter().map(|it| it.erasures.len()).sum::<usize>() > LIST_BYTES_MAX
            || sources.len() == PAGE_SOURCES_MAX
        {
            next_after = Some(source);
            break;
        }
    }
    let next_after = next_after.map_or_default(|source| source.0.to_vec());
    Ok(Ok(Sources { sources, next_after }))
}

fn within(given: Option<Session>) -> Result<InSession, Failure> {
    let given = given.ok_or_else(no_session)?;
    session(&given.id, given.sequence, given.acknowledged_below)
}

fn done((at, answer): (Position, Answer)) -> Done {
    let epoch = if let Answer::Epoch(epoch) = answer { epoch } else { 0 };
    Done { index: at.index.0, epoch, is_protected: answer == Answer::Protected(true) }
}

fn reply(result: Result<Done, Failure>) -> Response<ChangeReply> {
    answer(result, |result| ChangeReply {
        result: Some(result.map_or_else(change_reply::Result::Failure, change_reply::Result::Done)),
    })
}

type Orders = Pin<Box<dyn Stream<Item = Result<ToAgent, Status>> + Send>>;

#[deny(clippy::missing_trait_methods)]
#[tonic::async_trait]
impl Agents for AgentService {
    type FollowStream = Orders;

    async fn follow(&self, request: Request<Streaming<FromAgent>>) -> Result<Response<Orders>, Status> {
        let peer = peer_of(&request, Role::Agent)?;
        let stream: Orders = match self.follow(peer, request.into_inner()).await {
            Ok(orders) => Box::pin(orders),
            Err(failure) => Box::pin(once(Ok(ToAgent { message: Some(Message::Failure(failure)) }))),
        };
        Ok(Response::new(stream))
    }

    async fn get_sources(&self, request: Request<GetSourcesRequest>) -> Result<Response<GetSourcesReply>, Status> {
        let peer = peer_of(&request, Role::Agent)?;
        let result = match self.sources(&peer, &request.into_inner()).await {
            Ok(sources) => get_sources_reply::Result::Sources(sources),
            Err(failure) => get_sources_reply::Result::Failure(failure),
        };
        Ok(Response::new(GetSourcesReply { result: Some(result) }))
    }

    async fn get_depots(&self, request: Request<GetDepotsRequest>) -> Result<Response<GetDepotsReply>, Status> {
        let peer = peer_of(&request, Role::Agent)?;
        Ok(answer(self.depots(&peer, request.into_inner()).await, |result| GetDepotsReply {
            result: Some(result.map_or_else(get_depots_reply::Result::Failure, get_depots_reply::Result::Depots)),
        }))
    }

    async fn report_policy(&self, request: Request<SourceReport>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Agent)?;
        Ok(reply(self.record_check(&peer, request.get_ref()).await))
    }

    async fn report_comparison(&self, request: Request<SourceReport>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Agent)?;
        Ok(reply(self.record_comparison(&peer, request.get_ref()).await))
    }

    async fn get_suspects(&self, request: Request<GetSuspectsRequest>) -> Result<Response<GetSuspectsReply>, Status> {
        let peer = peer_of(&request, Role::Agent)?;
        Ok(answer(self.comparison_context(&peer, &request.get_ref().source).await, |result| GetSuspectsReply {
            result: Some(result.map_or_else(get_suspects_reply::Result::Failure, get_suspects_reply::Result::Context)),
        }))
    }

    async fn sync_sources(&self, request: Request<SyncSourcesRequest>) -> Result<Response<SyncSourcesReply>, Status> {
        let peer = peer_of(&request, Role::Agent)?;
        Ok(answer(self.tasks(&peer, &request.get_ref().state).await, |result| SyncSourcesReply {
            result: Some(result.map_or_else(sync_sources_reply::Result::Failure, sync_sources_reply::Result::Tasks)),
        }))
    }

    async fn reach_set_step(&self, request: Request<SetStepRequest>) -> Result<Response<SetStepReply>, Status> {
        let peer = peer_of(&request, Role::Agent)?;
        Ok(answer(self.set_step(&peer, request.into_inner()).await, |result| SetStepReply {
            result: Some(result.map_or_else(set_step_reply::Result::Failure, set_step_reply::Result::Progress)),
        }))
    }

    async fn open_session(&self, request: Request<OpenSessionRequest>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Agent)?;
        Ok(reply(self.open_session(&peer, &request.into_inner().id).await))
    }

    async fn open_upload(&self, request: Request<OpenUploadRequest>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Agent)?;
        Ok(reply(self.open_upload(&peer, request.into_inner()).await))
    }

    async fn close_upload(&self, request: Request<CloseUploadRequest>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Agent)?;
        Ok(reply(self.close_upload(&peer, request.into_inner()).await))
    }

    async fn commit_snapshot(&self, request: Request<CommitSnapshotRequest>) -> Result<Response<ChangeReply>, Status> {
        let peer = peer_of(&request, Role::Agent)?;
        let committed = self.commit(&peer, request.into_inner()).await;
        let noticed = committed.as_ref().ok().and_then(|(_, noticed)| *noticed);
        let mut response = reply(committed.map(|(done, _)| done));
        if let Some(noticed) = noticed {
            response.extensions_mut().insert(noticed);
        }
        Ok(response)
    }
}
