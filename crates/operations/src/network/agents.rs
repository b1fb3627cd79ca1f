//! Has agents run jobs, through the coordinator.

use strongroom_agent_state::folder::AgentFolder;
use strongroom_backup::capture::drift::SourceDrift;
use strongroom_backup::snapshot::recovery_set::SetCapture;
use strongroom_core::id::RunId;
use strongroom_model::failure::Failure;
use strongroom_proto::common::v1::JobKind;

use crate::Client;
use crate::installation::agent_job::{Need, RemoteJob};
use crate::installation::agents::{Agents, BackupReport, BackupRequest, Drift, MemberBackup};
use crate::installation::observer::Operation;

pub(super) struct RemoteAgents;

impl Agents for RemoteAgents {
    fn local(&self, client: &Client) -> Result<Option<AgentFolder>, Failure> {
        client.agent_folder()
    }

    /// Each attempt is a run of its own, so the proposed id is not used.
    fn backup(&self, client: &Client, request: &BackupRequest<'_>, _: RunId) -> Result<BackupReport, Failure> {
        super::backup::backup(client, request, client.location.timeout)
    }

    fn wait_until_idle(&self, client: &Client, name: &str) -> Result<(), Failure> {
        super::backup::wait_until_idle(client, name)
    }

    fn set_backups(&self, capture: SetCapture) -> Vec<MemberBackup> {
        capture.members.iter().map(|_| Box::new(super::backup::backup_with_set) as _).collect()
    }

    fn drift(&self, client: &Client, name: &str, readers: Option<usize>) -> Result<Drift, Failure> {
        let mut job = RemoteJob::new(client, name, JobKind::Drift)?.with_options(readers, None)?;
        let _tracker = client.track(Operation::Query, format!("comparing {name}"), &job.progress);
        let ((snapshot, totals), items) =
            job.run(&format!("can't compare {name} with its newest snapshot"), Need::Optional)?;
        Ok((snapshot, SourceDrift::from_wire(totals, items.unwrap_or_default())))
    }
}
