//! Decrypts snapshots: opens a keyring with a key file, and reads a depot's packs through a derived index.
//!
//! Only operations that read need it. It never passes a key to a source or a target.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

use strongroom_backup::snapshot::erasure::{Eraser, Reading, decrypt_epoch_layer};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::replay::{Point, Replayed};
use strongroom_backup::snapshot::view::SnapshotView;
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::{PackId, SnapshotRoot, SourceId};
use strongroom_core::manifest::{ManifestBody, VerifiedManifest};
use strongroom_core::seal::{Endorsement, Keyring, OpenKeyring, OpensDataKeys, VerifyingKey};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_retention::erasures::ErasureList;

use crate::backend::{Backend, Reads};
use crate::index::catch_up::CaughtUp;
use crate::index::on_demand::OnDemand;
use crate::index::{AnyIndex, Index};
use crate::manifests::Manifests;
use crate::reader::{PackFileError, Reader};
use crate::store::DepotStore;
use crate::{DepotKeys, OpenDepot};

/// The cache size for decrypted frames.
const FRAME_CACHE_BYTES: usize = 48 << 20;

/// A decrypted keyring, with access to the objects that it decrypts.
pub struct Decryptor {
    depot: OpenDepot,
    /// An agent's cache is read without one.
    domain: Option<Domain>,
    /// Set if packs are indexed when a snapshot is opened.
    on_demand: Option<OnDemand>,
    erasers: Mutex<BTreeMap<SourceId, Arc<Eraser>>>,
}

/// A key domain's keyring without its sources, and its private keys.
struct Domain {
    keyring: Keyring,
    keys: OpenKeyring,
}

impl Domain {
    fn new(keyring: &Keyring, keys: &OpenKeyring) -> Self {
        Self { keyring: keyring.without_sources(), keys: keys.clone() }
    }
}

/// A snapshot with its decrypted manifest.
pub struct OpenSnapshot {
    /// The verified manifest.
    pub manifest: VerifiedManifest,
    /// Its body.
    pub body: ManifestBody,
    /// The id functions of its source.
    pub ids: IdFunctions,
    /// Its objects.
    pub store: DepotStore,
    /// Set if the journal was replayed. `body` and `store` then describe this point, and `manifest` its base snapshot.
    pub point: Option<Point>,
    /// The classes that keep the base snapshot's records at that point, each with the reason.
    pub uncovered: BTreeMap<String, String>,
}

impl OpenSnapshot {
    /// Moves it to a point in its journal.
    pub fn advance(&mut self, point: Point, replayed: Replayed) {
        (self.body, self.uncovered, self.point) = (replayed.body, replayed.uncovered, Some(point));
        self.store.add_overlay(replayed.overlay);
    }

    /// The number of records that erasures have masked.
    pub const fn erased_records(&self) -> u64 {
        self.store.erased_records
    }

    /// Always `false`: a legal hold does not suspend erasures.
    #[doc(hidden)]
    pub const fn suspends_erasures(&self) -> bool {
        false
    }

    /// The number of records.
    pub fn records(&self) -> u64 {
        if self.point.is_none() && self.erased_records() == 0 {
            return self.manifest.head().totals.records;
        }
        self.body.classes.iter().filter(|class| class.captured).map(|class| class.records).sum()
    }

    /// Its place in the source's history: the snapshot's sequence number, and the number of replayed transactions.
    pub fn position(&self) -> (u64, u64) {
        (self.manifest.head().sequence, self.point.as_ref().map_or(0, |point| point.transactions))
    }

    /// The snapshot's classes and records.
    pub fn view(&self) -> Result<SnapshotView<'_, DepotStore>, Failure> {
        let what = || format!("can't read snapshot {}", self.manifest.head().snapshot);
        SnapshotView::new(&self.store, &self.ids, &self.body).attempt(what)
    }

    /// Computes the root of the body's classes and blobs; `None` if the head lists other classes.
    pub fn root_of_body(&self) -> Option<SnapshotRoot> {
        self.manifest.root_of(&self.ids, &self.body)
    }

    /// Makes reads fail once the run is cancelled.
    pub fn heed(&mut self, progress: Arc<Progress>) {
        self.store.heed(Arc::new(move || progress.stop.load(Ordering::Relaxed)));
    }
}

impl Decryptor {
    /// Reads a depot through an index that the caller has brought up to date.
    pub fn indexed(
        backend: Arc<dyn Backend>,
        keyring: Keyring,
        keys: OpenKeyring,
        index: Arc<AnyIndex>,
        caught_up: CaughtUp,
    ) -> Self {
        let domain = Some(Domain::new(&keyring, &keys));
        Self {
            depot: OpenDepot::indexed(backend, keyring, keys, index, caught_up, FRAME_CACHE_BYTES),
            domain,
            on_demand: None,
            erasers: Mutex::default(),
        }
    }

    /// Reads a depot with its keyring's keys. The index may be empty or out of date.
    pub fn over(backend: Arc<dyn Backend>, keyring: Keyring, keys: OpenKeyring, index: Index) -> Result<Self, Failure> {
        let domain = Some(Domain::new(&keyring, &keys));
        let depot = OpenDepot::new(backend, keyring, keys, index, FRAME_CACHE_BYTES);
        Ok(Self {
            depot: depot.attempt(|| "can't read the depot's packs")?,
            domain,
            on_demand: None,
            erasers: Mutex::default(),
        })
    }

    /// Reads a depot through an empty index, which gets only the packs of the snapshots that are opened.
    pub fn on_demand(backend: Arc<dyn Backend>, keyring: Keyring, keys: OpenKeyring, index: Index) -> Self {
        let index = Arc::new(index);
        let on_demand = Some(OnDemand::new(Arc::clone(&backend), Arc::clone(&index)));
        Self { on_demand, ..Self::indexed(backend, keyring, keys, index, CaughtUp::default()) }
    }

    /// Reads an agent's local snapshot cache. The index may be empty or out of date.
    pub fn of_host(image: Arc<dyn Backend>, keys: Arc<dyn DepotKeys>, index: Index) -> Result<Self, Failure> {
        let depot = OpenDepot::of_host(image, keys, index, FRAME_CACHE_BYTES);
        Ok(Self {
            depot: depot.attempt(|| "can't read this host's local state")?,
            domain: None,
            on_demand: None,
            erasers: Mutex::default(),
        })
    }

    /// The keyring of the key domain, without sources; `None` for an agent's cache.
    pub fn keyring(&self) -> Option<&Keyring> {
        self.domain.as_ref().map(|domain| &domain.keyring)
    }

    /// Endorses the signing keys of a source.
    pub fn endorse(&self, source: SourceId, signers: &[VerifyingKey]) -> Result<Vec<Endorsement>, Failure> {
        let Some(Domain { keyring, keys }) = &self.domain else { return Ok(Vec::new()) };
        keyring.endorse(keys, source, signers).attempt(|| "can't endorse the source's signing keys")
    }

    /// Stored packs that can't be opened; none if the depot can't be listed.
    pub fn unreadable(&self) -> &[(PackId, PackFileError)] {
        self.find_unreadable().unwrap_or_default()
    }

    pub(crate) fn find_unreadable(&self) -> Result<&[(PackId, PackFileError)], Failure> {
        let Some(on_demand) = &self.on_demand else { return Ok(self.depot.unreadable()) };
        on_demand.unreadable(self.keys()).attempt(|| "can't list the depot's packs")
    }

    /// Whether a snapshot's manifests and packs can all be opened, as far as that is known without reading any other.
    pub fn is_known_intact(&self, manifests: &Manifests, manifest: &VerifiedManifest) -> bool {
        let known = self.on_demand.as_ref().zip(manifests.needed_packs(manifest.head()));
        manifest.missing_base().is_none()
            && known.is_some_and(|(index, packs)| index.add(Some(&packs), self.keys()).is_ok_and(|it| it.is_empty()))
    }

    /// A reader with an empty cache.
    pub fn fresh_reader(&self) -> Arc<Reader> {
        self.depot.fresh_reader()
    }

    /// Reads of the depot so far.
    pub fn reads(&self) -> Reads {
        self.depot.reads()
    }

    /// The keys that decrypt packs.
    pub fn keys(&self) -> &dyn OpensDataKeys {
        self.depot.keys()
    }

    /// The id functions of a source.
    pub fn ids(&self, source: SourceId) -> Result<IdFunctions, Failure> {
        self.depot.ids(source).attempt(|| format!("can't read the id key of source {source}"))
    }

    /// Decrypts a manifest's body.
    pub fn body(&self, manifest: &VerifiedManifest) -> Result<ManifestBody, Failure> {
        self.depot
            .body(manifest)
            .attempt(|| format!("can't read the manifest of snapshot {}", manifest.head().snapshot))
            .map_err(|failure| {
                if self.keyring().is_none_or(|it| it.epoch_number() >= manifest.head().key.epoch) {
                    return failure;
                }
                failure.advise(
                    "The keyring is older than this snapshot, which was taken after a revocation. Use a current copy of \
                     the depot's `keys` directory, and a key that was not revoked.",
                )
            })
    }

    pub(crate) fn shared_keys(&self) -> Arc<dyn DepotKeys> {
        self.depot.shared_keys()
    }

    /// A source's list of erasures, encrypted only under its id key.
    pub fn erasures(&self, manifests: &Manifests, source: SourceId) -> Result<ErasureList, Failure> {
        let mut list = manifests.erasures_of(source)?;
        if let Some(Domain { keyring, keys }) = &self.domain {
            decrypt_epoch_layer(&mut list, keyring, keys);
        }
        Ok(list)
    }

    /// The erasures of a source.
    pub fn eraser(&self, manifests: &Manifests, source: SourceId) -> Result<Arc<Eraser>, Failure> {
        let mut erasers = self.erasers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(eraser) = erasers.get(&source) {
            return Ok(Arc::clone(eraser));
        }
        let eraser = Arc::new(Eraser::new(&self.ids(source)?, &self.erasures(manifests, source)?)?);
        Ok(Arc::clone(erasers.entry(source).or_insert(eraser)))
    }

    /// Masks the erased records of a stored snapshot or a replayed point: in all classes, or in the only one that is read.
    pub fn erase(
        &self,
        manifests: &Manifests,
        mut snapshot: OpenSnapshot,
        class: Option<&str>,
    ) -> Result<OpenSnapshot, Failure> {
        let (head, point) = (snapshot.manifest.head(), snapshot.point.as_ref().filter(|it| it.transactions > 0));
        let eraser = self.eraser(manifests, head.source)?;
        if !eraser.is_empty() {
            let reading = Reading { sequence: Some(head.sequence + u64::from(point.is_some())), class };
            let what = || format!("can't apply the erasures to snapshot {}", head.snapshot);
            let patched = eraser.apply(&snapshot.view()?, reading).attempt(what)?;
            (snapshot.body, snapshot.store.erased_records) = (patched.body, patched.records);
            snapshot.store.add_overlay(patched.overlay);
        }
        Ok(snapshot)
    }

    /// Opens a snapshot, with its erased records masked.
    pub fn snapshot(&self, manifests: &Manifests, manifest: &VerifiedManifest) -> Result<OpenSnapshot, Failure> {
        self.erase(manifests, self.stored_snapshot(manifests, manifest)?, None)
    }

    /// Opens a snapshot as it is stored, to verify it or to build on it. Its records must not be shown or restored.
    pub fn stored_snapshot(&self, manifests: &Manifests, manifest: &VerifiedManifest) -> Result<OpenSnapshot, Failure> {
        let head = manifest.head();
        let packs = manifests.needed_packs(head);
        if let Some(on_demand) = &self.on_demand {
            on_demand.add(packs.as_ref(), self.keys()).attempt(|| "can't read the depot's packs")?;
        }
        Ok(OpenSnapshot {
            manifest: manifest.clone(),
            body: self.body(manifest)?,
            ids: self.ids(head.source)?,
            store: self.depot.store(packs),
            point: None,
            uncovered: BTreeMap::new(),
        })
    }
}
