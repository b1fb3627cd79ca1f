//! Decides whether the depots and agents can read what [`FeatureLevel::COMPACT_HISTORY`] stores.

use std::collections::BTreeMap;

use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{AgentId, DepotId};

use crate::state::base::rows::{Rows, Unreadable};
use crate::state::cluster::features::enabled;
use crate::state::query::{self, PAGE_ROWS_MAX};
use crate::state::registry::agents::AgentState;
use crate::state::registry::depots::DepotState;

const LEVEL: FeatureLevel = FeatureLevel::COMPACT_HISTORY;

/// The feature levels that hosts are known to support. They are not part of the replicated state.
#[derive(Clone, Debug, Default)]
pub struct HostLevels {
    /// The feature level that each depot supports.
    pub depots: BTreeMap<DepotId, FeatureLevel>,
    /// The feature level that each agent supports.
    pub agents: BTreeMap<AgentId, FeatureLevel>,
}

impl HostLevels {
    /// Names one host that does not support `FeatureLevel::COMPACT_HISTORY`, as `depot NAME` or `agent NAME`. Until
    /// that level is enabled, a host whose level is unknown counts as not supporting it.
    pub fn outdated_host(&self, rows: &Rows) -> Result<Option<String>, Unreadable> {
        Ok(self.outdated_hosts(rows, enabled(rows)?)?.into_iter().next())
    }

    /// All hosts that don't support `FeatureLevel::COMPACT_HISTORY`. A host whose feature level is unknown is taken to
    /// support `assumed`.
    pub fn outdated_hosts(&self, rows: &Rows, assumed: FeatureLevel) -> Result<Vec<String>, Unreadable> {
        let mut hosts = Vec::new();
        let is_outdated = |level: Option<&FeatureLevel>| level.copied().unwrap_or(assumed) < LEVEL;
        if assumed >= LEVEL && self.depots.values().chain(self.agents.values()).all(|level| *level >= LEVEL) {
            return Ok(hosts);
        }
        let mut next = Some(None::<DepotId>);
        while let Some(after) = next {
            let page = query::depots(rows, after.as_ref(), PAGE_ROWS_MAX)?;
            let in_use = page.rows.iter().filter(|(_, row)| row.state != DepotState::Lost);
            for (_, row) in in_use.filter(|(id, _)| is_outdated(self.depots.get(id))) {
                hosts.push(format!("depot {}", row.name));
            }
            next = page.rows.last().filter(|_| page.has_more).map(|(id, _)| Some(*id));
        }
        let mut next = Some(None::<AgentId>);
        while let Some(after) = next {
            let page = query::agents(rows, after.as_ref(), PAGE_ROWS_MAX)?;
            let in_use = page.rows.iter().filter(|(_, row)| row.state == AgentState::Active);
            for (_, row) in in_use.filter(|(id, _)| is_outdated(self.agents.get(id))) {
                hosts.push(format!("agent {}", row.name));
            }
            next = page.rows.last().filter(|_| page.has_more).map(|(id, _)| Some(*id));
        }
        Ok(hosts)
    }
}
