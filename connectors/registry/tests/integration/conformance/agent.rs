//! An agent with a depot in memory: real backups, real restores with their verdicts.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_backup::backup::backup;
use strongroom_backup::capture::backup::safety_snapshot::{SafetySnapshot, SafetySnapshots, SaveJob, SavedFor};
use strongroom_backup::capture::backup::{BackupJob, BackupOutcome, compare};
use strongroom_backup::capture::upload::Encryption;
use strongroom_backup::restore::restore;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::restore::{RestoreJob, RestoreOutcome, plan};
use strongroom_backup::snapshot::spill::SpillArea;
use strongroom_backup::snapshot::tree_builder::ClassOutcome;
use strongroom_backup::snapshot::view::{ObjectStore, SnapshotView};
use strongroom_connector::source::{Finding, Source};
use strongroom_connector::target::{RestoreOptions, Target};
use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::id::{DomainId, RestoreId, SnapshotId, SourceId};
use strongroom_core::manifest::{ManifestBody, Predecessor, UnverifiedManifest};
use strongroom_core::seal::{EpochNumber, EpochPrivateKey, HostKey, Scope, SigningKey};
use strongroom_platform::clock::SystemClock;
use strongroom_platform::disk::{Disk, RealDisk};
use strongroom_platform::rng::SystemEntropy;

use strongroom_testkit::engine::depot::{MemoryDepot, Opened};

const PROFILE: CipherSuite = CipherSuite::Blake3;

/// Lanes of every capture and load.
pub(crate) const LANES: usize = 2;

/// The id functions of every test.
pub(crate) fn ids() -> IdFunctions {
    IdFunctions::new(PROFILE, &IdKey::from_bytes([7; 32]))
}

pub(crate) struct Agent {
    folder: tempfile::TempDir,
    disk: Arc<dyn Disk>,
    depot: MemoryDepot,
    epoch: EpochPrivateKey,
}

impl Agent {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(folder.path()).unwrap());
        let epoch = EpochPrivateKey::generate(PROFILE, EpochNumber(1), &SystemEntropy).unwrap();
        Self { folder, disk, depot: MemoryDepot::default(), epoch }
    }

    fn with_job<T>(&self, source: &dyn Source, run: impl FnOnce(&BackupJob<'_>) -> T) -> T {
        let sealing = Encryption {
            source: SourceId([1; 16]),
            scope: Scope::new(PROFILE, DomainId([2; 16]), "test", "local"),
            epoch: self.epoch.public(),
            entropy: &SystemEntropy,
        };
        run(&BackupJob {
            new_chain: strongroom_backup::capture::chain::NewChain::Never,
            name: "source",
            source,
            ids: &ids(),
            signer: &signer(),
            sealing,
            host: &HostKey::new(PROFILE, [9; 32]),
            host_name: "test",
            repository: &self.depot,
            disk: &self.disk,
            state_dir: "state",
            cache_dir: "cache",
            cache_path: &self.folder.path().join("cache"),
            clock: &SystemClock,
            corrected: None,
            readers: LANES,
            tags: &[],
            progress: &Progress::default(),
        })
    }

    /// Takes a snapshot, which must be complete.
    pub(crate) fn back_up(&self, source: &dyn Source) -> BackupOutcome {
        let outcome = self.try_back_up(source);
        assert!(outcome.complete, "{:?}", outcome.findings);
        outcome
    }

    /// Takes a snapshot, which may be incomplete.
    pub(crate) fn try_back_up(&self, source: &dyn Source) -> BackupOutcome {
        self.with_job(source, backup).unwrap()
    }

    fn spool(&self) -> Arc<SpillArea> {
        Arc::new(SpillArea::new(Arc::clone(&self.disk), "spool", &SystemEntropy).unwrap())
    }

    /// Takes a safety copy, and opens it again.
    pub(crate) fn save(&self, source: &dyn Source) -> SafetySnapshot {
        let (host, root) = (HostKey::new(PROFILE, [9; 32]), self.folder.path());
        let copies = SafetySnapshots {
            disk: &self.disk,
            root,
            dir: "restores",
            host: &host,
            profile: PROFILE,
            entropy: &SystemEntropy,
        };
        let saved_for = SavedFor {
            restore: RestoreId([1; 16]),
            snapshot: SnapshotId([2; 16]),
            source: "source".into(),
            place: "here".into(),
        };
        copies.save(&SaveJob { saved_for, source, spool: &self.spool(), progress: &Progress::default() }).unwrap();
        copies.open(copies.find("0101").unwrap()).unwrap()
    }

    /// Compares the source with its newest snapshot.
    pub(crate) fn drift(&self, source: &dyn Source) -> BTreeMap<String, ClassOutcome> {
        let found = self.with_job(source, compare).unwrap();
        found.into_iter().filter_map(|(name, outcome)| Some((name, outcome?))).collect()
    }

    fn body(&self, sequence: u64) -> ManifestBody {
        let manifests = self.depot.manifests.lock().unwrap();
        let manifest = UnverifiedManifest::parse(&manifests[&sequence].1).unwrap();
        let verified = manifest.verify(&[signer().verifying_key().clone()], Predecessor::Unchecked).unwrap();
        verified.open_body(&self.epoch).unwrap()
    }

    /// Returns the findings of the plan, and the outcome.
    pub(crate) fn restore_view<S: ObjectStore>(
        &self,
        view: &SnapshotView<'_, S>,
        target: &dyn Target,
        over: bool,
    ) -> (Vec<Finding>, RestoreOutcome)
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let job = RestoreJob {
            masker: None,
            view,
            target,
            over,
            token: "t0ken",
            loaders: LANES,
            options: RestoreOptions::default(),
            spool: &self.spool(),
            progress: &Progress::default(),
        };
        (plan(&job).unwrap(), restore(&job).unwrap())
    }

    /// The same for a snapshot in the depot.
    pub(crate) fn try_restore(
        &self,
        snapshot: &BackupOutcome,
        target: &dyn Target,
        over: bool,
    ) -> (Vec<Finding>, RestoreOutcome) {
        let (opened, body) = (Opened::new(&self.depot, &self.epoch), self.body(snapshot.sequence));
        self.restore_view(&SnapshotView::new(&opened, &ids(), &body).unwrap(), target, over)
    }

    /// Restores a snapshot, which must be published with all its records.
    pub(crate) fn restore(&self, snapshot: &BackupOutcome, target: &dyn Target) -> RestoreOutcome {
        let (_, outcome) = self.try_restore(snapshot, target, false);
        assert!(outcome.published, "{:?}", outcome.verdict);
        let records: u64 = snapshot.classes.iter().map(|(_, class)| class.tally.records).sum();
        assert_eq!(outcome.records_written, records);
        outcome
    }
}

fn signer() -> SigningKey {
    SigningKey::from_seed(PROFILE, &[3; 32]).unwrap()
}
