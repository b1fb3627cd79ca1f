//! The key files of a room's host and depot, and the room's default key and keyrings.

use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::seal::SigningKey;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::disk::{Disk, durable_replace};
use strongroom_repository::key_revision::KeyRevision;
use zeroize::Zeroizing;

use super::Room;
use crate::layout::paths;

/// A key file's text: 64 hexadecimal digits and the end of the line.
const KEY_BYTES_MAX: u64 = 80;

impl Room {
    /// Applies a revision of the key domain to the depot, as its daemon would.
    pub(crate) fn update_keys(&self, revision: &KeyRevision) -> Result<(), Failure> {
        self.require_own_depot()?;
        let what = "the room's depot did not get the new keyring";
        self.repositories.update_keys(revision).map_err(|refusal| Failure::because(refusal.code, what, refusal))
    }

    /// Generates the signing key of a new room's depot.
    pub(super) fn make_depot_key(&self) -> Result<(), Failure> {
        let what = || "can't create the depot's key";
        let seed: Zeroizing<[u8; 32]> = Zeroizing::new(random_array(self.entropy()).attempt(what)?);
        let text = Zeroizing::new(format!("{}\n", hex::encode(*seed)));
        durable_replace(self.disk(), paths::DEPOT_KEY, text.as_bytes()).attempt(what)
    }

    /// The key with which the depot signs.
    pub(super) fn depot_key(&self) -> Result<SigningKey, Failure> {
        let seed = read_key(self.disk().as_ref(), paths::DEPOT_KEY, "the depot's key")?;
        SigningKey::from_seed(self.settings().profile, &seed).attempt(|| "the depot's key can't be used")
    }
}

/// Reads a key file of this host.
pub(crate) fn read_key(disk: &dyn Disk, path: &str, what: &str) -> Result<Zeroizing<[u8; 32]>, Failure> {
    let text = disk.read(path, KEY_BYTES_MAX).attempt(|| format!("can't read {what}"))?;
    let text = Zeroizing::new(String::from_utf8(text).unwrap_or_default());
    let mut bytes = Zeroizing::new([0; 32]);
    hex::decode_to_slice(text.trim_end(), &mut *bytes)
        .map_err(|_| Failure::new(Code::Damaged, format!("{path} is not a valid key")))?;
    Ok(bytes)
}
