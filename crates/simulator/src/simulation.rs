//! One run of a scenario with one seed, as a discrete-event simulation.
//!
//! A *review* stands for the coordinator looking at every source. It follows each change that can move a placement, so
//! a snapshot between two reviews needs no new decision.

mod backup;
mod cluster;
mod continuous;
mod detection;
mod journal;
mod network;
mod ranges;
mod recovery;
mod source;
mod storage;

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::merkle::labelled_hash;
use strongroom_failover::detector::{Assessment, Detector, Liveness};
use strongroom_failover::placement::tie_breaker;

pub(crate) use journal::{Journal, Runbook};
pub(crate) use source::Measures;

use self::network::{Network, Transfer};
use self::recovery::Restore;
use self::source::SourceState;
use crate::document::Role;
use crate::scenario::Scenario;
use crate::table::{FaultKey, HostKey, LinkKey, RegionKey, SiteKey, SourceKey, Table};

/// Events at the same time happen in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    FaultStarts(FaultKey),
    FaultEnds(FaultKey),
    Election,
    /// A running host reaches the leader.
    Connects {
        host: HostKey,
        session: u32,
    },
    Verified {
        depot: HostKey,
        session: u32,
    },
    Assessment,
    Review,
    BackupDue(SourceKey),
    /// A backup has read its source into the spool.
    Spooled(SourceKey),
    /// The next transfer on a link ends, unless the link has changed since.
    Link {
        link: LinkKey,
        version: u32,
    },
    /// The rate limit of a host's repair or restore has passed.
    Paced(HostKey),
}

/// The events to come.
#[derive(Debug, Default)]
struct Agenda {
    /// The next backup of each source. They have a heap of their own, which keeps the busier one small.
    backups: BinaryHeap<Reverse<(u64, SourceKey)>>,
    others: BinaryHeap<Reverse<(u64, Event)>>,
}

impl Agenda {
    fn add(&mut self, at_ms: u64, event: Event) {
        match event {
            Event::BackupDue(source) => self.backups.push(Reverse((at_ms, source))),
            _ => self.others.push(Reverse((at_ms, event))),
        }
    }

    fn pop(&mut self) -> Option<(u64, Event)> {
        let backup = self.backups.peek().map(|Reverse((at_ms, source))| (*at_ms, Event::BackupDue(*source)));
        if backup.is_some_and(|backup| self.others.peek().is_none_or(|other| backup < other.0)) {
            self.backups.pop();
            return backup;
        }
        self.others.pop().map(|other| other.0)
    }
}

#[derive(Debug, Default)]
struct HostState {
    /// The faults that keep it from running.
    outages: u32,
    /// Changes when it stops or the leader does, which voids the events that were scheduled for it.
    session: u32,
    is_connected: bool,
    /// What the leader last thought of it.
    health: Assessment,
    /// The faults that make it full.
    fillings: u32,
    /// Its free bytes, less those of transfers in progress, if it has a capacity.
    free: Option<u64>,
    /// The sources that it is to copy, by urgency.
    repairs: BinaryHeap<(u32, Reverse<SourceKey>)>,
    /// The sources that it is to restore, in the planner's order.
    restores: VecDeque<Restore>,
    /// Whether a repair or a restore is in progress.
    is_busy: bool,
    /// That transfer, once only its rate limit holds it back.
    paced: Option<Transfer>,
}

impl HostState {
    const fn is_running(&self) -> bool {
        self.outages == 0
    }

    /// Whether a depot's copies count. Those of a stopped depot never do, even before the detector notices.
    fn counts(&self) -> bool {
        self.is_running() && self.health.is_reachable()
    }

    const fn free_bytes(&self) -> Option<u64> {
        if self.fillings > 0 { Some(0) } else { self.free }
    }
}

#[derive(Debug, Default)]
struct RegionState {
    liveness: Option<Liveness>,
    /// When the operator is ready to fail it over.
    operator_at_ms: Option<u64>,
    /// When `failover run` was started for it.
    run_at_ms: Option<u64>,
}

/// The compliant depots of each source with their tie breakers, which all seeds share.
pub(crate) struct CompliantDepots(Table<SourceKey, Vec<(HostKey, [u8; 32])>>);

impl CompliantDepots {
    /// A scenario has no ids, so they are derived from the names.
    pub(crate) fn of(scenario: &Scenario) -> Self {
        let id = |name: &str| {
            let hash = labelled_hash(CipherSuite::Blake3, "simulate", name.as_bytes());
            hash.first_chunk::<16>().copied().unwrap_or_default()
        };
        let hosts = &scenario.topology.hosts;
        let depots: Vec<_> = scenario.topology.with_role(Role::Depot).map(|it| (it, id(&hosts[it].name))).collect();
        Self(scenario.sources.map(|source| {
            let source_id = SourceId(id(&source.name));
            let allowed = depots.iter().filter(|(depot, _)| source.allows[hosts[*depot].region]);
            let mut ranked: Vec<_> =
                allowed.map(|(depot, id)| (*depot, tie_breaker(source_id, DepotId(*id)))).collect();
            // Placement sorts them at each review, which is faster when they are nearly in order.
            ranked.sort_unstable_by_key(|(_, tie_breaker)| *tie_breaker);
            ranked
        }))
    }
}

/// The result of one seed.
pub(crate) struct Outcome {
    pub(crate) measures: Table<SourceKey, Measures>,
    pub(crate) copies: Table<SourceKey, Copies>,
    pub(crate) is_running: Table<HostKey, bool>,
    pub(crate) journal: Journal,
}

/// Where a source is at the start and at the end.
pub(crate) struct Copies {
    pub(crate) before: Vec<HostKey>,
    pub(crate) after: Vec<HostKey>,
    pub(crate) agent_after: HostKey,
}

pub(crate) struct Simulation<'a> {
    scenario: &'a Scenario,
    compliant: &'a CompliantDepots,
    now: u64,
    rng: ChaCha8Rng,
    agenda: Agenda,
    network: Network,
    hosts: Table<HostKey, HostState>,
    /// The faults that keep the databases of each site from running.
    site_outages: Table<SiteKey, u32>,
    regions: Table<RegionKey, RegionState>,
    sources: Table<SourceKey, SourceState>,
    active_faults: Vec<FaultKey>,
    leader: Option<HostKey>,
    /// When the leader was elected or, without one, lost.
    term_start_ms: u64,
    detector: Detector<HostKey>,
    assessment_at_ms: Option<u64>,
    is_review_due: bool,
    /// Hosts that may be able to start a repair or a restore.
    to_dispatch: Vec<HostKey>,
    journal: Journal,
}

impl<'a> Simulation<'a> {
    pub(crate) fn run(scenario: &'a Scenario, compliant: &'a CompliantDepots, seed: u64) -> Outcome {
        let mut simulation = Self::new(scenario, compliant, seed);
        simulation.start_cluster();
        simulation.start_sources();
        while let Some((at_ms, event)) = simulation.agenda.pop()
            && at_ms <= scenario.duration_ms
        {
            simulation.now = at_ms;
            simulation.handle(event);
            simulation.dispatch();
            simulation.journal.observe(at_ms);
        }
        simulation.finish()
    }

    fn new(scenario: &'a Scenario, compliant: &'a CompliantDepots, seed: u64) -> Self {
        let topology = &scenario.topology;
        Self {
            scenario,
            compliant,
            now: 0,
            rng: ChaCha8Rng::seed_from_u64(seed),
            agenda: Agenda::default(),
            network: Network::new(&scenario.links.qualities),
            hosts: topology.hosts.map(|host| HostState {
                free: host.capacity.map(|capacity| capacity.saturating_sub(host.used.unwrap_or(0))),
                ..HostState::default()
            }),
            site_outages: topology.sites.map(|_| 0),
            regions: topology.regions.map(|_| RegionState::default()),
            sources: scenario.sources.map(SourceState::new),
            active_faults: Vec::new(),
            leader: None,
            term_start_ms: 0,
            detector: Detector::default(),
            assessment_at_ms: None,
            is_review_due: false,
            to_dispatch: Vec::new(),
            journal: Journal::default(),
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::FaultStarts(fault) => self.set_fault(fault, true),
            Event::FaultEnds(fault) => self.set_fault(fault, false),
            Event::Election => self.elect(),
            Event::Connects { host, session } if self.hosts[host].session == session => self.connect(host),
            Event::Verified { depot, session } if self.hosts[depot].session == session => self.set_verified(depot),
            Event::Assessment if self.assessment_at_ms == Some(self.now) => self.assess(),
            Event::Connects { .. } | Event::Verified { .. } | Event::Assessment => {}
            Event::Review => self.review(),
            Event::BackupDue(source) => self.on_backup_due(source),
            Event::Spooled(source) => self.on_spooled(source),
            Event::Link { link, version } => {
                if let Some(transfer) = self.network.finish(link, version, self.now, &mut self.agenda) {
                    self.on_transferred(transfer);
                }
            }
            Event::Paced(host) => self.end_pacing(host),
        }
    }

    fn request_review(&mut self) {
        if !std::mem::replace(&mut self.is_review_due, true) {
            self.agenda.add(self.now, Event::Review);
        }
    }

    fn review(&mut self) {
        self.is_review_due = false;
        for host in self.hosts.keys() {
            self.hosts[host].repairs.clear();
            self.to_dispatch.push(host);
        }
        for source in self.sources.keys() {
            self.sources[source].holdings.iter_mut().for_each(|it| it.is_queued = false);
            self.place(source);
            self.advance(source);
            self.start_backup(source);
        }
        for host in self.hosts.keys() {
            self.end_pacing(host);
        }
        for region in self.regions.keys() {
            self.fail_over(region);
        }
    }

    /// Starts the next repair or restore of each idle host.
    fn dispatch(&mut self) {
        while let Some(host) = self.to_dispatch.pop() {
            if self.leader.is_some() && !self.hosts[host].is_busy {
                self.start_next_repair(host);
                self.start_next_restore(host);
            }
        }
    }

    fn finish(mut self) -> Outcome {
        self.now = self.scenario.duration_ms;
        self.journal.close(self.now);
        let (mut measures, mut copies) = (Table::default(), Table::default());
        for key in self.sources.keys() {
            self.ship_segments(key);
            let after = self.current_copies(key);
            let source = &mut self.sources[key];
            let mut surviving = source.holdings.iter().filter(|it| self.hosts[it.depot].is_running());
            let has_history = source.depots_before.is_empty() || surviving.any(|it| it.held.contains(&(0..1)));
            measures.push(source.finish(self.now, has_history));
            copies.push(Copies { before: std::mem::take(&mut source.depots_before), after, agent_after: source.agent });
        }
        Outcome { measures, copies, is_running: self.hosts.map(HostState::is_running), journal: self.journal }
    }

    /// A number from `low` up to `high`.
    fn draw(&mut self, low: u64, high: u64) -> u64 {
        low + self.rng.next_u64() % (high - low + 1)
    }

    /// A number from half of `mean` to one and a half times it.
    fn draw_around(&mut self, mean: u64) -> u64 {
        self.draw(mean - mean / 2, mean + mean / 2)
    }

    fn host_name(&self, host: HostKey) -> &'a str {
        &self.scenario.topology.hosts[host].name
    }
}

/// A duration that can be added to any time of a scenario.
fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX).min(u64::MAX / 2)
}
