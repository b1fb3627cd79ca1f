//! The agent's client for coordinator requests about its sources.
//!
//! A request that changes the coordinator's state must take effect only once, even if it is retried. Each source
//! therefore has its own *session*: a series of numbered requests, sent one at a time, in which the coordinator can
//! recognise a retry. Responses are validated before use.

use std::sync::Arc;
use std::time::Duration;
use strongroom_core::features::FeatureLevel;
use strongroom_host::residency::source_report;
use strongroom_proto::agents::v1::DepotList;
use strongroom_residency::Location;
use strongroom_residency::messages::{HostReport, PolicyUpdate};
use strongroom_retention::erasures::ErasureList;
use strongroom_retention::suspects::{ComparisonContext, ComparisonReport};

use strongroom_core::contract::BackupPolicy;
use strongroom_core::entropy::{Entropy, random_array};
use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, RunId, SourceId, UploadId};
use strongroom_core::incident::Incident;
use strongroom_core::seal::VerifyingKey;
use strongroom_host::members::AttemptResult;
use strongroom_host::{Members, Unanswered, incidents};
use strongroom_model::former_agents::{AgentOrders, AgentReport};
pub use strongroom_proto::agents::v1::BaseState;
use strongroom_proto::agents::v1::agents_client::AgentsClient;
use strongroom_proto::agents::v1::{
    ChangeReply, CloseUploadRequest, CommitSnapshotRequest, Done, GetDepotsRequest, GetSourcesRequest,
    GetSuspectsRequest, OpenSessionRequest, OpenUploadRequest, Session, SetProgress, SetStepRequest, Source, Sources,
    SyncSourcesRequest, change_reply, get_depots_reply, get_sources_reply, get_suspects_reply, set_step_reply,
    sync_sources_reply,
};
use strongroom_proto::common::v1::Failure;
use tonic::transport::Channel;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::SourceClient as SourceGroup;

/// The timeout of a request, including all retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of pages that are read when listing this agent's sources. It is far more than one host needs.
const PAGES_MAX: usize = 4_096;

/// A failed coordinator request.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// The coordinator did not respond, or refused the request.
    #[error(transparent)]
    Unanswered(#[from] Unanswered),
    /// The response is invalid.
    #[error("invalid response from the coordinator about {0}")]
    Senseless(&'static str),
    /// The random number generator failed.
    #[error(transparent)]
    Entropy(#[from] strongroom_core::entropy::EntropyError),
}

impl GroupError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Unanswered(unanswered) => unanswered.code(),
            Self::Senseless(_) | Self::Entropy(_) => Code::Internal,
        }
    }

    /// Whether the coordinator refused the request with this failure code.
    pub fn is_refusal(&self, word: &str) -> bool {
        matches!(self, Self::Unanswered(Unanswered::Refused(failure)) if failure.code == word)
    }

    /// Whether the coordinator refused a commit because the source has snapshots that this agent does not know. The
    /// code `chain-broken` alone does not tell, because a recovered coordinator uses it too while it catches up.
    pub(crate) fn needs_readoption(&self) -> bool {
        matches!(self, Self::Unanswered(Unanswered::Refused(failure)) if failure.remedy.contains("source readopt"))
    }
}

/// A source's backup policy, and whether its runs may start.
#[derive(Clone, Debug)]
pub struct Protected {
    /// The source.
    pub source: SourceId,
    /// The backup policy.
    pub contract: BackupPolicy,
    /// Whether runs may start.
    pub is_active: bool,
}

/// A depot to which packs must be uploaded.
#[derive(Clone, Debug)]
pub struct Destination {
    /// The depot.
    pub depot: DepotId,
    /// The depot's name.
    pub name: String,
    /// The depot's network address.
    pub address: String,
    /// The public key that verifies the depot's receipts.
    pub key: VerifyingKey,
    /// The jurisdiction of the depot's site, if the coordinator reports it.
    pub location: Option<Location>,
}

/// The depots to which a source's snapshots must be uploaded, as the coordinator reports them.
#[derive(Clone, Debug)]
pub struct Route {
    /// The depots.
    pub depots: Vec<Destination>,
    /// Whether the depots can obtain the base snapshot. Spooled and future increments depend on that snapshot.
    pub base: BaseState,
    /// The source's residency policy, if the coordinator sends it.
    pub policy: Option<PolicyUpdate>,
}

impl Route {
    /// Validates and converts the coordinator's reply.
    pub fn decode(list: DepotList) -> Result<Self, GroupError> {
        let destination = |it: strongroom_proto::agents::v1::Depot| {
            let key = VerifyingKey::read(&it.key).map_err(|_| GroupError::Senseless("a depot's key"))?;
            let location = Location { jurisdiction: it.jurisdiction, countries: it.countries.into_iter().collect() };
            let (depot, location) =
                (DepotId(fixed(&it.depot, "a depot")?), Some(location).filter(|it| !it.countries.is_empty()));
            Ok::<_, GroupError>(Destination { depot, name: it.name, address: it.address, key, location })
        };
        let policy = (!list.policy.is_empty()).then(|| serde_json::from_slice(&list.policy));
        let (base, policy) =
            (list.base(), policy.transpose().map_err(|_| GroupError::Senseless("a residency policy"))?);
        Ok(Self { depots: list.depots.into_iter().map(destination).collect::<Result<_, _>>()?, base, policy })
    }

    /// Whether the destination depots can't obtain the base snapshot that an increment needs. If so, only a full
    /// snapshot can be protected.
    pub fn lacks_base(&self) -> bool {
        !self.depots.is_empty() && matches!(self.base, BaseState::Unreachable | BaseState::Lost)
    }

    /// Whether any depot holds the base snapshot, even a depot that is down.
    pub const fn base_exists(&self) -> bool {
        matches!(self.base, BaseState::Available | BaseState::Unreachable)
    }
}

/// An upload that the coordinator has opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenedUpload {
    /// The upload's id.
    pub upload: UploadId,
    /// The upload epoch: the fencing number that the agent must send to commit a snapshot through this upload.
    pub epoch: u64,
}

/// Lists the sources that the coordinator has assigned to this agent.
pub async fn sources(members: &Members) -> Result<Vec<Protected>, GroupError> {
    Ok(sources_with_erasures(members).await?.into_iter().map(|(source, _)| source).collect())
}

/// Like [`sources`], with each source's list of erasures if it has one.
pub(crate) async fn sources_with_erasures(
    members: &Members,
) -> Result<Vec<(Protected, Option<ErasureList>)>, GroupError> {
    let (mut protected, mut after) = (Vec::new(), Vec::new());
    for _ in 0..PAGES_MAX {
        let page = sources_after(members, after).await?;
        for it in &page.sources {
            protected.push((decode_source(it)?, serde_json::from_slice(&it.erasures).ok()));
        }
        if page.next_after.is_empty() {
            return Ok(protected);
        }
        after = page.next_after;
    }
    Err(GroupError::Senseless("the end of its list of sources"))
}

/// Looks up one source. The listing is sorted by id, so only the page that starts with that source is read.
pub(crate) async fn find_source(members: &Members, source: SourceId) -> Result<Option<Protected>, GroupError> {
    let previous = u128::from_be_bytes(source.0).checked_sub(1).map(|id| id.to_be_bytes().to_vec());
    let page = sources_after(members, previous.unwrap_or_default()).await?;
    page.sources.iter().find(|it| it.source == source.0).map(decode_source).transpose()
}

async fn sources_after(members: &Members, after: Vec<u8>) -> Result<Sources, GroupError> {
    let request = &GetSourcesRequest { after, feature_level: FeatureLevel::SUPPORTED.0 };
    ask(members, |mut client| async move {
        Ok(match client.get_sources(request.clone()).await?.into_inner().result {
            Some(get_sources_reply::Result::Sources(sources)) => Ok(sources),
            Some(get_sources_reply::Result::Failure(failure)) => Err(failure),
            None => Err(Failure::default()),
        })
    })
    .await
}

fn decode_source(listed: &Source) -> Result<Protected, GroupError> {
    let source = SourceId(fixed(&listed.source, "a source")?);
    let contract = serde_json::from_slice(&listed.contract).map_err(|_| GroupError::Senseless("a contract"))?;
    Ok(Protected { source, contract, is_active: !listed.is_paused && !listed.is_disabled })
}

/// Reports the state of this agent's sources, and returns the agent's pending key switches and erasures. A leader whose
/// release lacks this request yields no tasks.
pub(crate) async fn sync_sources(members: &Members, local: &AgentReport) -> Result<AgentOrders, GroupError> {
    let request = &SyncSourcesRequest { state: serde_json::to_vec(local).unwrap_or_default() };
    let json = ask(members, |mut client| async move {
        let reply = match client.sync_sources(request.clone()).await {
            Err(status) if status.code() == tonic::Code::Unimplemented => return Ok(Ok(None)),
            reply => reply?.into_inner(),
        };
        Ok(match reply.result {
            Some(sync_sources_reply::Result::Tasks(json)) => Ok(Some(json)),
            Some(sync_sources_reply::Result::Failure(failure)) => Err(failure),
            None => Err(Failure::default()),
        })
    });
    let Some(json) = json.await? else { return Ok(AgentOrders::default()) };
    serde_json::from_slice(&json).map_err(|_| GroupError::Senseless("this agent's tasks"))
}

/// Tells the leader that a source has reached a step in the capture of its recovery set. Before replying, the leader
/// waits briefly for the set's other sources.
pub(crate) async fn reach_set_step(members: &Members, request: SetStepRequest) -> Result<SetProgress, GroupError> {
    ask(members, |mut client| {
        let request = request.clone();
        async move {
            Ok(match client.reach_set_step(request).await?.into_inner().result {
                Some(set_step_reply::Result::Progress(progress)) => Ok(progress),
                Some(set_step_reply::Result::Failure(failure)) => Err(failure),
                None => Err(Failure::default()),
            })
        }
    })
    .await
}

/// The coordinator client of one source.
pub struct SourceClient {
    members: Arc<Members>,
    entropy: Arc<dyn Entropy>,
    source: SourceId,
    session: Option<([u8; 16], u64)>,
    /// A session to continue instead of opening a new one, with its last sequence number.
    resumed: Option<([u8; 16], u64)>,
    /// If set, uploads go only to this depot, because an embedded agent can reach no other.
    only_depot: Option<DepotId>,
}

impl SourceClient {
    /// Creates a client. Its session is opened by the first request that changes the coordinator's state.
    pub const fn new(members: Arc<Members>, entropy: Arc<dyn Entropy>, source: SourceId) -> Self {
        Self { members, entropy, source, session: None, resumed: None, only_depot: None }
    }

    /// Configures the client for an embedded agent, which reaches only its room's depot.
    ///
    /// The client continues an earlier session. Sessions expire in cluster time, which hardly advances in a room, so a
    /// new session for each backup would fill the coordinator's session table.
    #[must_use]
    pub fn embedded(self, depot: DepotId, session: [u8; 16], last_sequence: u64) -> Self {
        Self { resumed: Some((session, last_sequence)), only_depot: Some(depot), ..self }
    }

    /// The depots to which the source's packs must be uploaded.
    pub async fn depots(&self) -> Result<Vec<Destination>, GroupError> {
        Ok(self.route(0).await?.depots)
    }

    /// Asks the coordinator which depots to upload to, and whether the snapshot with sequence number `base` is
    /// available to them.
    pub async fn route(&self, base: u64) -> Result<Route, GroupError> {
        let asked = GetDepotsRequest { source: self.source.0.to_vec(), base };
        let listed = ask(&self.members, |mut client| {
            let asked = asked.clone();
            async move {
                Ok(match client.get_depots(asked).await?.into_inner().result {
                    Some(get_depots_reply::Result::Depots(depots)) => Ok(depots),
                    Some(get_depots_reply::Result::Failure(failure)) => Err(failure),
                    None => Err(Failure::default()),
                })
            }
        });
        let mut route = Route::decode(listed.await?)?;
        // An embedded agent has no other depot to fall back on.
        if let Some(only) = self.only_depot {
            route.base = BaseState::Unspecified;
            route.depots.retain(|it| it.depot == only);
        }
        Ok(route)
    }

    /// Reports to the coordinator the result of this agent's own check of the source's residency policy.
    pub async fn report_policy(&self, report: HostReport) -> Result<(), GroupError> {
        let request = &source_report(self.source, &report);
        let reported = ask(&self.members, |mut client| async move {
            Ok(outcome(client.report_policy(request.clone()).await?.into_inner()))
        });
        reported.await.map(drop)
    }

    /// Reports how a snapshot compares with the previous snapshot. If the cluster's release does not support this
    /// report, the call succeeds, so that the snapshot is still delivered. After an upgrade, the cluster learns of the
    /// open findings from the next report.
    pub async fn report_comparison(&self, report: &ComparisonReport) -> Result<(), GroupError> {
        let request = &source_report(self.source, report);
        let reported = ask(&self.members, |mut client| async move {
            match client.report_comparison(request.clone()).await {
                Err(status) if status.code() == tonic::Code::Unimplemented => Ok(Ok(())),
                reply => Ok(outcome(reply?.into_inner()).map(drop)),
            }
        });
        match reported.await {
            Err(error) if error.is_refusal("member-too-old") => Ok(()),
            reported => reported,
        }
    }

    /// Fetches the coordinator's record of the source's suspect-snapshot findings and recent restores.
    pub async fn comparison_context(&self) -> Result<ComparisonContext, GroupError> {
        let request = &GetSuspectsRequest { source: self.source.0.to_vec() };
        let json = ask(&self.members, |mut client| async move {
            let reply = match client.get_suspects(request.clone()).await {
                Err(status) if status.code() == tonic::Code::Unimplemented => return Ok(Ok(None)),
                reply => reply?.into_inner(),
            };
            Ok(match reply.result {
                Some(get_suspects_reply::Result::Context(json)) => Ok(Some(json)),
                Some(get_suspects_reply::Result::Failure(failure)) => Err(failure),
                None => Err(Failure::default()),
            })
        });
        let Some(json) = json.await? else { return Ok(ComparisonContext::default()) };
        serde_json::from_slice(&json).map_err(|_| GroupError::Senseless("suspect snapshots"))
    }

    /// Opens an upload at the coordinator, as part of `run` if given. The source's previous upload is fenced, so it can
    /// no longer commit.
    pub async fn open_upload(&mut self, run: Option<RunId>) -> Result<OpenedUpload, GroupError> {
        let upload = UploadId(random_array(self.entropy.as_ref())?);
        let (id, source) = (upload.0.to_vec(), self.source.0.to_vec());
        let run = run.map_or_default(|run| run.0.to_vec());
        let opened = self.change(|mut client, session| {
            let asked = OpenUploadRequest { session, upload: id.clone(), source: source.clone(), run: run.clone() };
            async move { Ok(outcome(client.open_upload(asked).await?.into_inner())) }
        });
        Ok(OpenedUpload { upload, epoch: opened.await?.epoch })
    }

    /// Commits a snapshot to the source's chain. Returns whether the snapshot is protected.
    pub async fn commit(
        &mut self,
        OpenedUpload { upload, epoch }: OpenedUpload,
        signed_head: &[u8],
        cut_age_ms: u64,
    ) -> Result<bool, GroupError> {
        let committed = self.change(|mut client, session| {
            let (upload, signed_head) = (upload.0.to_vec(), signed_head.to_vec());
            let asked = CommitSnapshotRequest { session, upload, epoch, signed_head, cut_age_ms };
            async move { Ok(outcome(client.commit_snapshot(asked).await?.into_inner())) }
        });
        Ok(committed.await?.is_protected)
    }

    /// Closes an upload.
    pub async fn close_upload(&mut self, OpenedUpload { upload, epoch }: OpenedUpload) -> Result<(), GroupError> {
        let source = self.source.0.to_vec();
        let closed = self.change(|mut client, session| {
            let asked = CloseUploadRequest { session, upload: upload.0.to_vec(), source: source.clone(), epoch };
            async move { Ok(outcome(client.close_upload(asked).await?.into_inner())) }
        });
        closed.await.map(drop)
    }

    /// Records an incident in the audit log, if the coordinator is reachable.
    pub async fn report(&self, incident: Incident) {
        incidents::report(&self.members, incident).await;
    }

    /// Sends a request that changes the coordinator's state. The request takes effect once, however often it is
    /// retried.
    async fn change<F>(
        &mut self,
        ask_for: impl Fn(AgentsClient<Channel>, Option<Session>) -> F + Send + Sync,
    ) -> Result<Done, GroupError>
    where
        F: Future<Output = AttemptResult<Done>> + Send,
    {
        let (id, sequence) = match self.session {
            Some((id, sequence)) => (id, sequence + 1),
            None => self.open_session().await?,
        };
        self.session = Some((id, sequence));
        let session = Session { id: id.to_vec(), sequence, acknowledged_below: sequence };
        let done = ask(&self.members, |client| ask_for(client, Some(session.clone()))).await;
        // If the request's outcome is unknown or the session has expired, discard the session. The next state-changing
        // request opens a new session.
        let is_refused = |error: &GroupError| {
            matches!(error, GroupError::Unanswered(Unanswered::Refused(_))) && !error.is_refusal("no-session")
        };
        if done.as_ref().is_err_and(|error| !is_refused(error)) {
            self.session = None;
        }
        done
    }

    /// Returns the session's id and its next sequence number.
    async fn open_session(&mut self) -> Result<([u8; 16], u64), GroupError> {
        let (id, last) = match self.resumed.take() {
            Some(resumed) => resumed,
            None => (random_array(self.entropy.as_ref())?, 0),
        };
        let opened = ask(&self.members, |mut client| async move {
            Ok(outcome(client.open_session(OpenSessionRequest { id: id.to_vec() }).await?.into_inner()))
        });
        opened.await.map(|_| (id, last + 1))
    }
}

async fn ask<T, F>(members: &Members, ask: impl Fn(AgentsClient<Channel>) -> F + Send + Sync) -> Result<T, GroupError>
where
    F: Future<Output = AttemptResult<T>> + Send,
    T: Send,
{
    Ok(members.ask(REQUEST_TIMEOUT, |channel| ask(AgentsClient::new(channel))).await?)
}

fn outcome(reply: ChangeReply) -> Result<Done, Failure> {
    match reply.result {
        Some(change_reply::Result::Done(done)) => Ok(done),
        Some(change_reply::Result::Failure(failure)) => Err(failure),
        None => Err(Failure::default()),
    }
}

fn fixed(bytes: &[u8], what: &'static str) -> Result<[u8; 16], GroupError> {
    bytes.try_into().map_err(|_| GroupError::Senseless(what))
}
