//! The gRPC service for operators.
//!
//! The service converts gRPC messages into requests to the member, and their outcomes into replies. It makes no
//! decisions itself. Its submodules handle three kinds of call:
//!
//! - A write is converted by `commands` or `members`. `access` then authorises and submits it.
//! - A read is authorised by `access`, and answered by `listings`, `outlook` or `audit`.
//! - A subscription is served by `watch`, which sends the current state and then its changes.

pub(super) mod access;
mod approvals;
mod audit;
mod backup;
mod commands;
mod drills;
mod handover;
mod jobs;
mod keys;
mod leases;
mod listings;
mod members;
mod notifications;
mod outlook;
mod preview;
mod replies;
mod residency;
mod retention;
mod rows;
mod scopes;
mod source_row;
mod watch;
mod words;

use super::agents::AgentLinks;
use super::features;
use super::peers::Links;
pub use backup::Backups;
pub use outlook::SchedulerView;
use std::sync::Arc;
use strongroom_core::features::FeatureLevel;
use strongroom_host::problems::Problems;
use strongroom_platform::clock::Clock;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::{Failure, JobRequest};
use strongroom_proto::operators::v1::operators_server::Operators;
use strongroom_proto::operators::v1::{
    AskAgentReply, BackupPart, BackupRequest, ChangeMembersRequest, DenialsSeen, DocumentReply, Events, ExecuteReply,
    ExecuteRequest, FindEventsReply, FindEventsRequest, GetAccessRequest, GetCheckpointReply, GetCheckpointRequest,
    GetCountsReply, GetCountsRequest, GetGuardsRequest, GetJurisdictionReply, GetJurisdictionRequest,
    GetKeyChallengeRequest, GetKeysRequest, GetOutlookReply, GetOutlookRequest, GetPendingAgentsRequest,
    GetResidencyReply, GetResidencyRequest, GetRetentionReply, GetRetentionRequest, GetSourceReply, GetSourceRequest,
    Jurisdiction, ListEventsReply, ListEventsRequest, ListReply, ListRequest, PreviewRequest, ProveEventReply,
    ProveEventRequest, RunsSeen, ShareNotificationsRequest, Standing as StandingMessage, StatusReply, StatusRequest,
    TakeLeaseReply, TakeLeaseRequest, TransferLeadershipRequest, WatchDenialsRequest, WatchEventsRequest,
    WatchRunsRequest, ask_agent_reply, execute_request, find_events_reply, get_checkpoint_reply, get_counts_reply,
    get_jurisdiction_reply, get_outlook_reply, get_residency_reply, get_retention_reply, get_source_reply,
    list_events_reply, list_reply, prove_event_reply, take_lease_reply,
};
use tonic::{Request, Response, Status};
pub(in crate::server) use watch::Follow;
use watch::Watches;

use self::replies::{document, reply};

use super::checkpoints;
use super::engine::Engine;
use super::failure::{engine_failure, not_leader, rejected, unreadable};
use super::requests::fixed;
use crate::raft::Role;
use crate::state::cluster::membership::HandOver;
use crate::state::registry::places::Jurisdictions;
use crate::state::{Command, Decision, Verdict};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::SchedulerView as Foresight;

/// The gRPC service for operators.
pub struct OperatorService {
    engine: Engine,
    watches: Watches,
    foresight: SchedulerView,
    backups: Option<Backups>,
    agents: Arc<AgentLinks>,
    /// Connections to the other members.
    members: Option<Arc<Links>>,
    /// Whether this member must remain the only one in its cluster.
    is_alone: bool,
    /// The clock by which deadlines expire in a stopped room. `None` if this is not a stopped room.
    stopped_room: Option<Arc<dyn Clock>>,
    /// Supplies the wall time, so that the reported ages of snapshots keep growing while cluster time stands still.
    clock: Option<Arc<dyn Clock>>,
    /// The problems that this member has detected locally.
    problems: Option<Arc<dyn Problems>>,
    leases: leases::Leases,
    notifications: notifications::Exchange,
    totp_attempts: approvals::Attempts,
}

impl OperatorService {
    /// Creates the service for a member.
    pub fn new(engine: Engine) -> Self {
        let (watches, foresight) = (Watches::default(), SchedulerView::default());
        let (agents, leases) = (Arc::default(), leases::Leases::default());
        Self {
            engine,
            watches,
            foresight,
            backups: None,
            agents,
            members: None,
            is_alone: false,
            stopped_room: None,
            clock: None,
            problems: None,
            leases,
            notifications: notifications::Exchange::default(),
            totp_attempts: approvals::Attempts::default(),
        }
    }

    /// Gives the service the forecast of the member's scheduler.
    #[must_use]
    pub fn with_foresight(self, foresight: SchedulerView) -> Self {
        Self { foresight, ..self }
    }

    /// Creates the service for a single-member cluster, which no other member may join.
    pub fn alone(engine: Engine) -> Self {
        Self { is_alone: true, ..Self::new(engine) }
    }

    /// Configures the service for a stopped room, where snapshots in the trash expire by the wall clock.
    #[must_use]
    pub fn in_stopped_room(self, clock: Arc<dyn Clock>) -> Self {
        Self { stopped_room: Some(clock), ..self }
    }

    /// Makes reported ages include the time during which the cluster was stopped or could not commit.
    #[must_use]
    pub fn with_clock(self, clock: Arc<dyn Clock>) -> Self {
        Self { clock: Some(clock), ..self }
    }

    /// Makes the status include the member's own problems.
    #[must_use]
    pub fn with_problems(self, problems: Arc<dyn Problems>) -> Self {
        Self { problems: Some(problems), ..self }
    }

    /// Lets the service serve backups of the coordinator state.
    #[must_use]
    pub fn with_backups(self, backups: Backups) -> Self {
        Self { backups: Some(backups), ..self }
    }

    /// Gives the service the connections to agents and to the other members.
    #[must_use]
    pub fn with_links(self, agents: Arc<AgentLinks>, members: Arc<Links>) -> Self {
        Self { agents, members: Some(members), ..self }
    }

    async fn run(&self, request: ExecuteRequest, peer: PeerIdentity) -> Result<u64, Failure> {
        let proof = match &request.command {
            Some(execute_request::Command::ChangeKeys(change)) => change.proof.clone(),
            _ => Vec::new(),
        };
        let mut request = commands::request(request, &peer).map_err(|what| rejected("malformed", what))?;
        if let Command::ChangeRetention(change) = &mut request.command {
            change.is_stopped_room = self.stopped_room.is_some();
        }
        let level = request.command.feature_level();
        let overwrites_evidence = features::would_lose_evidence(&self.engine, &request.command).await?;
        let lacks_longer_trash = features::lacks_longer_trash(&self.engine, &request.command).await?;
        if level > FeatureLevel::BASE || overwrites_evidence || lacks_longer_trash {
            if self.decide(peer.clone(), request.command.clone()).await?.verdict == Verdict::Denied {
                // Submit the denied request, so that the audit log records it. A denied request must not raise the
                // cluster's feature level, so this works only if the level that the command needs is already enabled.
                let denied = access::submit(&self.engine, request, peer.id).await;
                return denied.map_err(|_| access::forbidden());
            }
            keys::require_proof(&request.command, &proof)?;
            features::ensure_for_operator(&self.engine, self.members.as_deref(), self.foresight.liveness(), level)
                .await?;
            if overwrites_evidence
                || matches!(request.command, Command::SetGuards(_) | Command::ChangeAccess(_) | Command::ChangeKeys(_))
            {
                features::try_governance(&self.engine, self.members.clone(), self.foresight.liveness()).await?;
            }
            if let Command::SetGuards(guards) = request.command
                && guards.is_on
            {
                let (links, liveness) = (self.members.clone(), self.foresight.liveness());
                features::try_newest_guards(&self.engine, links, liveness, guards.is_initial).await?;
            }
            if lacks_longer_trash {
                features::try_longer_trash(&self.engine, self.members.clone()).await?;
            }
        }
        self.expire_in_stopped_room(&peer, request.command.action()).await?;
        if request.command.action() == "totp.verify" {
            let identity = peer.id.to_string();
            self.totp_attempts.begin(&identity, self.now_ms().await?)?;
            return access::submit(&self.engine, request, peer.id)
                .await
                .inspect(|_| self.totp_attempts.clear(&identity));
        }
        let is_removal = matches!(request.command, Command::RetireSource(_));
        let index = access::submit(&self.engine, request, peer.id).await?;
        if is_removal {
            self.prepare_restores();
        }
        Ok(index)
    }

    /// Tries to enable the feature level for auditing restores in advance. Enabling a level needs every member, and a
    /// member may be down by the time of a restore.
    fn prepare_restores(&self) {
        let Some(members) = self.members.clone() else { return };
        let engine = self.engine.clone();
        tokio::spawn(async move { features::ensure(&engine, Some(&members), FeatureLevel::RESTORE_AUDIT).await.ok() });
    }

    async fn lease(&self, request: TakeLeaseRequest, peer: PeerIdentity) -> Result<bool, Failure> {
        let (lease, holder) = (fixed(&request.lease, "a lease's id")?, fixed(&request.holder, "a holder's id")?);
        access::read(&self.engine, peer, "status.show", |_| Ok(())).await?;
        // The host that holds the lease sends notifications, and learns of restores from the audit log. The audit log
        // records restores only at the feature level `RESTORE_AUDIT`, so enable that level now.
        self.prepare_restores();
        Ok(self.leases.take(lease, holder, self.now_ms().await?))
    }

    async fn change(&self, request: ChangeMembersRequest, peer: PeerIdentity) -> Result<u64, Failure> {
        self.require_multi_member()?;
        let (change, request) = members::change(request, &peer).map_err(|what| rejected("malformed", what))?;
        let decision = self.decide(peer.clone(), request.command.clone()).await?;
        if decision.verdict == Verdict::Denied {
            // Submit the request although it was denied, so that the audit log records the attempt.
            return access::submit(&self.engine, request, peer.id).await;
        }
        let request = crate::state::Request { decision, ..request };
        // The Raft membership change carries a command that updates the member registry. If that command is rejected,
        // report the rejection, even though the membership has changed.
        match self.engine.change(change, Some(request)).await {
            Ok(answer) => access::outcome(&self.engine, answer).await,
            Err(error) => Err(engine_failure(error)),
        }
    }

    /// Rejects membership operations in a single-member room.
    fn require_multi_member(&self) -> Result<(), Failure> {
        if self.is_alone {
            return Err(rejected("alone", "a room has a single member, and no others can join it"));
        }
        Ok(())
    }

    async fn transfer(&self, to: &str, peer: PeerIdentity) -> Result<u64, Failure> {
        self.require_multi_member()?;
        let to = commands::member(to).map_err(|what| rejected("malformed", what))?;
        let from = self.engine.inspect(|member| member.identity().member).await.map_err(engine_failure)?;
        let noted = commands::idempotent_request(HandOver { from, to }.into(), &peer);
        let noted = noted.map_err(|what| rejected("malformed", what))?;
        // Record the caller in the audit log before the transfer starts. A non-leader responds with a redirect.
        access::submit(&self.engine, noted, peer.id).await?;
        handover::transfer(&self.engine, to).await
    }

    /// Evaluates the access policy for a command. Fails if this member is not the leader.
    async fn decide(&self, peer: PeerIdentity, command: Command) -> Result<Decision, Failure> {
        let standing = self.engine.standing();
        if standing.role != Role::Leader {
            return Err(not_leader(&self.engine, standing.leader).await);
        }
        let decided = self.engine.inspect(move |member| {
            let decision = access::decide(member.machine().rows(), &peer.id, &command)?;
            if decision.verdict == Verdict::Allowed {
                access::require_totp(member, &peer.id, command.action(), member.machine().stamp().wall)?;
            }
            Ok(decision)
        });
        decided.await.map_err(engine_failure)?
    }

    async fn now_ms(&self) -> Result<u64, Failure> {
        self.engine.inspect(|member| member.machine().stamp().accrued_ms).await.map_err(engine_failure)
    }

    async fn moment(&self) -> Result<rows::Moment, Failure> {
        let time = super::retention::now(&self.engine, self.stopped_room.as_ref()).await?;
        let wall = self.clock.as_ref().map_or(time.wall, |clock| clock.wall());
        let journals = self.foresight.liveness().map(super::liveness::HostLiveness::journals);
        Ok(rows::Moment { ms: time.cluster_ms, wall, time, journals, depots: self.foresight.depot_conditions() })
    }

    async fn retention(&self, request: GetRetentionRequest, peer: PeerIdentity) -> Result<Vec<u8>, Failure> {
        let now = super::retention::now(&self.engine, self.stopped_room.as_ref()).await?;
        let source = request.source.clone();
        scopes::read(&self.engine, peer, "source.show", source, move |rows, _| retention::document(rows, &request, now))
            .await
    }

    async fn jurisdiction(&self, name: &str, peer: PeerIdentity) -> Result<Jurisdiction, Failure> {
        let name = commands::jurisdiction(name).map_err(|what| rejected("malformed", what))?;
        access::read(&self.engine, peer, "jurisdiction.list", move |rows| {
            let row = rows.get::<Jurisdictions>(&name).map_err(|error| unreadable(&error))?;
            let row = row.ok_or_else(|| rejected("missing", "there is no such jurisdiction"))?;
            Ok(Jurisdiction {
                name: name.to_string(),
                codes: row.codes.iter().map(ToString::to_string).collect(),
                references: row.references,
            })
        })
        .await
    }

    async fn page(&self, request: ListRequest, peer: PeerIdentity) -> Result<list_reply::Result, Failure> {
        let listing = request.listing();
        let action = listings::action(listing).ok_or_else(|| rejected("malformed", "unknown listing type"))?;
        let now = self.moment().await?;
        let is_of_source = matches!(action, "snapshot.list" | "run.list");
        let source = if is_of_source { request.source.clone() } else { String::new() };
        let look = move |rows: &_, peer: &_| scopes::page(rows, peer, listings::page(rows, listing, &request, &now)?);
        scopes::read(&self.engine, peer, action, source, look).await.map(list_reply::Result::Page)
    }

    async fn source(&self, source: String, peer: PeerIdentity) -> Result<get_source_reply::Result, Failure> {
        let now = self.moment().await?;
        let name = source.clone();
        let look = move |rows: &_, _: &_| listings::details(rows, &source, &now);
        scopes::read(&self.engine, peer, "source.show", name, look).await.map(get_source_reply::Result::Source)
    }

    async fn counts(&self, peer: PeerIdentity) -> Result<get_counts_reply::Result, Failure> {
        let now_ms = self.now_ms().await?;
        let look = move |rows: &_| listings::counts(rows, now_ms);
        access::read(&self.engine, peer, "count.list", look).await.map(get_counts_reply::Result::Counts)
    }

    async fn outlook(
        &self,
        request: GetOutlookRequest,
        peer: PeerIdentity,
    ) -> Result<get_outlook_reply::Result, Failure> {
        let now_ms = self.now_ms().await?;
        // Only the leader's scheduler has a forecast. This read fails on any other member, so the forecast used below
        // is the leader's.
        let (source, look) = (request.source.clone(), move |rows: &_, _: &_| outlook::asked(rows, &request));
        let after = scopes::read(&self.engine, peer.clone(), "outlook.show", source, look).await?;
        let mut page = self.foresight.page(&after, now_ms);
        if let Some(liveness) = self.foresight.liveness().filter(|_| after.is_first()) {
            page.outdated_hosts = features::outdated_hosts(&self.engine, liveness).await?;
        }
        let visible = self.engine.inspect(move |member| scopes::outlook(member.machine().rows(), &peer, page));
        visible.await.map_err(engine_failure)?.map(get_outlook_reply::Result::Outlook)
    }

    async fn checkpoint(&self, peer: PeerIdentity) -> Result<get_checkpoint_reply::Result, Failure> {
        let cluster = self.engine.inspect(|member| member.identity().cluster).await.map_err(engine_failure)?;
        let look = move |rows: &_| audit::standing(rows, checkpoints::origin_text(cluster));
        access::read(&self.engine, peer, "audit.checkpoint", look).await.map(get_checkpoint_reply::Result::Standing)
    }
}

#[deny(clippy::missing_trait_methods)]
#[tonic::async_trait]
impl Operators for OperatorService {
    async fn execute(&self, request: Request<ExecuteRequest>) -> Result<Response<ExecuteReply>, Status> {
        let peer = access::peer(&request)?;
        Ok(Response::new(reply(self.run(request.into_inner(), peer).await)))
    }

    async fn change_members(&self, request: Request<ChangeMembersRequest>) -> Result<Response<ExecuteReply>, Status> {
        let peer = access::peer(&request)?;
        Ok(Response::new(reply(self.change(request.into_inner(), peer).await)))
    }

    async fn transfer_leadership(
        &self,
        request: Request<TransferLeadershipRequest>,
    ) -> Result<Response<ExecuteReply>, Status> {
        let peer = access::peer(&request)?;
        Ok(Response::new(reply(self.transfer(&request.into_inner().to, peer).await)))
    }

    async fn get_jurisdiction(
        &self,
        request: Request<GetJurisdictionRequest>,
    ) -> Result<Response<GetJurisdictionReply>, Status> {
        let peer = access::peer(&request)?;
        let result = self.jurisdiction(&request.into_inner().name, peer).await;
        let result = result.map(get_jurisdiction_reply::Result::Jurisdiction);
        let result = result.unwrap_or_else(get_jurisdiction_reply::Result::Failure);
        Ok(Response::new(GetJurisdictionReply { result: Some(result) }))
    }

    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusReply>, Status> {
        let peer = access::peer(&request)?;
        let looked = self.engine.inspect(move |member| {
            access::permit(member.machine().rows(), &peer, "status.show").map(|()| members::status(member))
        });
        let status = looked.await.map_err(|error| Status::unavailable(error.to_string()))?;
        let status = status.map_err(|failure| Status::permission_denied(failure.message))?;
        let problems = self.problems.as_ref().map_or_default(|it| it.current());
        Ok(Response::new(StatusReply { problems, ..status }))
    }

    type WatchStandingStream = Follow<StandingMessage>;

    async fn watch_standing(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<Self::WatchStandingStream>, Status> {
        let peer = access::peer(&request)?;
        self.watches.standing(self.engine.clone(), peer).map(Response::new)
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListReply>, Status> {
        let peer = access::peer(&request)?;
        let result = self.page(request.into_inner(), peer).await.unwrap_or_else(list_reply::Result::Failure);
        Ok(Response::new(ListReply { result: Some(result) }))
    }

    async fn get_source(&self, request: Request<GetSourceRequest>) -> Result<Response<GetSourceReply>, Status> {
        let peer = access::peer(&request)?;
        let result = self.source(request.into_inner().source, peer).await;
        let result = result.unwrap_or_else(get_source_reply::Result::Failure);
        Ok(Response::new(GetSourceReply { result: Some(result) }))
    }

    async fn get_counts(&self, request: Request<GetCountsRequest>) -> Result<Response<GetCountsReply>, Status> {
        let peer = access::peer(&request)?;
        let result = self.counts(peer).await.unwrap_or_else(get_counts_reply::Result::Failure);
        Ok(Response::new(GetCountsReply { result: Some(result) }))
    }

    async fn get_outlook(&self, request: Request<GetOutlookRequest>) -> Result<Response<GetOutlookReply>, Status> {
        let peer = access::peer(&request)?;
        let result = self.outlook(request.into_inner(), peer).await;
        let result = result.unwrap_or_else(get_outlook_reply::Result::Failure);
        Ok(Response::new(GetOutlookReply { result: Some(result) }))
    }

    async fn ask_agent(&self, request: Request<JobRequest>) -> Result<Response<AskAgentReply>, Status> {
        let peer = access::peer(&request)?;
        let result = jobs::relay(&self.engine, &self.agents, peer, request.into_inner()).await;
        Ok(Response::new(AskAgentReply { result: Some(result.unwrap_or_else(ask_agent_reply::Result::Failure)) }))
    }

    async fn take_lease(&self, request: Request<TakeLeaseRequest>) -> Result<Response<TakeLeaseReply>, Status> {
        let peer = access::peer(&request)?;
        let result = self.lease(request.into_inner(), peer).await;
        let result = result.map_or_else(take_lease_reply::Result::Failure, take_lease_reply::Result::IsHeld);
        Ok(Response::new(TakeLeaseReply { result: Some(result) }))
    }

    async fn share_notifications(
        &self,
        request: Request<ShareNotificationsRequest>,
    ) -> Result<Response<DocumentReply>, Status> {
        Ok(document(self.exchange_reports(access::peer(&request)?, &request.get_ref().report).await))
    }

    async fn get_retention(
        &self,
        request: Request<GetRetentionRequest>,
    ) -> Result<Response<GetRetentionReply>, Status> {
        let peer = access::peer(&request)?;
        let result = self.retention(request.into_inner(), peer).await;
        let result = result.map_or_else(get_retention_reply::Result::Failure, get_retention_reply::Result::Document);
        Ok(Response::new(GetRetentionReply { result: Some(result) }))
    }

    async fn get_residency(
        &self,
        request: Request<GetResidencyRequest>,
    ) -> Result<Response<GetResidencyReply>, Status> {
        let (peer, source) = (access::peer(&request)?, request.into_inner().source);
        let name = source.clone();
        let result =
            scopes::read(&self.engine, peer, "source.show", name, move |rows, _| residency::document(rows, &source))
                .await;
        let result = result.map_or_else(get_residency_reply::Result::Failure, get_residency_reply::Result::Document);
        Ok(Response::new(GetResidencyReply { result: Some(result) }))
    }

    async fn get_access(&self, request: Request<GetAccessRequest>) -> Result<Response<DocumentReply>, Status> {
        Ok(document(self.access(access::peer(&request)?).await))
    }

    async fn preview(&self, request: Request<PreviewRequest>) -> Result<Response<DocumentReply>, Status> {
        Ok(document(preview::run(self, access::peer(&request)?, request.into_inner()).await))
    }

    async fn get_keys(&self, request: Request<GetKeysRequest>) -> Result<Response<DocumentReply>, Status> {
        let sets = |rows: &_| crate::state::keys::sets(rows).map_err(|error| unreadable(&error));
        Ok(document(access::read(&self.engine, access::peer(&request)?, "status.show", sets).await))
    }

    async fn get_pending_agents(
        &self,
        it: Request<GetPendingAgentsRequest>,
    ) -> Result<Response<DocumentReply>, Status> {
        Ok(document(jobs::pending(&self.engine, &self.agents, access::peer(&it)?).await))
    }

    async fn get_guards(&self, it: Request<GetGuardsRequest>) -> Result<Response<DocumentReply>, Status> {
        let generation = |rows: &_| crate::state::cluster::guards::generation(rows).map_err(|error| unreadable(&error));
        Ok(document(access::read(&self.engine, access::peer(&it)?, "status.show", generation).await))
    }

    async fn get_key_challenge(
        &self,
        request: Request<GetKeyChallengeRequest>,
    ) -> Result<Response<DocumentReply>, Status> {
        let permitted = access::read(&self.engine, access::peer(&request)?, "key.change", |_| Ok(())).await;
        Ok(document(permitted.and_then(|()| keys::challenge(&request.get_ref().keyring))))
    }

    async fn list_events(&self, request: Request<ListEventsRequest>) -> Result<Response<ListEventsReply>, Status> {
        let peer = access::peer(&request)?;
        let request = request.into_inner();
        let look = move |rows: &_| audit::events(rows, request).map(list_events_reply::Result::Events);
        let result = access::read(&self.engine, peer, "audit.list", look).await;
        let result = result.unwrap_or_else(list_events_reply::Result::Failure);
        Ok(Response::new(ListEventsReply { result: Some(result) }))
    }

    async fn find_events(&self, request: Request<FindEventsRequest>) -> Result<Response<FindEventsReply>, Status> {
        let (peer, request) = (access::peer(&request)?, request.into_inner());
        let result = audit::find(&self.engine, peer, request).await.map(find_events_reply::Result::Events);
        Ok(Response::new(FindEventsReply { result: Some(result.unwrap_or_else(find_events_reply::Result::Failure)) }))
    }

    async fn prove_event(&self, request: Request<ProveEventRequest>) -> Result<Response<ProveEventReply>, Status> {
        let peer = access::peer(&request)?;
        let leaf = request.into_inner().leaf;
        let look = move |rows: &_| audit::proof(rows, leaf).map(prove_event_reply::Result::Proof);
        let result = access::read(&self.engine, peer, "audit.prove", look).await;
        let result = result.unwrap_or_else(prove_event_reply::Result::Failure);
        Ok(Response::new(ProveEventReply { result: Some(result) }))
    }

    async fn get_checkpoint(
        &self,
        request: Request<GetCheckpointRequest>,
    ) -> Result<Response<GetCheckpointReply>, Status> {
        let peer = access::peer(&request)?;
        let result = self.checkpoint(peer).await.unwrap_or_else(get_checkpoint_reply::Result::Failure);
        Ok(Response::new(GetCheckpointReply { result: Some(result) }))
    }

    type WatchDenialsStream = Follow<DenialsSeen>;

    async fn watch_denials(
        &self,
        request: Request<WatchDenialsRequest>,
    ) -> Result<Response<Self::WatchDenialsStream>, Status> {
        let peer = access::peer(&request)?;
        let after = request.into_inner().after_version;
        self.watches.denials(self.engine.clone(), peer, after).map(Response::new)
    }

    type WatchRunsStream = Follow<RunsSeen>;

    async fn watch_runs(&self, request: Request<WatchRunsRequest>) -> Result<Response<Self::WatchRunsStream>, Status> {
        let peer = access::peer(&request)?;
        let source = request.into_inner().source;
        self.watches.runs(self.engine.clone(), peer, source).map(Response::new)
    }

    type WatchEventsStream = Follow<Events>;

    async fn watch_events(
        &self,
        request: Request<WatchEventsRequest>,
    ) -> Result<Response<Self::WatchEventsStream>, Status> {
        let peer = access::peer(&request)?;
        let from = request.into_inner().from;
        self.watches.events(self.engine.clone(), peer, from).map(Response::new)
    }

    type BackupStream = Follow<BackupPart>;

    async fn backup(&self, request: Request<BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        let peer = access::peer(&request)?;
        let backups =
            self.backups.clone().ok_or_else(|| Status::unimplemented("this member does not serve state backups"))?;
        Ok(Response::new(backups.follow(self.engine.clone(), peer)))
    }
}

#[cfg(test)]
pub(crate) mod tests;
