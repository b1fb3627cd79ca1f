//! Finds and deletes the safety copies of restores that ended long ago.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use strongroom_backup::backup::safety_snapshot;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::Client;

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
