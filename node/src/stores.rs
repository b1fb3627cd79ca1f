//! A room's further stores: directories or buckets that its `up` serves as depots of their own.
//!
//! ```text
//!   ROOM/stores/NAME/store.toml      where the store is; written by `depot add`
//!   ROOM/stores/NAME/config.toml …   the depot daemon's directory; completed by `up`, which enrols it
//! ```
//!
//! Each store holds one repository for all sources, like the room's own depot, so that either can be taken over.

pub mod add;
pub(crate) mod findings;
pub(crate) mod serve;
pub(crate) mod watch;

use std::path::{Path, PathBuf};
use strongroom_core::error::Code;

use serde::{Deserialize, Serialize};
use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::{Coordinator, depots};

use crate::layout::paths;
use crate::room::daemons::STORE_CAPACITY;
use crate::room::rebuild::remove_folder;
use crate::room::settings::{DepotPlace, Settings};
use crate::room::store::{TAKE_OVER, is_url};

const FILE: &str = "store.toml";

/// A depot's registered capacity, unless it is the placeholder of an object store or of a room that was never `up`.
pub fn capacity_limit(capacity_bytes: u64) -> Option<u64> {
    (capacity_bytes < STORE_CAPACITY).then_some(capacity_bytes)
}

/// The contents of `store.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FurtherStore {
    /// Its URL, or its absolute path.
    pub(crate) location: String,
    /// Its deletion delay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) delete_after_s: Option<u32>,
    #[serde(flatten)]
    pub(crate) place: DepotPlace,
}

impl FurtherStore {
    /// The stores of a room, by name. One whose file can't be read is left out, and shows as a depot that is down.
    pub(crate) fn all(root: &Path) -> Vec<Self> {
        let entries = std::fs::read_dir(root.join(paths::STORES)).into_iter().flatten().flatten();
        let read =
            |entry: std::fs::DirEntry| toml::from_str(&std::fs::read_to_string(entry.path().join(FILE)).ok()?).ok();
        let mut stores: Vec<Self> = entries.filter_map(read).collect();
        stores.sort_by(|one, other| one.place.name.cmp(&other.place.name));
        stores
    }

    /// The directory of its depot daemon.
    pub(crate) fn home(&self, root: &Path) -> PathBuf {
        root.join(paths::STORES).join(&self.place.name)
    }

    /// Its deletion delay. Once it is enrolled, that of its `config.toml` applies.
    pub(crate) fn deletion_delay(&self, root: &Path) -> Option<u32> {
        let settings = Home::open(&self.home(root)).and_then(|it| it.settings::<strongroom_depot::daemon::Settings>());
        settings.ok().flatten().map_or(self.delete_after_s, |it| it.delete_after_s)
    }

    /// Whether `up` has enrolled it.
    pub(crate) fn is_enrolled(&self, root: &Path) -> bool {
        Home::open(&self.home(root)).and_then(|home| home.is_finished()).unwrap_or(false)
    }

    fn save(&self, root: &Path) -> Result<(), Failure> {
        let what = || format!("can't save the store {}", self.place.name);
        let (path, text) = (format!("{}/{}/{FILE}", paths::STORES, self.place.name), toml::to_string(self));
        let text = text.map_err(|error| Failure::because(Code::Internal, what(), error))?;
        Home::open(root).and_then(|home| home.write(&path, &text)).attempt(what)
    }
}

/// The directory of the client's room, if it works on its own room.
pub(crate) fn own_room(client: &Client) -> Option<PathBuf> {
    let defaults = &client.installation().defaults;
    defaults.directory.as_ref().filter(|_| defaults.has_owner).and_then(|it| std::path::absolute(it).ok())
}

/// The names and locations of this host's stores that the coordinator does not know, because `up` has not started them.
pub fn pending(client: &Client) -> Result<Vec<(String, String)>, Failure> {
    let mut stores = own_room(client).map_or_default(|root| FurtherStore::all(&root));
    if !stores.is_empty() {
        let known = depots::depots(&mut Coordinator::look(client)?)?;
        stores.retain(|store| known.iter().all(|it| it.name != store.place.name));
    }
    Ok(stores.into_iter().map(|it| (it.place.name, it.location)).collect())
}

/// Refuses to remove the room's first depot if that is a directory outside it, which a stopped room can't work without.
pub fn require_removable(client: &Client, name: &str) -> Result<(), Failure> {
    let settings = own_room(client).map(|root| Settings::of_room(&root)).transpose()?.flatten();
    if settings.is_none_or(|it| it.depot_name() != name || it.depot.as_deref().is_none_or(is_url)) {
        return Ok(());
    }
    Err(Failure::new(Code::Usage, format!("{name} is this room's first depot, which can't be removed")).advise(format!(
        "To replace it, add another store and let `up` fill it. Then stop `up`, and take that store over: {TAKE_OVER}"
    )))
}

/// Stops serving a store, if this host has one with that name. Its files stay.
pub fn remove(client: &Client, name: &str) -> Result<(), Failure> {
    let Some(root) = own_room(client) else { return Ok(()) };
    for store in FurtherStore::all(&root).iter().filter(|it| it.place.name == name) {
        std::fs::remove_file(store.home(&root).join(FILE)).attempt(|| format!("can't remove the store {name}"))?;
        remove_folder(&store.home(&root))?;
        for directory in [paths::OUTAGES, paths::RECOVERY_SAVED] {
            // Neither file need exist.
            drop(std::fs::remove_file(root.join(directory).join(name)));
        }
    }
    Ok(())
}
