//! How operations reach depots.

use std::sync::Arc;

use strongroom_core::fetch::ReaderPlace;
use strongroom_core::id::SourceId;
use strongroom_core::seal::{Keyring, VerifyingKey};
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::SnapshotRow;
use strongroom_repository::Depot;
use strongroom_repository::decrypted::OpenRepository;
use strongroom_repository::key_revision::KeyRevision;
use strongroom_repository::manifests::Manifests;
use strongroom_retention::erasures::ErasureList;
use strongroom_retention::order::Tombstones;
use strongroom_retention::suspects::SuspectSummary;

use crate::Client;
use crate::installation::finding::Finding;

/// Finds and maintains stored snapshots. The methods with a default are for work that depot daemons do by themselves.
pub trait Depots: Send + Sync {
    /// Fails early if there is no key to decrypt snapshots with.
    fn require_key(&self, _client: &Client) -> Result<(), Failure> {
        Ok(())
    }

    /// Finds the source of each selector, and the repositories that hold it. Fails if this host may not read one.
    fn locate(&self, client: &Client, selectors: &[&str]) -> Result<Vec<Located>, Failure>;

    /// All repositories that hold the listed snapshots of these sources.
    fn copies(&self, client: &Client, sources: &[CatalogSource]) -> Result<Vec<Arc<dyn StoredCopy>>, Failure>;

    /// Has the depots check their copies of a source. Returns whether their results are in the catalog.
    fn check(&self, client: &Client, source: SourceId) -> Result<bool, Failure>;

    /// The size of the files of each source that are due for deletion already.
    fn garbage_bytes(&self, _client: &Client, _sources: &[SourceId]) -> Result<Vec<u64>, Failure> {
        Ok(Vec::new())
    }

    /// Carries out the coordinator's orders to delete, and returns the result for each source.
    fn collect(&self, _client: &Client, _sources: &[SourceId], _with_orphans: bool) -> Result<Vec<Collected>, Failure> {
        Ok(Vec::new())
    }

    /// The keyring of an embedded depot.
    fn keyring(&self, _client: &Client) -> Result<Option<Keyring>, Failure> {
        Ok(None)
    }

    /// Stores the keys of new sources.
    fn add_keyrings(&self, _client: &Client, _keyrings: &[(SourceId, Keyring)]) -> Result<(), Failure> {
        Ok(())
    }

    /// Stores a new revision of the keys.
    fn update_keys(&self, _client: &Client, _revision: &KeyRevision) -> Result<(), Failure> {
        Ok(())
    }

    /// The problems that no heartbeat reports. `sources` has the ids and names of the registered sources.
    fn unreported_problems(&self, _client: &Client, _sources: &[(&str, &str)]) -> Vec<Finding> {
        Vec::new()
    }

    /// The free space that no heartbeat reports.
    fn unreported_free_bytes(&self, _client: &Client) -> Option<u64> {
        None
    }
}

/// One repository in one depot. Keep it for as long as its files are read.
pub trait StoredCopy: Send + Sync {
    /// The depot's name.
    fn depot_name(&self) -> &str;

    /// The source of which this is one replica; `None` for a repository that is read as a whole, with all its sources.
    fn replica_of(&self) -> Option<SourceId>;

    /// Opens the files, and reads no manifest.
    fn connect(&self) -> Result<Depot, Failure>;

    /// Reads the manifests, which needs no key.
    fn manifests(&self, client: &Client) -> Result<(Depot, Arc<Manifests>), Failure>;

    /// Opens the repository with the client's key.
    fn decrypt(&self, client: &Client) -> Result<OpenRepository, Failure>;
}

/// Where the snapshots of a selector's source are.
pub struct Located {
    /// The source.
    pub source: SourceId,
    /// Its name.
    pub name: String,
    /// The id of a snapshot that an up-to-date copy holds.
    pub wanted: String,
    /// The catalog's rows, unless the manifests of the copies carry the same information.
    pub listed: Vec<SnapshotRow>,
    /// The copies, in the order in which to try them.
    pub copies: Vec<Arc<dyn StoredCopy>>,
}

/// The result of a garbage collection for one source.
pub struct Collected {
    /// The size of the deleted files.
    pub bytes: u64,
    /// Whether a reader kept it from finishing.
    pub is_postponed: bool,
    /// When the Object Lock of the remaining files ends.
    pub locked_until: Option<WallTime>,
}

/// A source and its snapshots, as the catalog lists them.
#[derive(Clone)]
pub struct CatalogSource {
    /// The source's id.
    pub id: SourceId,
    /// The source's name.
    pub name: String,
    /// The keys of its current and former agents.
    pub signers: Vec<VerifyingKey>,
    /// The newest first.
    pub snapshots: Vec<SnapshotRow>,
    /// Its forgotten snapshots, which are not among those.
    pub tombstones: Tombstones,
    /// Its suspect snapshots.
    pub suspects: SuspectSummary,
    /// Its erased records.
    pub(crate) erasures: ErasureList,
    /// Whether `snapshots` has only the newest ones.
    pub(crate) is_partial: bool,
    /// The place that is declared to its depots.
    pub(crate) reader: Option<ReaderPlace>,
}
