//! Decrypts snapshots: opens a keyring with a key file, and reads a depot's packs through a derived index.
//!
//! Only operations that read need it. It never passes a key to a source or a target.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use strongroom_backup::capture::Progress;
use strongroom_backup::view::SnapshotView;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::id::{PackId, SnapshotRoot, SourceId};
use strongroom_core::manifest::{ManifestBody, VerifiedManifest};
use strongroom_core::seal::{Endorsement, Keyring, OpenKeyring, OpensDataKeys, VerifyingKey};
use strongroom_depot::backend::{Backend, Reads};
use strongroom_depot::index::{AnyIndex, CaughtUp, Index, IndexError};
use strongroom_depot::reader::{PackFileError, Reader};
use strongroom_depot::store::DepotStore;
use strongroom_depot::{DepotKeys, OpenDepot};

use super::keys::default_key;
use super::manifests::Manifests;
use super::{Room, paths};
use crate::Client;
use crate::failure::{Attempt as _, Failure};
use crate::keys::{authenticity, open_keyring, provider_url};

/// Memory for opened frames.
const FRAME_CACHE_BYTES: usize = 48 << 20;

/// An opened keyring, and the way to the objects that it opens.
pub(crate) struct Decryptor {
    depot: OpenDepot,
    /// An agent's cache is read without one.
    domain: Option<Domain>,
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

/// Opens a room's keyring with the given key, or with the room's own.
pub(crate) fn open_room_keyring(room: &Room, client: &Client, keyring: &Keyring) -> Result<OpenKeyring, Failure> {
    let own = default_key(room.root());
    let open_own = || {
        let key = client.open_key(&own, &format!("can't open the room's key {}", own.display()))?;
        keyring.open(key.as_ref()).attempt(|| "the room's key does not decrypt its keyring")
    };
    let Some(given) = &client.location.key else { return open_own() };
    // `STRONGROOM_KEY` may name the key file of a cluster, which a room with its one key file has always ignored.
    if provider_url(given).is_none() && keyring.revision() == 0 && own.is_file() {
        return open_own();
    }
    open_keyring(client, given, keyring)
}

/// A snapshot whose manifest is open.
pub(crate) struct OpenSnapshot {
    /// The verified manifest.
    pub(crate) manifest: VerifiedManifest,
    /// Its body.
    pub(crate) body: ManifestBody,
    /// The id functions of its source.
    pub(crate) ids: IdFunctions,
    /// Its objects.
    pub(crate) store: DepotStore,
}

impl OpenSnapshot {
    /// The snapshot's classes and records.
    pub(crate) fn view(&self) -> Result<SnapshotView<'_, DepotStore>, Failure> {
        let what = || format!("can't read snapshot {}", self.manifest.head().snapshot);
        SnapshotView::new(&self.store, &self.ids, &self.body).attempt(what)
    }

    /// The root that the classes and blobs of the body have; nothing if the head lists other classes.
    pub(crate) fn root_of_body(&self) -> Option<SnapshotRoot> {
        self.manifest.root_of(&self.ids, &self.body)
    }

    /// Stops reading once a run is asked to.
    pub(crate) fn heed(&mut self, progress: Arc<Progress>) {
        self.store.heed(Arc::new(move || progress.stop.load(Ordering::Relaxed)));
    }
}

impl Decryptor {
    /// Opens the room's keyring, asking for the passphrase if the key file has one.
    pub(crate) fn open(room: &Room, client: &Client) -> Result<Self, Failure> {
        let keyring = room.depot().read_keyring().attempt(|| "can't read the room's keyring")?;
        let keyring = keyring.ok_or_else(|| Failure::new(Code::WrongKey, "the depot has no keyring of this room"))?;
        let keys = open_room_keyring(room, client, &keyring)?;
        authenticity::warn_if_modified(client, &keyring, &keys, "the room's depot");
        let domain = Some(Domain::new(&keyring, &keys));
        let backend = Arc::clone(room.backend());
        let path = room.root().join(paths::DEPOT_INDEX);
        let (index, caught_up) =
            current_index(&path, backend.as_ref(), &keys).attempt(|| "can't read the index of the depot")?;
        let depot = OpenDepot::indexed(backend, keyring, keys, index, caught_up, FRAME_CACHE_BYTES);
        let decryptor = Self { depot, domain };
        for (pack, error) in decryptor.unreadable() {
            client.warn(format!("pack {pack} can't be opened and is skipped: {error}"));
        }
        Ok(decryptor)
    }

    /// Reads a depot's files with the keys of its keyring, by an index that may know nothing yet.
    pub(crate) fn over(
        backend: Arc<dyn Backend>,
        keyring: Keyring,
        keys: OpenKeyring,
        index: Index,
    ) -> Result<Self, Failure> {
        let domain = Some(Domain::new(&keyring, &keys));
        let depot = OpenDepot::new(backend, keyring, keys, index, FRAME_CACHE_BYTES);
        Ok(Self { depot: depot.attempt(|| "can't read the depot's packs")?, domain })
    }

    /// Reads what a host keeps of a source, by an index that may know nothing yet.
    pub(crate) fn of_host(image: Arc<dyn Backend>, keys: Arc<dyn DepotKeys>, index: Index) -> Result<Self, Failure> {
        let depot = OpenDepot::of_host(image, keys, index, FRAME_CACHE_BYTES);
        Ok(Self { depot: depot.attempt(|| "can't read this host's local state")?, domain: None })
    }

    /// The keyring of the key domain, without sources; `None` for an agent's cache.
    pub(crate) fn keyring(&self) -> Option<&Keyring> {
        self.domain.as_ref().map(|domain| &domain.keyring)
    }

    /// Endorses the signing keys of a source.
    pub(crate) fn endorse(&self, source: SourceId, signers: &[VerifyingKey]) -> Result<Vec<Endorsement>, Failure> {
        let Some(Domain { keyring, keys }) = &self.domain else { return Ok(Vec::new()) };
        keyring.endorse(keys, source, signers).attempt(|| "can't endorse the source's signing keys")
    }

    /// Packs that are there and can't be opened.
    pub(crate) fn unreadable(&self) -> &[(PackId, PackFileError)] {
        self.depot.unreadable()
    }

    /// A reader that remembers nothing of what was read so far.
    pub(crate) fn fresh_reader(&self) -> Arc<Reader> {
        self.depot.fresh_reader()
    }

    /// Reads of the depot so far.
    pub(crate) fn reads(&self) -> Reads {
        self.depot.reads()
    }

    /// What opens packs.
    pub(crate) fn keys(&self) -> &dyn OpensDataKeys {
        self.depot.keys()
    }

    /// The id functions of a source.
    pub(crate) fn ids(&self, source: SourceId) -> Result<IdFunctions, Failure> {
        self.depot.ids(source).attempt(|| format!("can't read the id key of source {source}"))
    }

    /// Opens a manifest's body.
    pub(crate) fn body(&self, manifest: &VerifiedManifest) -> Result<ManifestBody, Failure> {
        self.depot
            .body(manifest)
            .attempt(|| format!("can't decrypt the manifest of snapshot {}", manifest.head().snapshot))
    }

    /// Opens a snapshot.
    pub(crate) fn snapshot(&self, manifests: &Manifests, manifest: &VerifiedManifest) -> Result<OpenSnapshot, Failure> {
        let head = manifest.head();
        Ok(OpenSnapshot {
            manifest: manifest.clone(),
            body: self.body(manifest)?,
            ids: self.ids(head.source)?,
            store: self.depot.store(manifests.needed_packs(head)),
        })
    }
}

/// The index of the depot, brought up to what is stored. Others may read it at the same time; so it is open to be written
/// for a moment only. If another process writes it just then, or none can be written there, it is one that is gone with
/// this run.
fn current_index(
    path: &Path,
    backend: &dyn Backend,
    keys: &OpenKeyring,
) -> Result<(Arc<AnyIndex>, CaughtUp), IndexError> {
    if let Some(index) = Index::look_if_current(path, backend)? {
        return Ok((Arc::new(index), CaughtUp::default()));
    }
    let has_space = !path.parent().is_some_and(crate::volume::is_short);
    match has_space.then(|| Index::open(path)).transpose() {
        Ok(None) => {}
        Ok(Some(index)) => {
            let caught_up = index.catch_up(backend, keys)?;
            drop(index);
            if let Some(index) = Index::look(path) {
                return Ok((Arc::new(index), caught_up));
            }
        }
        Err(error) if is_out_of_reach(&error) => {
            tracing::info!(%error, "the index of the depot can't be used: building one in memory");
        }
        Err(error) => return Err(error),
    }
    let index = Index::in_memory()?;
    let caught_up = index.catch_up(backend, keys)?;
    Ok((Arc::new(index), caught_up))
}

/// Whether the index may be sound, and only this process can't open it.
fn is_out_of_reach(error: &IndexError) -> bool {
    match error {
        IndexError::Busy { .. } => true,
        IndexError::Database(error) => matches!(
            error.as_ref(),
            redb::Error::Io(error) if matches!(error.kind(), ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied)
        ),
        _ => false,
    }
}
