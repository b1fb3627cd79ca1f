//! Deletes everything of a removed source in every depot and on its agents, and collects their confirmations.

use std::time::Duration;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_model::agent_tasks::PendingTask;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_retention::change::Change;

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::depots::depots;

/// How often the confirmations are read while the command waits for them.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What `source erase` does, or would do.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Erasure {
    /// The name that the source had.
    pub source: String,
    /// Its id.
    pub source_id: SourceId,
    /// The snapshots that are deleted, those in the trash included.
    pub snapshots: u64,
    /// The size of their packs in one depot.
    pub bytes: u64,
    /// Whether the erasure is ordered, by this command or an earlier one.
    pub ordered: bool,
    /// Every depot of the cluster, once it is ordered.
    pub depots: Vec<DepotErasure>,
    /// Whether all of them and the source's agents have confirmed it.
    pub done: bool,
}

/// The progress of one depot.
#[derive(Serialize, schemars::JsonSchema)]
pub struct DepotErasure {
    /// Its name.
    pub depot: String,
    /// When it confirmed that it has nothing of the source.
    #[schemars(extend("format" = "date-time"))]
    pub confirmed: Option<String>,
    /// When the last Object Lock or soft delete period ends that prevents it.
    #[schemars(extend("format" = "date-time"))]
    pub locked_until: Option<String>,
    /// The code of the error with which it failed.
    pub error: Option<String>,
}

/// An [`Erasure`] with the progress of the source's agents.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct ErasureReport {
    /// The erasure.
    #[serde(flatten)]
    pub erasure: Erasure,
    /// The agents that have not confirmed that the source's cache and spool are deleted.
    pub pending_agents: Vec<String>,
    /// Its agents that were revoked before they confirmed it. Their directories must be deleted by hand.
    pub revoked_agents: Vec<String>,
}

impl ErasureReport {
    /// The failure for the hosts that have not confirmed it, if there are any.
    pub fn pending(&self) -> Option<Failure> {
        self.erasure.unconfirmed(&self.pending_agents)
    }
}

impl Erasure {
    /// Plans the erasure of a source, by its former name or its id.
    pub fn plan(client: &Client, source: &str) -> Result<Self, Failure> {
        let mut coordinator = Coordinator::look(client)?;
        let subject = coordinator.subjects(Some(source))?.swap_remove(0);
        let (name, state) = (&subject.name, &subject.state);
        if !state.expiry.is_removed {
            let next = format!(
                "Remove it first: strongroom source rm {name}. Name a removed source of the same name by its id."
            );
            return Err(
                Failure::new(Code::DeletionRefused, format!("the source {name} is still registered")).advise(next)
            );
        }
        if !state.holds.is_empty() {
            let what = format!("{name} is under {}", text::plural(state.holds.len() as u64, "hold", "holds"));
            let next =
                format!("Release those that no longer apply; strongroom hold ls {} lists them.", subject.handle());
            return Err(Failure::new(Code::DeletionRefused, what).advise(next));
        }
        let mut erasure = Self {
            source: name.clone(),
            source_id: state.source,
            snapshots: subject.history.iter().filter(|it| !state.deletions.expired.contains(it.sequence)).count()
                as u64,
            bytes: subject.history.iter().map(|it| it.pack_bytes).sum(),
            ordered: state.deletions.erased.is_some(),
            depots: Vec::new(),
            done: false,
        };
        if erasure.ordered {
            erasure.refresh(client, &mut coordinator)?;
        }
        Ok(erasure)
    }

    /// Orders it, and waits for the hosts' answers as long as for the coordinator's.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        if !self.ordered {
            Coordinator::open(client)?.change_retention(self.source_id, &Change::Erase, "the source was not erased")?;
            self.ordered = true;
        }
        super::safety_copies::erase(client, self.source_id, &self.source)?;
        if let Some(agent) = client.embedded_agent()? {
            agent.erase(self.source_id).attempt(|| format!("can't delete this host's files of {}", self.source))?;
        }
        client.installation().depots.collect(client, &[self.source_id], false)?;
        let (mut coordinator, began) = (Coordinator::look(client)?, client.clock.monotonic());
        loop {
            let agents = self.refresh(client, &mut coordinator)?;
            let has_answered =
                |it: &DepotErasure| it.confirmed.is_some() || it.locked_until.is_some() || it.error.is_some();
            if !client.may_wait(began)
                || (self.depots.iter().all(has_answered) && agents.iter().all(|it| it.is_retired))
            {
                return Ok(());
            }
            coordinator.pause(POLL_INTERVAL);
        }
    }

    /// Adds the progress of the agents.
    pub fn report(mut self, client: &Client) -> Result<ErasureReport, Failure> {
        let agents = if self.ordered { self.refresh(client, &mut Coordinator::look(client)?)? } else { Vec::new() };
        let names = |is_retired: bool| {
            agents.iter().filter(|it| it.is_retired == is_retired).map(|it| it.name.clone()).collect()
        };
        Ok(ErasureReport { erasure: self, pending_agents: names(false), revoked_agents: names(true) })
    }

    /// Reads the confirmations, and returns the agents that have given none.
    fn refresh(&mut self, client: &Client, coordinator: &mut Coordinator) -> Result<Vec<PendingTask>, Failure> {
        let state = coordinator.retention(&self.source_id.to_string())?;
        let version = state.deletions.version;
        let of_depot = |row: strongroom_proto::operators::v1::DepotRow| {
            let found =
                state.reports.iter().find(|(depot, it, _)| depot.to_string() == row.depot && it.version == version);
            DepotErasure {
                depot: row.name,
                confirmed: found.filter(|(_, it, _)| it.completes(version)).map(|(_, _, at)| at.to_rfc3339()),
                locked_until: found.and_then(|(_, it, _)| it.locked_until).map(WallTime::to_rfc3339),
                error: found.and_then(|(_, it, _)| it.failure).map(|code| format!("SR{code:04}")),
            }
        };
        self.depots = depots(coordinator)?.into_iter().map(of_depot).collect();
        let Some(mut agents) = coordinator.pending_agents()?.map(|it| it.erasures) else { return Ok(Vec::new()) };
        agents.retain(|it| it.source == self.source_id);
        if let Some(own) = client.embedded_agent()?
            && !own.sources_with_files().attempt(|| "can't list this host's sources")?.contains(&self.source_id)
        {
            agents.retain(|it| it.agent != own.agent());
        }
        self.done = self.depots.iter().all(|it| it.confirmed.is_some()) && agents.iter().all(|it| it.is_retired);
        Ok(agents)
    }

    /// The failure if it is ordered and not confirmed.
    pub fn pending(&self) -> Option<Failure> {
        self.unconfirmed(&[])
    }

    fn unconfirmed(&self, agents: &[String]) -> Option<Failure> {
        let depots = self.depots.iter().filter(|it| it.confirmed.is_none()).map(|it| it.depot.clone());
        let names: Vec<String> = depots.chain(agents.iter().map(|name| format!("agent {name}"))).collect();
        let names = if names.is_empty() { "its agent".to_owned() } else { names.join(", ") };
        let mut failure =
            Failure::new(Code::ErasurePending, format!("the erasure of {} is not confirmed by: {names}", self.source));
        if self.depots.iter().all(|it| it.confirmed.is_some()) {
            failure = failure
                .advise("Start the agent, and upgrade any host that runs an earlier release. Then repeat the command.");
        }
        (self.ordered && !self.done).then_some(failure)
    }
}
