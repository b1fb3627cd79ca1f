//! Opens an upload session, optionally as part of a run, and fences the source's previous session.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{AgentId, RunId, SourceId, UploadId};

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect};
use crate::state::base::outcome::{Answer, ApplyResult, Refusal, ResourceKind, require};
use crate::state::catalog::uploads::{EpochRow, Epochs, UploadRow, UploadState, Uploads, fence};
use crate::state::registry::sources::Sources;
use crate::state::schedule::runs::Runs;
use crate::state::schedule::source_move::refuse_moving;

/// Opens an upload session, and fences the source's previous session so that it can no longer commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenUpload {
    /// The id of the new upload session.
    pub upload: UploadId,
    /// The source.
    pub source: SourceId,
    /// The uploading agent, which must be the source's agent.
    pub agent: AgentId,
    /// The run to which the session belongs, which must be in progress.
    pub run: Option<RunId>,
}

impl Effect for OpenUpload {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let source = cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        require(source.facts.agent == self.agent, Refusal::Changed(ResourceKind::Source))?;
        cx.active_agent(self.agent)?;
        refuse_moving(cx, self.source)?;
        if let Some(run) = &self.run {
            let row = cx.need::<Runs>(run, ResourceKind::Run)?;
            require(row.source == self.source && row.is_running(), Refusal::Changed(ResourceKind::Run))?;
        }
        let epoch = fence(cx, self.source)?;
        cx.count_up(Counter::UploadsLive)?;
        cx.put::<Epochs>(&self.source, &EpochRow { epoch, live: Some(self.upload) })?;
        let row = UploadRow {
            upload: self.upload,
            agent: self.agent,
            run: self.run,
            opened_ms: cx.now_ms,
            state: UploadState::Live,
        };
        cx.put::<Uploads>(&(self.source, epoch), &row)?;
        Ok(Answer::Epoch(epoch))
    }
}
