//! What this host has learned about erasures: which ones exist, and which snapshots `erasure ls` has examined.
//!
//! The files name no record. Commands must work on read-only media, so a failed write is only logged.

use std::fs::{DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_agent_state::folder::AgentFolder;
use strongroom_backup::snapshot::erasure::{decrypt_epoch_layer, needs_epoch_key};
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_retention::erasures::{ErasureEntry, ErasureList};

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::file_lock::inherit_owner;
use crate::installation::guards;

const DIRECTORY: &str = "erasures";
const GUARDS: &str = "guards";

/// How far the snapshots were searched for the data of one erasure.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct SearchProgress {
    pub(crate) erasure: u64,
    /// When the erasure was last changed.
    pub(crate) changed: WallTime,
    /// The sequence number of the last snapshot that has the data.
    pub(crate) last_seen: u64,
    /// That of the newest snapshot that was examined.
    pub(crate) examined: u64,
    /// That snapshot's id, because a recovered cluster may reuse the number.
    pub(crate) snapshot: Option<SnapshotId>,
}

/// A file's paths, next to each directory that may have this client's safety copies.
fn paths(client: &Client, file: &str) -> Vec<PathBuf> {
    let room = client.installation().defaults.safety_copies.last().and_then(|it| it.parent()).map(Path::to_owned);
    let identity = if room.is_some() { client.location.identity.clone() } else { client.identity() };
    identity.into_iter().chain(room).map(|it| it.join(DIRECTORY).join(file)).collect()
}

/// The items in a file; none if it is missing or corrupt.
fn read<T: DeserializeOwned>(path: &Path) -> Vec<T> {
    std::fs::read(path).ok().and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
}

fn write(path: &Path, content: &[u8]) {
    let try_write = || -> std::io::Result<()> {
        if let Some(directory) = path.parent().filter(|it| !it.exists()) {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            inherit_owner(&File::open(directory)?, directory);
        }
        let is_new = !path.exists();
        let mut file = File::options().write(true).create_new(is_new).truncate(true).mode(0o600).open(path)?;
        if is_new {
            inherit_owner(&file, path);
        }
        file.write_all(content)
    };
    if let Err(error) = try_write() {
        tracing::info!(path = %path.display(), %error, "failed to cache the state of erasures");
    }
}

/// An agent's copy of a source's list. The entries that were added after a revocation take the client's key.
pub(crate) fn of_agent(client: &Client, agent: &AgentFolder, source: SourceId) -> Result<ErasureList, Failure> {
    let what = || "can't read the agent's list of erasures";
    let mut list = agent.erasures(source).attempt(what)?;
    if needs_epoch_key(&list)
        && let Some(key) = client.key_path()
        && let Some(keyring) = agent.keyring(source).attempt(what)?
    {
        decrypt_epoch_layer(&mut list, &keyring, &crate::installation::keyring::open_keyring(client, &key, &keyring)?);
    }
    Ok(list)
}

fn list_paths(client: &Client, name: &str) -> Vec<PathBuf> {
    paths(client, &format!("{}.active", hex::encode(name)))
}

/// Records the ids and times of the erasures in the coordinator's list of the source with this name.
pub(crate) fn remember(client: &Client, name: &str, list: &ErasureList) {
    let active: Vec<_> = list.active().map(|it| ErasureEntry { encrypted: None, ..*it }).collect();
    for path in list_paths(client, name).iter().filter(|path| read::<ErasureEntry>(path) != active) {
        write(path, &serde_json::to_vec(&active).unwrap_or_default());
    }
}

/// Whether a copy of a source's list lacks an erasure that this host has seen.
pub(crate) fn is_outdated(client: &Client, name: &str, copy: &ErasureList) -> bool {
    list_paths(client, name).iter().flat_map(|path| read::<ErasureEntry>(path)).any(|entry| !copy.covers(&entry))
}

/// Records whether the cluster has the newest guards on, for an undo while its coordinator is down.
pub(crate) fn remember_guards(client: &Client) {
    if client.location.from_agent.is_some() || !client.installation().has_scheduler {
        return;
    }
    let Ok(is_on) = Coordinator::look(client).and_then(|mut it| guards::has_newest(&mut it)) else { return };
    for path in paths(client, GUARDS).iter().filter(|path| read::<bool>(path) != [is_on]) {
        write(path, format!("[{is_on}]").as_bytes());
    }
}

/// Whether the newest guards were on at this client's last record restore.
pub(crate) fn has_guards(client: &Client) -> bool {
    paths(client, GUARDS).iter().any(|path| read::<bool>(path) == [true])
}

pub(crate) fn progress(client: &Client, source: SourceId) -> Vec<SearchProgress> {
    paths(client, &format!("{source}.json")).iter().flat_map(|path| read(path)).collect()
}

pub(crate) fn save_progress(client: &Client, source: SourceId, progress: &[SearchProgress]) {
    for path in paths(client, &format!("{source}.json")) {
        write(&path, &serde_json::to_vec(progress).unwrap_or_default());
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, chown};

    use super::*;

    #[test]
    fn the_cache_belongs_to_the_owner_of_the_room() {
        let room = tempfile::tempdir().unwrap();
        let owner = |path: &Path| path.metadata().unwrap().uid();
        if owner(room.path()) == 0 {
            chown(room.path(), Some(65_534), None).unwrap();
        }
        let directory = room.path().join(DIRECTORY);
        let file = directory.join("list");
        write(&file, b"[1, 2]");
        write(&file, b"[3]");
        assert_eq!(read::<u8>(&file), [3]);
        assert_eq!([owner(&directory), owner(&file)], [owner(room.path()); 2]);
    }
}
