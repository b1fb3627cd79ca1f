//! Freezes (pauses) an application while a consistent view of its database is opened.
//!
//! The application is always thawed (resumed) once the view is open, or once opening it has failed or timed out. A
//! failed thaw is retried until it succeeds.
//!
//! A marker file records each freeze, so that the next process thaws the application if this process dies. The file
//! contains the thaw command, so later changes to the settings don't affect the thaw.

use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_connector::changes::ChangeTracker;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, Inspection, NativeBlob, PartRead, RowTap, RowWriter, Source, SourceClass,
    SourceError, SourceMetadata,
};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_host::chain_of;
use strongroom_platform::disk::{Disk, DiskError, durable_replace};

use super::{HookError, SnapshotHooks, program};

/// The directory of the marker files that record which applications are frozen.
const MARKER_DIR: &str = "frozen";
const MARKER_BYTES_MAX: u64 = 1 << 20;
/// The delay before a failed thaw is retried.
const THAW_RETRY_DELAY: Duration = Duration::from_secs(5);

/// A freeze marker: everything needed to thaw an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FreezeMarker {
    thaw: Vec<String>,
    told: String,
    timeout_s: u32,
}

impl FreezeMarker {
    fn run(&self) -> Result<(), HookError> {
        program::run(&self.thaw, self.told.as_bytes(), Duration::from_secs(self.timeout_s.into()))
    }

    /// Retries the thaw hook until it succeeds, and then removes the marker file that records the freeze.
    fn thaw_with_retries(&self, disk: &Arc<dyn Disk>, source: SourceId) {
        while let Err(error) = self.run() {
            tracing::error!(%source, error = chain_of(&error), "the application is still frozen: the thaw hook failed");
            std::thread::park_timeout(THAW_RETRY_DELAY);
        }
        if let Err(error) = disk.remove(&path(source)) {
            tracing::warn!(%source, %error, "failed to remove the freeze marker: the thaw hook will run again later");
        }
    }
}

fn path(source: SourceId) -> String {
    format!("{MARKER_DIR}/{source}.json")
}

/// Thaws the applications that a previous process left frozen, each on a background thread.
pub fn thaw_what_is_left(disk: &Arc<dyn Disk>) -> Result<(), DiskError> {
    let entries = match disk.list(MARKER_DIR) {
        Err(DiskError::NotFound { .. }) => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let Some(source) = entry.name.strip_suffix(".json").and_then(|name| name.parse::<SourceId>().ok()) else {
            continue;
        };
        let marker = disk.read(&path(source), MARKER_BYTES_MAX)?;
        let Ok(marker) = serde_json::from_slice::<FreezeMarker>(&marker) else {
            tracing::error!(
                %source,
                until_restart = true,
                "failed to read the freeze marker: thaw the application manually"
            );
            continue;
        };
        tracing::warn!(%source, "the application was left frozen; thawing it");
        let disk = Arc::clone(disk);
        let thaw = move || marker.thaw_with_retries(&disk, source);
        if let Err(error) = std::thread::Builder::new().name("thaw".into()).spawn(thaw) {
            tracing::error!(%source, %error, until_restart = true, "failed to start the thaw: thaw the application manually");
        }
    }
    Ok(())
}

/// Keeps an application frozen until the guard is dropped or the time limit expires.
struct FreezeGuard {
    /// Dropping this sender makes the watchdog thread thaw the application.
    end: Option<SyncSender<()>>,
    watch: Option<std::thread::JoinHandle<bool>>,
    time_max: Duration,
}

impl FreezeGuard {
    fn begin(around: &SnapshotHooks) -> Result<Self, HookError> {
        let hooks = &around.hooks;
        let told = String::from_utf8_lossy(&around.input_json("thaw", None, None)).into_owned();
        let marker = FreezeMarker { thaw: hooks.thaw.clone(), told, timeout_s: hooks.timeout_s };
        let json = serde_json::to_vec(&marker).unwrap_or_default();
        around.disk.create_dir_all(MARKER_DIR)?;
        durable_replace(&around.disk, &path(around.source), &json)?;
        let time_max = Duration::from_secs(hooks.frozen_s_max.into());
        let ((end, ended), disk, source) = (sync_channel::<()>(0), Arc::clone(&around.disk), around.source);
        let watch = move || {
            let is_late = ended.recv_timeout(time_max) == Err(RecvTimeoutError::Timeout);
            marker.thaw_with_retries(&disk, source);
            is_late
        };
        let watch = std::thread::Builder::new().name("frozen".into()).spawn(watch);
        let program = hooks.freeze.first().cloned().unwrap_or_default();
        let watch = watch.map_err(|source| HookError::Start { program, source })?;
        let frozen = Self { end: Some(end), watch: Some(watch), time_max };
        // From here on the thaw is guaranteed, even if the freeze hook fails halfway.
        program::run(&hooks.freeze, &around.input_json("freeze", None, None), hooks.timeout())?;
        Ok(frozen)
    }

    /// Thaws the application. Fails if the time limit had already forced a thaw.
    fn thaw(mut self) -> Result<(), HookError> {
        if self.end() { Err(HookError::Thawed { frozen: self.time_max }) } else { Ok(()) }
    }

    /// Waits for the thaw, and returns whether the time limit had already triggered it.
    fn end(&mut self) -> bool {
        drop(self.end.take());
        self.watch.take().is_some_and(|watch| watch.join().unwrap_or(true))
    }
}

impl Drop for FreezeGuard {
    fn drop(&mut self) {
        self.end();
    }
}

/// A source whose application is frozen while a consistent view is opened.
pub struct FrozenSource<'a> {
    inner: &'a dyn Source,
    around: &'a SnapshotHooks,
}

impl<'a> FrozenSource<'a> {
    /// Wraps a source with its freeze and thaw hooks, if it has any.
    pub const fn new(inner: &'a dyn Source, around: &'a SnapshotHooks) -> Self {
        Self { inner, around }
    }
}

fn refused(around: &SnapshotHooks, error: HookError) -> SourceError {
    let message = "failed to freeze its application".to_owned();
    SourceError::Engine { code: Code::HookFailed, subject: around.name.clone(), message, source: Some(Box::new(error)) }
}

impl Source for FrozenSource<'_> {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        if self.around.hooks.freeze.is_empty() {
            return self.inner.open(options);
        }
        let frozen = FreezeGuard::begin(self.around).map_err(|error| refused(self.around, error))?;
        let view = self.inner.open(options)?;
        if view.facts().is_spread {
            let (frozen, name) = (Mutex::new(Some(frozen)), self.around.name.clone());
            return Ok(Box::new(FrozenView { view, frozen, name }));
        }
        frozen.thaw().map_err(|error| refused(self.around, error))?;
        Ok(view)
    }

    fn inspect(&self) -> Result<Inspection, SourceError> {
        self.inner.inspect()
    }
}

/// A view of a source that can't be read as of a single instant. The application therefore stays frozen until
/// everything is read.
struct FrozenView {
    view: Box<dyn ConsistentView>,
    frozen: Mutex<Option<FreezeGuard>>,
    name: String,
}

impl ConsistentView for FrozenView {
    fn facts(&self) -> &SourceMetadata {
        self.view.facts()
    }

    fn classes(&self) -> &[SourceClass] {
        self.view.classes()
    }

    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        self.view.read(lane, class, part, rows)
    }

    fn tracker(&self) -> Option<&dyn ChangeTracker> {
        self.view.tracker()
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        self.view.blobs()
    }

    fn tap(&self, class: usize) -> Option<Box<dyn RowTap + '_>> {
        self.view.tap(class)
    }

    fn profile(&self) -> Option<&Arc<strongroom_connector::profile::AppliedProfile>> {
        self.view.profile()
    }

    fn check(&self) -> Result<(), SourceError> {
        self.view.check()
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        let Self { view, frozen, name } = *self;
        let findings = view.close()?;
        let frozen = frozen.into_inner().unwrap_or_else(PoisonError::into_inner);
        let thawed = frozen.map_or(Ok(()), FreezeGuard::thaw);
        thawed.map_err(|error| SourceError::Engine {
            code: Code::HookFailed,
            subject: name,
            message: "its application did not stay frozen until all data was read".into(),
            source: Some(Box::new(error)),
        })?;
        Ok(findings)
    }
}
