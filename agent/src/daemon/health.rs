//! The agent's health endpoints.
//!
//! The agent is ready while it is connected to a leader. Without a leader it follows the last known backup policies,
//! and uploads the snapshots once it has reconnected.

mod metrics;
mod problems;

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_host::Transport;
use strongroom_host::health::{Health, Page, certificate_left, put_certificate, put_clock};
use tokio::sync::watch;

use super::agent_state::AgentState;
use metrics::{AgentStatus, Uploading};
pub(super) use problems::AgentProblems;

/// The data sources of the health endpoints.
#[derive(Clone)]
pub(super) struct HealthEndpoints {
    pub(super) agent: Arc<AgentState>,
    pub(super) transport: Arc<Transport>,
    /// Whether the agent is connected to a leader.
    pub(super) is_connected: watch::Receiver<bool>,
}

impl HealthEndpoints {
    fn status(&self) -> AgentStatus {
        let (agent, settings) = (&self.agent, self.agent.settings());
        let now = agent.machine().clock.wall();
        let mut blocked_sources: BTreeMap<_, u64> = BTreeMap::new();
        let mut uploads = BTreeMap::new();
        for (source, standing) in agent.upload_statuses() {
            if let Some((code, _)) = standing.trouble {
                *blocked_sources.entry(code).or_default() += 1;
            }
            if let Some(takes) = standing.takes {
                let window_s = agent.policy_cache().window_s(source, now, jiff::tz::db());
                uploads.insert(source, Uploading { takes, window_s });
            }
        }
        AgentStatus {
            waiting: agent.spool().waiting(),
            spool_bytes_max: settings.spool_bytes_max,
            free_bytes: agent.folder().disk().free_space().ok(),
            free_bytes_min: settings.spool_free_bytes_min,
            bytes_sent: agent.spool().bytes_sent(),
            blocked_sources,
            uploads,
            backups: agent.counters().read(),
            is_connected: *self.is_connected.borrow(),
            now,
        }
    }
}

impl Health for HealthEndpoints {
    async fn alive(&self) -> Result<(), &'static str> {
        Ok(())
    }

    async fn ready(&self) -> Result<(), &'static str> {
        if certificate_left(&self.transport, self.agent.machine().clock.as_ref()).is_zero() {
            return Err("its certificate has expired, so its connections are rejected");
        }
        let is_connected = *self.is_connected.borrow();
        if is_connected { Ok(()) } else { Err("not connected to a coordinator leader, so no runs are scheduled") }
    }

    async fn page(&self) -> Result<Page, &'static str> {
        let mut page = self.status().to_page();
        if let Some(clock) = self.agent.context().corrected.as_ref() {
            put_clock(&mut page, clock);
        }
        put_certificate(&mut page, &self.transport, self.agent.machine().clock.as_ref());
        Ok(page)
    }
}
