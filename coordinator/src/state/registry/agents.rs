//! The registry of agents: where each runs, and its latest status report.
//!
//! Reports are for display and for detecting a host that was rolled back; no safety rule depends on them. A retired
//! agent stays as a tombstone, its id is never reused, and its certificates are denied.

use serde::{Deserialize, Serialize};
use strongroom_core::id::AgentId;

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;
use crate::state::base::text::{Name, ProgramVersion, Subject};
use crate::state::identity::denials::{Denial, refuse_denied};
use crate::state::identity::holders::{REVOCATION_ROWS_MAX, revoke_all};

tables! {
    /// Agents, including retired ones.
    Agents = AGENTS: AgentId => AgentRow;
    /// Agent ids by name. Retired agents have no entry.
    AgentNames = AGENT_NAMES: Name => AgentId;
}

/// An agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentRow {
    /// Its name.
    pub name: Name,
    /// The site where it runs.
    pub site: Name,
    /// The identity in the agent's certificates.
    pub subject: Subject,
    /// Whether the agent is active or retired.
    pub state: AgentState,
    /// Number of sources that it backs up.
    pub sources: u32,
    /// Its latest status report.
    pub report: Option<AgentReport>,
}

/// Whether an agent is part of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentState {
    /// The agent is part of the cluster.
    Active,
    /// The agent was retired.
    Retired,
}

/// An agent's status report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentReport {
    /// The agent's software version.
    pub version: ProgramVersion,
    /// The agent's boot number.
    pub boot: u64,
    /// Cluster time of the report.
    pub at_ms: u64,
}

/// An agent that joins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewAgent {
    /// The agent.
    pub agent: AgentId,
    /// Its name.
    pub name: Name,
    /// The identity in the agent's certificates.
    pub subject: Subject,
}

/// Records an agent's status report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportAgent {
    /// The agent.
    pub agent: AgentId,
    /// The agent's software version.
    pub version: ProgramVersion,
    /// The agent's boot number.
    pub boot: u64,
}

/// Retires an agent that has no sources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireAgent {
    /// The agent.
    pub agent: AgentId,
}

impl NewAgent {
    /// Registers the agent at the site that its join token names.
    pub(in crate::state) fn register(&self, cx: &mut Context<'_>, site: Name) -> Result<(), Fault> {
        cx.need_none::<Agents>(&self.agent, ResourceKind::Agent)?;
        cx.need_none::<AgentNames>(&self.name, ResourceKind::Agent)?;
        refuse_denied(cx, &Denial::Identity(self.subject.clone()))?;
        cx.refer_to_site(&site)?;
        cx.put::<AgentNames>(&self.name, &self.agent)?;
        cx.count_up(Counter::Agents)?;
        let row = AgentRow {
            name: self.name.clone(),
            site,
            subject: self.subject.clone(),
            state: AgentState::Active,
            sources: 0,
            report: None,
        };
        cx.put::<Agents>(&self.agent, &row)
    }
}

impl Effect for ReportAgent {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.active_agent(self.agent)?;
        let newest = row.report.as_ref().map_or(0, |report| report.boot);
        require(self.boot >= newest, Refusal::StaleBoot(newest))?;
        let report = AgentReport { version: self.version.clone(), boot: self.boot, at_ms: cx.now_ms };
        cx.put::<Agents>(&self.agent, &AgentRow { report: Some(report), ..row })?;
        Ok(Answer::Applied)
    }
}

impl Effect for RetireAgent {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("agent.retire", &self.agent))
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + REVOCATION_ROWS_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.active_agent(self.agent)?;
        require(row.sources == 0, Refusal::Referenced(ResourceKind::Agent))?;
        cx.release_site(&row.site)?;
        cx.count_down(Counter::Agents)?;
        cx.change.remove::<AgentNames>(&row.name);
        revoke_all(cx, &row.subject)?;
        cx.put::<Agents>(&self.agent, &AgentRow { state: AgentState::Retired, ..row })?;
        Ok(Answer::Applied)
    }
}

impl Context<'_> {
    /// Reads an agent's row, and refuses if the agent is missing or retired.
    pub(in crate::state) fn active_agent(&self, agent: AgentId) -> Result<AgentRow, Fault> {
        let row = self.need::<Agents>(&agent, ResourceKind::Agent)?;
        require(row.state == AgentState::Active, Refusal::Retired(ResourceKind::Agent))?;
        Ok(row)
    }

    /// Increments an agent's source count.
    pub(in crate::state) fn refer_to_agent(&mut self, agent: AgentId) -> Result<(), Fault> {
        let row = self.active_agent(agent)?;
        let sources = row.sources.saturating_add(1);
        self.put::<Agents>(&agent, &AgentRow { sources, ..row })
    }

    /// Decrements an agent's source count.
    pub(in crate::state) fn release_agent(&mut self, agent: AgentId) -> Result<(), Fault> {
        let row = self.need::<Agents>(&agent, ResourceKind::Agent)?;
        let sources = row.sources.saturating_sub(1);
        self.put::<Agents>(&agent, &AgentRow { sources, ..row })
    }
}
