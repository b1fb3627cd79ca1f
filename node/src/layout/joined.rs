//! The directory of a host that has joined a cluster. `join` creates it in the place of a room, and `up` runs it.
//!
//! ```text
//!   DIR/host.toml        name, site, roles and coordinator addresses; written last
//!   DIR/coordinator/     the directory of each role, as its stand-alone daemon has it
//!   DIR/depot/
//!   DIR/agent/
//!   DIR/domain.keyring   the public keys for new sources
//!   DIR/notifications/   as in a room
//! ```

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use strongroom_coordinator::daemon::home;
use strongroom_host::{Home, settings};
use strongroom_model::failure::{Attempt as _, Failure};

use super::HostRole;

pub(crate) const SETTINGS: &str = strongroom_host::layout::HOST_SETTINGS;
pub(crate) const KEYRING: &str = "domain.keyring";
pub(crate) const VERSION: u32 = 1;

/// The content of `host.toml`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HostSettings {
    pub(crate) version: u32,
    pub(crate) name: String,
    pub(crate) site: String,
    pub(crate) roles: BTreeSet<HostRole>,
    /// The coordinator members that commands on this host use.
    pub(crate) endpoints: Vec<String>,
}

impl settings::Settings for HostSettings {
    const VERSION: u32 = VERSION;

    fn version(&self) -> u32 {
        self.version
    }
}

/// A host directory.
pub struct JoinedHost {
    path: PathBuf,
    pub(crate) settings: HostSettings,
}

impl JoinedHost {
    /// The host in a directory, if `join` has finished there.
    pub(crate) fn of(path: &Path) -> Result<Option<Self>, Failure> {
        if !path.join(SETTINGS).exists() {
            return Ok(None);
        }
        let read = Home::open(path).and_then(|home| settings::parse(&home.read(SETTINGS)?));
        let settings = read.attempt(|| format!("{} can't be used", path.join(SETTINGS).display()))?;
        Ok(Some(Self { path: path.to_owned(), settings }))
    }

    /// The directory of a role, if the host has it.
    pub(crate) fn directory(&self, role: HostRole) -> Option<PathBuf> {
        self.settings.roles.contains(&role).then(|| self.path.join(role.word()))
    }

    /// The identity of the host's coordinator member.
    pub(crate) fn member_identity(&self) -> Option<PathBuf> {
        Some(self.directory(HostRole::Coordinator)?.join(home::OWN))
    }

    /// The keyring that the host's token carried.
    pub(crate) fn keyring(&self) -> Option<PathBuf> {
        Some(self.path.join(KEYRING)).filter(|path| path.exists())
    }
}
