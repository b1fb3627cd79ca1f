//! Tracks the agents that a source has left, until each has confirmed that it has deleted its cache and spool.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{AgentId, SnapshotId, SourceId};
use strongroom_model::former_agents::{AgentReport, FormerAgent};

use super::agent_tasks::{CompletedTask, all};
use super::base::rows::{Rows, Unreadable};
use super::placement::snapshot_holders;
use super::registry::agents::AgentState;
use super::retention::erasure;
use super::schedule::source_move::{FormerAgents, MoveRow, Moves};
use super::{query, residency};

/// The feature level with which a confirmation is recorded.
pub(crate) const LEVEL: FeatureLevel = FeatureLevel::CONTROLS;

/// The former agents of a source that have not confirmed.
pub(crate) fn unconfirmed(rows: &Rows, source: SourceId, moves: &MoveRow) -> Result<BTreeSet<AgentId>, Unreadable> {
    let mut agents: BTreeMap<AgentId, bool> = rows.get::<FormerAgents>(&source)?.unwrap_or_default();
    if let Some(agent) = moves.former_agent {
        agents.entry(agent).or_default();
    }
    Ok(agents.into_iter().filter(|(_, has_confirmed)| !has_confirmed).map(|(agent, _)| agent).collect())
}

/// All of them, for the sources that are neither moving nor erased.
pub(crate) fn pending(rows: &Rows) -> Result<Vec<FormerAgent>, Unreadable> {
    let mut pending = Vec::new();
    for (source, moves) in all::<Moves>(rows)?.into_iter().filter(|(_, it)| it.current.is_none()) {
        let removed = query::retired_source(rows, &source)?.map(|it| it.facts.agent);
        let current = query::source(rows, &source)?.map(|it| it.facts.agent).or(removed);
        for agent in unconfirmed(rows, source, &moves)?.into_iter().filter(|it| Some(*it) != current) {
            let Some(row) = query::agent(rows, &agent)? else { continue };
            let (location, rules) = (residency::site_location(rows, &row.site)?, residency::of(rows, source)?);
            pending.extend(erasure(rows, source)?.is_none().then(|| FormerAgent {
                source,
                agent,
                name: row.name.to_string(),
                is_forbidden: location.as_ref().is_some_and(|it| !rules.site(it).is_allowed()),
                jurisdiction: location.map_or_default(|it| it.jurisdiction),
                is_retired: row.state != AgentState::Active,
            }));
        }
    }
    Ok(pending)
}

fn is_stored(rows: &Rows, snapshot: &SnapshotId) -> Result<bool, Unreadable> {
    query::snapshot(rows, snapshot)?.map_or(Ok(false), |row| Ok(!snapshot_holders(rows, snapshot, &row)?.is_empty()))
}

/// The sources whose cache an agent is to delete, and the deletions to record.
pub(crate) fn compare(
    rows: &Rows,
    agent: AgentId,
    report: &AgentReport,
) -> Result<(BTreeSet<SourceId>, Vec<CompletedTask>), Unreadable> {
    let (mut discard, mut completed) = (BTreeSet::new(), Vec::new());
    for FormerAgent { source, .. } in
        pending(rows)?.into_iter().filter(|it| it.agent == agent && report.local.takes_erasures)
    {
        let stored = report.waiting.get(&source).into_iter().flatten().map(|it| is_stored(rows, it));
        if report.discarded.contains(&source) {
            completed.push(CompletedTask::Erasure(source));
        } else if stored.collect::<Result<Vec<bool>, _>>()?.into_iter().all(|it| it) {
            discard.insert(source);
        }
    }
    Ok((discard, completed))
}
