//! Simulates an agent and its depots, to check that snapshots reach the depots despite faults.
//!
//! The uploader, spool, servers and stores are the real code. Disks, network links and time are simulated. Data flow:
//!
//! ```text
//!   snapshots ──► agent: spool ─ uploader ══ links ══► depots: server ─ store ◄── replication ──► other depots
//!                             │                           │
//!                             └──► stub coordinator ◄─────┘
//! ```
//!
//! A simulation first injects faults. In the *healing phase* that follows, every snapshot must reach its depots before
//! a deadline. Everything runs on one thread and one async runtime, whose clock skips ahead to the next timer. A random
//! seed therefore always gives the same events.
//!
//! The stub coordinator runs the real state machine without Raft. It may respond, be unavailable, or apply a command
//! and lose the response. [`crate::world`] tests the coordinator cluster itself under faults, and [`regions`] runs
//! members, agents and depots together.

mod agent;
mod depot;
mod stub_coordinator;
mod event_log;
mod domain;
mod faults;
mod checks;
mod links;
mod plan;
pub mod regions;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::{Arc, Once};
use std::time::Duration;

use strongroom_core::incident::IncidentKind;
use strongroom_platform::clock::pause;
use strongroom_platform::disk::Unsynced;
use strongroom_platform::threads::OneThread;

use crate::installation::{AGENT, REGIONS};
use crate::invariants::InvariantViolation;
use agent::AgentHost;
use depot::DepotHost;
use domain::Domain;
use event_log::EventLog;
use faults::Nemesis;
use links::Links;
pub use plan::{PersistentFault, Plan};
use stub_coordinator::StubCoordinator;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::PersistentFault as Ordeal;

/// Interval between checks for whether every snapshot has reached its depots.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The result of a simulation run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// A digest of all recorded events, in order.
    pub trace: [u8; 32],
    /// The number of snapshots that the agent spooled. All of them are protected at the end of the run.
    pub snapshots: u64,
    /// The number of snapshots taken but not yet committed when fault injection ended.
    pub waited: u64,
    /// The peak number of upload connections to one depot.
    pub lanes_max: usize,
    /// The incidents reported to the coordinator, counted by kind.
    pub incidents: BTreeMap<IncidentKind, u64>,
    /// The elapsed virtual time.
    pub elapsed: Duration,
    /// The injected faults, counted by kind.
    pub faults: BTreeMap<&'static str, u64>,
}

/// All components of a simulation run.
struct Site {
    plan: Plan,
    log: Arc<EventLog>,
    domain: Arc<Domain>,
    coordinator: Arc<StubCoordinator>,
    links: Arc<Links>,
    agent: AgentHost,
    depots: Vec<Arc<DepotHost>>,
}

/// Runs a plan to its end, and returns its report or the first invariant violation.
pub fn run(plan: Plan) -> Result<Report, InvariantViolation> {
    on_virtual_time(async { Site::set_up(plan)?.run_to_end().await })
}

/// Runs a simulation on this thread. A panic in any spawned task fails the simulation.
fn on_virtual_time<T>(
    simulation: impl Future<Output = Result<T, InvariantViolation>>,
) -> Result<T, InvariantViolation> {
    count_panics();
    PANICS.set(0);
    let _one = OneThread::here();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.map_err(|error| simulator_error(&error))?;
    let report = runtime.block_on(simulation);
    match PANICS.get() {
        0 => report,
        panics => Err(InvariantViolation::new("panic", format!("{panics} tasks panicked"))),
    }
}

thread_local! {
    /// The number of panics on this thread. The runtime catches task panics, so a panic hook counts them.
    static PANICS: Cell<u32> = const { Cell::new(0) };
}

fn count_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANICS.set(PANICS.get() + 1);
            before(panic);
        }));
    });
}

impl Drop for Site {
    /// Stops the simulated processes. They form reference cycles with their hosts, and would otherwise never be freed.
    fn drop(&mut self) {
        self.agent.stop(Unsynced::Lost);
        self.depots.iter().for_each(|depot| depot.stop(Unsynced::Lost));
    }
}

impl Site {
    fn set_up(plan: Plan) -> Result<Self, InvariantViolation> {
        let log = Arc::new(EventLog::new(plan.seed));
        let domain = Arc::new(Domain::new(plan.seed).map_err(|error| simulator_error(error.as_ref()))?);
        let depots: Vec<Arc<DepotHost>> =
            (1..=plan.depots).map(|number| DepotHost::new(number, &log).map(Arc::new)).collect::<Result<_, _>>()?;
        let coordinator = Arc::new(StubCoordinator::new(&plan, &domain, &depots, &log)?);
        let own = links::peer(REGIONS[0], "agent", AGENT.0).map_err(|error| simulator_error(&error))?;
        let links = Arc::new(Links::new(own, plan.piece_takes, depots.clone()));
        let agent = AgentHost::new(&plan, &domain, &coordinator, &links, &log);
        Ok(Self { plan, log, domain, coordinator, links, agent, depots })
    }

    async fn run_to_end(self) -> Result<Report, InvariantViolation> {
        for depot in &self.depots {
            depot.start(&self.coordinator, &self.depots, None)?;
        }
        self.agent.start(None);
        let mut nemesis = Nemesis::new(&self.plan);
        nemesis.begin(&self);
        while self.log.elapsed() < self.plan.length {
            pause(nemesis.gap()).await;
            nemesis.inject(&self).await?;
            self.require_delivered()?;
            self.log.check_violation()?;
        }
        let waited = (self.agent.taken().len() as u64).saturating_sub(self.coordinator.newest());
        nemesis.heal(&self).await?;
        let deadline = self.log.elapsed() + self.plan.healing;
        while let Err(missing) = self.check_recovered() {
            self.log.check_violation()?;
            if self.log.elapsed() > deadline {
                return Err(InvariantViolation::new(
                    "liveness",
                    format!("not everything came to its place: {missing}"),
                ));
            }
            pause(CHECK_INTERVAL).await;
        }
        self.check_final()?;
        self.log.check_violation()?;
        let (trace, elapsed) = (self.log.trace(), self.log.elapsed());
        let (lanes_max, incidents) = (self.links.lanes_max(), self.coordinator.incidents());
        Ok(Report {
            trace,
            waited,
            lanes_max,
            incidents,
            snapshots: self.coordinator.newest(),
            elapsed,
            faults: nemesis.injected(),
        })
    }
}

/// Reports a failure of the simulator itself.
fn simulator_error(error: &(dyn std::error::Error + 'static)) -> InvariantViolation {
    InvariantViolation::new("simulator", error.to_string())
}
