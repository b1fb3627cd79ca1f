//! Agents and depots on virtual time: their own couriers, spools, servers and stores, on simulated disks and links.
//!
//! ```text
//!   snapshots ──► agent: spool ─ courier ══ links ══► depots: server ─ store ◄── copies ──► each other
//!                             │                          │
//!                             └──────► desk: the group's state machine ◄──┘
//! ```
//!
//! Owns the course of a run: a phase in which faults are drawn, and one in which nothing fails any more and everything has to
//! come to its place within a deadline. All of it lives on one thread and one runtime, whose clock leaps from one wait to the
//! next, so that a seed always gives the same run. The group itself is its state machine alone, which answers, is silent, or
//! does what it is asked for without a word; what becomes of the group under faults is the business of [`crate::world`].
//! [`regions`] runs all of them together.

mod agent;
mod depot;
mod desk;
mod diary;
mod domain;
mod faults;
mod judge;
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
use crate::invariants::Broken;
use agent::AgentHost;
use depot::DepotHost;
use desk::Desk;
use diary::Diary;
use domain::Domain;
use faults::Nemesis;
use links::Links;
pub use plan::{Ordeal, Plan};

/// How often it is looked whether everything has come to its place.
const LOOK_EVERY: Duration = Duration::from_secs(10);

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// A digest over everything that was noted, in its order.
    pub trace: [u8; 32],
    /// Snapshots that the agent had in its spool, all of which are protected now.
    pub snapshots: u64,
    /// Snapshots that were taken and not committed when the healing began.
    pub waited: u64,
    /// The most lanes that were open to one depot at once.
    pub lanes_max: usize,
    /// What was reported to the group, and how often.
    pub incidents: BTreeMap<IncidentKind, u64>,
    /// Virtual time that passed.
    pub elapsed: Duration,
    /// What went wrong on purpose, and how often.
    pub faults: BTreeMap<&'static str, u64>,
}

/// Everybody.
struct Site {
    plan: Plan,
    diary: Arc<Diary>,
    domain: Arc<Domain>,
    desk: Arc<Desk>,
    links: Arc<Links>,
    agent: AgentHost,
    depots: Vec<Arc<DepotHost>>,
}

/// Runs a plan to its end, and says what broke, if anything did.
pub fn run(plan: Plan) -> Result<Report, Broken> {
    on_virtual_time(async { Site::set_up(plan)?.live().await })
}

/// Runs a simulation on this thread. A panic in one of its tasks fails it.
fn on_virtual_time<T>(simulation: impl Future<Output = Result<T, Broken>>) -> Result<T, Broken> {
    count_panics();
    PANICS.set(0);
    let _one = OneThread::here();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.map_err(|error| unfit(&error))?;
    let report = runtime.block_on(simulation);
    match PANICS.get() {
        0 => report,
        panics => Err(Broken::new("panic", format!("{panics} tasks panicked"))),
    }
}

thread_local! {
    /// Panics on this thread. The runtime keeps those of its tasks to itself.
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
    /// Processes hold those whom they ask, who know them in turn.
    fn drop(&mut self) {
        self.agent.stop(Unsynced::Lost);
        self.depots.iter().for_each(|depot| depot.stop(Unsynced::Lost));
    }
}

impl Site {
    fn set_up(plan: Plan) -> Result<Self, Broken> {
        let diary = Arc::new(Diary::new(plan.seed));
        let domain = Arc::new(Domain::new(plan.seed).map_err(|error| unfit(error.as_ref()))?);
        let depots: Vec<Arc<DepotHost>> =
            (1..=plan.depots).map(|number| DepotHost::new(number, &diary).map(Arc::new)).collect::<Result<_, _>>()?;
        let desk = Arc::new(Desk::new(&plan, &domain, &depots, &diary)?);
        let own = links::peer(REGIONS[0], "agent", AGENT.0).map_err(|error| unfit(&error))?;
        let links = Arc::new(Links::new(own, plan.piece_takes, depots.clone()));
        let agent = AgentHost::new(&plan, &domain, &desk, &links, &diary);
        Ok(Self { plan, diary, domain, desk, links, agent, depots })
    }

    async fn live(self) -> Result<Report, Broken> {
        for depot in &self.depots {
            depot.start(&self.desk, &self.depots, None)?;
        }
        self.agent.start(None);
        let mut nemesis = Nemesis::new(&self.plan);
        nemesis.begin(&self);
        while self.diary.elapsed() < self.plan.length {
            pause(nemesis.gap()).await;
            nemesis.strike(&self).await?;
            self.require_delivered()?;
            self.diary.found()?;
        }
        let waited = (self.agent.taken().len() as u64).saturating_sub(self.desk.newest());
        nemesis.heal(&self).await?;
        let deadline = self.diary.elapsed() + self.plan.healing;
        while let Err(missing) = self.is_whole() {
            self.diary.found()?;
            if self.diary.elapsed() > deadline {
                return Err(Broken::new("liveness", format!("not everything came to its place: {missing}")));
            }
            pause(LOOK_EVERY).await;
        }
        self.judge()?;
        self.diary.found()?;
        let (trace, elapsed) = (self.diary.trace(), self.diary.elapsed());
        let (lanes_max, incidents) = (self.links.lanes_max(), self.desk.incidents());
        Ok(Report {
            trace,
            waited,
            lanes_max,
            incidents,
            snapshots: self.desk.newest(),
            elapsed,
            faults: nemesis.struck(),
        })
    }
}

/// The simulation itself does not work.
fn unfit(error: &(dyn std::error::Error + 'static)) -> Broken {
    Broken::new("simulator", error.to_string())
}
