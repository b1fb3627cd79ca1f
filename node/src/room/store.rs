//! A store outside the room, which is a directory or a bucket, and the host that owns it.
//!
//! The file `host/owner` names the one host that may change the store. A takeover replaces it, and the former host then
//! leaves the store alone. A directory that lacks the file is not mounted.

use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::merkle::labelled_hash;
use strongroom_host::system::host_name;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_platform::clock::SystemClock;
use strongroom_platform::disk::RealDisk;
use strongroom_repository::backend::BackendError;
use strongroom_repository::backend::object::{ObjectBackend, ObjectLocation};
use strongroom_repository::host_files::{self, OWNER};
use strongroom_repository::storage::Storage;

use crate::layout::paths;

const OWNER_VERSION: u32 = 1;
/// The command that continues in a new room.
pub(crate) const TAKE_OVER: &str = "strongroom --room NEW_DIRECTORY init --depot STORE --key FILE";

/// The contents of `host/owner`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Owner {
    version: u32,
    /// See [`owner_id`].
    id: String,
    /// The host's name, for people.
    pub(crate) host: String,
}

/// A directory or a bucket.
#[derive(Clone)]
pub(crate) struct Store {
    location: String,
    storage: Storage,
}

/// Whether a location is meant as a URL, even a malformed one.
pub(crate) fn is_url(location: &str) -> bool {
    location.split_once(':').is_some_and(|(scheme, _)| !scheme.contains('/'))
}

/// Identifies a room as the owner of stores. A room that has taken over has a host key of its own.
pub(crate) fn owner_id(root: &Path) -> Result<String, Failure> {
    let disk = RealDisk::open(root).attempt(|| format!("can't open the room {}", root.display()))?;
    let key = super::keys::read_key(&disk, paths::HOST_KEY, "this host's key")?;
    Ok(hex::encode(labelled_hash(CipherSuite::Fips, "store owner", key.as_slice())))
}

/// The failure for a directory whose files are not there.
pub(crate) fn not_mounted(directory: &str) -> Failure {
    Failure::new(Code::NoRoom, format!("the store {directory} is not mounted: its files are not there"))
        .advise(format!("Mount {directory}. Nothing is written there until then."))
}

pub(super) fn open_bucket(url: &str) -> Result<ObjectBackend, Failure> {
    let location = ObjectLocation::parse(url).map_err(|error| {
        let (code, next) = (error.code(), error.next_step());
        Failure::because(code, "the depot's URL can't be used", error).advise(next)
    })?;
    ObjectBackend::open(&location, Arc::new(SystemClock))
        .map_err(|error| failed(format!("can't open the depot {url}"), error.into()))
}

fn failed(what: String, error: BackendError) -> Failure {
    let next = error.next_step();
    Failure::because(error.code(), what, error).advise(next)
}

impl Store {
    /// The store at a URL or a path. Nothing is read yet.
    pub(crate) fn open(location: &str) -> Result<Self, Failure> {
        if is_url(location) {
            return Ok(Self {
                location: location.to_owned(),
                storage: Storage::Store(Arc::new(open_bucket(location)?)),
            });
        }
        let path = std::path::absolute(location)
            .map_err(|error| Failure::because(Code::Usage, "the store's path can't be used", error))?;
        let path: std::path::PathBuf = path.components().collect();
        Ok(Self { location: path.display().to_string(), storage: Storage::Directory(path) })
    }

    /// Its URL, or its absolute path.
    pub(crate) fn location(&self) -> &str {
        &self.location
    }

    pub(crate) const fn storage(&self) -> &Storage {
        &self.storage
    }

    /// Its path, if it is a directory.
    pub(crate) fn directory(&self) -> Option<&Path> {
        if let Storage::Directory(directory) = &self.storage { Some(directory) } else { None }
    }

    /// Whether it is a directory on the volume of a path, and so is lost with it.
    pub(crate) fn shares_volume(&self, path: &Path) -> bool {
        self.directory().is_some_and(|directory| is_same_volume(directory, path))
    }

    pub(crate) fn read(&self, name: &str) -> Result<Option<Vec<u8>>, Failure> {
        host_files::read(&self.storage, name)
            .map_err(|error| failed(format!("can't read from {}", self.storage), error))
    }

    /// Writes a file, unless the store is no longer mounted or no longer belongs to the room with this id.
    pub(crate) fn write_as_owner(&self, id: &str, name: &str, bytes: Vec<u8>) -> Result<(), Failure> {
        self.require_owner(id)?;
        self.write(name, bytes)
    }

    fn write(&self, name: &str, bytes: Vec<u8>) -> Result<(), Failure> {
        let written = host_files::write(&self.storage, name, bytes);
        written.map_err(|error| failed(format!("can't write to {}", self.storage), error))
    }

    /// Creates the directory if its parent exists. A missing parent is more likely a typing error or a missing mount.
    pub(crate) fn create_directory(&self) -> Result<(), Failure> {
        let Some(directory) = self.directory().filter(|it| !it.is_dir()) else { return Ok(()) };
        std::fs::create_dir(directory).map_err(|error| {
            Failure::because(Code::Usage, format!("can't create the directory {}", self.location), error)
                .advise("Check the path, that its volume is mounted, and that this user may write there.")
        })
    }

    /// Writes a file, reads it back and deletes it.
    pub(crate) fn probe(&self, client: &Client) -> Result<(), Failure> {
        let bytes: [u8; 32] = random_array(client.entropy.as_ref()).attempt(|| "can't generate a test file")?;
        self.write("probe", bytes.to_vec())?;
        if self.read("probe")?.is_none_or(|read| read != bytes) {
            return Err(Failure::new(
                Code::DepotRefused,
                format!("{} did not return what was written to it", self.storage),
            )
            .advise("Choose another store."));
        }
        host_files::delete(&self.storage, "probe")
            .map_err(|error| failed(format!("can't delete from {}", self.storage), error))
    }

    /// The host that owns it, if any. Releases before 0.4.0 name none.
    pub(crate) fn owner(&self) -> Result<Option<Owner>, Failure> {
        let invalid = |error| {
            Failure::because(Code::Damaged, format!("host/owner in {} is corrupt", self.storage), error).advise(
                "Restore that file from a copy, or delete it and take the store over with `init --depot --key`.",
            )
        };
        self.read(OWNER)?.map(|json| serde_json::from_slice(&json).map_err(invalid)).transpose()
    }

    /// Makes the room with this id its owner.
    pub(crate) fn claim(&self, id: &str) -> Result<(), Failure> {
        let owner = Owner { version: OWNER_VERSION, id: id.to_owned(), host: host_name() };
        self.write(OWNER, serde_json::to_vec(&owner).attempt(|| "can't encode the store's owner")?)
    }

    /// Fails if it is a directory that is not mounted, or if another room owns it.
    pub(crate) fn require_owner(&self, id: &str) -> Result<(), Failure> {
        match self.owner()? {
            Some(owner) if owner.id != id => {
                let what = format!("the host {} has taken over {}", text::shown(&owner.host), self.storage);
                Err(Failure::new(Code::RoomExists, what).advise(format!(
                    "Use that host; this room no longer writes there. To move back, take over again: {TAKE_OVER}"
                )))
            }
            None if self.directory().is_some() => Err(not_mounted(&self.location)),
            _ => Ok(()),
        }
    }
}

/// Whether two paths are on one file system. A path that does not exist counts as its parent.
pub(crate) fn is_same_volume(one: &Path, other: &Path) -> bool {
    use std::os::unix::fs::MetadataExt as _;
    let device = |path: &Path| path.ancestors().find_map(|it| it.metadata().ok()).map(|it| it.dev());
    device(one) == device(other)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use strongroom_core::id::{DomainId, PackId, SourceId};
    use strongroom_repository::backend::Backend;

    use super::*;
    use crate::room::storage::DepotStorage;

    fn claimed_store(parent: &Path) -> Store {
        let store = Store::open(parent.join("nas").to_str().unwrap()).unwrap();
        store.create_directory().unwrap();
        store.claim("this room").unwrap();
        store
    }

    /// Runs the work while an empty mount point replaces the store, and checks that it stays empty.
    fn while_unmounted(store: &Store, work: impl FnOnce()) {
        let mount_point = store.directory().unwrap();
        let volume = mount_point.with_file_name("unmounted");
        fs::rename(mount_point, &volume).unwrap();
        fs::create_dir(mount_point).unwrap();
        work();
        assert_eq!(fs::read_dir(mount_point).unwrap().count(), 0);
        fs::rename(volume, mount_point).unwrap();
    }

    /// Which of the different kinds of write succeed.
    fn writes(backend: &dyn Backend) -> [bool; 5] {
        [
            backend.put_pack(PackId([1; _])).is_ok(),
            backend.put_manifest(SourceId([2; _]), 1, b"manifest").is_ok(),
            backend.put_keyring(DomainId([3; _]), b"keyring").is_ok(),
            backend.replace_format(b"format").is_ok(),
            backend.ensure_durable().is_ok(),
        ]
    }

    #[test]
    fn an_open_store_writes_nothing_into_its_mount_point_and_continues_when_it_returns() {
        let opened_by_daemon: fn(&Store) -> Arc<dyn Backend> = |store| store.storage().open().unwrap().backend;
        let opened_by_command = |store: &Store| DepotStorage::in_store(store).unwrap().backend;
        for open in [opened_by_daemon, opened_by_command] {
            let parent = tempfile::tempdir().unwrap();
            let store = claimed_store(parent.path());
            let backend = open(&store);
            while_unmounted(&store, || assert_eq!(writes(backend.as_ref()), [false; 5]));
            assert_eq!(writes(backend.as_ref()), [true; 5]);
        }
    }

    #[test]
    fn a_host_file_is_not_written_after_an_unmount_or_a_takeover() {
        let parent = tempfile::tempdir().unwrap();
        let store = claimed_store(parent.path());
        let write = |bytes: &[u8]| store.write_as_owner("this room", "file", bytes.to_vec()).map_err(|it| it.code());
        assert_eq!(write(b"first"), Ok(()));
        while_unmounted(&store, || assert_eq!(write(b"second"), Err(Code::NoRoom)));
        store.claim("another room").unwrap();
        assert_eq!(write(b"third"), Err(Code::RoomExists));
        assert_eq!(store.read("file").unwrap().unwrap(), b"first");
    }
}
