//! Simulates a whole deployment in virtual time, to test coordinator members, agents and depots together.
//!
//! The members run Raft, their services and their failure detectors. The hosts are spread over four regions:
//!
//! | region | jurisdiction | hosts |
//! |---|---|---|
//! | berlin | DE | member, depot, the source's agent |
//! | paris | FR | member, depot, the standby agent |
//! | ohio | US, where the backup policy forbids copies | member, depot |
//! | lyon | FR | depot |
//!
//! During a simulation, regions fail and are partitioned, clocks are skewed, and an operator moves the source between
//! the two agents. Messages between members arrive immediately or not at all; [`crate::world`] tests reordered
//! messages.

mod agent;
mod cluster;
mod damage;
mod depot;
mod faults;
mod checks;
#[cfg(test)]
mod invalidation_tests;
mod network;
mod operator;
mod retention;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use strongroom_platform::disk::Unsynced;

use super::depot::DepotHost;
use super::domain::Domain;
use super::event_log::EventLog;
use super::{on_virtual_time, simulator_error};
use crate::invariants::InvariantViolation;
use crate::random::SeededRng;
use agent::Agent;
use checks::Checker;
use cluster::Cluster;
use network::{Network, Region};

/// The time allowed after faults for snapshots to have all their required copies again. It is long because an agent
/// waits an hour before abandoning a base snapshot that no depot has.
const HEALING: Duration = Duration::from_hours(2);

/// The backup policy and timing of a simulation run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The seed of all randomness in the run.
    pub seed: u64,
    /// The number of copies that the backup policy requires, each in a different region.
    pub copies: u8,
    /// The countries in which the cluster's policy allows data to be stored. The simulation's invariant checks forbid
    /// the US regardless of this list.
    pub countries: &'static [&'static str],
    /// The number of consecutive outages.
    pub outages: u64,
    /// How long a depot must be down before the cluster replaces its copies, in seconds.
    pub repair_delay_s: u32,
    /// The longest time between two snapshots, in seconds.
    pub snapshot_gap_s: u64,
    /// Messages between members that are lost, per thousand.
    pub loss: u64,
    /// Whether retention forgets and collects snapshots during the run.
    pub has_retention: bool,
}

impl Plan {
    /// Generates the plan for a seed.
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = SeededRng::new(seed, "regions");
        Self {
            seed,
            copies: if rng.in_a_thousand(700) { 2 } else { 1 },
            countries: &["DE", "FR"],
            outages: rng.between(2, 4),
            repair_delay_s: rng.one_of(&[0, 60, 600]).copied().unwrap_or_default(),
            snapshot_gap_s: rng.between(60, 150),
            loss: rng.one_of(&[0, 0, 10, 50]).copied().unwrap_or_default(),
            has_retention: false,
        }
    }

    /// Generates a plan with retention, holds, restores, killed depots and clocks that are wrong by ten years.
    pub fn with_retention(seed: u64) -> Self {
        let plan = Self::from_seed(seed);
        Self { has_retention: true, outages: plan.outages.min(3), snapshot_gap_s: plan.snapshot_gap_s / 2, ..plan }
    }
}

/// The result of a simulation run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// A digest of all events, in order.
    pub trace: [u8; 32],
    /// The virtual time that passed.
    pub elapsed: Duration,
    /// How often each kind of event occurred.
    pub events: BTreeMap<&'static str, u64>,
}

struct Installation {
    plan: Plan,
    rng: SeededRng,
    log: Arc<EventLog>,
    domain: Arc<Domain>,
    network: Arc<Network>,
    cluster: Arc<Cluster>,
    checker: Arc<Checker>,
    /// One depot per region, in the order of [`Region::ALL`].
    depots: Vec<Arc<DepotHost>>,
    agents: Vec<Agent>,
    /// The sequence number of the latest request in the simulated operator's client session.
    requests: u64,
    operations: retention::Operations,
}

/// Runs a plan to its end, and returns its report or the first invariant violation.
pub fn run(plan: Plan) -> Result<Report, InvariantViolation> {
    on_virtual_time(async { Installation::new(plan)?.run().await })
}

impl Drop for Installation {
    /// Stops all simulated processes. They hold references to each other, so they would otherwise never be freed.
    fn drop(&mut self) {
        for region in Region::ALL {
            self.stop(region, Unsynced::Lost);
        }
    }
}

impl Installation {
    fn new(plan: Plan) -> Result<Self, InvariantViolation> {
        let log = Arc::new(EventLog::new(plan.seed));
        let mut domain = Domain::new(plan.seed).map_err(|error| simulator_error(error.as_ref()))?;
        domain.body_bytes = 4_000;
        let depots = (1..).zip(Region::ALL).map(|(number, _)| DepotHost::new(number, &log).map(Arc::new));
        let depots: Vec<_> = depots.collect::<Result<_, _>>()?;
        let network = Arc::new(Network::new(&log));
        let agents = Region::OF_AGENTS.into_iter().map(|region| Agent::new(plan.seed, region, &depots));
        Ok(Self {
            plan,
            rng: SeededRng::new(plan.seed, "faults"),
            domain: Arc::new(domain),
            cluster: Arc::new(Cluster::new(plan.seed, &network, &log)),
            checker: Arc::new(Checker::new(&log)),
            agents: agents.collect::<Result<_, _>>()?,
            log,
            network,
            depots,
            requests: 0,
            operations: retention::Operations::default(),
        })
    }

    async fn run(mut self) -> Result<Report, InvariantViolation> {
        let cluster = Arc::clone(&self.cluster);
        tokio::spawn(async move { cluster.keep_ticking().await });
        self.install().await?;
        Region::ALL.into_iter().try_for_each(|region| self.start(region))?;
        self.cluster.set_loss(self.plan.loss);
        for _ in 0..self.plan.outages {
            self.wait_between(1, 120).await?;
            self.outage().await?;
            self.check()?;
        }
        self.cluster.set_loss(0);
        self.network.correct_clocks();
        let (healed, newest) = (self.log.elapsed(), self.checker.newest());
        let collected = self.tombstones().unwrap_or_default().collected;
        self.checker.begin_healing();
        while let Err(missing) =
            self.has_active_depots().and_then(|()| self.is_protected(newest)).and_then(|()| self.has_freed(&collected))
        {
            tracing::debug!(missing, "protection has not returned yet");
            if self.log.elapsed() > healed + HEALING {
                return Err(InvariantViolation::new("protection returns", missing));
            }
            self.continue_move();
            self.wait(Duration::from_secs(20)).await?;
        }
        self.check()?;
        self.verify_depots()?;
        if !self.plan.has_retention {
            self.damage_copies().await?;
        }
        Ok(Report { trace: self.log.trace(), elapsed: self.log.elapsed(), events: self.checker.events() })
    }

    fn seconds(&mut self, least: u64, most: u64) -> Duration {
        Duration::from_millis(self.rng.between(least * 1_000, most * 1_000))
    }

    async fn wait_between(&mut self, least_s: u64, most_s: u64) -> Result<(), InvariantViolation> {
        let duration = self.seconds(least_s, most_s);
        self.wait(duration).await
    }

    /// Starts a region's processes that are not running.
    fn start(&self, region: Region) -> Result<(), InvariantViolation> {
        self.cluster.start(region)?;
        self.start_depot(region)?;
        self.agents.iter().filter(|agent| agent.region == region).try_for_each(|agent| agent.start(self))
    }

    fn stop(&self, region: Region, unsynced: Unsynced) {
        self.cluster.stop(region, unsynced);
        self.stop_depot(region, unsynced);
        self.agents.iter().filter(|agent| agent.region == region).for_each(|agent| agent.stop(unsynced));
    }

    fn depots(&self) -> impl Iterator<Item = (Region, &Arc<DepotHost>)> {
        Region::ALL.into_iter().zip(&self.depots)
    }
}

fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
