//! Snapshots and transactions that a source's former agent has and never sent. They can't enter the history, and stay
//! readable on its host until they are discarded. Without any, the agent deletes its cache by itself.

use serde::Serialize;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::former_agents::{FormerAgent, Unconfirmed};
use strongroom_proto::common::v1::{JobKind, JobRequest, JobResult, JobStep};
use strongroom_proto::operators::v1::{GetPendingAgentsRequest, SourceRow};

use crate::Client;
use crate::installation::client::new_run;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::relay::{POLL_INTERVAL, ask_once};
use crate::installation::coordinator::rows::{bytes, id_of, name};

/// Those of the snapshots in a spool that no depot holds.
fn not_stored(
    coordinator: &mut Coordinator,
    row: &SourceRow,
    mut waiting: Vec<SnapshotId>,
) -> Result<Vec<SnapshotId>, Failure> {
    if !waiting.is_empty() {
        let mut stored = coordinator.snapshots(&row.source)?;
        stored.retain(|it| !it.places.is_empty() || !it.unreachable_places.is_empty());
        waiting.retain(|id| stored.iter().all(|it| it.snapshot != id.to_string()));
    }
    Ok(waiting)
}

/// The unsent snapshots on this host.
pub(super) fn here(
    client: &Client,
    coordinator: &mut Coordinator,
    folder: &AgentFolder,
    row: &SourceRow,
) -> Result<Vec<SnapshotId>, Failure> {
    not_stored(coordinator, row, client.installation().agent_files.spooled_snapshots(folder, id_of(row)?)?)
}

/// The former agent's report; `None` while it is not connected.
fn ask_former_agent(coordinator: &mut Coordinator, source: Vec<u8>) -> Result<Option<JobResult>, Failure> {
    ask_once(
        coordinator,
        &JobRequest { job: source.clone(), source, kind: JobKind::Unsent.into(), ..JobRequest::default() },
    )
}

/// The unsent snapshots that the former agent reports.
pub(crate) fn of_former_agent(coordinator: &mut Coordinator, row: &SourceRow) -> Result<Vec<SnapshotId>, Failure> {
    let report = ask_former_agent(coordinator, bytes(&row.source)?)?;
    not_stored(coordinator, row, report.and_then(|it| serde_json::from_slice(&it.totals).ok()).unwrap_or_default())
}

/// The number of unsent journal segments that the former agent reports.
pub(crate) fn segments_of_former_agent(coordinator: &mut Coordinator, source: SourceId) -> Result<u64, Failure> {
    Ok(ask_former_agent(coordinator, source.0.to_vec())?.map_or(0, |it| it.warnings.into()))
}

impl Coordinator {
    /// The agents that may still have records of a source that has left them. Asking reminds them to delete those.
    pub(crate) fn former_agents(&mut self) -> Result<Vec<FormerAgent>, Failure> {
        let unconfirmed: Option<Unconfirmed> = self.document("can't list the former agents", |mut rpc| async move {
            rpc.get_pending_agents(GetPendingAgentsRequest {}).await
        })?;
        Ok(unconfirmed.unwrap_or_default().former)
    }
}

/// Has this host's agent stop using a source's files. Returns whether it did within the client's timeout.
pub(super) fn release(
    client: &Client,
    coordinator: &mut Coordinator,
    row: &SourceRow,
    to_former_agent: bool,
) -> Result<bool, Failure> {
    let request = JobRequest {
        job: new_run(client)?.0.to_vec(),
        source: bytes(&row.source)?,
        kind: JobKind::Release.into(),
        step: JobStep::Start.into(),
        to_former_agent,
        ..JobRequest::default()
    };
    let deadline = client.clock.monotonic().plus(client.location.timeout);
    while client.clock.monotonic() < deadline {
        match ask_once(coordinator, &request)? {
            Some(result) => return Ok(result.failed == 0),
            None => coordinator.pause(POLL_INTERVAL),
        }
    }
    Ok(false)
}

/// Empties a source's spool and cache on this host.
pub(super) fn remove_local_snapshots(client: &Client, folder: &AgentFolder, source: SourceId) -> Result<(), Failure> {
    let what = || format!("can't remove the local snapshots of source {source} from {}", folder.path().display());
    client.installation().agent_files.discard_spool(folder, source)?;
    folder.remove_cache(source).attempt(what)
}

/// The removal of a moved source's snapshots from its former agent.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Discard {
    /// The source's name.
    pub source: String,
    /// The snapshots that exist only on this host.
    pub unsent: Vec<SnapshotId>,
    /// The journal segments that a depot may lack. Each has at least a part of a transaction.
    pub unsent_segments: usize,
    /// Whether they were removed.
    pub done: bool,
    #[serde(skip)]
    row: SourceRow,
    #[serde(skip)]
    folder: AgentFolder,
}

impl Discard {
    /// Checks that the source has left this host, and lists what would be lost.
    pub fn plan(client: &Client, source: &str) -> Result<Self, Failure> {
        let folder = super::takeover::own_agent(client)?;
        let mut coordinator = Coordinator::look(client)?;
        let row = super::takeover::find_source(&mut coordinator, source)?;
        let own = folder.agent();
        let is_current = row.facts.as_ref().is_some_and(|facts| facts.agent == own.0);
        if is_current || row.move_state.as_ref().is_some_and(|it| it.phase != "adopted" && it.from == own.to_string()) {
            let what = format!("{source} has not left this host's agent, so its snapshots here can still be sent");
            return Err(Failure::new(Code::FailoverBlocked, what).advise("Run this on the host of its former agent."));
        }
        let unsent = here(client, &mut coordinator, &folder, &row)?;
        let unsent_segments = client.installation().agent_files.unconfirmed_segments(&folder, id_of(&row)?)?;
        Ok(Self { source: name(&row).to_owned(), unsent, unsent_segments, done: false, row, folder })
    }

    /// Removes the snapshots. The connection details stay, for the way back.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        remove_local_snapshots(client, &self.folder, id_of(&self.row)?)?;
        self.done = true;
        if self.row.former_agent == self.folder.agent().to_string() {
            // A stopped agent has nothing to release.
            release(&client.with_timeout(POLL_INTERVAL), &mut Coordinator::look(client)?, &self.row, true)?;
        }
        Coordinator::look(client)?.former_agents().map(drop)
    }
}
