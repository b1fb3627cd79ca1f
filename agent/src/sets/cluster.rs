//! The barrier of a recovery set whose sources synchronise through the coordinator's leader.

use std::sync::Arc;
use std::time::Duration;

use strongroom_backup::snapshot::recovery_set::SetCapture;
use strongroom_core::id::{RunId, SourceId};
use strongroom_host::{Members, chain_of};
use strongroom_proto::agents::v1::{SetProgress, SetStepRequest};
use tokio::runtime::Handle;

use super::{SetBarrier, SetStep};
use crate::group::reach_set_step;

/// How long a source waits for the rest of its recovery set to be ready. This is longer than the leader's own wait for
/// absent sources.
const READY_WAIT: Duration = Duration::from_mins(2);

/// One run's handle to its recovery set's barrier. Its methods block, and must not be called on the runtime's own
/// threads.
pub(crate) struct ClusterBarrier {
    pub(crate) members: Arc<Members>,
    pub(crate) runtime: Handle,
    pub(crate) set: String,
    pub(crate) source: SourceId,
    pub(crate) run: RunId,
}

impl ClusterBarrier {
    /// Polls the leader until all sources of the recovery set have reached `step`. A timeout does not cancel the
    /// request in flight, so the leader still learns of the step.
    fn wait_for(&self, step: SetStep, wait: Duration) -> Option<SetProgress> {
        let request = SetStepRequest { source: self.source.0.to_vec(), run: self.run.0.to_vec(), step: step.into() };
        let reached = async {
            loop {
                let (members, request) = (Arc::clone(&self.members), request.clone());
                match tokio::spawn(async move { reach_set_step(&members, request).await }).await.ok()? {
                    Ok(progress) if progress.is_reached => return Some(progress),
                    Ok(_) => {}
                    Err(error) => {
                        tracing::warn!(set = self.set, error = chain_of(&error), "failed to wait for the recovery set");
                        return None;
                    }
                }
            }
        };
        self.runtime.block_on(async { tokio::time::timeout(wait, reached).await.ok()? })
    }
}

impl SetBarrier for ClusterBarrier {
    fn gather(&self) -> Option<SetCapture> {
        let progress = self.wait_for(SetStep::Ready, READY_WAIT)?;
        let members =
            progress.members.iter().map(|id| id.as_slice().try_into().ok().map(SourceId)).collect::<Option<_>>()?;
        Some(SetCapture { name: self.set.clone(), id: RunId(progress.id.try_into().ok()?), members })
    }

    fn reach(&self, step: SetStep, wait: Duration) -> bool {
        self.wait_for(step, wait).is_some()
    }
}
