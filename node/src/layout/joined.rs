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
use strongroom_platform::tls::Role;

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
    /// Whether this is the directory of one stand-alone daemon, which has no `host.toml`.
    pub(crate) is_single_daemon: bool,
}

impl JoinedHost {
    /// The host in a directory, if `join` has finished there.
    pub(crate) fn of(path: &Path) -> Result<Option<Self>, Failure> {
        if !path.join(SETTINGS).exists() {
            return Self::of_daemon(path);
        }
        let read = Home::open(path).and_then(|home| settings::parse(&home.read(SETTINGS)?));
        let settings = read.attempt(|| format!("{} can't be used", path.join(SETTINGS).display()))?;
        Ok(Some(Self { path: path.to_owned(), settings, is_single_daemon: false }))
    }

    /// The directory of a stand-alone daemon, as a host with one role.
    fn of_daemon(path: &Path) -> Result<Option<Self>, Failure> {
        let home = path.join("config.toml").exists().then(|| Home::open(path).ok()).flatten();
        let Some(home) = home.filter(|_| !path.join(super::paths::SETTINGS).exists()) else { return Ok(None) };
        let Ok(identity) = home.identity(home::OWN).or_else(|_| home.identity("")) else { return Ok(None) };
        let found = match identity.id().role {
            Role::Coordinator => home
                .settings::<strongroom_coordinator::daemon::Settings>()
                .map(|it| it.map(|it| (HostRole::Coordinator, it.name, vec![it.advertise]))),
            Role::Depot => home
                .settings::<strongroom_depot::daemon::Settings>()
                .map(|it| it.map(|it| (HostRole::Depot, it.name, it.members))),
            Role::Agent => home
                .settings::<strongroom_agent::daemon::Settings>()
                .map(|it| it.map(|it| (HostRole::Agent, it.name, it.members))),
            _ => Ok(None),
        };
        Ok(found.attempt(|| format!("the settings in {} can't be used", path.display()))?.map(
            |(role, name, endpoints)| {
                let settings =
                    HostSettings { version: VERSION, name, site: String::new(), roles: [role].into(), endpoints };
                Self { path: path.to_owned(), settings, is_single_daemon: true }
            },
        ))
    }

    /// The directory of a role, if the host has it.
    pub(crate) fn directory(&self, role: HostRole) -> Option<PathBuf> {
        self.settings
            .roles
            .contains(&role)
            .then(|| if self.is_single_daemon { self.path.clone() } else { self.path.join(role.word()) })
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
