//! Runs the jobs of a stopped room's agent in this process.

use std::sync::Arc;

use strongroom_agent::sets::LocalBarrier;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_backup::snapshot::recovery_set::SetCapture;
use strongroom_core::id::{RunId, SourceId};
use strongroom_host::volume;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::installation::agents::{Agents, BackupReport, BackupRequest, Drift, MemberBackup};
use strongroom_operations::installation::client::new_run;
use strongroom_operations::installation::file_lock::is_read_only;
use strongroom_operations::installation::host::ScratchSpace;

use crate::room::{Room, backup, drift, sources};

pub(super) struct EmbeddedAgent;

impl Agents for EmbeddedAgent {
    fn local(&self, client: &Client) -> Result<Option<AgentFolder>, Failure> {
        if client.installation().exists { Ok(Some(Room::of(client)?.agent().clone())) } else { client.agent_folder() }
    }

    fn embedded_source(&self, client: &Client, name: &str) -> Result<Option<RegisteredSource>, Failure> {
        sources::named(&Room::of(client)?, name).map(Some)
    }

    fn backup(&self, client: &Client, request: &BackupRequest<'_>, run: RunId) -> Result<BackupReport, Failure> {
        let report = backup::backup(client, request, run, None);
        client.installation().host.notify(client);
        report
    }

    fn set_backups(&self, capture: SetCapture) -> Vec<MemberBackup> {
        let job = |barrier: LocalBarrier| -> MemberBackup {
            Box::new(move |client, request| backup::backup(client, request, new_run(client)?, Some(&barrier)))
        };
        LocalBarrier::for_members(capture).into_iter().map(job).collect()
    }

    fn drift(&self, client: &Client, name: &str, readers: Option<usize>) -> Result<Drift, Failure> {
        drift::in_room(client, name, readers)
    }

    fn with_source_stopped(
        &self,
        client: &Client,
        source: SourceId,
        name: &str,
        remove: &dyn Fn() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        sources::with_stopped(&Room::of(client)?, source, name, remove)
    }

    /// The room's spool, unless its volume is read-only or nearly full.
    fn scratch(&self, client: &Client) -> Result<ScratchSpace, Failure> {
        let room = Room::of(client)?;
        if volume::is_short(room.root()) {
            return ScratchSpace::temporary();
        }
        match room.lock_spool() {
            Err(failure) if is_read_only(&failure) => ScratchSpace::temporary(),
            lock => Ok(ScratchSpace::on(Arc::clone(room.disk()), Some(lock?))),
        }
    }
}
