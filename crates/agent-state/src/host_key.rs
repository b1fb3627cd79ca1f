//! The key of a host, as a file.
//!
//! The key is created once and never replaced, because everything encrypted under it would be lost.

use std::sync::Arc;

use strongroom_backup::snapshot::cache::disk_code;
use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::{Entropy, EntropyError, random_array};
use strongroom_core::error::Code;
use strongroom_core::seal::HostKey;
use strongroom_platform::disk::{Disk, DiskError, durable_write};
use zeroize::Zeroizing;

const BYTES_MAX: u64 = 4_096;

/// The host key can't be read or created.
#[derive(Debug, thiserror::Error)]
pub enum HostKeyError {
    /// The file can't be read or written.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The file holds no key.
    #[error("the file does not contain a key")]
    NoKey,
    /// The random number generator failed.
    #[error(transparent)]
    Entropy(#[from] EntropyError),
}

impl HostKeyError {
    /// The stable code.
    pub fn code(&self) -> Code {
        match self {
            Self::Disk(error) => disk_code(error),
            Self::NoKey => Code::Damaged,
            Self::Entropy(_) => Code::Internal,
        }
    }
}

/// Reads the key in a file, if there is one.
pub fn read_host_key(disk: &dyn Disk, file: &str, profile: CipherSuite) -> Result<Option<HostKey>, HostKeyError> {
    let Some(text) = disk.read_if_there(file, BYTES_MAX)?.map(Zeroizing::new) else { return Ok(None) };
    let mut bytes = Zeroizing::new([0; 32]);
    hex::decode_to_slice(text.trim_ascii_end(), &mut *bytes).map_err(|_| HostKeyError::NoKey)?;
    Ok(Some(HostKey::new(profile, *bytes)))
}

/// Reads the key file, creating it if necessary.
pub fn ensure_host_key(
    disk: &Arc<dyn Disk>,
    file: &str,
    profile: CipherSuite,
    entropy: &dyn Entropy,
) -> Result<HostKey, HostKeyError> {
    if let Some(key) = read_host_key(disk.as_ref(), file, profile)? {
        return Ok(key);
    }
    let key: Zeroizing<[u8; 32]> = Zeroizing::new(random_array(entropy)?);
    let text = Zeroizing::new(format!("{}\n", hex::encode(*key)));
    if let Some((folder, _)) = file.rsplit_once('/') {
        disk.create_dir_all(folder)?;
    }
    durable_write(disk, file, text.as_bytes())?;
    Ok(HostKey::new(profile, *key))
}
