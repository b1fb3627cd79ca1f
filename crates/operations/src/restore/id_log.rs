//! Stores which records this host's restores have re-created under new ids: one encrypted file for each target, beside
//! the safety copies. Unlike those, it does not expire.

use std::collections::HashSet;
use std::error::Error;
use std::sync::Arc;

use strongroom_connector::assigned_ids::{IdLog, IdLogSlot, Recreation};
use strongroom_connector::source::SourceError;
use strongroom_core::entropy::Entropy;
use strongroom_core::error::Code;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::seal::HostKey;
use strongroom_model::failure::Failure;
use strongroom_platform::disk::{Disk, durable_replace};

use super::Destination;
use crate::Client;
use crate::installation::host::SafetyDirectory;

const CONTEXT: &[u8] = b"strongroom v1 id log";
const BYTES_MAX: u64 = 512 << 20;

type Cause = Box<dyn Error + Send + Sync>;

/// Gives a target its log, if it takes one.
pub(super) fn attach(client: &Client, to: &Destination<'_>, slot: Option<&IdLogSlot>) -> Result<(), Failure> {
    let Some(slot) = slot else { return Ok(()) };
    let SafetyDirectory { disk, folder, host, profile, .. } =
        client.installation().host.safety_copies(client, false)?;
    let name = hex::encode(labelled_hash(profile, "id log", to.place(client)?.as_bytes()));
    let log =
        LogFile { disk, folder, path: format!("{folder}/{name}.ids"), host, entropy: Arc::clone(&client.entropy) };
    if let Err(error) = log.read() {
        client.warn(format!(
            "re-created records are recognised only by name, because {} can't be read: {error}",
            log.path
        ));
    }
    slot.get_or_init(|| Arc::new(log));
    Ok(())
}

struct LogFile {
    disk: Arc<dyn Disk>,
    folder: &'static str,
    path: String,
    host: HostKey,
    entropy: Arc<dyn Entropy>,
}

impl LogFile {
    fn read(&self) -> Result<Vec<Recreation>, Cause> {
        let Some(encrypted) = self.disk.read_if_there(&self.path, BYTES_MAX)? else { return Ok(Vec::new()) };
        Ok(serde_json::from_slice(&self.host.unwrap(CONTEXT, &encrypted)?)?)
    }

    fn write(&self, entries: &[Recreation]) -> Result<(), Cause> {
        let encrypted = self.host.wrap(CONTEXT, &serde_json::to_vec(entries)?, self.entropy.as_ref())?;
        self.disk.create_dir_all(self.folder)?;
        Ok(durable_replace(&self.disk, &self.path, &encrypted)?)
    }
}

impl IdLog for LogFile {
    fn entries(&self) -> Vec<Recreation> {
        // `attach` has reported a damaged file.
        self.read().unwrap_or_default()
    }

    fn append(&self, mut entries: Vec<Recreation>) -> Result<(), SourceError> {
        let mut seen = HashSet::new();
        entries.extend(self.entries());
        entries.retain(|it| seen.insert((it.class.clone(), it.old, it.name.clone())));
        self.write(&entries).map_err(|cause| SourceError::Engine {
            code: Code::VolumeFailed,
            subject: self.path.clone(),
            message: "failed to write the log of re-created records".to_owned(),
            source: Some(cause),
        })
    }
}
