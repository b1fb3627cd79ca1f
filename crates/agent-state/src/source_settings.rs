//! A source's thresholds for suspect snapshots, and its time zone.
//!
//! They stay on the agent's host, because thresholds name classes: `sources/<setting>/<hash of the source's name>`,
//! encrypted under the host key. They are stored by name because a standby has no other state for the source before a
//! failover.

use serde::Serialize;
use serde::de::DeserializeOwned;
use strongroom_backup::capture::anomaly::Threshold;
use strongroom_core::digest::CipherSuite;
use strongroom_core::merkle::labelled_hash;
use strongroom_platform::disk::{DiskError, durable_replace};

use crate::folder::{AgentFolder, FolderError, failed};

const THRESHOLDS: &str = "thresholds";
const TIME_ZONES: &str = "time-zones";
const FILE_BYTES_MAX: u64 = 16 << 20;

impl AgentFolder {
    /// The thresholds of the source with a name.
    pub fn thresholds(&self, source: &str) -> Result<Vec<Threshold>, FolderError> {
        Ok(self.source_setting(THRESHOLDS, source)?.unwrap_or_default())
    }

    /// Replaces the thresholds of a source.
    pub fn set_thresholds(&self, source: &str, thresholds: &[Threshold]) -> Result<(), FolderError> {
        self.set_source_setting(THRESHOLDS, source, (!thresholds.is_empty()).then_some(thresholds))
    }

    /// The name of the zone of a source's zoneless times, if one is set.
    pub fn time_zone(&self, source: &str) -> Result<Option<String>, FolderError> {
        self.source_setting(TIME_ZONES, source)
    }

    /// Sets or removes that zone.
    pub fn set_time_zone(&self, source: &str, zone: Option<&str>) -> Result<(), FolderError> {
        self.set_source_setting(TIME_ZONES, source, zone)
    }

    fn setting_file(&self, setting: &'static str, source: &str) -> String {
        let name = hex::encode(labelled_hash(CipherSuite::Fips, setting, source.as_bytes()));
        format!("{}/{setting}/{name}", self.sources_dir())
    }

    pub(crate) fn source_setting<T: DeserializeOwned>(
        &self,
        setting: &'static str,
        source: &str,
    ) -> Result<Option<T>, FolderError> {
        let file = self.setting_file(setting, source);
        let stored = self.disk().read_if_there(&file, FILE_BYTES_MAX).map_err(failed(&file))?;
        let Some(stored) = stored else { return Ok(None) };
        let json = self.host_key()?.and_then(|host| host.unwrap(&context(setting, source), &stored).ok());
        json.and_then(|json| serde_json::from_slice(&json).ok()).ok_or(FolderError::Damaged { file })
    }

    pub(crate) fn set_source_setting(
        &self,
        setting: &'static str,
        source: &str,
        value: Option<impl Serialize>,
    ) -> Result<(), FolderError> {
        let (file, disk) = (self.setting_file(setting, source), self.disk());
        let directory = format!("{}/{setting}", self.sources_dir());
        let Some(value) = value else {
            return match disk.remove(&file) {
                Err(DiskError::NotFound { .. }) => Ok(()),
                removed => removed.and_then(|()| disk.sync_dir(&directory)).map_err(failed(&file)),
            };
        };
        let (host, json) = (self.ensure_host_key()?, serde_json::to_vec(&value).ok());
        let encrypted = json.and_then(|json| host.wrap(&context(setting, source), &json, self.entropy()).ok());
        let encrypted = encrypted.ok_or_else(|| FolderError::Damaged { file: file.clone() })?;
        disk.create_dir_all(&directory).map_err(failed(&file))?;
        durable_replace(disk, &file, &encrypted).map_err(failed(&file))
    }
}

fn context(setting: &str, source: &str) -> Vec<u8> {
    format!("strongroom v1 {setting}{source}").into_bytes()
}
