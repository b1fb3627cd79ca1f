//! The restore targets of sources for which this agent is the standby.
//!
//! Each is a file, `sources/standby/<hash of the source's name>`, encrypted under the host key like a source's own URL.

use serde::{Deserialize, Serialize};
use strongroom_core::digest::CipherSuite;
use strongroom_core::merkle::labelled_hash;
use strongroom_platform::disk::{DiskError, durable_replace};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use crate::folder::{AgentFolder, FolderError};

const CONTEXT: &[u8] = b"strongroom v1 standby target";
/// A URL and a password have some kilobytes at most.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The database into which a source is restored when it fails over to this host.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct StandbyTarget {
    /// Its URL.
    pub url: String,
    /// Its password, unless that is in the URL.
    pub password: Option<String>,
    /// The file that the password was read from.
    pub password_file: Option<String>,
    /// The product profile for its backups.
    pub profile: String,
}

impl AgentFolder {
    fn standby_file(&self, source: &str) -> String {
        let name = hex::encode(labelled_hash(CipherSuite::Fips, "standby", source.as_bytes()));
        format!("{}/standby/{name}", self.sources_dir())
    }

    /// The target for the source with a name, if one is configured.
    pub fn standby_target(&self, source: &str) -> Result<Option<StandbyTarget>, FolderError> {
        let file = self.standby_file(source);
        let stored = self.disk().read_if_there(&file, FILE_BYTES_MAX).map_err(|error| unusable(&file, error))?;
        let Some((stored, host)) = stored.zip(self.host_key()?) else { return Ok(None) };
        let json = host.unwrap(&[CONTEXT, source.as_bytes()].concat(), &stored).ok();
        json.and_then(|json| serde_json::from_slice(&json).ok()).map(Some).ok_or(FolderError::Damaged { file })
    }

    /// Saves the target for a source.
    pub fn set_standby_target(&self, source: &str, target: &StandbyTarget) -> Result<(), FolderError> {
        let (file, host) = (self.standby_file(source), self.ensure_host_key()?);
        let json = serde_json::to_vec(target).ok().map(Zeroizing::new);
        let context = [CONTEXT, source.as_bytes()].concat();
        let encrypted = json.and_then(|json| host.wrap(&context, &json, self.entropy()).ok());
        let encrypted = encrypted.ok_or_else(|| FolderError::Damaged { file: file.clone() })?;
        let saved = self.disk().create_dir_all(&format!("{}/standby", self.sources_dir()));
        saved.and_then(|()| durable_replace(self.disk(), &file, &encrypted)).map_err(|error| unusable(&file, error))
    }
}

fn unusable(file: &str, source: DiskError) -> FolderError {
    FolderError::Disk { file: file.to_owned(), source }
}
