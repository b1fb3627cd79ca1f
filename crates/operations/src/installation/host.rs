//! What operations use on the host on which they run.

use std::any::Any;
use std::path::PathBuf;
use std::sync::Arc;

use strongroom_backup::capture::backup::safety_snapshot::SafetySnapshots;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::spill::SpillArea;
use strongroom_core::digest::CipherSuite;
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::seal::HostKey;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::restores::RestoreKind;
use strongroom_platform::disk::{Disk, RealDisk};
use strongroom_repository::manifests::{Manifests, RunFacts};
use strongroom_repository::scratch::ScratchDirectory;

use crate::Client;
use crate::installation::file_lock::FileLock;
use crate::installation::finding::Finding;

/// The name of the directory for temporary files.
const SPOOL: &str = "spool";

/// What the host's directory supplies where a command does not name it.
#[derive(Clone, Debug, Default)]
pub struct HostDefaults {
    /// The host's directory, if `init` or `join` has created it.
    pub directory: Option<PathBuf>,
    /// Whether `up` runs the drills that are scheduled in that directory.
    pub runs_drills: bool,
    /// Whether commands act as the installation's owner unless they are given an identity.
    pub has_owner: bool,
    /// The owner's identity.
    pub operator_identity: Option<PathBuf>,
    /// The identity of the host's coordinator member, which may only read.
    pub member_identity: Option<PathBuf>,
    /// The site at which the host joined; empty if its token named none.
    pub site: Option<String>,
    /// The directory of the agent daemon.
    pub agent: Option<PathBuf>,
    /// The key that decrypts snapshots.
    pub key: Option<PathBuf>,
    /// The file that names that key.
    pub key_reference: Option<PathBuf>,
    /// The keyring for new sources.
    pub keyring: Option<PathBuf>,
    /// The depot that `rescue` can read on this host.
    pub rescue_depot: Option<PathBuf>,
    /// The key for that depot.
    pub rescue_key: Option<PathBuf>,
    /// The directories that may hold safety copies.
    pub safety_copies: Vec<PathBuf>,
}

impl HostDefaults {
    /// Whether the host has the coordinator role, and therefore sends notifications.
    pub const fn has_coordinator(&self) -> bool {
        self.has_owner || self.member_identity.is_some()
    }
}

/// The files and services of this host.
pub trait Host: Send + Sync {
    /// The manifests in the host's own depot, if they can be read without a daemon.
    fn manifests(&self, client: &Client) -> Result<Option<Manifests>, Failure>;

    /// The measurements of the backups that commands have run on this host.
    fn run_facts(&self, client: &Client, source: SourceId) -> Vec<(SnapshotId, RunFacts)>;

    /// Opens the directory for safety copies. With `is_exclusive`, no other restore can use it meanwhile.
    fn safety_copies(&self, client: &Client, is_exclusive: bool) -> Result<SafetyDirectory, Failure>;

    /// Sends the notifications that are due after a change, unless a daemon does. A failure is only a warning.
    fn notify(&self, client: &Client);

    /// A finding for each destination that did not get this host's latest notification.
    fn delivery_problems(&self, client: &Client) -> Vec<Finding>;

    /// The number of stores in a jurisdiction that `depot add` has given this host. A new source gets a copy in each.
    #[doc(hidden)]
    fn further_stores(&self, _client: &Client, _jurisdiction: &str) -> u8 {
        0
    }

    /// The name of the depot in this host's room.
    #[doc(hidden)]
    fn own_depot(&self, _client: &Client) -> Option<String> {
        None
    }

    /// Adds a finding for each of this host's stores that can't be used, and corrects the advice of its symptoms.
    #[doc(hidden)]
    fn explain_stores(&self, _client: &Client, _findings: &mut Vec<Finding>) {}

    /// Reports the progress of a restore to the incident of its source, until the result is dropped.
    fn report_restore(
        &self,
        client: &Client,
        source: &str,
        kind: RestoreKind,
        snapshot: SnapshotId,
        progress: &Arc<Progress>,
    ) -> Box<dyn Any>;
}

/// A directory for the data that a restore or a verification sorts.
pub struct ScratchSpace {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) folder: &'static str,
    _lock: Option<FileLock>,
    _temporary: Option<ScratchDirectory>,
}

impl ScratchSpace {
    /// The directory `spool` on a disk. The lock keeps other processes from cleaning it up.
    pub fn on(disk: Arc<dyn Disk>, lock: Option<FileLock>) -> Self {
        Self { disk, folder: SPOOL, _lock: lock, _temporary: None }
    }

    /// An area in it for one run.
    pub(crate) fn spill_area(&self, client: &Client) -> Result<Arc<SpillArea>, Failure> {
        let area = SpillArea::new(Arc::clone(&self.disk), self.folder, client.entropy.as_ref());
        area.map(Arc::new).map_err(|error| Failure::because(Code::VolumeFailed, "can't use the spool", error))
    }

    /// A new temporary directory.
    pub fn temporary() -> Result<Self, Failure> {
        let what = || "can't create a temporary directory";
        let directory = ScratchDirectory::create(&std::env::temp_dir()).attempt(what)?;
        let disk = RealDisk::open(directory.path()).attempt(what)?;
        disk.create_dir_all(SPOOL).attempt(what)?;
        Ok(Self { _temporary: Some(directory), ..Self::on(Arc::new(disk), None) })
    }
}

/// The safety copies of full restores in a directory.
pub(crate) fn copies<'a>(client: &'a Client, directory: &'a SafetyDirectory) -> SafetySnapshots<'a> {
    let SafetyDirectory { disk, root, folder, host, profile, .. } = directory;
    SafetySnapshots { disk, root, dir: folder, host, profile: *profile, entropy: client.entropy.as_ref() }
}

/// The directory that stores what restores overwrite, so that they can be undone.
pub struct SafetyDirectory {
    /// The volume.
    pub disk: Arc<dyn Disk>,
    /// The volume's path.
    pub root: PathBuf,
    /// The directory on it.
    pub folder: &'static str,
    /// The key that encrypts the copies.
    pub host: HostKey,
    /// The algorithms in use.
    pub profile: CipherSuite,
    /// The exclusive lock, if one was requested.
    pub held: Option<FileLock>,
}
