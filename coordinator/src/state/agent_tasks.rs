//! Tracks which agents have switched to their domain's newest key epoch, and which have deleted an erased source's files.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_core::id::{AgentId, DomainId, SourceId};
use strongroom_core::seal::{EpochNumber, Keyring};
use strongroom_model::agent_tasks::{AgentTasks, LocalSources, PendingAgents, PendingTask};

use super::base::context::Context;
use super::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX, Retry};
use super::base::outcome::{Answer, ApplyResult, Refusal, ResourceKind, require};
use super::base::rows::{Listed, Rows, Table, Unreadable};
use super::base::tables::tables;
use super::catalog::retention::Forgotten;
use super::keys::{self, Endorsements};
use super::query::{self, PAGE_ROWS_MAX};
use super::registry::agents::{AgentState, Agents};
use super::registry::sources::{RetiredSources, Sources};
use super::retention::erasure;
use super::schedule::source_move::FormerAgents;

/// Maximum number of sources that one `ConfirmTask` command may list.
const CONFIRMED_MAX: usize = 64;

tables! {
    /// The key epoch that a source's agent has confirmed.
    AgentEpochs = AGENT_EPOCHS: SourceId => (AgentId, EpochNumber);
    /// The agents that have deleted their files of an erased source.
    AgentErasures = AGENT_ERASURES: SourceId => BTreeSet<AgentId>;
}

/// Records that an agent has completed a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmTask {
    /// The agent.
    pub agent: AgentId,
    /// The task.
    pub task: CompletedTask,
}

/// A task that an agent has completed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompletedTask {
    /// The agent encrypts these sources only under the given epoch.
    Switch {
        /// The sources' key domain.
        domain: DomainId,
        /// The key epoch to which the agent has switched.
        epoch: EpochNumber,
        /// The sources.
        sources: Vec<SourceId>,
    },
    /// The agent has no files of this erased source, or no records of this source that has left it.
    Erasure(SourceId),
}

impl Effect for ConfirmTask {
    fn audited(&self) -> Option<Audited> {
        let (action, what) = match &self.task {
            CompletedTask::Switch { domain, epoch, .. } => ("key.switch", format!("{domain} epoch {epoch}")),
            CompletedTask::Erasure(source) => ("erasure.agent", source.to_string()),
        };
        Some(Audited { action, object: format!("{what} at {}", self.agent) })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + CONFIRMED_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need::<Agents>(&self.agent, ResourceKind::Agent)?;
        match &self.task {
            CompletedTask::Switch { epoch, sources, .. } => {
                require(sources.len() <= CONFIRMED_MAX, Refusal::TooMany(ResourceKind::Source))?;
                sources.iter().try_for_each(|source| cx.put::<AgentEpochs>(source, &(self.agent, *epoch)))?;
            }
            CompletedTask::Erasure(source)
                if cx.has_level(strongroom_core::features::FeatureLevel::CONTROLS)?
                    && cx.change.get::<Forgotten>(source)?.is_none_or(|it| it.erased.is_none()) =>
            {
                let mut agents = cx.change.get::<FormerAgents>(source)?.unwrap_or_default();
                agents.insert(self.agent, true);
                cx.put::<FormerAgents>(source, &agents)?;
            }
            CompletedTask::Erasure(source) => {
                let mut agents = cx.change.get::<AgentErasures>(source)?.unwrap_or_default();
                agents.insert(self.agent);
                cx.put::<AgentErasures>(source, &agents)?;
            }
        }
        Ok(Answer::Applied)
    }
}

pub(super) fn all<T: Table>(rows: &Rows) -> Listed<T> {
    let mut all: Vec<(T::Key, T::Value)> = Vec::new();
    loop {
        let page = rows.list::<T>(&[], all.last().map(|(key, _)| key), PAGE_ROWS_MAX)?;
        if page.is_empty() {
            return Ok(all);
        }
        all.extend(page);
    }
}

/// The newest epoch and the keyring document of each domain that is past its first epoch.
fn advanced_domains(rows: &Rows) -> Result<BTreeMap<DomainId, (EpochNumber, String)>, Unreadable> {
    let parsed = keys::sets(rows)?
        .into_iter()
        .filter_map(|set| Some((Keyring::from_json(set.keyring.as_bytes()).ok()?, set.keyring)));
    let advanced = parsed.filter(|(it, _)| it.is_certified() && it.epoch_number() > EpochNumber(1));
    Ok(advanced.map(|(it, document)| (it.domain(), (it.epoch_number(), document))).collect())
}

fn task(rows: &Rows, source: SourceId, domain: DomainId, agent: AgentId) -> Result<Option<PendingTask>, Unreadable> {
    Ok(query::agent(rows, &agent)?.map(|row| PendingTask {
        source,
        domain,
        agent,
        name: row.name.to_string(),
        is_retired: row.state != AgentState::Active,
    }))
}

/// The erasures of sources that agents have yet to confirm. The source's last agent must confirm, and so must the
/// previous agent if the source was moved.
fn pending_erasures(rows: &Rows) -> Result<Vec<PendingTask>, Unreadable> {
    let mut pending = Vec::new();
    for (source, row) in all::<RetiredSources>(rows)? {
        if erasure(rows, source)?.is_some() {
            let former = query::source_moves(rows, &source)?.and_then(|it| it.former_agent);
            let earlier = rows.get::<FormerAgents>(&source)?.unwrap_or_default().into_keys();
            let agents: BTreeSet<AgentId> = earlier.chain(former).chain([row.facts.agent]).collect();
            for agent in agents.difference(&rows.get::<AgentErasures>(&source)?.unwrap_or_default()) {
                pending.extend(task(rows, source, row.facts.domain, *agent)?);
            }
        }
    }
    Ok(pending)
}

/// The unconfirmed tasks of all agents.
pub fn pending(rows: &Rows) -> Result<PendingAgents, Unreadable> {
    let (domains, mut switches) = (advanced_domains(rows)?, Vec::new());
    for (source, row) in if domains.is_empty() { Vec::new() } else { all::<Sources>(rows)? } {
        if let Some((epoch, _)) = domains.get(&row.facts.domain)
            && rows.get::<AgentEpochs>(&source)? != Some((row.facts.agent, *epoch))
        {
            switches.extend(task(rows, source, row.facts.domain, row.facts.agent)?);
        }
    }
    Ok(PendingAgents { switches, erasures: pending_erasures(rows)? })
}

/// Compares what an agent reports about its local sources with the replicated state. Returns the tasks (key epoch
/// switches and erasures) that the agent must still do, and the completed tasks to record.
pub fn compare(
    rows: &Rows,
    agent: AgentId,
    local: &LocalSources,
) -> Result<(AgentTasks, Vec<CompletedTask>), Unreadable> {
    let (domains, mut tasks) = (advanced_domains(rows)?, AgentTasks::default());
    let mut switched: BTreeMap<(DomainId, EpochNumber), Vec<SourceId>> = BTreeMap::new();
    for (source, used) in &local.epochs {
        if local.takes_erasures && erasure(rows, *source)?.is_some() {
            tasks.erase.insert(*source);
        }
        let own = query::source(rows, source)?.filter(|row| row.facts.agent == agent);
        let Some((domain, (epoch, keyring))) = own.and_then(|row| domains.get_key_value(&row.facts.domain)) else {
            continue;
        };
        if used >= epoch && rows.get::<AgentEpochs>(source)? == Some((agent, *epoch)) {
            continue;
        }
        if used >= epoch && !local.busy.contains(source) {
            switched.entry((*domain, *epoch)).or_default().push(*source);
        } else if tasks.switch.len() < PAGE_ROWS_MAX {
            tasks.keyrings.entry(*domain).or_insert_with(|| keyring.clone());
            tasks.switch.insert(*source, rows.get::<Endorsements>(source)?.unwrap_or_default());
        }
    }
    let mut completed = Vec::new();
    for ((domain, epoch), sources) in switched {
        completed.extend(sources.chunks(CONFIRMED_MAX).map(|it| CompletedTask::Switch {
            domain,
            epoch,
            sources: it.to_vec(),
        }));
    }
    let erasures = if local.takes_erasures { pending_erasures(rows)? } else { Vec::new() };
    for PendingTask { source, .. } in erasures.into_iter().filter(|it| it.agent == agent) {
        if local.erased.contains(&source) && !local.epochs.contains_key(&source) {
            completed.push(CompletedTask::Erasure(source));
        } else {
            tasks.erase.insert(source);
        }
    }
    Ok((tasks, completed))
}
