//! The JSON documents about the records that an agent still has of sources which have moved away. Each extends a document
//! of [`crate::agent_tasks`], and an earlier release ignores the addition.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_core::id::{AgentId, SnapshotId, SourceId};

use crate::agent_tasks::{AgentTasks, LocalSources, PendingAgents};

/// What an agent has.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct AgentReport {
    /// Its sources.
    #[serde(flatten)]
    pub local: LocalSources,
    /// The snapshots in its spool that it has not seen delivered.
    #[serde(default)]
    pub waiting: BTreeMap<SourceId, Vec<SnapshotId>>,
    /// The sources whose cache and spool it has just deleted.
    #[serde(default)]
    pub discarded: BTreeSet<SourceId>,
}

/// What an agent has to do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AgentOrders {
    /// Key switches and erasures.
    #[serde(flatten)]
    pub tasks: AgentTasks,
    /// The sources that have left it, and whose snapshots are all in depots.
    #[serde(default)]
    pub discard: BTreeSet<SourceId>,
}

/// What agents have not confirmed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Unconfirmed {
    /// Key switches and erasures.
    #[serde(flatten)]
    pub pending: PendingAgents,
    /// The agents that may still have records of a source that has left them.
    #[serde(default)]
    pub former: Vec<FormerAgent>,
}

/// An agent that may still have records of a source that has left it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FormerAgent {
    /// The source.
    pub source: SourceId,
    /// The agent.
    pub agent: AgentId,
    /// The agent's name.
    pub name: String,
    /// The jurisdiction of its site.
    pub jurisdiction: String,
    /// Whether the source's policy forbids copies there.
    pub is_forbidden: bool,
    /// Whether the agent was removed, and so can't confirm anything.
    pub is_retired: bool,
}
