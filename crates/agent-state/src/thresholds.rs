//! The thresholds that a source sets for suspect snapshots.
//!
//! They name classes, so they stay on the agent's host: `sources/thresholds/<hash of the source's name>`, encrypted under
//! the host key. They are stored by name because a standby has no other state for the source before a failover.

use strongroom_backup::anomaly::Threshold;
use strongroom_core::digest::Profile;
use strongroom_core::merkle::labelled_hash;
use strongroom_platform::disk::{DiskError, durable_replace};

use crate::folder::{AgentFolder, FolderError, failed};

const CONTEXT: &[u8] = b"strongroom v1 thresholds";
const FILE_BYTES_MAX: u64 = 16 << 20;

impl AgentFolder {
    fn thresholds_dir(&self) -> String {
        format!("{}/thresholds", self.sources_dir())
    }

    fn thresholds_file(&self, source: &str) -> String {
        let name = hex::encode(labelled_hash(Profile::Fips, "thresholds", source.as_bytes()));
        format!("{}/{name}", self.thresholds_dir())
    }

    /// The thresholds of the source with a name.
    pub fn thresholds(&self, source: &str) -> Result<Vec<Threshold>, FolderError> {
        let file = self.thresholds_file(source);
        let stored = self.disk().read_if_there(&file, FILE_BYTES_MAX).map_err(failed(&file))?;
        let Some(stored) = stored else { return Ok(Vec::new()) };
        let json = self.host_key()?.and_then(|host| host.unwrap(&[CONTEXT, source.as_bytes()].concat(), &stored).ok());
        json.and_then(|json| serde_json::from_slice(&json).ok()).ok_or(FolderError::Damaged { file })
    }

    /// Replaces the thresholds of a source.
    pub fn set_thresholds(&self, source: &str, thresholds: &[Threshold]) -> Result<(), FolderError> {
        let (file, disk) = (self.thresholds_file(source), self.disk());
        if thresholds.is_empty() {
            return match disk.remove(&file) {
                Err(DiskError::NotFound { .. }) => Ok(()),
                removed => removed.and_then(|()| disk.sync_dir(&self.thresholds_dir())).map_err(failed(&file)),
            };
        }
        let (host, context) = (self.ensure_host_key()?, [CONTEXT, source.as_bytes()].concat());
        let json = serde_json::to_vec(thresholds).ok();
        let encrypted = json.and_then(|json| host.wrap(&context, &json, self.entropy()).ok());
        let encrypted = encrypted.ok_or_else(|| FolderError::Damaged { file: file.clone() })?;
        disk.create_dir_all(&self.thresholds_dir()).map_err(failed(&file))?;
        durable_replace(disk, &file, &encrypted).map_err(failed(&file))
    }
}
