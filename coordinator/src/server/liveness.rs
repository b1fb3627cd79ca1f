//! Runs the failure detectors on the member's monotonic clock, and restarts them when the leader or the term changes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{AgentId, DepotId};
use strongroom_failover::detector::{Assessment, Detector, Signal, unheard};
use strongroom_host::problems::{Problem, bounded};
use strongroom_platform::clock::{Clock, MonotonicTime};
use strongroom_proto::depots::v1::JournalTip;
use strongroom_proto::operators::v1 as wire;
use tokio::sync::watch;

use super::agents::AgentLinks;
use super::journals::JournalView;
use crate::raft::{RaftStatus, Role};
use crate::state::host_levels::HostLevels;
use crate::state::placement::DepotConditions;

/// The interval at which the status of the agents' streams is sampled for the failure detector.
const AGENT_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The liveness of depots and agents, as this member sees it while it is the leader.
pub struct HostLiveness {
    clock: Arc<dyn Clock>,
    term: Mutex<Term>,
    links: Arc<AgentLinks>,
}

/// The liveness state for one Raft term.
struct Term {
    started: MonotonicTime,
    is_leader: bool,
    depots: Detector<DepotId>,
    agents: Detector<AgentId>,
    free_bytes: BTreeMap<DepotId, u64>,
    damaged_files: BTreeMap<DepotId, u64>,
    problems: BTreeMap<DepotId, Vec<Problem>>,
    levels: HostLevels,
}

impl Term {
    fn new(started: MonotonicTime, role: Role) -> Self {
        let (depots, agents) = (Detector::default(), Detector::default());
        Self {
            started,
            is_leader: role == Role::Leader,
            depots,
            agents,
            free_bytes: BTreeMap::new(),
            damaged_files: BTreeMap::new(),
            problems: BTreeMap::new(),
            levels: HostLevels::default(),
        }
    }
}

impl HostLiveness {
    /// Starts a task that watches a member's Raft status and its agents, until the member stops.
    pub fn start(clock: Arc<dyn Clock>, mut status: watch::Receiver<RaftStatus>, agents: Arc<AgentLinks>) -> Arc<Self> {
        let term_of = |status: &RaftStatus| (status.term, status.role);
        let mut known = term_of(&status.borrow());
        let liveness = Arc::new(Self {
            term: Mutex::new(Term::new(clock.monotonic(), known.1)),
            clock,
            links: Arc::clone(&agents),
        });
        let own = Arc::clone(&liveness);
        tokio::spawn(async move {
            loop {
                let changed = async { status.wait_for(|it| term_of(it) != known).await.map(|it| term_of(&it)) };
                match tokio::time::timeout(AGENT_SAMPLE_INTERVAL, changed).await {
                    Ok(Ok(current)) => {
                        known = current;
                        *own.term().0 = Term::new(own.clock.monotonic(), known.1);
                    }
                    Ok(Err(_)) => return,
                    Err(_) => own.sample(&agents),
                }
            }
        });
        liveness
    }

    /// The current term, and the time since it began.
    fn term(&self) -> (MutexGuard<'_, Term>, Duration) {
        let term = self.term.lock().unwrap_or_else(PoisonError::into_inner);
        let now = self.clock.monotonic().since(term.started);
        (term, now)
    }

    fn sample(&self, agents: &AgentLinks) {
        let heard = agents.health(self.clock.monotonic());
        let (mut term, now) = self.term();
        for (agent, health) in heard {
            if let Some(at) = now.checked_sub(Duration::from_millis(health.ago_ms)) {
                term.agents.record(agent, Signal::Keepalive, at);
            }
        }
    }

    /// Passes a liveness signal from a depot to the failure detector, and returns the detector's assessment of that
    /// depot.
    pub(super) fn record(&self, depot: DepotId, signal: Signal) -> Assessment {
        let (mut term, now) = self.term();
        term.depots.record(depot, signal, now);
        term.depots.assess(depot, now)
    }

    pub(super) fn set_verified(&self, depot: DepotId, is_verified: bool) {
        self.term().0.depots.set_verified(depot, is_verified);
    }

    pub(super) fn set_free_bytes(&self, depot: DepotId, bytes: u64) {
        self.term().0.free_bytes.insert(depot, bytes);
    }

    pub(super) fn set_damaged_files(&self, depot: DepotId, files: u64) {
        self.term().0.damaged_files.insert(depot, files);
    }

    pub(super) fn set_problems(&self, depot: DepotId, problems: &[Problem]) {
        self.term().0.problems.insert(depot, bounded(problems));
    }

    pub(super) fn set_depot_level(&self, depot: DepotId, level: FeatureLevel) {
        self.term().0.levels.depots.insert(depot, level);
    }

    pub(super) fn set_agent_level(&self, agent: AgentId, level: FeatureLevel) {
        self.term().0.levels.agents.insert(agent, level);
    }

    pub(super) fn set_journal_tips(&self, depot: DepotId, tips: &[JournalTip]) {
        self.links.journals(|it| it.note_depot(depot, tips));
    }

    /// The hosts' latest reports on journals.
    pub(crate) fn journals(&self) -> JournalView {
        let (reports, term_started) = (self.links.journals(|it| it.clone()), self.term().0.started);
        JournalView { reports, now: self.clock.monotonic(), term_started }
    }

    /// The time since this term began.
    pub(super) fn term_age(&self) -> Duration {
        self.term().1
    }

    /// The feature levels that hosts have reported in this term.
    pub(super) fn levels(&self) -> HostLevels {
        self.term().0.levels.clone()
    }

    /// The health and free space of the depots. Empty if this member is not the leader.
    pub(crate) fn depots(&self) -> DepotConditions {
        let (term, now) = self.term();
        if !term.is_leader {
            return DepotConditions::default();
        }
        let (heard, free_bytes) = (term.depots.heard(now).collect(), term.free_bytes.clone());
        DepotConditions { heard, unheard: unheard(now), free_bytes }
    }

    /// The failure detector's assessment of whether an agent is alive.
    pub(crate) fn agent(&self, agent: AgentId) -> Assessment {
        let (term, now) = self.term();
        term.agents.assess(agent, now)
    }

    /// The liveness of the depots and of the agents, in that order, as API messages.
    pub(super) fn report(&self) -> (wire::DepotHealth, wire::DepotHealth) {
        let (term, now) = self.term();
        let row = |it: Assessment, free_bytes| wire::Liveness {
            state: it.liveness.word().to_owned(),
            silent_ms: u64::try_from(it.silence.as_millis()).unwrap_or(u64::MAX),
            is_flapping: it.is_flapping,
            is_unverified: it.is_unverified,
            free_bytes,
            damaged_files: 0,
            problems: Vec::new(),
        };
        let depots = term.depots.heard(now).map(|(id, it)| {
            let damaged_files = term.damaged_files.get(&id).copied().unwrap_or(0);
            let problems = term.problems.get(&id).cloned().unwrap_or_default();
            (id.to_string(), wire::Liveness { damaged_files, problems, ..row(it, term.free_bytes.get(&id).copied()) })
        });
        let agents = term.agents.heard(now).map(|(id, it)| (id.to_string(), row(it, None)));
        let unheard = Some(row(unheard(now), None));
        (
            wire::DepotHealth { heard: depots.collect(), unheard: unheard.clone() },
            wire::DepotHealth { heard: agents.collect(), unheard },
        )
    }
}

/// The health and free space of the depots. Empty in a room, which has no failure detector.
pub(super) fn conditions(liveness: Option<&Arc<HostLiveness>>) -> DepotConditions {
    liveness.map_or_default(|it| it.depots())
}
