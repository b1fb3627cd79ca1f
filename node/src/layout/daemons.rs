//! The daemon directories of a room.

use std::path::{Path, PathBuf};

use strongroom_coordinator::daemon::{self as coordinator, home};
use strongroom_depot::daemon as depot;
use strongroom_host::{Home, discovery};
use strongroom_model::failure::{Attempt as _, Failure};

pub(crate) const UP: &str = strongroom_host::layout::ROOM_ROLES;

pub(crate) const COORDINATOR_DIR: &str = "coordinator";

pub(crate) const DEPOT_DIR: &str = "depot";

pub(crate) const AGENT_DIR: &str = "agent";

pub(crate) const KEYRING: &str = "domain.keyring";

/// The daemon directories of a room.
#[derive(Clone, Debug)]
pub struct RoomDaemons {
    /// Where its first member is reached.
    pub(crate) endpoint: String,
    folder: PathBuf,
}

impl RoomDaemons {
    /// Those of a room, if `up` has ever run in it.
    pub(crate) fn of(room: &Path) -> Result<Option<Self>, Failure> {
        let folder = room.join(UP);
        if !folder.exists() {
            return Ok(None);
        }
        let what = || format!("can't read the coordinator's settings in {}", folder.display());
        let settings = home::settings(&Home::open(&folder.join(COORDINATOR_DIR)).attempt(what)?).attempt(what)?;
        Ok(Some(Self { endpoint: settings.advertise, folder }))
    }

    /// The directory of the depot's repositories, if it has one per source.
    pub(crate) fn per_source_directory(&self) -> Result<Option<PathBuf>, Failure> {
        let what = || format!("can't read the depot's settings in {}", self.depot().display());
        let settings: Option<depot::Settings> = Home::open(&self.depot()).and_then(|it| it.settings()).attempt(what)?;
        let settings = settings.filter(|settings| settings.layout == depot::Layout::PerSource);
        Ok(settings.map(|settings| settings.data_directory(&self.depot())))
    }

    /// Whether its member is the cluster's only one. This needs neither the member nor its state.
    pub(crate) fn is_only_member(&self) -> bool {
        let count = Home::open(&self.coordinator()).ok().and_then(|home| coordinator::rebuild::member_count(&home));
        let learned = |host: PathBuf| std::fs::read_to_string(host.join(discovery::FILE)).unwrap_or_default();
        count.map_or_else(
            || [self.agent(), self.depot()].map(learned).iter().all(|it| it.lines().count() <= 1),
            |count| count == 1,
        )
    }

    /// Whether the member's directory has any files.
    pub(crate) fn has_state(&self) -> bool {
        std::fs::read_dir(self.coordinator().join("data")).is_ok_and(|mut files| files.next().is_some())
    }

    /// Their parent directory.
    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// The directory of the coordinator's member.
    pub(crate) fn coordinator(&self) -> PathBuf {
        self.folder.join(COORDINATOR_DIR)
    }

    /// The directory of the depot.
    pub(crate) fn depot(&self) -> PathBuf {
        self.folder.join(DEPOT_DIR)
    }

    /// The directory of the agent.
    pub(crate) fn agent(&self) -> PathBuf {
        self.folder.join(AGENT_DIR)
    }

    /// The identity of the room's owner.
    pub(crate) fn identity(&self) -> PathBuf {
        self.coordinator().join(home::OPERATOR)
    }

    /// The keyring for new sources.
    pub(crate) fn keyring(&self) -> PathBuf {
        self.folder.join(KEYRING)
    }
}
