//! How operations reach agents.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use serde::Serialize;
use strongroom_agent_state::folder::{AgentFolder, FolderError};
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_backup::capture::drift::SourceDrift;
use strongroom_backup::capture::summary::{BackupDetails, BackupTotals};
use strongroom_backup::snapshot::recovery_set::SetCapture;
use strongroom_connector::source::Finding;
use strongroom_core::id::{RunId, SnapshotId, SourceId};
use strongroom_core::time::Interval;
use strongroom_host::layout::role_directory;
use strongroom_model::failure::Failure;
use strongroom_retention::suspects::Assessment;

use super::host::ScratchSpace;
use crate::Client;

/// Runs jobs on the agents of sources.
pub trait Agents: Send + Sync {
    /// The agent on this host, if there is one.
    fn local(&self, client: &Client) -> Result<Option<AgentFolder>, Failure>;

    /// The connection details of a source whose agent this process hosts.
    fn embedded_source(&self, _client: &Client, _name: &str) -> Result<Option<RegisteredSource>, Failure> {
        Ok(None)
    }

    /// Takes a snapshot of a registered source, and waits until it can be read.
    fn backup(&self, client: &Client, request: &BackupRequest<'_>, run: RunId) -> Result<BackupReport, Failure>;

    /// Waits until a source has no run that the coordinator has queued or started.
    fn wait_until_idle(&self, _client: &Client, _name: &str) -> Result<(), Failure> {
        Ok(())
    }

    /// A backup job for each member of a recovery set. The jobs wait for each other, so each needs a thread.
    fn set_backups(&self, capture: SetCapture) -> Vec<MemberBackup>;

    /// Compares a live source with its newest snapshot.
    fn drift(&self, client: &Client, name: &str, readers: Option<usize>) -> Result<Drift, Failure>;

    /// Calls `remove`, which removes a source, while no backup of it can run. A scheduler ensures that by itself.
    fn with_source_stopped(
        &self,
        _client: &Client,
        _source: SourceId,
        _name: &str,
        remove: &dyn Fn() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        remove()
    }

    /// A directory for temporary files.
    fn scratch(&self, _client: &Client) -> Result<ScratchSpace, Failure> {
        ScratchSpace::temporary()
    }
}

/// The backup of one member of a recovery set.
pub type MemberBackup = Box<dyn FnOnce(&Client, &BackupRequest<'_>) -> Result<BackupReport, Failure> + Send>;

/// The snapshot with which a source was compared, and the differences.
pub type Drift = (SnapshotId, SourceDrift);

/// The settings, hooks and spool of an agent on this host.
pub trait AgentFiles: Send + Sync {
    /// The agent's name.
    fn name(&self, agent: &AgentFolder) -> Result<String, Failure>;

    /// The sources that the cluster has registered for the agent. The request uses the agent's own identity.
    fn registered_sources(&self, client: &Client, agent: &AgentFolder) -> Result<Vec<SourceId>, Failure>;

    /// The freeze and thaw hooks of a source, if it has any.
    fn freeze_hooks(
        &self,
        client: &Client,
        agent: &AgentFolder,
        source: &str,
    ) -> Result<Option<Box<dyn FreezeHooks>>, Failure>;

    /// The `after_restore` hook of a source, if it has one.
    fn after_restore_hook(
        &self,
        _client: &Client,
        _agent: &AgentFolder,
        _source: &str,
    ) -> Result<Option<Box<dyn RestoreHook>>, Failure> {
        Ok(None)
    }

    /// The snapshots of a source that wait in the spool.
    fn spooled_snapshots(&self, agent: &AgentFolder, source: SourceId) -> Result<Vec<SnapshotId>, Failure>;

    /// Counts the journal segments in the spool of a source that a depot may lack.
    #[doc(hidden)]
    fn unconfirmed_segments(&self, _agent: &AgentFolder, _source: SourceId) -> Result<usize, Failure> {
        Ok(0)
    }

    /// Empties the spool of a source.
    fn discard_spool(&self, agent: &AgentFolder, source: SourceId) -> Result<(), Failure>;

    /// Records that the snapshots of a source are delivered up to a sequence number.
    fn set_delivered(&self, agent: &AgentFolder, source: SourceId, sequence: u64) -> Result<(), Failure>;
}

/// The programs that suspend and resume one source's application.
pub trait FreezeHooks: Send + Sync {
    /// The source's name.
    fn name(&self) -> &str;

    /// The command line that resumes the application.
    fn thaw_command(&self) -> &[String];

    /// Suspends the application.
    fn freeze(&self) -> Result<(), Box<dyn Error + Send + Sync>>;

    /// Resumes it.
    fn thaw(&self) -> Result<(), Box<dyn Error + Send + Sync>>;
}

/// The program that finishes a restore in one source's application.
pub trait RestoreHook: Send + Sync {
    /// Its command line.
    fn command(&self) -> &[String];

    /// Runs it with this standard input.
    fn run(&self, input: &[u8]) -> Result<(), Box<dyn Error + Send + Sync>>;
}

/// Opens the directory of an agent, or that of the agent in a host's directory.
pub fn open_folder(path: &Path, client: &Client) -> Result<AgentFolder, Failure> {
    AgentFolder::open(&role_directory(path, "agent"), Arc::clone(&client.entropy)).map_err(|error| {
        let is_another = matches!(error, FolderError::NoAgent { .. });
        let failure =
            Failure::because(error.code(), format!("the agent's directory {} can't be used", path.display()), error);
        if !is_another {
            return failure;
        }
        failure.advise("Give the directory in which this host's agent was enrolled.")
    })
}

/// The backup to take.
#[derive(Clone, Copy, Debug, Default)]
pub struct BackupRequest<'a> {
    /// A source's name, or a URL, which is registered if it is new.
    pub source: &'a str,
    /// A profile for this snapshot, instead of the source's own.
    pub profile: Option<&'a str>,
    /// Tags to store with the snapshot.
    pub tags: &'a [String],
    /// A file with the password of a new source.
    pub password_file: Option<&'a Path>,
    /// Parallel connections to the source.
    pub readers: Option<usize>,
    /// Whether to start a new chain with a full snapshot.
    pub is_full: bool,
}

/// The result of a backup.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct BackupReport {
    /// The source's name.
    pub source: String,
    /// The numbers.
    #[serde(flatten)]
    pub totals: BackupTotals,
    /// The details; empty if they are encrypted and the client has no key.
    #[serde(flatten)]
    pub details: BackupDetails,
    /// How long the whole run took.
    pub duration_ms: u64,
    /// Whether the snapshot has the copies that its policy requires.
    pub protected: bool,
    /// The result of its comparison with earlier snapshots.
    pub comparison: Assessment,
    /// Where it is stored.
    pub places: Vec<String>,
    /// The interval that contains the snapshot's true time; present where a daemon has measured its clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interval: Option<IntervalShown>,
    /// The findings that the tracker has received already.
    #[serde(skip)]
    pub early_findings: Vec<Finding>,
}

/// The interval that contains the true time.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct IntervalShown {
    #[schemars(extend("format" = "date-time"))]
    pub lo: String,
    #[schemars(extend("format" = "date-time"))]
    pub hi: String,
}

impl IntervalShown {
    pub(crate) fn new(interval: Interval) -> Self {
        Self { lo: interval.lo.to_rfc3339(), hi: interval.hi.to_rfc3339() }
    }
}
