//! Finds and deletes the safety copies of restores that ended long ago, and those of erased sources.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use strongroom_backup::capture::backup::safety_snapshot;
use strongroom_backup::repair::partial::SafetyVault;
use strongroom_core::id::{RestoreId, SnapshotId, SourceId};
use strongroom_model::failure::{Attempt as _, Failure};

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::host::{SafetyDirectory, copies};

/// How long a restore can be undone.
const KEPT_FOR: Duration = Duration::from_hours(30 * 24);

/// The outcome files of this host's expired copies. A copy without one is kept: the next restore needs it.
pub(super) fn expired(client: &Client) -> Vec<PathBuf> {
    let agent = client.agent_folder().ok().flatten().map(|folder| folder.path().to_owned());
    let mut directories: Vec<PathBuf> =
        [client.identity(), agent].into_iter().flatten().map(|it| it.join("restores")).collect();
    directories.extend(client.installation().defaults.safety_copies.clone());
    directories.sort();
    directories.dedup();
    let now = UNIX_EPOCH + Duration::from_micros(u64::try_from(client.clock.wall().0).unwrap_or_default());
    let is_expired = |path: &PathBuf| {
        let ended = path.metadata().and_then(|it| it.modified()).ok();
        path.extension().is_some_and(|it| it == "outcome") && ended.is_some_and(|ended| ended + KEPT_FOR <= now)
    };
    let files = directories.iter().filter_map(|it| it.read_dir().ok()).flatten().flatten();
    files.map(|file| file.path()).filter(is_expired).collect()
}

/// Deletes the copies of an erased source that the caller and this host's agent have.
pub(super) fn erase(client: &Client, source: SourceId, name: &str) -> Result<(), Failure> {
    let warn = |failure: Failure| {
        client.warn(format!("a safety copy of {name} may remain on this host: {}", failure.chain().join(": ")));
    };
    let all = [Some(client.installation().host.safety_copies(client, false)), of_agent(client)];
    for directory in all.into_iter().flatten().filter_map(|it| it.map_err(warn).ok()) {
        let files = directory.root.join(directory.folder).read_dir().into_iter().flatten().flatten();
        for path in files.map(|file| file.path()) {
            if let Some(Ok((saved, snapshot))) = origin(client, &directory, &path).map(|it| it.map_err(warn))
                && (saved == name || saved == source.to_string())
                && Coordinator::look(client)?.source_of_copy(&saved, snapshot)?.1
            {
                delete(&path.with_extension("outcome"))?;
            }
        }
    }
    Ok(())
}

/// The directory that restores with `--from-agent` have used, if there is one.
fn of_agent(client: &Client) -> Option<Result<SafetyDirectory, Failure>> {
    let agent = client.local_agent().ok().flatten().filter(|it| it.path().join("restores").exists())?;
    Some(agent.ensure_host_key().attempt(|| "can't read the agent's host key").map(|host| SafetyDirectory {
        disk: Arc::clone(agent.disk()),
        root: agent.path().to_owned(),
        folder: "restores",
        host,
        profile: agent.profile(),
        held: None,
    }))
}

/// The source's name and the snapshot of a copy; `None` for any other file.
fn origin(client: &Client, directory: &SafetyDirectory, path: &Path) -> Option<Result<(String, SnapshotId), Failure>> {
    let restore: RestoreId = path.file_stem()?.to_str()?.parse().ok()?;
    let what = || format!("can't read {}", path.display());
    let (SafetyDirectory { disk, folder, host, .. }, entropy) = (directory, client.entropy.as_ref());
    match path.extension()?.to_str()? {
        "copy" => {
            let vault = SafetyVault::open(Arc::clone(disk), folder, host.clone(), entropy);
            Some(vault.and_then(|it| it.load(&restore.to_string())).attempt(what).map(|it| (it.source, it.snapshot)))
        }
        safety_snapshot::EXTENSION => {
            let copy = copies(client, directory).open(restore).attempt(what);
            Some(copy.map(|it| (it.saved_for.source, it.saved_for.snapshot)))
        }
        _ => None,
    }
}

/// Deletes a copy, and then its outcome.
pub(super) fn delete(outcome: &Path) -> Result<(), Failure> {
    for path in [&outcome.with_extension("copy"), &outcome.with_extension(safety_snapshot::EXTENSION), outcome] {
        let removed = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
        match removed {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            removed => removed.attempt(|| format!("can't delete {}", path.display()))?,
        }
    }
    Ok(())
}
