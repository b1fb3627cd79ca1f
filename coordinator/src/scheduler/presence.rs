//! Agent liveness, as the leader sees it.
//!
//! The time of each agent's last heartbeat is kept in memory for one leader term, not in the state. A new leader grants
//! every agent the full timeout again, because agents must find the new leader first.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::id::{AgentId, RunId};
use strongroom_core::time::ClusterTimeMs;

/// Interval between an agent's heartbeats.
pub const ALIVE_EVERY_MS: u32 = 5_000;

/// An agent that is silent for this long has missed several heartbeats, and gets no new runs.
pub const AGENT_AWAY_MS: u64 = 20_000;

/// An agent that is silent for this long has its runs cancelled. The timeout is long enough for a reboot and a leader
/// change, and short compared with all but the tightest schedules.
pub const AGENT_LOST_MS: u64 = 180_000;

const _: () = assert!(ALIVE_EVERY_MS as u64 * 3 < AGENT_AWAY_MS && AGENT_AWAY_MS < AGENT_LOST_MS);

/// An agent that has a stream open to this member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectedAgent {
    /// Milliseconds since the agent's last message.
    pub heard_ago_ms: u64,
    /// The agent's active runs: those that the agent reported, and those that it was ordered to start over its current
    /// stream.
    pub holds: BTreeSet<RunId>,
    /// The runs that the agent was ordered to cancel over its current stream.
    pub called_off: BTreeSet<RunId>,
}

/// All connected agents.
pub type ConnectedAgents = BTreeMap<AgentId, ConnectedAgent>;

/// The time of each agent's last message.
#[derive(Debug)]
pub(super) struct Presence {
    began: ClusterTimeMs,
    heard: BTreeMap<AgentId, ClusterTimeMs>,
}

impl Presence {
    pub(super) const fn new(began: ClusterTimeMs) -> Self {
        Self { began, heard: BTreeMap::new() }
    }

    pub(super) fn note(&mut self, now: ClusterTimeMs, attendance: &ConnectedAgents) {
        for (agent, attending) in attendance {
            let heard = ClusterTimeMs(now.0.saturating_sub(attending.heard_ago_ms));
            let newest = self.heard.entry(*agent).or_insert(heard);
            *newest = heard.max(*newest);
        }
    }

    /// Whether a connected agent has sent a message recently.
    pub(super) fn is_responsive(&self, agent: &AgentId, now: ClusterTimeMs) -> bool {
        self.heard.get(agent).is_some_and(|heard| now.since(*heard) < AGENT_AWAY_MS)
    }

    /// Whether an agent has been silent for so long that its runs must be cancelled.
    pub(super) fn is_lost(&self, agent: &AgentId, now: ClusterTimeMs) -> bool {
        let heard = self.heard.get(agent).copied().unwrap_or(self.began).max(self.began);
        now.since(heard) >= AGENT_LOST_MS
    }
}
