//! A simulated agent that takes snapshots as long as it believes that it owns the source, even after being fenced.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use strongroom_agent::group::{Destination, GroupError, OpenedUpload, Route};
use strongroom_agent::spool::{ActiveRun, SourceSpool, Spool, discard, set_delivered};
use strongroom_agent::uploader::{CoordinatorClient, UploadStatus, Uploader};
use strongroom_backup::capture::repository::Repository as _;
use strongroom_coordinator::member::Answer;
use strongroom_coordinator::state::schedule::runs::commands::{FinishRun, StartRun};
use strongroom_coordinator::state::schedule::runs::{RunCause, RunOutcome, RunPlan, ScheduleSeen};
use strongroom_coordinator::state::{Actor, Command, Decision, Outcome, Request, Sequence, Stamp, query};
use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{AgentId, HeadHash, RunId, UploadId};
use strongroom_core::incident::{Incident, Suspect};
use strongroom_core::seal::{Keyring, SigningKey};
use strongroom_host::Unanswered;
use strongroom_platform::clock::{Clock, pause};
use strongroom_platform::disk::{Disk, SimDisk, Unsynced};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::agents::v1::agents_server::Agents;
use strongroom_proto::agents::v1::{
    CloseUploadRequest, CommitSnapshotRequest, Done, GetDepotsRequest, OpenSessionRequest, OpenUploadRequest, Session,
    change_reply, get_depots_reply,
};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::checks::Checker;
use super::cluster::{Cluster, rpc};
use super::network::Region;
use super::{Installation, lock};
use crate::installation::{SOURCE, id};
use crate::invariants::InvariantViolation;
use crate::random::SeededRng;
use crate::sites::agent::LIMITS;
use crate::sites::depot::DepotHost;
use crate::sites::domain::{Author, Domain, Failure};
use crate::sites::links::Links;
use crate::sites::simulator_error;

/// Maximum number of attempts per request.
const ATTEMPTS: u32 = 20;

pub(super) struct Agent {
    pub(super) region: Region,
    pub(super) id: AgentId,
    pub(super) links: Arc<Links>,
    disk: SimDisk,
    state: Mutex<State>,
}

struct State {
    rng: SeededRng,
    ownership: Option<Ownership>,
    tasks: Option<JoinSet<()>>,
}

/// A period during which an agent owns the source.
#[derive(Clone, Copy)]
pub(super) struct Ownership {
    /// How many times the source had moved between agents when this agent's ownership began.
    pub(super) moves: u8,
    /// The sequence number and head hash of the source's newest snapshot when this agent's ownership began.
    pub(super) base: Option<(u64, HeadHash)>,
}

/// Returns the key that signs manifest heads after the source has moved between agents `moves` times.
pub(super) fn signing_key(moves: u8) -> Result<SigningKey, InvariantViolation> {
    SigningKey::from_seed(CipherSuite::Blake3, &[7 + moves; 32]).map_err(|error| simulator_error(&error))
}

fn keyring(domain: &Domain, moves: u8) -> Result<Vec<u8>, InvariantViolation> {
    let mut keyring = Keyring::from_json(&domain.keyring).map_err(|error| simulator_error(&error))?;
    for number in 1..=moves {
        keyring.add_signer(SOURCE, signing_key(number)?.verifying_key()).map_err(|error| simulator_error(&error))?;
    }
    keyring.to_json().map_err(|error| simulator_error(&error))
}

impl Agent {
    pub(super) fn new(seed: u64, region: Region, depots: &[Arc<DepotHost>]) -> Result<Self, InvariantViolation> {
        let (id, mut rng) = (AgentId(id(3, region as u64)), SeededRng::new(seed, region.name()));
        let piece_takes = Duration::from_millis(rng.between(1, 400));
        let links = Arc::new(Links::new(region.identity("agent", id.0)?, piece_takes, depots.to_vec()));
        let ownership = (region == Region::Berlin).then_some(Ownership { moves: 0, base: None });
        let disk = SimDisk::from_seed(rng.below(u64::MAX));
        Ok(Self { region, id, links, disk, state: Mutex::new(State { rng, ownership, tasks: None }) })
    }

    pub(super) fn is_up(&self) -> bool {
        lock(&self.state).tasks.is_some()
    }

    pub(super) fn stop(&self, unsynced: Unsynced) {
        lock(&self.state).tasks = None;
        self.disk.crash_with(unsynced);
    }

    /// Empties the agent's spool and gives the agent a new signing key, as happens when a real agent takes over a
    /// source.
    pub(super) fn adopt(&self, ownership: Ownership, installation: &Installation) -> Result<(), InvariantViolation> {
        self.stop(Unsynced::Kept);
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let sequence = ownership.base.map_or(0, |(sequence, _)| sequence);
        discard(&disk, SOURCE)
            .and_then(|()| set_delivered(&disk, SOURCE, sequence))
            .map_err(|error| simulator_error(&error))?;
        lock(&self.state).ownership = Some(ownership);
        self.start(installation)
    }

    pub(super) fn start(&self, installation: &Installation) -> Result<(), InvariantViolation> {
        let Installation { plan, domain, network, cluster, checker, depots, .. } = installation;
        let State { rng, ownership, tasks } = &mut *lock(&self.state);
        let Some((tasks, ownership)) = tasks.is_none().then(|| tasks.insert(JoinSet::new())).zip(*ownership) else {
            return Ok(());
        };
        let spool = Spool::open(Arc::new(self.disk.clone()), LIMITS).and_then(|spool| spool.of(SOURCE));
        let spool = spool.map_err(|error| InvariantViolation::new("agents start", error.to_string()))?;
        let identity = self.region.identity("agent", self.id.0)?;
        let mut client = || Client {
            region: self.region,
            identity: identity.clone(),
            cluster: Arc::clone(cluster),
            checker: Arc::clone(checker),
            depots: depots.iter().map(|host| host.destination()).collect(),
            rng: SeededRng::new(rng.below(u64::MAX), "client"),
            session: None,
        };
        let clock = network.clock(self.region);
        let reach = (Arc::clone(&self.links) as _, Arc::clone(&clock));
        let uploader = Uploader::new(spool.clone(), keyring(domain, ownership.moves)?, client(), reach);
        tasks.spawn(note_stored(uploader.standing(), Arc::clone(checker)));
        tasks.spawn(uploader.keep());
        let (signing, base) = (signing_key(ownership.moves)?, ownership.base.map(|(_, head)| head));
        let (domain, has_retention) = (Arc::clone(domain), plan.has_retention);
        let backups = Backups { client: client(), spool, domain, clock, signing, base, has_retention };
        tasks.spawn(backups.keep_taking(plan.snapshot_gap_s));
        Ok(())
    }
}

/// Watches the upload status, and tells the checker about each snapshot for which the `backup` command would report
/// success.
async fn note_stored(mut standing: watch::Receiver<UploadStatus>, checker: Arc<Checker>) {
    let mut known = standing.borrow().kept;
    while let Ok(kept) = standing.wait_for(|it| it.kept > known).await.map(|it| it.kept) {
        checker.stored(kept);
        known = kept;
    }
}

struct Backups {
    client: Client,
    spool: SourceSpool,
    domain: Arc<Domain>,
    clock: Arc<dyn Clock>,
    signing: SigningKey,
    base: Option<HeadHash>,
    has_retention: bool,
}

impl Backups {
    async fn keep_taking(mut self, gap_s: u64) {
        loop {
            pause(Duration::from_millis(self.client.rng.between(1, gap_s * 1_000))).await;
            let route = self.client.route(self.spool.delivered()).await;
            if route.as_ref().is_err_and(|error| error.is_refusal("not-yours")) && self.spool.manifests().len() > 2 {
                self.client.checker.count("fenced agent with unsent snapshots");
                continue;
            }
            if route.is_ok_and(|route| route.lacks_base()) && !self.spool.has_full_snapshot() {
                self.spool.set_needs_full_snapshot(true);
                self.client.checker.count("full snapshot for a substitute");
            }
            let run = self.has_retention.then(|| self.start_run()).flatten();
            self.spool.set_run(Some(ActiveRun { run: None }));
            let taken =
                self.take().await.map_err(|error| self.client.checker.fail("snapshots are taken", error.to_string()));
            self.spool.set_run(None);
            if let Some((run, sequence)) = run.zip(taken.ok()) {
                self.finish_run(run, sequence).await;
            }
        }
    }

    /// Registers a backup run with the coordinator as the scheduler would, and sometimes requests a full snapshot.
    /// Returns `None` if no leader is reachable; the snapshot is then taken without a registered run.
    fn start_run(&mut self) -> Option<RunId> {
        if self.client.rng.in_a_thousand(400) {
            self.spool.set_needs_full_snapshot(true);
        }
        let run = RunId(id(5, self.client.rng.below(u64::MAX)));
        let seen = self
            .client
            .cluster
            .inspect(|it| query::schedule(it.machine().rows(), &SOURCE).ok())??
            .unwrap_or_default()
            .seen;
        if let Some(run) = seen.running {
            self.client.submit(FinishRun { run, outcome: RunOutcome::Abandoned }.into())?;
        }
        let plan = RunPlan { source: SOURCE, period: 0, attempt: 1, cause: RunCause::Forced };
        self.client.submit(StartRun { run, plan, seen: ScheduleSeen { running: None, ..seen } }.into()).map(|()| run)
    }

    /// Finishes a run once its snapshot is committed.
    async fn finish_run(&mut self, run: RunId, sequence: u64) -> Option<()> {
        let snapshot = self.spool.snapshot_at(SOURCE, sequence).ok()??;
        for _ in 0..ATTEMPTS {
            pause(Duration::from_secs(2)).await;
            if self.client.submit(FinishRun { run, outcome: RunOutcome::Succeeded { snapshot } }.into()).is_some() {
                break;
            }
        }
        Some(())
    }

    /// Takes a snapshot and returns its sequence number.
    async fn take(&mut self) -> Result<u64, Failure> {
        let mut packs = Vec::new();
        for _ in 0..self.client.rng.between(0, 2) {
            packs.extend(self.domain.put_packs(&self.spool, &mut self.client.rng)?);
            // Make some captures take longer than the trash period. Their first packs are then in the depots for all
            // that time, before any manifest refers to them.
            let is_slow = self.has_retention && self.client.rng.in_a_thousand(100);
            pause(Duration::from_millis(self.client.rng.between(1, if is_slow { 150_000 } else { 3_000 }))).await;
        }
        let author = Author { signing: &self.signing, base: self.base };
        self.domain.put_manifest(&self.spool, packs, author, self.clock.as_ref()).map(|(sequence, _)| sequence)
    }
}

/// An agent's client of the cluster.
struct Client {
    region: Region,
    identity: PeerIdentity,
    cluster: Arc<Cluster>,
    checker: Arc<Checker>,
    depots: Vec<Destination>,
    rng: SeededRng,
    session: Option<Session>,
}

async fn retried<T>(ask: impl Fn() -> Result<T, Unanswered>) -> Result<T, GroupError> {
    for _ in 1..ATTEMPTS {
        match ask() {
            Err(Unanswered::Silent { .. }) => {}
            decided => return Ok(decided?),
        }
        pause(Duration::from_secs(1)).await;
    }
    Ok(ask()?)
}

impl Client {
    /// Proposes a command as the system actor. Returns `None` unless it is known to have taken effect.
    fn submit(&self, command: Command) -> Option<()> {
        let (actor, decision, stamp) = (Actor::System, Decision::default(), Stamp::default());
        let request = Request { session: None, acknowledged_below: Sequence(0), actor, decision, stamp, command };
        let answer = self.cluster.call(self.region, async |it| it.engine.submit(request.clone()).await.ok().map(Ok));
        matches!(answer.ok()?, Answer::Applied { outcome: Outcome::Done(_), .. }).then_some(())
    }

    async fn locate(&self, base: u64) -> Result<Route, GroupError> {
        let asked = GetDepotsRequest { source: SOURCE.0.to_vec(), base };
        let listed =
            retried(|| rpc!(self, Agents::get_depots, agents, asked.clone(), get_depots_reply::Depots)).await?;
        let mut route = Route::decode(listed)?;
        let simulated = |it: &Destination| {
            let known = self.depots.iter().find(|known| known.depot == it.depot)?;
            Some(Destination { location: it.location.clone(), ..known.clone() })
        };
        route.depots = route.depots.iter().filter_map(simulated).collect();
        Ok(route)
    }

    /// Sends a state-changing request in the agent's client session. After a failure, the next request opens a new
    /// session.
    async fn change(
        &mut self,
        ask: impl Fn(&Self, Option<Session>) -> Result<Done, Unanswered> + Send + Sync,
    ) -> Result<Done, GroupError> {
        let last = if let Some(last) = self.session.take() {
            last
        } else {
            let open = OpenSessionRequest { id: id(4, self.rng.below(u64::MAX)).to_vec() };
            retried(|| rpc!(self, Agents::open_session, agents, open.clone(), change_reply::Done)).await?;
            Session { id: open.id, ..Session::default() }
        };
        let session = Session { sequence: last.sequence + 1, acknowledged_below: last.sequence + 1, ..last };
        let done = retried(|| ask(self, Some(session.clone()))).await?;
        self.session = Some(session);
        Ok(done)
    }
}

#[async_trait]
impl CoordinatorClient for Client {
    async fn depots(&self) -> Result<Vec<Destination>, GroupError> {
        Ok(self.locate(0).await?.depots)
    }

    async fn route(&mut self, base: u64) -> Result<Route, GroupError> {
        self.locate(base).await
    }

    async fn open_upload(&mut self, _: Option<RunId>) -> Result<OpenedUpload, GroupError> {
        let upload = UploadId(id(1, self.rng.below(u64::MAX)));
        let opened = self.change(|client, session| {
            let (upload, source) = (upload.0.to_vec(), SOURCE.0.to_vec());
            let asked = OpenUploadRequest { session, upload, source, run: Vec::new() };
            rpc!(client, Agents::open_upload, agents, asked.clone(), change_reply::Done)
        });
        Ok(OpenedUpload { upload, epoch: opened.await?.epoch })
    }

    async fn commit(&mut self, by: OpenedUpload, head: &[u8], cut_age_ms: u64) -> Result<bool, GroupError> {
        let committed = self.change(|client, session| {
            let (upload, signed_head) = (by.upload.0.to_vec(), head.to_vec());
            let asked = CommitSnapshotRequest { session, upload, epoch: by.epoch, signed_head, cut_age_ms };
            rpc!(client, Agents::commit_snapshot, agents, asked.clone(), change_reply::Done)
        });
        let is_protected = committed.await?.is_protected;
        self.checker.committed(head);
        Ok(is_protected)
    }

    async fn close_upload(&mut self, it: OpenedUpload) -> Result<(), GroupError> {
        let closed = self.change(|client, session| {
            let (upload, source) = (it.upload.0.to_vec(), SOURCE.0.to_vec());
            let asked = CloseUploadRequest { session, upload, source, epoch: it.epoch };
            rpc!(client, Agents::close_upload, agents, asked.clone(), change_reply::Done)
        });
        closed.await.map(drop)
    }

    async fn report(&mut self, incident: Incident) {
        if let Suspect::Depot(depot) = incident.suspect {
            self.checker.accuse(depot, &incident);
        }
    }
}
