//! Finds the directory of a role within the directory of a host.

use std::path::{Path, PathBuf};

/// The file that marks the directory of a host that has joined a cluster.
pub const HOST_SETTINGS: &str = "host.toml";
/// The directory, within a room, that holds the directories of its roles.
pub const ROOM_ROLES: &str = "up";

/// The directory of the `coordinator`, `depot` or `agent` of the host in `path`. Any other path is returned unchanged.
pub fn role_directory(path: &Path, role: &str) -> PathBuf {
    if path.join(HOST_SETTINGS).is_file() {
        return path.join(role);
    }
    Some(path.join(ROOM_ROLES).join(role)).filter(|it| it.is_dir()).unwrap_or_else(|| path.to_owned())
}
