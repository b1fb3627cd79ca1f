//! An application that holds still while the cut of its database is made.
//!
//! Owns the promise that it is thawed: as soon as the cut is there, when opening it fails, when it takes too long, and if this
//! process dies, by the next one. A thaw that fails is tried again until it works. The note on the disk holds the command, so
//! that changed settings change nothing about it.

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

use super::{Around, HookError, program};

/// The folder of the notes.
const FOLDER: &str = "frozen";
const NOTE_BYTES_MAX: u64 = 1 << 20;
/// How soon a thaw that failed is tried again.
const AGAIN: Duration = Duration::from_secs(5);

/// What is needed to thaw an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Note {
    thaw: Vec<String>,
    told: String,
    timeout_s: u32,
}

impl Note {
    fn run(&self) -> Result<(), HookError> {
        program::run(&self.thaw, self.told.as_bytes(), Duration::from_secs(self.timeout_s.into()))
    }

    /// Thaws, however long it takes, and removes the note.
    fn insist(&self, disk: &Arc<dyn Disk>, source: SourceId) {
        while let Err(error) = self.run() {
            tracing::error!(%source, error = chain_of(&error), "the application is still frozen: the thaw hook failed");
            std::thread::park_timeout(AGAIN);
        }
        if let Err(error) = disk.remove(&path(source)) {
            tracing::warn!(%source, %error, "failed to remove the freeze marker: the thaw hook will run again later");
        }
    }
}

fn path(source: SourceId) -> String {
    format!("{FOLDER}/{source}.json")
}

/// Thaws what a process before this one has left frozen, each beside whatever else happens.
pub fn thaw_what_is_left(disk: &Arc<dyn Disk>) -> Result<(), DiskError> {
    let entries = match disk.list(FOLDER) {
        Err(DiskError::NotFound { .. }) => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let Some(source) = entry.name.strip_suffix(".json").and_then(|name| name.parse::<SourceId>().ok()) else {
            continue;
        };
        let note = disk.read(&path(source), NOTE_BYTES_MAX)?;
        let Ok(note) = serde_json::from_slice::<Note>(&note) else {
            tracing::error!(
                %source,
                until_restart = true,
                "failed to read the freeze marker: thaw the application manually"
            );
            continue;
        };
        tracing::warn!(%source, "the application was left frozen and has now been thawed");
        let disk = Arc::clone(disk);
        drop(std::thread::Builder::new().name("thaw".into()).spawn(move || note.insist(&disk, source)));
    }
    Ok(())
}

/// An application that is frozen until this goes, or its time is over.
struct Frozen {
    /// Gone when it is thawed; the thread that watches the time does it.
    end: Option<SyncSender<()>>,
    watch: Option<std::thread::JoinHandle<bool>>,
    time_max: Duration,
}

impl Frozen {
    fn begin(around: &Around) -> Result<Self, HookError> {
        let hooks = &around.hooks;
        let told = String::from_utf8_lossy(&around.told("thaw", None, None)).into_owned();
        let note = Note { thaw: hooks.thaw.clone(), told, timeout_s: hooks.timeout_s };
        let json = serde_json::to_vec(&note).unwrap_or_default();
        around.disk.create_dir_all(FOLDER)?;
        durable_replace(&around.disk, &path(around.source), &json)?;
        let time_max = Duration::from_secs(hooks.frozen_s_max.into());
        let ((end, ended), disk, source) = (sync_channel::<()>(0), Arc::clone(&around.disk), around.source);
        let watch = move || {
            let is_late = ended.recv_timeout(time_max) == Err(RecvTimeoutError::Timeout);
            note.insist(&disk, source);
            is_late
        };
        let watch = std::thread::Builder::new().name("frozen".into()).spawn(watch);
        let program = hooks.freeze.first().cloned().unwrap_or_default();
        let watch = watch.map_err(|source| HookError::Start { program, source })?;
        let frozen = Self { end: Some(end), watch: Some(watch), time_max };
        // From here on it is thawed, even if it was frozen by half.
        program::run(&hooks.freeze, &around.told("freeze", None, None), hooks.time_max())?;
        Ok(frozen)
    }

    /// Thaws it; an error if that had to happen before.
    fn thaw(mut self) -> Result<(), HookError> {
        if self.end() { Err(HookError::Thawed { frozen: self.time_max }) } else { Ok(()) }
    }

    /// Waits until it is thawed; says whether that began before.
    fn end(&mut self) -> bool {
        drop(self.end.take());
        self.watch.take().is_some_and(|watch| watch.join().unwrap_or(true))
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        self.end();
    }
}

/// A source whose application holds still while a cut is made.
pub struct FrozenSource<'a> {
    inner: &'a dyn Source,
    around: &'a Around,
}

impl<'a> FrozenSource<'a> {
    /// A source with the hooks that freeze and thaw its application, if there are any.
    pub const fn new(inner: &'a dyn Source, around: &'a Around) -> Self {
        Self { inner, around }
    }
}

fn refused(around: &Around, error: HookError) -> SourceError {
    let message = "failed to freeze its application".to_owned();
    SourceError::Engine { code: Code::HookFailed, subject: around.name.clone(), message, source: Some(Box::new(error)) }
}

impl Source for FrozenSource<'_> {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        if self.around.hooks.freeze.is_empty() {
            return self.inner.open(options);
        }
        let frozen = Frozen::begin(self.around).map_err(|error| refused(self.around, error))?;
        let cut = self.inner.open(options)?;
        if cut.facts().is_spread {
            let (frozen, name) = (Mutex::new(Some(frozen)), self.around.name.clone());
            return Ok(Box::new(HeldCut { cut, frozen, name }));
        }
        frozen.thaw().map_err(|error| refused(self.around, error))?;
        Ok(cut)
    }

    fn inspect(&self) -> Result<Inspection, SourceError> {
        self.inner.inspect()
    }
}

/// A cut whose parts are of different moments: the application holds still until all is read.
struct HeldCut {
    cut: Box<dyn ConsistentView>,
    frozen: Mutex<Option<Frozen>>,
    name: String,
}

impl ConsistentView for HeldCut {
    fn facts(&self) -> &SourceMetadata {
        self.cut.facts()
    }

    fn classes(&self) -> &[SourceClass] {
        self.cut.classes()
    }

    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        self.cut.read(lane, class, part, rows)
    }

    fn tracker(&self) -> Option<&dyn ChangeTracker> {
        self.cut.tracker()
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        self.cut.blobs()
    }

    fn tap(&self, class: usize) -> Option<Box<dyn RowTap + '_>> {
        self.cut.tap(class)
    }

    fn profile(&self) -> Option<&Arc<strongroom_connector::profile::AppliedProfile>> {
        self.cut.profile()
    }

    fn check(&self) -> Result<(), SourceError> {
        self.cut.check()
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        let Self { cut, frozen, name } = *self;
        let findings = cut.close()?;
        let frozen = frozen.into_inner().unwrap_or_else(PoisonError::into_inner);
        let thawed = frozen.map_or(Ok(()), Frozen::thaw);
        thawed.map_err(|error| SourceError::Engine {
            code: Code::HookFailed,
            subject: name,
            message: "its application did not stay frozen until all data was read".into(),
            source: Some(Box::new(error)),
        })?;
        Ok(findings)
    }
}
