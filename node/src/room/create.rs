//! Creates a room: key, keyring, depot, host key, coordinator member, and finally the settings.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::{KeyService, Keyring, PassphraseCost, Recovery};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::govern::keys;
use strongroom_operations::installation::secret::Secret;
use strongroom_platform::disk::{Disk, RealDisk, durable_write};
use strongroom_platform::keys::KeyFile;
use strongroom_repository::backend::{DirectoryBackend, RepositoryReader as _};
use strongroom_repository::{Depot, DepotFormat};
use zeroize::Zeroizing;

use super::Room;
use super::rebuild::{InheritedState, remove_folder};
use super::settings::{Parts, Settings};
use super::storage::DepotStorage;
use super::store::{Store, owner_id};
use crate::layout::paths;
use strongroom_model::text;

/// The options for a new room.
pub(crate) struct NewRoom {
    /// The site, whose name the agent, the depot and the member also have.
    pub(crate) site: String,
    /// Its region.
    pub(crate) region: String,
    /// Where the data may be stored.
    pub(crate) jurisdiction: String,
    /// The algorithms.
    pub(crate) profile: CipherSuite,
    /// The URL or the path of the depot; without one it is stored in the room.
    pub(crate) depot: Option<String>,
    /// Protects the key file.
    pub(crate) passphrase: Option<Secret>,
    /// The URL of a key provider that takes the place of the key file.
    pub(crate) provider: Option<String>,
}

/// The keys and snapshots that a new room takes over from another installation.
pub(crate) struct Inheritance<'a> {
    pub(crate) keyring: Keyring,
    /// The path or URL of a key that decrypts it.
    pub(crate) key: String,
    /// The names of its sources.
    pub(crate) names: BTreeMap<SourceId, String>,
    /// Writes the snapshots into the new depot.
    pub(crate) fill: &'a dyn Fn(&Depot) -> Result<(), Failure>,
}

impl NewRoom {
    /// Creates the room in a directory that is empty or missing.
    pub(crate) fn create(self, root: &Path, client: &Client) -> Result<Room, Failure> {
        self.create_from(root, client, None)
    }

    /// The same, with existing keys and snapshots if there is an inheritance.
    pub(crate) fn create_from(
        self,
        root: &Path,
        client: &Client,
        inherited: Option<Inheritance<'_>>,
    ) -> Result<Room, Failure> {
        // An invalid store must not leave a room's directory behind.
        let store = self.depot.as_deref().map(Store::open).transpose()?;
        if let Some(store) = &store {
            store.create_directory()?;
            DepotStorage::in_store(store)?.check_lock()?;
            require_unused(store, root)?;
        }
        let (disk, what) =
            (begin(root, store.is_none(), client)?, || format!("can't create a room in {}", root.display()));
        let keyring = match &inherited {
            Some(Inheritance { keyring, key, .. }) => {
                durable_write(&disk, paths::DEFAULT_KEY, format!("{key}\n").as_bytes()).attempt(what)?;
                keyring.clone()
            }
            None => self.new_keyring(&disk, root, client)?,
        };
        let place = store.as_ref().map_or_else(|| DepotStorage::open(root, None), DepotStorage::in_store)?;
        let format = DepotFormat { profile: self.profile, domain: keyring.domain() };
        let what = || format!("can't create a depot in {}", place.name);
        let depot = Depot::create(Arc::clone(&place.backend), format).attempt(what)?;
        place.check()?;
        depot.put_keyring(&keyring).attempt(what)?;
        store.as_ref().map(|store| store.claim(&owner_id(root)?)).transpose()?;
        let settings = Settings { depot: store.map(|it| it.location().to_owned()), ..self.settings(&keyring, client)? };
        let mut unfinished = Unfinished::assemble(root, disk, settings, client)?;
        if let Some(Inheritance { names, fill, .. }) = inherited {
            fill(unfinished.room().depot())?;
            unfinished.inherit(names, None);
        }
        unfinished.finish(client)
    }

    /// The settings of a room with this keyring, and new ids.
    pub(crate) fn settings(&self, keyring: &Keyring, client: &Client) -> Result<Settings, Failure> {
        let epoch = keyring.newest_epoch().cloned();
        Ok(Settings {
            site: self.site.clone(),
            region: self.region.clone(),
            jurisdiction: self.jurisdiction.clone(),
            environment: "production".into(),
            domain: keyring.domain(),
            profile: keyring.profile(),
            epoch: epoch.ok_or_else(|| Failure::new(Code::Internal, "the keyring has no epoch"))?,
            depot: self.depot.clone(),
            depot_place: None,
            parts: Parts::mint(client.entropy.as_ref())?,
        })
    }

    /// Creates the key file, or stores the provider's URL, and creates a keyring for it.
    fn new_keyring(&self, disk: &Arc<dyn Disk>, root: &Path, client: &Client) -> Result<Keyring, Failure> {
        let (entropy, what) = (&client.entropy, || format!("can't create a room in {}", root.display()));
        let domain_keyring = |service: &dyn KeyService| {
            keys::new_domain(client, self.profile, &[Recovery { jurisdiction: &self.jurisdiction, service }])
        };
        let keyring = if let Some(url) = &self.provider {
            // A URL that is refused may contain a credential, so it is stored only after it has worked.
            let keyring = domain_keyring(client.open_key(url.as_ref(), "")?.as_ref())?;
            durable_write(disk, paths::DEFAULT_KEY, format!("{url}\n").as_bytes()).attempt(what)?;
            keyring
        } else {
            let passphrase =
                self.passphrase.as_ref().map(|text| (text.as_bytes(), PassphraseCost::standard(self.profile)));
            domain_keyring(
                &KeyFile::create(disk, paths::KEY_FILE, self.profile, passphrase, Arc::clone(entropy)).attempt(what)?,
            )?
        };
        Ok(keyring)
    }
}

/// Refuses a store that holds the backups of another room, and says how to take them over.
fn require_unused(store: &Store, root: &Path) -> Result<(), Failure> {
    let (location, backend) = (store.location(), DepotStorage::in_store(store)?.backend);
    if store.directory().is_some_and(|it| std::path::absolute(root).is_ok_and(|root| it.starts_with(root))) {
        return Err(Failure::new(Code::Usage, format!("{location} is inside the room"))
            .advise("Leave --depot out, or give a directory on another volume."));
    }
    if !backend.read_format().is_ok_and(|it| it.is_some()) {
        return Ok(());
    }
    Err(Failure::new(Code::RoomExists, format!("{} already holds a depot", store.storage())).advise(format!(
        "For a new installation, choose an empty place. To take over the backups of a lost host: strongroom init \
         --depot {} --key FILE",
        text::quoted(location)
    )))
}

/// Creates the directories and the host key of a room, and marks it as unfinished.
pub(crate) fn begin(root: &Path, has_own_depot: bool, client: &Client) -> Result<Arc<dyn Disk>, Failure> {
    let what = || format!("can't create a room in {}", root.display());
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::create(root).attempt(what)?);
    clear(root, disk.as_ref())?;
    for folder in paths::FOLDERS.iter().filter(|folder| has_own_depot || **folder != paths::DEPOT) {
        disk.create_dir_all(folder).attempt(what)?;
    }
    durable_write(&disk, paths::MAKING, b"").attempt(what)?;
    let host: Zeroizing<[u8; 32]> = Zeroizing::new(random_array(client.entropy.as_ref()).attempt(what)?);
    let host = Zeroizing::new(format!("{}\n", hex::encode(*host)));
    durable_write(&disk, paths::HOST_KEY, host.as_bytes()).attempt(what)?;
    Ok(disk)
}

/// A room that has its keys and its depot, but neither a member nor its settings file yet.
pub(crate) struct Unfinished(Room);

impl Unfinished {
    pub(crate) fn assemble(
        root: &Path,
        disk: Arc<dyn Disk>,
        settings: Settings,
        client: &Client,
    ) -> Result<Self, Failure> {
        let path = std::path::absolute(root).attempt(|| format!("can't create a room in {}", root.display()))?;
        Room::assemble(path, disk, settings, client).map(Self)
    }

    pub(crate) const fn room(&self) -> &Room {
        &self.0
    }

    /// Names the sources whose snapshots the depot already holds, and gives the state that describes them, if any.
    pub(crate) fn inherit(&mut self, names: BTreeMap<SourceId, String>, state: Option<InheritedState>) {
        (self.0.imported_names, self.0.inherited_state) = (names, state);
    }

    /// Builds the member, and writes the settings.
    pub(crate) fn finish(self, client: &Client) -> Result<Room, Failure> {
        let Self(room) = self;
        let what = || format!("can't create a room in {}", room.root().display());
        room.ensure_member()?.into_iter().for_each(|notice| client.warn(notice));
        durable_write(room.disk(), paths::SETTINGS, room.settings().to_toml()?.as_bytes()).attempt(what)?;
        room.disk().remove(paths::MAKING).attempt(what)?;
        Ok(room)
    }
}

/// Refuses a directory that is in use, and removes the leftovers of an interrupted attempt.
fn clear(root: &Path, disk: &dyn Disk) -> Result<(), Failure> {
    let what = || format!("can't list {}", root.display());
    if disk.exists(paths::SETTINGS).attempt(what)? {
        return Err(Failure::new(Code::RoomExists, format!("a room already exists in {}", root.display())));
    }
    let entries = disk.list("").attempt(what)?;
    let is_own = |name: &str| paths::FOLDERS.contains(&name) || name == strongroom_notify::DIRECTORY;
    if let Some(foreign) = entries.iter().find(|entry| !is_own(&entry.name)) {
        let what = format!("the directory {} is not empty: it holds {}", root.display(), foreign.name);
        return Err(Failure::new(Code::RoomExists, what).advise("Choose an empty or new directory."));
    }
    // The key of a completed room may protect packs, wherever its depot is now.
    let has_key = disk.exists(paths::KEY_FILE).attempt(what)? || disk.exists(paths::DEFAULT_KEY).attempt(what)?;
    if has_key && !disk.exists(paths::MAKING).attempt(what)? {
        let what = format!("{} holds a room's key, but the room's settings are missing", root.display());
        return Err(Failure::new(Code::RoomExists, what)
            .advise("Restore state/room.toml from a copy, or choose another directory."));
    }
    if disk.exists(paths::DEPOT).attempt(what)? {
        let depot = RealDisk::open(root.join(paths::DEPOT)).attempt(what)?;
        let backend = DirectoryBackend::new(Arc::new(depot));
        let packs = backend.list_packs().attempt(what)?.items;
        let manifests = backend.list_manifests().attempt(what)?.items;
        if !packs.is_empty() || !manifests.is_empty() {
            let what = format!("the depot in {} holds packs, but its room's settings are missing", root.display());
            return Err(Failure::new(Code::RoomExists, what)
                .advise("Restore state/room.toml and state/host.key from a copy, or choose another directory."));
        }
        remove_files(disk, paths::DEPOT)?;
    }
    // No pack was ever encrypted to this key.
    remove_files(disk, "keys")?;
    for folder in [paths::MEMBER, paths::MEMBER_NEW] {
        remove_folder(&root.join(folder))?;
    }
    remove_files(disk, "state")
}

fn remove_files(disk: &dyn Disk, dir: &str) -> Result<(), Failure> {
    let what = || format!("can't clear {dir}, which an unfinished attempt left behind");
    if !disk.exists(dir).attempt(what)? {
        return Ok(());
    }
    for entry in disk.list(dir).attempt(what)? {
        let path = format!("{dir}/{}", entry.name);
        if entry.is_dir {
            remove_files(disk, &path)?;
        } else {
            disk.remove(&path).attempt(what)?;
        }
    }
    Ok(())
}
