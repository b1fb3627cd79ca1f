//! Upload sessions, which ensure that only one writer at a time can commit snapshots of a source.
//!
//! Each source has an *upload epoch*, a counter that only increases. `OpenUpload` (in `schedule::open_upload`) starts a
//! session under a new epoch. That session is *live*: it alone may commit, and each commit must state its epoch. A
//! session ends in one of two ways:
//!
//! - `CloseUpload` closes it.
//! - A higher epoch fences it. The epoch increases when a newer session opens, when the source moves to another agent,
//!   or through `FenceUpload`.
//!
//! So an outdated writer that resumes after a pause is stopped by a Raft log entry, never by a clock.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{AgentId, RunId, SourceId, UploadId};
use strongroom_platform::mutant::{Mutant, is_active};

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;
use crate::state::registry::sources::Sources;

/// Number of recent upload sessions that are kept per source.
pub const UPLOADS_KEPT: u64 = 16;

tables! {
    /// The newest upload epoch of each source.
    Epochs = EPOCHS: SourceId => EpochRow;
    /// Upload sessions by source and upload epoch.
    Uploads = UPLOADS: (SourceId, u64) => UploadRow;
}

/// A source's newest upload epoch: a counter that is incremented to fence earlier upload sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochRow {
    /// The upload epoch; 0 before the source's first upload session.
    pub epoch: u64,
    /// The upload session that may commit snapshots under this upload epoch, if any.
    pub live: Option<UploadId>,
}

/// An upload session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadRow {
    /// The session.
    pub upload: UploadId,
    /// The uploading agent.
    pub agent: AgentId,
    /// The run to which the session belongs.
    pub run: Option<RunId>,
    /// Cluster time at which the session was opened.
    pub opened_ms: u64,
    /// Whether the upload session may still commit snapshots.
    pub state: UploadState,
}

/// Whether an upload session may still commit snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UploadState {
    /// The session may commit.
    Live,
    /// The session was closed.
    Closed,
    /// The upload session may no longer commit, because a newer upload epoch has started.
    Fenced {
        /// The upload epoch that fenced the session.
        by: u64,
    },
}

/// Closes an upload session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloseUpload {
    /// The source.
    pub source: SourceId,
    /// The session.
    pub upload: UploadId,
    /// The upload epoch of the session to close.
    pub epoch: u64,
}

/// Fences a source's live upload session, if there is one, so that the session can't commit any more snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceUpload {
    /// The source.
    pub source: SourceId,
    /// The source's upload epoch when the caller last read it.
    pub epoch: u64,
}

impl Effect for CloseUpload {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        require_live(cx, self.source, self.upload, self.epoch)?;
        end(cx, self.source, self.epoch, UploadState::Closed)?;
        cx.put::<Epochs>(&self.source, &EpochRow { epoch: self.epoch, live: None })?;
        Ok(Answer::Applied)
    }
}

impl Effect for FenceUpload {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("upload.fence", &self.source))
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        let newest = cx.change.get::<Epochs>(&self.source)?.unwrap_or_default();
        require(newest.epoch == self.epoch, Refusal::Fenced(newest.epoch))?;
        Ok(Answer::Epoch(fence(cx, self.source)?))
    }
}

/// Fences the source's live upload session by starting a new upload epoch that has no session. Returns the new epoch.
/// Writes at most four rows.
pub(crate) fn fence(cx: &mut Context<'_>, source: SourceId) -> Result<u64, Fault> {
    let old = cx.change.get::<Epochs>(&source)?.unwrap_or_default();
    let epoch = old.epoch.saturating_add(1);
    if old.live.is_some() {
        end(cx, source, old.epoch, UploadState::Fenced { by: epoch })?;
    }
    cx.put::<Epochs>(&source, &EpochRow { epoch, live: None })?;
    if let Some(forgotten) = epoch.checked_sub(UPLOADS_KEPT) {
        cx.change.remove::<Uploads>(&(source, forgotten));
    }
    Ok(epoch)
}

/// Refuses unless `upload` is the source's live upload session and `epoch` is the current upload epoch.
pub(crate) fn require_live(cx: &Context<'_>, source: SourceId, upload: UploadId, epoch: u64) -> Result<(), Fault> {
    if is_active(Mutant::FenceIgnored) {
        return Ok(());
    }
    let newest = cx.need::<Epochs>(&source, ResourceKind::Upload)?;
    require(epoch <= newest.epoch && epoch > 0, Refusal::Missing(ResourceKind::Upload))?;
    require(epoch == newest.epoch, Refusal::Fenced(newest.epoch))?;
    let row = cx.need::<Uploads>(&(source, epoch), ResourceKind::Upload)?;
    require(row.upload == upload, Refusal::Missing(ResourceKind::Upload))?;
    Ok(match row.state {
        UploadState::Live => Ok(()),
        UploadState::Closed => Err(Refusal::UploadClosed),
        UploadState::Fenced { by } => Err(Refusal::Fenced(by)),
    }?)
}

fn end(cx: &mut Context<'_>, source: SourceId, epoch: u64, state: UploadState) -> Result<(), Fault> {
    if let Some(row) = cx.change.get::<Uploads>(&(source, epoch))? {
        cx.put::<Uploads>(&(source, epoch), &UploadRow { state, ..row })?;
        cx.count_down(Counter::UploadsLive)?;
    }
    Ok(())
}
