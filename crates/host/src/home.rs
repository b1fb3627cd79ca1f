//! A daemon's directory: the locations of its files, and how they are written.
//!
//! Every file is written atomically, and only its owner can read it. Files that the root user writes are given to the
//! directory's owner, so that the daemon can read them. A key and its certificates share one file, so that a crash
//! never leaves a key with the wrong certificate.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use strongroom_platform::clock::Clock;
use strongroom_platform::disk::{Disk, DiskError, RealDisk, durable_replace};
use strongroom_platform::text_file;
use strongroom_platform::tls::{HotIdentity, Identity, PendingIdentity, SpiffeId, TrustBundle};
use zeroize::Zeroizing;

use crate::residency::PolicyStore;
use crate::settings::{self, Settings};
use crate::{HostError, Transport};

/// The file of the root certificates.
pub const ROOT: &str = "root.pem";
/// The file of an identity's certificates and key.
pub const IDENTITY: &str = "identity.pem";
/// The file that holds a new private key until its requested certificate arrives.
const PENDING: &str = "pending.pem";
/// The file that holds the SPIFFE id for which a certificate has been requested.
const PENDING_NAME: &str = "pending-name";
const SETTINGS: &str = "config.toml";
const DATA: &str = "data";

/// The maximum size of a file that `Home` reads, such as an identity or the settings.
const FILE_BYTES_MAX: u64 = 256 * 1024;

/// The directory of a member, an agent, a depot or an operator's identity.
#[derive(Clone)]
pub struct Home {
    path: PathBuf,
    disk: Arc<dyn Disk>,
}

impl Home {
    /// Opens an existing directory.
    pub fn open(path: &Path) -> Result<Self, HostError> {
        match RealDisk::open(path).and_then(RealDisk::for_its_owner) {
            Ok(disk) => Ok(Self { path: path.to_owned(), disk: Arc::new(disk) }),
            Err(DiskError::NotFound { .. }) => Err(HostError::NoFolder { path: path.to_owned() }),
            Err(source) => Err(HostError::Disk { what: "the directory can't be used", source }),
        }
    }

    /// Opens a directory, and creates it if it is missing.
    pub fn create(path: &Path) -> Result<Self, HostError> {
        let disk = RealDisk::create(path).and_then(RealDisk::for_its_owner);
        let disk = disk.map_err(|source| HostError::Disk { what: "failed to create the directory", source })?;
        Ok(Self { path: path.to_owned(), disk: Arc::new(disk) })
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The residency policy store of the host with this id.
    pub fn policies(&self, host: &[u8]) -> PolicyStore {
        PolicyStore::new(Arc::clone(&self.disk), host)
    }

    /// The `data` subdirectory, for everything except the identity. It is created if it is missing.
    pub fn data(&self) -> Result<Arc<dyn Disk>, HostError> {
        let made = self.disk.create_dir_all(DATA);
        let disk = made.and_then(|()| RealDisk::open(self.path.join(DATA))).and_then(RealDisk::for_its_owner);
        let disk = disk.map_err(|source| HostError::Disk { what: "failed to create the data directory", source })?;
        Ok(Arc::new(disk))
    }

    /// Whether the directory is empty.
    pub fn is_empty(&self) -> Result<bool, HostError> {
        let entries = self.disk.list("");
        let entries = entries.map_err(|source| HostError::Disk { what: "the directory can't be read", source })?;
        Ok(entries.is_empty())
    }

    /// Whether the directory's setup was completed.
    pub fn is_finished(&self) -> Result<bool, HostError> {
        self.read_if_there(SETTINGS).map(|text| text.is_some())
    }

    /// The settings; `None` if the setup was never completed.
    pub fn settings<S: Settings>(&self) -> Result<Option<S>, HostError> {
        self.read_if_there(SETTINGS)?.map(|text| settings::parse(&text)).transpose()
    }

    /// Writes the settings, which is the last step of the setup.
    pub fn write_settings<S: Settings>(&self, of: &S) -> Result<(), HostError> {
        self.write(SETTINGS, &settings::to_text(of)?)
    }

    /// The TLS transport for this directory's identity.
    pub fn transport(&self, clock: &Arc<dyn Clock>) -> Result<Transport, HostError> {
        let transport =
            Transport::new(Arc::new(HotIdentity::new(self.identity("")?)), self.roots("")?, Arc::clone(clock));
        // The file is a cache: the configured members suffice without it.
        let learned = self.read_if_there(crate::discovery::FILE).ok().flatten().unwrap_or_default();
        transport.members.replace(learned.lines().map(str::to_owned).collect());
        Ok(transport)
    }

    /// Reads the identity in a subdirectory. An empty name means the directory itself.
    pub fn identity(&self, folder: &str) -> Result<Identity, HostError> {
        let text = Zeroizing::new(self.read(&join(folder, IDENTITY))?);
        let path = self.path.join(folder);
        Identity::from_pem(&text, &text).map_err(|source| HostError::Identity { path, source })
    }

    /// Writes an identity into a subdirectory.
    pub fn write_identity(&self, folder: &str, identity: &Identity) -> Result<(), HostError> {
        let key = identity.key_pem();
        self.write(&join(folder, IDENTITY), &Zeroizing::new([&identity.chain_pem(), key.as_str()].concat()))
    }

    /// Whether a subdirectory contains an identity.
    pub fn has_identity(&self, folder: &str) -> Result<bool, HostError> {
        let exists = self.disk.exists(&join(folder, IDENTITY));
        exists.map_err(|source| HostError::Disk { what: "the directory can't be read", source })
    }

    /// Returns the key for a certificate request. Reuses the key saved by an unfinished request, or else generates and
    /// saves a new key. A retry after a crash therefore has the same key, by which the coordinator recognises it.
    pub fn pending(&self, folder: &str, id: SpiffeId) -> Result<PendingIdentity, HostError> {
        let path = join(folder, PENDING);
        let pending = match self.read_if_there(&path)?.map(Zeroizing::new) {
            Some(key) => PendingIdentity::resume(id, &key),
            None => PendingIdentity::new(id),
        };
        let pending = pending.map_err(HostError::Request)?;
        self.write(&join(folder, PENDING_NAME), &pending.id().to_string())?;
        self.write(&path, &pending.key_pem())?;
        Ok(pending)
    }

    /// The SPIFFE id saved by an unfinished certificate request, if there is one.
    pub fn pending_name(&self, folder: &str) -> Result<Option<SpiffeId>, HostError> {
        let name = self.read_if_there(&join(folder, PENDING_NAME))?;
        Ok(name.and_then(|name| name.trim().parse().ok()))
    }

    /// Removes the key and SPIFFE id that were saved for a certificate request, once the certificate has been received.
    pub fn forget_pending(&self, folder: &str) -> Result<(), HostError> {
        for name in [PENDING, PENDING_NAME] {
            match self.disk.remove(&join(folder, name)) {
                Ok(()) | Err(DiskError::NotFound { .. }) => {}
                Err(source) => return Err(HostError::Disk { what: "a file can't be removed", source }),
            }
        }
        Ok(())
    }

    /// Reads the root certificates in a subdirectory.
    pub fn roots(&self, folder: &str) -> Result<TrustBundle, HostError> {
        TrustBundle::from_pem(&self.read(&join(folder, ROOT))?).map_err(HostError::Roots)
    }

    /// Writes the root certificates into a subdirectory.
    pub fn write_roots(&self, folder: &str, roots_pem: &str) -> Result<(), HostError> {
        self.write(&join(folder, ROOT), roots_pem)
    }

    /// Writes a file atomically, replacing any existing one.
    pub fn write(&self, path: &str, text: &str) -> Result<(), HostError> {
        let written = (|| {
            if let Some((folder, _)) = path.rsplit_once('/') {
                self.disk.create_dir_all(folder)?;
            }
            durable_replace(&self.disk, path, text.as_bytes())
        })();
        written.map_err(|source| HostError::Disk { what: "failed to write a file in the directory", source })
    }

    /// Reads a file that must exist.
    pub fn read(&self, path: &str) -> Result<String, HostError> {
        let bytes = self.disk.read(path, FILE_BYTES_MAX);
        let bytes =
            bytes.map_err(|source| HostError::Disk { what: "failed to read a file in the directory", source })?;
        if path == SETTINGS {
            return text_file::decode(&bytes).map_err(|error| HostError::Settings { what: error.to_string() });
        }
        String::from_utf8(bytes).map_err(|_| HostError::NoText { file: path.to_owned() })
    }

    /// Reads a file, if it exists.
    pub fn read_if_there(&self, path: &str) -> Result<Option<String>, HostError> {
        match self.read(path) {
            Err(HostError::Disk { source: DiskError::NotFound { .. }, .. }) => Ok(None),
            read => read.map(Some),
        }
    }
}

fn join(folder: &str, name: &str) -> String {
    if folder.is_empty() { name.to_owned() } else { format!("{folder}/{name}") }
}
