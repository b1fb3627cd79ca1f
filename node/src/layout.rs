//! Where a host's files are: in a room, in the daemon directories of a room, or in the directory of a joined host.

pub mod joined;
pub mod daemons;
pub(crate) mod paths;

use std::path::{Path, PathBuf};
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strongroom_operations::Location;

/// The key with which a room reads snapshots, unless another is given.
pub fn default_key(root: &Path) -> PathBuf {
    let reference = std::fs::read_to_string(root.join(paths::DEFAULT_KEY));
    reference.map_or_else(|_| root.join(paths::KEY_FILE), |text| text.trim_end().into())
}

/// What a host does in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum HostRole {
    /// It is a member of the coordinator.
    Coordinator,
    /// It stores snapshots.
    Depot,
    /// It backs up sources.
    Agent,
}

impl HostRole {
    /// Its name, which is also that of its directory.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Coordinator => "coordinator",
            Self::Depot => "depot",
            Self::Agent => "agent",
        }
    }
}

impl FromStr for HostRole {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.trim().to_ascii_lowercase().as_str() {
            "coordinator" | "member" => Ok(Self::Coordinator),
            "depot" => Ok(Self::Depot),
            "agent" => Ok(Self::Agent),
            _ => Err("the roles are coordinator, depot and agent"),
        }
    }
}

/// What the directory of a location holds.
pub enum HostLayout {
    /// Neither a room nor a host.
    Empty,
    /// A room.
    Room(PathBuf),
    /// A host that has joined a cluster.
    Joined(joined::JoinedHost),
}

impl HostLayout {
    /// Examines the directory.
    pub fn of(location: &Location) -> Self {
        let Some(path) = &location.room else { return Self::Empty };
        match joined::JoinedHost::of(path) {
            Ok(Some(host)) => Self::Joined(host),
            _ if path.join(paths::SETTINGS).exists() => Self::Room(path.clone()),
            _ => Self::Empty,
        }
    }

    /// Whether it is a room.
    pub const fn is_room(&self) -> bool {
        matches!(self, Self::Room(_))
    }

    /// Whether it is a host that has joined a cluster.
    pub const fn is_joined(&self) -> bool {
        matches!(self, Self::Joined(_))
    }
}
