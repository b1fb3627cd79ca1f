//! The embedded agent: a room's agent that runs inside a CLI command instead of as a daemon.
//!
//! It commits as the daemon does: a backup writes to the spool, and the [`Uploader`] uploads the packs, commits the
//! snapshot at the coordinator, and then uploads the manifest. The daemon retries indefinitely; here the first failure
//! ends the command, and the snapshot stays in the spool until the next command.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use strongroom_backup::capture::backup::BackupOutcome;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_core::id::RunId;
use strongroom_platform::clock::pause;
use tokio::runtime::Handle;

use crate::daemon::job::JobError;
use crate::group::SourceClient;
use crate::spool::{ActiveRun, SourceSpool};
use crate::uploader::Uploader;

/// The interval between checks whether the user has interrupted the command.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A backup that did not reach the depot.
#[derive(Debug, thiserror::Error)]
pub enum EmbeddedError {
    /// The snapshot could not be taken.
    #[error(transparent)]
    Job(#[from] JobError),
    /// The depot or the coordinator failed.
    #[error("{why}")]
    Upload {
        /// The stable error code.
        code: Code,
        /// The failure and its causes.
        why: String,
    },
}

/// One upload of a source's spool.
pub struct EmbeddedUpload {
    /// The spool.
    pub spool: SourceSpool,
    /// The uploader that sends the contents of `spool` to the depot.
    pub courier: Uploader<SourceClient>,
    /// A multi-threaded runtime, on which the upload runs.
    pub runtime: Handle,
}

impl EmbeddedUpload {
    /// Delivers the snapshots that wait in the spool.
    pub fn deliver(self) -> Result<(), EmbeddedError> {
        self.runtime.block_on(self.courier.deliver_all()).map_err(|(code, why)| EmbeddedError::Upload { code, why })
    }

    /// Calls `take`, which writes a snapshot to the spool, and uploads meanwhile. Returns when the snapshot is delivered.
    pub fn during(
        self,
        run: RunId,
        progress: &Arc<Progress>,
        take: impl FnOnce() -> Result<BackupOutcome, JobError>,
    ) -> Result<BackupOutcome, EmbeddedError> {
        let Self { spool, courier: uploader, runtime } = self;
        spool.set_run(Some(ActiveRun { run: Some(run) }));
        let uploading = runtime.spawn(upload(uploader, spool.clone(), Arc::clone(progress)));
        let taken = take();
        // A failed upload stops the capture. In that case, report the upload error rather than the capture's error.
        let was_stopped = progress.stop.load(Ordering::Relaxed);
        spool.set_run(None);
        if taken.is_err() {
            spool.remove_strays();
        }
        let result = runtime.block_on(uploading).map_err(|_| JobError::Died)?;
        match (taken, result) {
            (Ok(outcome), Ok(())) => Ok(outcome),
            (Ok(_), Err((code, why))) => Err(EmbeddedError::Upload { code, why }),
            (Err(_), Err((code, why))) if was_stopped && code != Code::Interrupted => {
                Err(EmbeddedError::Upload { code, why })
            }
            (Err(error), _) => Err(error.into()),
        }
    }
}

/// Uploads until the spool is empty, and stops the capture if that fails.
async fn upload(
    uploader: Uploader<SourceClient>,
    spool: SourceSpool,
    progress: Arc<Progress>,
) -> Result<(), (Code, String)> {
    let interrupted = async {
        while !progress.stop.load(Ordering::Relaxed) {
            pause(STOP_CHECK_INTERVAL).await;
        }
    };
    let result = tokio::select! {
        result = uploader.deliver_all() => result,
        () = interrupted => Err((Code::Interrupted, "the upload was interrupted".to_owned())),
    };
    if result.is_err() {
        progress.stop.store(true, Ordering::Relaxed);
        spool.note_stalled();
    }
    result
}
