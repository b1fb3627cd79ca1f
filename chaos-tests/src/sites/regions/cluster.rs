//! Three coordinator members, each with its log, state, failure detector, and services for agents and depots.
//!
//! After a request is sent, the simulation runs the members until none has work left. If there is no response by then,
//! the caller gives up, although the request may still be committed later.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use strongroom_coordinator::id::{GroupIdentity, MemberId};
use strongroom_coordinator::member::{Event, Incoming, Member, MemberConfig, MemberOrigin, SnapshotJob};
use strongroom_coordinator::raft::Role;
use strongroom_coordinator::server::Engine;
use strongroom_coordinator::server::agents::{AgentLinks, AgentService};
use strongroom_coordinator::server::api::Backups;
use strongroom_coordinator::server::depots::DepotService;
use strongroom_coordinator::server::engine::{self, Stepped};
use strongroom_coordinator::server::liveness::HostLiveness;
use strongroom_host::Unanswered;
use strongroom_platform::clock::pause;
use strongroom_platform::disk::{Disk, SimDisk, Unsynced};
use strongroom_platform::rng::SimEntropy;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::{Class, Failure};
use strongroom_proto::peers::v1::Envelope;

use super::lock;
use super::network::{Network, Region};
use crate::invariants::InvariantViolation;
use crate::random::SeededRng;
use crate::sites::event_log::EventLog;
use crate::sites::simulator_error;

/// The interval between Raft ticks. It is longer than in production, so that simulating minutes is cheap. An election
/// takes 5 to 10 seconds.
const TICK: Duration = Duration::from_millis(500);
const CONFIG: MemberConfig =
    MemberConfig { segment_bytes: 256 << 10, flush_ticks_max: 200, count_ticks: 200, ..MemberConfig::LAN };

/// A member's Raft engine and its gRPC services for agents and depots.
pub(super) struct Services {
    pub(super) engine: Engine,
    pub(super) agents: AgentService,
    pub(super) depots: DepotService,
}

pub(super) struct Cluster {
    network: Arc<Network>,
    log: Arc<EventLog>,
    state: Mutex<State>,
}

struct State {
    rng: SeededRng,
    loss: u64,
    group: Option<GroupIdentity>,
    disks: BTreeMap<Region, SimDisk>,
    running: BTreeMap<Region, Process>,
}

struct Process {
    disk: Arc<dyn Disk>,
    stepped: Stepped,
    sent: Arc<Sent>,
    services: Arc<Services>,
}

/// The Raft messages that a member has sent. A message that carries a Raft snapshot is paired with the path of the
/// snapshot file.
#[derive(Default)]
struct Sent(Mutex<Vec<(Envelope, Option<String>)>>);

impl engine::Network for Sent {
    fn send(&self, envelope: Envelope) {
        lock(&self.0).push((envelope, None));
    }

    fn send_snapshot(&self, job: SnapshotJob) {
        lock(&self.0).push((job.envelope.clone(), Some(job.path.clone())));
    }
}

impl Process {
    fn take(&self, event: Event) {
        self.services.engine.event(event).ok();
    }

    /// Receives and stages a Raft snapshot.
    fn stage(&self, envelope: Envelope, bytes: &[u8], number: u64) -> Option<()> {
        let mut incoming =
            Incoming::begin(&self.disk, self.stepped.member().folder().take()?, envelope, number).ok()?;
        incoming.take(bytes).ok()?;
        self.take(Event::Staged(Box::new(incoming.stage().ok()?)));
        Some(())
    }
}

/// Builds a request with the peer's identity attached, as the listener does.
pub(super) fn request<T>(from: &PeerIdentity, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.extensions_mut().insert(from.clone());
    request
}

/// Calls a gRPC method of the cluster. Returns the value in the reply's `$variant`, or the failure that the reply
/// reports.
macro_rules! rpc {
    ($caller:expr, $method:path, $service:ident, $message:expr, $reply:ident::$variant:ident) => {
        $caller.cluster.call($caller.region, async |services| {
            let request = $crate::sites::regions::cluster::request(&$caller.identity, $message);
            match $method(&services.$service, request).await.ok()?.into_inner().result? {
                $reply::Result::$variant(value) => Some(Ok(value)),
                $reply::Result::Failure(failure) => Some(Err(failure)),
            }
        })
    };
}
pub(super) use rpc;

impl Cluster {
    pub(super) fn new(seed: u64, network: &Arc<Network>, log: &Arc<EventLog>) -> Self {
        let mut rng = SeededRng::new(seed, "cluster");
        let disks = Region::OF_MEMBERS.map(|region| (region, SimDisk::from_seed(rng.below(u64::MAX)))).into();
        let state = State { rng, loss: 0, group: None, disks, running: BTreeMap::new() };
        Self { network: Arc::clone(network), log: Arc::clone(log), state: Mutex::new(state) }
    }

    pub(super) fn set_loss(&self, per_thousand: u64) {
        lock(&self.state).loss = per_thousand;
    }

    /// Starts a region's member, unless the region has no member or the member is already running. The first member
    /// bootstraps the cluster.
    pub(super) fn start(&self, region: Region) -> Result<(), InvariantViolation> {
        let mut state = lock(&self.state);
        let Some(disk) = state.disks.get(&region).filter(|_| !state.running.contains_key(&region)) else {
            return Ok(());
        };
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let entropy = SimEntropy::from_seed(state.rng.below(u64::MAX));
        if !Member::exists(disk.as_ref()).map_err(|error| simulator_error(&error))? {
            let founding = state.group.map_or(MemberOrigin::Group, MemberOrigin::Joining);
            Member::create(&disk, founding, &CONFIG, &entropy).map_err(|error| simulator_error(&error))?;
        }
        let member = Member::open(&disk, CONFIG, &entropy);
        let member =
            member.map_err(|error| InvariantViolation::new("members start", format!("{region:?}: {error}")))?;
        state.group.get_or_insert(member.identity().group());
        let (sent, clock) = (Arc::new(Sent::default()), self.network.clock(region));
        let (engine, stepped) = Stepped::new(member, Arc::clone(&sent) as _, Arc::clone(&clock), TICK);
        let links = Arc::new(AgentLinks::default());
        let liveness = HostLiveness::start(Arc::clone(&clock), engine.watch(), Arc::clone(&links));
        let agents = AgentService::new(engine.clone(), links, Arc::clone(&clock)).with_liveness(Arc::clone(&liveness));
        let depots = DepotService::new(engine.clone(), Backups::new(Arc::clone(&clock)), clock).with_liveness(liveness);
        let services = Arc::new(Services { engine, agents, depots });
        state.running.insert(region, Process { disk, stepped, sent, services });
        Ok(())
    }

    pub(super) fn stop(&self, region: Region, unsynced: Unsynced) {
        let mut state = lock(&self.state);
        if let Some((process, disk)) = state.running.remove(&region).zip(state.disks.get(&region)) {
            drop(process);
            disk.crash_with(unsynced);
        }
    }

    pub(super) fn member_id(&self, region: Region) -> Option<MemberId> {
        Some(lock(&self.state).running.get(&region)?.stepped.member().identity().member)
    }

    /// Inspects the running member with the highest applied index, regardless of partitions.
    pub(super) fn inspect<T>(&self, look: impl FnOnce(&Member) -> T) -> Option<T> {
        let state = lock(&self.state);
        let members = state.running.values().map(|process| process.stepped.member());
        members.max_by_key(|it| (it.machine().position().index, it.standing().role == Role::Leader)).map(look)
    }

    pub(super) async fn keep_ticking(&self) {
        loop {
            pause(TICK).await;
            for process in lock(&self.state).running.values() {
                process.services.engine.wake().ok();
            }
            self.settle();
        }
    }

    /// Runs the members and delivers their messages until nothing is left. Returns whether anything happened.
    fn settle(&self) -> bool {
        let State { rng, loss, running, .. } = &mut *lock(&self.state);
        let mut has_worked = false;
        loop {
            let (mut messages, mut is_idle) = (Vec::new(), true);
            for (region, process) in running.iter_mut() {
                match process.stepped.step() {
                    Ok(has_stepped) => is_idle &= !has_stepped,
                    Err(error) => self
                        .log
                        .record_violation(InvariantViolation::new("members run", format!("{region:?}: {error:?}"))),
                }
                messages.extend(lock(&process.sent.0).drain(..).map(|envelope| (*region, envelope)));
            }
            if is_idle {
                return has_worked;
            }
            has_worked = true;
            for (from, (envelope, copy)) in messages {
                let to = running.iter().find(|(_, it)| it.stepped.member().identity().member.number() == envelope.to);
                let to = to.filter(|(to, _)| self.network.connects(from, **to) && !rng.in_a_thousand(*loss));
                let (receiver, id) = (to.map(|(_, process)| process), MemberId::from_number(envelope.to));
                if let Some(((path, sender), to)) = copy.zip(running.get(&from)).zip(id) {
                    let sent = receiver.zip(sender.disk.read(&path, u64::MAX).ok());
                    let staged = sent.and_then(|(it, bytes)| it.stage(envelope, &bytes, rng.below(u64::MAX)));
                    sender.take(Event::SnapshotSent { to, is_done: staged.is_some() });
                } else if let Some(receiver) = receiver {
                    receiver.take(Event::Envelope(envelope));
                }
            }
        }
    }

    fn drive<T>(&self, request: impl Future<Output = T>) -> Option<T> {
        let mut request = pin!(tokio::task::unconstrained(request));
        loop {
            if let Poll::Ready(answer) = request.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                return Some(answer);
            }
            if !self.settle() {
                return None;
            }
        }
    }

    /// Sends a request to each reachable member that believes it is the leader, until one accepts or rejects it.
    #[expect(clippy::needless_pass_by_value, reason = "callers pass closures that they write in place")]
    pub(super) fn call<T>(
        &self,
        from: Region,
        ask: impl AsyncFn(&Services) -> Option<Result<T, Failure>>,
    ) -> Result<T, Unanswered> {
        let leaders: Vec<Arc<Services>> = {
            let state = lock(&self.state);
            let reached = state.running.iter().filter(|(region, _)| self.network.connects(from, **region));
            let services = reached.map(|(_, process)| &process.services);
            services.filter(|it| it.engine.standing().role == Role::Leader).cloned().collect()
        };
        for services in leaders {
            match self.drive(ask(&services)).flatten() {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(failure)) if failure.class() == Class::Rejected => return Err(Unanswered::Refused(failure)),
                _ => {}
            }
        }
        Err(Unanswered::Silent { last: "no leader answers".to_owned() })
    }
}
