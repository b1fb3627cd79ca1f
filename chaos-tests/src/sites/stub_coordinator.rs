//! A stub coordinator for agents and depots. It runs the real state machine, and sometimes simulates being unavailable.
//!
//! It translates requests into commands as the members' services do, and checks two invariants: no snapshot is
//! committed before a depot has signed a receipt for the snapshot's packs, and no incident accuses a healthy depot.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use strongroom_agent::group::{Destination, GroupError, OpenedUpload};
use strongroom_agent::uploader::CoordinatorClient;
use strongroom_coordinator::id::{LogIndex, Position, Term};
use strongroom_coordinator::state::base::bytes::Signature;
use strongroom_coordinator::state::catalog::receipts::{ReceiptSigner, RegisterReceipt};
use strongroom_coordinator::state::catalog::snapshots::{CommitSnapshot, CommittingUpload, RegainSnapshot};
use strongroom_coordinator::state::catalog::uploads::CloseUpload;
use strongroom_coordinator::state::cluster::session::OpenSession;
use strongroom_coordinator::state::placement::{depots_for, holders_of, signers_of};
use strongroom_coordinator::state::schedule::open_upload::OpenUpload;
use strongroom_coordinator::state::{
    Actor, Answer, Command, Decision, Machine, MemoryBase, Outcome, Request, Rows, Sequence, Stamp, Unreadable, query,
};
use strongroom_core::digest::CipherSuite;
use strongroom_core::error::Code;
use strongroom_core::id::{ClientSession, DepotId, HeadHash, PackId, RunId, SourceId, UploadId};
use strongroom_core::incident::{Incident, IncidentKind, Suspect};
use strongroom_core::manifest::SignedHead;
use strongroom_core::upload::Opening;
use strongroom_depot::server::{Assignment, Group, Holder, Refusal, SignedReceipt, SourceInfo};
use strongroom_host::Unanswered;
use strongroom_platform::clock::{Clock as _, pause};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;

use super::depot::DepotHost;
use super::domain::Domain;
use super::event_log::EventLog;
use super::plan::Plan;
use super::simulator_error;
use crate::installation::{AGENT, DOMAIN, SOURCE, id, install};
use crate::invariants::InvariantViolation;
use crate::random::SeededRng;

const SESSION: ClientSession = ClientSession([7; 16]);
/// The agent's request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Responses lost per thousand while the stub is unreliable.
const LOST_PER_THOUSAND: u64 = 150;

/// The stub coordinator.
pub(super) struct StubCoordinator {
    domain: Arc<Domain>,
    depots: Vec<Arc<DepotHost>>,
    log: Arc<EventLog>,
    state: Mutex<State>,
}

struct State {
    machine: Machine,
    index: u64,
    rng: SeededRng,
    is_silent: bool,
    is_unreliable: bool,
    /// The depot for which the agent is given the wrong public key.
    wrong_key_depot: Option<DepotId>,
    incidents: BTreeMap<IncidentKind, u64>,
}

/// Why a command failed or has an unknown outcome.
#[derive(Clone, Copy)]
enum RequestError {
    Silent,
    Refused(&'static str),
}

impl StubCoordinator {
    pub(super) fn new(
        plan: &Plan,
        domain: &Arc<Domain>,
        depots: &[Arc<DepotHost>],
        log: &Arc<EventLog>,
    ) -> Result<Self, InvariantViolation> {
        let machine = Machine::open(Arc::new(MemoryBase::default())).map_err(|error| simulator_error(&error))?;
        let rng = SeededRng::new(plan.seed, "desk");
        let state = Mutex::new(State {
            machine,
            index: 0,
            rng,
            is_silent: false,
            is_unreliable: plan.has_silence,
            wrong_key_depot: None,
            incidents: BTreeMap::new(),
        });
        let coordinator = Self { domain: Arc::clone(domain), depots: depots.to_vec(), log: Arc::clone(log), state };
        let commands = coordinator
            .setup_commands(plan.copies)
            .ok_or_else(|| InvariantViolation::new("simulator", "no installation".into()))?;
        for command in commands {
            if let Outcome::Rejected(refusal) = coordinator.apply(command)? {
                return Err(simulator_error(&refusal));
            }
        }
        Ok(coordinator)
    }

    fn setup_commands(&self, copies: u8) -> Option<Vec<Command>> {
        let depots: Vec<_> = self.depots.iter().map(|host| (host.id, host.key().as_bytes())).collect();
        let signer = self.domain.signing.verifying_key().as_bytes();
        let mut commands = install(&depots, (signer, copies), 0)?;
        commands.insert(0, OpenSession { session: SESSION }.into());
        Some(commands)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the coordinator unavailable, or available again.
    pub(super) fn set_silent(&self, is_silent: bool) {
        self.state().is_silent = is_silent;
    }

    /// Gives the agent the wrong key for a depot, so that the agent treats the depot's receipts as forged.
    pub(super) fn use_wrong_key_for(&self, depot: DepotId) {
        self.state().wrong_key_depot = Some(depot);
    }

    pub(super) fn incidents(&self) -> BTreeMap<IncidentKind, u64> {
        self.state().incidents.clone()
    }

    fn record_incident(&self, incident: Incident) {
        let mut state = self.state();
        *state.incidents.entry(incident.kind).or_default() += 1;
        let accused = self.depots.iter().find(|host| Suspect::Depot(host.id) == incident.suspect);
        if accused.is_some_and(|host| host.has_first_disk() && state.wrong_key_depot != Some(host.id)) {
            self.log.record_violation(InvariantViolation::new("no honest depot is accused", format!("{incident:?}")));
        }
    }

    /// Ends all faults, so that every later response arrives.
    pub(super) fn heal(&self) {
        let mut state = self.state();
        (state.is_silent, state.is_unreliable, state.wrong_key_depot) = (false, false, None);
    }

    fn apply(&self, command: Command) -> Result<Outcome, InvariantViolation> {
        let mut state = self.state();
        state.index += 1;
        let is_open = matches!(command, Command::OpenSession(_));
        let accrued_ms = u64::try_from(self.log.elapsed().as_millis()).unwrap_or(u64::MAX);
        let request = Request {
            session: (!is_open).then_some((SESSION, Sequence(state.index))),
            acknowledged_below: Sequence(state.index),
            actor: Actor::System,
            decision: Decision::default(),
            stamp: Stamp { accrued_ms, wall: self.log.wall() },
            command,
        };
        let bytes = request.encode().map_err(|error| simulator_error(&error))?;
        let at = Position { index: LogIndex(state.index), term: Term(1) };
        let outcome = state.machine.apply(at, &bytes).map_err(|error| simulator_error(&error))?;
        self.log.note(request.command.action(), outcome.code().as_bytes());
        Ok(outcome)
    }

    /// Applies a command. If there is no response, the command may still have taken effect.
    fn change(&self, command: Command) -> Result<Answer, RequestError> {
        if self.state().is_silent {
            return Err(RequestError::Silent);
        }
        let outcome = self.apply(command).map_err(|broken| {
            self.log.record_violation(broken);
            RequestError::Silent
        })?;
        let mut state = self.state();
        if state.is_unreliable && state.rng.in_a_thousand(LOST_PER_THOUSAND) {
            return Err(RequestError::Silent);
        }
        match outcome {
            Outcome::Done(answer) => Ok(answer),
            Outcome::Rejected(refusal) => Err(RequestError::Refused(refusal.code())),
        }
    }

    /// Queries the state directly, even while the coordinator is unavailable.
    pub(super) fn look<T>(&self, look: impl FnOnce(&Rows) -> Result<T, Unreadable>) -> Option<T> {
        let found = look(self.state().machine.rows());
        found.map_err(|error| self.log.record_violation(simulator_error(&error))).ok()
    }

    fn ask<T>(&self, look: impl FnOnce(&Rows) -> Result<T, Unreadable>) -> Result<T, Refusal> {
        let is_silent = self.state().is_silent;
        let found = if is_silent { None } else { self.look(look) };
        found.ok_or_else(|| Refusal::new(Code::NoLeader, "nobody answers"))
    }

    /// The sequence number of the source's newest snapshot.
    pub(super) fn newest(&self) -> u64 {
        self.look(|rows| query::head(rows, &SOURCE)).flatten().map_or(0, |head| head.sequence)
    }

    /// Returns the head hash of the snapshot with this sequence number, and whether the snapshot is protected.
    pub(super) fn snapshot_at(&self, sequence: u64) -> Option<(HeadHash, bool)> {
        let found = self.look(|rows| query::snapshots(rows, SOURCE, sequence.checked_add(1), 1))?;
        let (_, row) = found.rows.into_iter().next().filter(|(_, row)| row.facts.sequence == sequence)?;
        Some((row.facts.head, row.protected_ms.is_some()))
    }

    /// The depots assigned to the source.
    pub(super) fn chosen(&self) -> Vec<DepotId> {
        let chosen = self.look(|rows| {
            let Some(row) = query::source(rows, &SOURCE)? else { return Ok(Vec::new()) };
            depots_for(rows, SOURCE, &row)
        });
        chosen.unwrap_or_default().into_iter().map(|(depot, _)| depot).collect()
    }

    fn refuse(failure: RequestError) -> Refusal {
        match failure {
            RequestError::Silent => Refusal::new(Code::NoLeader, "nobody answers"),
            RequestError::Refused(word) => Refusal::new(Code::GroupRefused, word),
        }
    }

    fn welcome(&self) -> SourceInfo {
        SourceInfo {
            policy: None,
            keys: None,
            quota_left: None,
            signer: self.domain.signing.verifying_key().clone(),
            domain: DOMAIN,
            run: None,
            former_signers: Vec::new(),
        }
    }
}

/// The agent's client of the stub coordinator.
pub(super) struct AgentClient {
    pub(super) coordinator: Arc<StubCoordinator>,
    pub(super) rng: SeededRng,
}

impl AgentClient {
    /// Sends a command. If there is no response, fails after the request timeout.
    async fn change(&mut self, command: Command) -> Result<Answer, GroupError> {
        pause(Duration::from_millis(self.rng.between(1, 200))).await;
        match self.coordinator.change(command) {
            Ok(answer) => Ok(answer),
            Err(RequestError::Silent) => {
                pause(REQUEST_TIMEOUT).await;
                Err(Unanswered::Silent { last: "nobody answers".into() }.into())
            }
            Err(RequestError::Refused(word)) => {
                Err(Unanswered::Refused(Failure { code: word.into(), ..Failure::default() }).into())
            }
        }
    }
}

#[async_trait]
impl CoordinatorClient for AgentClient {
    async fn depots(&self) -> Result<Vec<Destination>, GroupError> {
        let known = self.coordinator.ask(|_| Ok(())).map(|()| self.coordinator.chosen());
        let chosen = known.map_err(|refusal| Unanswered::Silent { last: refusal.what })?;
        let hosts = self.coordinator.depots.iter().filter(|host| chosen.contains(&host.id));
        let mut targets: Vec<Destination> = hosts.map(|host| host.destination()).collect();
        if let Some(wrong_key_depot) =
            targets.iter_mut().find(|it| Some(it.depot) == self.coordinator.state().wrong_key_depot)
        {
            wrong_key_depot.key = self.coordinator.domain.signing.verifying_key().clone();
        }
        Ok(targets)
    }

    async fn report(&mut self, incident: Incident) {
        self.coordinator.record_incident(incident);
    }

    async fn open_upload(&mut self, run: Option<RunId>) -> Result<OpenedUpload, GroupError> {
        let upload = UploadId(id(1, self.rng.below(u64::MAX)));
        match self.change(OpenUpload { upload, source: SOURCE, agent: AGENT, run }.into()).await? {
            Answer::Epoch(epoch) => Ok(OpenedUpload { upload, epoch }),
            _ => Err(GroupError::Senseless("an epoch")),
        }
    }

    async fn commit(&mut self, by: OpenedUpload, head: &[u8], cut_age_ms: u64) -> Result<bool, GroupError> {
        let signed = SignedHead::verify(head, self.coordinator.domain.signing.verifying_key());
        let signed = signed.map_err(|_| GroupError::Senseless("a head"))?;
        let needed: Vec<PackId> = signed.head().packs_added.iter().map(|pack| pack.pack).collect();
        let is_held = self.coordinator.look(|rows| {
            let lacks = |pack| Ok::<_, Unreadable>(query::copies(rows, pack)?.is_empty());
            needed.iter().map(|pack| lacks(*pack)).collect::<Result<Vec<bool>, _>>().map(|lacks| !lacks.contains(&true))
        });
        if is_held == Some(false) {
            let what =
                format!("snapshot {} is committed, and no depot has signed for its packs", signed.head().sequence);
            self.coordinator.log.record_violation(InvariantViolation::new("signed before committed", what));
        }
        let by = CommittingUpload { source: SOURCE, upload: by.upload, epoch: by.epoch };
        let command = CommitSnapshot::of_head(signed.head(), signed.manifest_bytes(), by, cut_age_ms);
        Ok(self.change(command.into()).await? == Answer::Protected(true))
    }

    async fn close_upload(&mut self, it: OpenedUpload) -> Result<(), GroupError> {
        self.change(CloseUpload { source: SOURCE, upload: it.upload, epoch: it.epoch }.into()).await.map(drop)
    }
}

/// A depot's client of the stub coordinator.
pub(super) struct DepotClient {
    pub(super) coordinator: Arc<StubCoordinator>,
    pub(super) depot: DepotId,
}

#[async_trait]
impl Group for DepotClient {
    async fn judge(&self, _: &PeerIdentity, opening: &Opening) -> Result<SourceInfo, Refusal> {
        let live = self.coordinator.ask(|rows| query::epoch(rows, &opening.source))?.unwrap_or_default();
        let is_live = (live.live, live.epoch) == (Some(opening.upload), opening.epoch);
        let fenced = || Refusal::new(Code::GroupRefused, "the upload is not the current upload of its source");
        is_live.then(|| self.coordinator.welcome()).ok_or_else(fenced)
    }

    async fn judge_reading(&self, _: &PeerIdentity, _: SourceId, _: bool) -> Result<SourceInfo, Refusal> {
        Ok(self.coordinator.welcome())
    }

    async fn charges(&self) -> Result<Vec<Assignment>, Refusal> {
        let (epoch, holders) = self.coordinator.ask(|rows| {
            let epoch = query::epoch(rows, &SOURCE)?.unwrap_or_default().epoch;
            Ok((epoch, holders_of(rows, SOURCE)?))
        })?;
        let chosen = self.coordinator.chosen();
        let is_elsewhere = !chosen.contains(&self.depot);
        let others = chosen.into_iter().chain(holders.into_iter().map(|(depot, _)| depot));
        let mut others: Vec<DepotId> = others.filter(|depot| *depot != self.depot).collect();
        others.sort_unstable();
        others.dedup();
        let holder = |depot: DepotId| Holder { depot, name: depot.to_string(), address: String::new() };
        Ok(vec![Assignment {
            source: SOURCE,
            welcome: self.coordinator.welcome(),
            newest: self.coordinator.newest(),
            epoch,
            holders: others.into_iter().map(holder).collect(),
            is_uncounted: false,
            unconfirmed: Vec::new(),
            unsigned: Vec::new(),
            is_elsewhere,
            urgency: 0,
            bytes_per_s_max: 0,
        }])
    }

    async fn is_committed(&self, _: SourceId, sequence: u64, head: HeadHash) -> Result<bool, Refusal> {
        self.coordinator.ask(|_| Ok(()))?;
        let is_it = self.coordinator.snapshot_at(sequence).map(|(committed, _)| committed == head);
        is_it.ok_or_else(|| Refusal::new(Code::GroupRefused, "the group has committed nothing at this place"))
    }

    async fn regain(&self, signed_head: &[u8]) -> Result<(), Refusal> {
        let signed = SignedHead::verify(signed_head, self.coordinator.domain.signing.verifying_key());
        let signed = signed.map_err(|error| Refusal::new(Code::Damaged, error.to_string()))?;
        let command = RegainSnapshot::of_head(signed.head(), signed.manifest_bytes(), 0);
        self.coordinator.change(command.into()).map(drop).map_err(StubCoordinator::refuse)
    }

    async fn signers_of(&self, pack: PackId) -> Result<Vec<DepotId>, Refusal> {
        self.coordinator.ask(|rows| signers_of(rows, pack))
    }

    async fn report(&self, incident: Incident) {
        self.coordinator.record_incident(incident);
    }

    async fn register(&self, receipt: SignedReceipt) -> Result<(), Refusal> {
        let host = self.coordinator.depots.iter().find(|host| host.id == self.depot);
        let signature = Signature::new(&receipt.signature).ok();
        let command = host.zip(signature).and_then(|(host, signature)| {
            let by = ReceiptSigner { depot: self.depot, profile: CipherSuite::Blake3, key: host.key() };
            RegisterReceipt::signed(by, receipt.source, receipt.epoch, &receipt.packs, signature)
        });
        let command = command.ok_or_else(|| Refusal::new(Code::GroupRefused, "bad-signature"))?;
        self.coordinator.change(command.into()).map(drop).map_err(StubCoordinator::refuse)
    }
}
