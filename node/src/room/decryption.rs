//! Opens a room's keyring, and the index of its depot.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::seal::{Keyring, OpenKeyring};
use strongroom_host::volume;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::keyring::open_keyring;
use strongroom_operations::installation::secret::provider_url;
use strongroom_repository::backend::Backend;
use strongroom_repository::decryptor::Decryptor;
use strongroom_repository::index::{AnyIndex, CaughtUp, Index, IndexError};

use super::Room;
use crate::layout::{default_key, paths};

/// Opens a room's keyring with the given key, or with the room's own.
pub fn open_room_keyring(room: &Room, client: &Client, keyring: &Keyring) -> Result<OpenKeyring, Failure> {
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

/// The depot's index, synchronised with the stored packs. It is opened for writing only briefly, because other
/// processes may read it. Falls back to an in-memory index if the file is busy or can't be written.
pub fn current_index(
    path: &Path,
    backend: &dyn Backend,
    keys: &OpenKeyring,
) -> Result<(Arc<AnyIndex>, CaughtUp), IndexError> {
    if let Some(index) = Index::look_if_current(path, backend)? {
        return Ok((Arc::new(index), CaughtUp::default()));
    }
    let has_space = !path.parent().is_some_and(volume::is_short);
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

impl Room {
    fn unlock(&self, client: &Client) -> Result<(Keyring, OpenKeyring), Failure> {
        let keyring = self.depot().read_keyring().attempt(|| "can't read the room's keyring")?;
        let keyring = keyring.ok_or_else(|| Failure::new(Code::WrongKey, "the depot has no keyring of this room"))?;
        let keys = open_room_keyring(self, client, &keyring)?;
        strongroom_repository::trust::warn_if_modified(client, &keyring, &keys, "the room's depot");
        Ok((keyring, keys))
    }

    /// Like [`Self::decryptor`], with a temporary index of only the packs of the snapshots that are opened.
    pub(crate) fn on_demand_decryptor(&self, client: &Client) -> Result<Decryptor, Failure> {
        let (keyring, keys) = self.unlock(client)?;
        let index = Index::in_memory().attempt(|| "can't create an index of the depot")?;
        Ok(Decryptor::on_demand(Arc::clone(self.backend()), keyring, keys, index))
    }

    /// Decrypts the room's depot with the client's key, or with the room's own.
    pub(crate) fn decryptor(&self, client: &Client) -> Result<Decryptor, Failure> {
        let (keyring, keys) = self.unlock(client)?;
        let index = current_index(&self.root().join(paths::DEPOT_INDEX), self.backend().as_ref(), &keys);
        let (index, caught_up) = index.attempt(|| "can't read the index of the depot")?;
        let decryptor = Decryptor::indexed(Arc::clone(self.backend()), keyring, keys, index, caught_up);
        for (pack, error) in decryptor.unreadable() {
            client.warn(format!("pack {pack} can't be opened and is skipped: {error}"));
        }
        Ok(decryptor)
    }
}
