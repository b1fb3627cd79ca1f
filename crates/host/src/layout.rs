//! Finds the directory of a role (coordinator, depot or agent) within the directory of a host.

use std::path::{Path, PathBuf};

/// The file that marks the directory of a host that has joined a cluster.
pub const HOST_SETTINGS: &str = "host.toml";
/// The subdirectory of a room that holds the directories of the room's coordinator, depot and agent.
pub const ROOM_ROLES: &str = "up";

/// If `path` is the directory of a host or a room, returns its subdirectory for `role` (`coordinator`, `depot` or
/// `agent`). Otherwise returns `path` unchanged.
pub fn role_directory(path: &Path, role: &str) -> PathBuf {
    if path.join(HOST_SETTINGS).is_file() {
        return path.join(role);
    }
    Some(path.join(ROOM_ROLES).join(role)).filter(|it| it.is_dir()).unwrap_or_else(|| path.to_owned())
}
