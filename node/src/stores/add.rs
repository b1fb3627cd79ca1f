//! Adds a further store to a room, after testing it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::govern::keys::jurisdiction;
use strongroom_operations::installation::coordinator::sites::{NewSite, Step, require_name};
use strongroom_operations::installation::coordinator::{Coordinator, depots};
use strongroom_operations::sources::copies::CopiesChange;
use strongroom_repository::{Depot, DepotFormat};

use super::{FurtherStore, own_room, pending};
use crate::layout::paths;
use crate::room::settings::{DepotPlace, Settings};
use crate::room::storage::DepotStorage;
use crate::room::store::{Store, owner_id};

/// How long `depot add` waits for a running `up` to start the store.
const START_TIMEOUT: Duration = Duration::from_mins(1);
const START_POLL: Duration = Duration::from_millis(250);

/// The store to add.
#[derive(Clone, Copy, Debug)]
pub struct NewStore<'a> {
    /// The name of its depot.
    pub name: &'a str,
    /// A directory, or the URL of a bucket.
    pub location: &'a str,
    /// Where it is; the room's jurisdiction by default.
    pub jurisdiction: Option<&'a str>,
    /// How long it keeps a file after an order to delete it.
    pub delete_after_s: Option<u32>,
}

/// A store that was added, or would be.
#[derive(Serialize, schemars::JsonSchema)]
pub struct StoreAddition {
    /// The name of its depot.
    pub name: String,
    /// Its URL, or its absolute path.
    pub location: String,
    /// Its jurisdiction.
    pub jurisdiction: String,
    /// How long it keeps a file after an order to delete it.
    pub delete_after_ms: Option<u64>,
    /// The changes of policies that give the sources a copy there.
    pub copies: Vec<CopiesChange>,
    /// Whether the store was added; false for a plan.
    pub done: bool,
    /// Whether the policies were changed.
    pub copies_raised: bool,
    #[serde(skip)]
    plan: Plan,
}

struct Plan {
    root: PathBuf,
    settings: Settings,
    store: FurtherStore,
    steps: Vec<Step>,
}

impl StoreAddition {
    /// Validates and tests a store. Repeating an addition only plans the sources' copies again.
    pub fn plan(client: &Client, new: NewStore<'_>) -> Result<Self, Failure> {
        require_name("depot", new.name)?;
        let (root, settings) = room_of(client)?;
        let jurisdiction = new.jurisdiction.map_or_else(|| Ok(settings.jurisdiction.clone()), jurisdiction)?;
        let region = if jurisdiction == settings.jurisdiction { &settings.region } else { new.name };
        let (name, opened) = (new.name.to_owned(), Store::open(new.location)?);
        let place = DepotPlace { name: name.clone(), site: name.clone(), region: region.to_owned(), jurisdiction };
        let mut store =
            FurtherStore { location: opened.location().to_owned(), delete_after_s: new.delete_after_s, place };

        let mut coordinator = Coordinator::look(client)?;
        let known = depots::depots(&mut coordinator)?;
        let (region, jurisdiction) = (store.place.region.clone(), store.place.jurisdiction.clone());
        let site = NewSite { name: name.clone(), region, jurisdiction: Some(jurisdiction.clone()), covers: Vec::new() };
        let others = FurtherStore::all(&root);
        if let Some(same) = others.iter().find(|it| (&it.location, &it.place) == (&store.location, &store.place)) {
            if new.delete_after_s.is_some_and(|it| Some(it) != same.deletion_delay(&root)) {
                let file = same.home(&root).join(if same.is_enrolled(&root) { "config.toml" } else { super::FILE });
                return Err(Failure::new(Code::Usage, format!("the depot {name} already exists, with another delay"))
                    .advise(format!("Set delete_after_s in {}, and restart `strongroom up`.", file.display())));
            }
            store.clone_from(same);
        } else {
            let names = known.iter().map(|it| &it.name).chain(others.iter().map(|it| &it.place.name));
            if names.into_iter().any(|it| *it == name) {
                return Err(Failure::new(Code::Usage, format!("a depot {name} already exists"))
                    .advise(format!("Choose another name, or remove it first: strongroom depot rm {name}")));
            }
            require_new_location(&opened, &root, others.iter().map(|it| &it.location).chain(&settings.depot))?;
        }
        let steps = coordinator.plan_site(&site)?;
        drop(coordinator);
        test(client, &opened, &root, &settings)?;

        let in_use = known.iter().filter(|it| it.state != "lost").map(|it| &it.name);
        let all: std::collections::BTreeSet<_> =
            in_use.chain(others.iter().map(|it| &it.place.name)).chain([&name]).collect();
        let copies = CopiesChange::plan(client, &steps, &name, all.len())?;
        let delete_after_ms = store.deletion_delay(&root).map(|it| u64::from(it) * 1_000);
        let (location, plan) = (store.location.clone(), Plan { root, settings, store, steps });
        Ok(Self { name, location, jurisdiction, delete_after_ms, copies, done: false, copies_raised: false, plan })
    }

    /// Adds the store. If `up` is running, waits until it has started the store's depot.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        let Plan { root, settings, store, steps } = &self.plan;
        Coordinator::open(client)?.add_site(steps.clone())?;
        create(root, settings, store)?;
        self.done = true;
        let began = client.clock.monotonic();
        while client.has_scheduler() && pending(client)?.iter().any(|(name, _)| *name == self.name) {
            if client.clock.monotonic().since(began) > START_TIMEOUT {
                client.warn(format!("`up` has not started {} yet; `strongroom status` shows why", self.name));
                break;
            }
            std::thread::park_timeout(START_POLL);
        }
        Ok(())
    }

    /// Changes the sources' policies, so that each has a copy in the store.
    pub fn raise_copies(&mut self, client: &Client) -> Result<(), Failure> {
        self.copies.iter().try_for_each(|change| change.apply(client))?;
        self.copies_raised = true;
        Ok(())
    }
}

fn room_of(client: &Client) -> Result<(PathBuf, Settings), Failure> {
    // This also upgrades a room of the first version, and says so if there is none.
    drop(Coordinator::look(client)?);
    let root = own_room(client).ok_or_else(|| {
        Failure::new(Code::Usage, "`depot add` works only on the host of a room").advise(
            "Run it there without --endpoint. Another host adds a depot with `strongroom token --roles depot` and \
             `strongroom join`.",
        )
    })?;
    let settings = Settings::of_room(&root)?.ok_or_else(|| Failure::new(Code::Busy, "the room is being upgraded"))?;
    Ok((root, settings))
}

fn require_new_location<'a>(
    store: &Store,
    root: &Path,
    mut used: impl Iterator<Item = &'a String>,
) -> Result<(), Failure> {
    // A URL's settings do not select another place.
    let place = |location: &str| Store::open(location).map(|it| it.storage().to_string()).ok();
    let endpoint =
        |location: &str| location.split(['?', '&']).find(|it| it.starts_with("endpoint=")).map(str::to_owned);
    let own = (place(store.location()), endpoint(store.location()));
    if used.any(|it| (place(it), endpoint(it)) == own) || store.directory().is_some_and(|it| it.starts_with(root)) {
        return Err(Failure::new(Code::Usage, format!("this room already uses {}", store.storage()))
            .advise("Give a directory on another volume, or another bucket."));
    }
    Ok(())
}

/// Tries everything that a depot does with a store, and refuses one that holds other backups.
fn test(client: &Client, store: &Store, root: &Path, settings: &Settings) -> Result<(), Failure> {
    let is_new_directory = store.directory().filter(|it| !it.exists());
    store.create_directory()?;
    let place = DepotStorage::in_store(store)?;
    let tested = require_no_other_backups(store, &place, root, settings)
        .and_then(|()| place.check())
        .and_then(|()| store.probe(client));
    if let Some(directory) = is_new_directory {
        // A plan leaves nothing behind.
        drop(std::fs::remove_dir(directory.join("host")));
        drop(std::fs::remove_dir(directory));
    }
    if tested.is_ok() && store.shares_volume(root) {
        client.warn(format!(
            "{} is on the same volume as the room, so both are lost together. If it is a mount point, mount it first",
            store.location()
        ));
    }
    tested
}

fn require_no_other_backups(
    store: &Store,
    place: &DepotStorage,
    root: &Path,
    settings: &Settings,
) -> Result<(), Failure> {
    let what = || format!("can't read from {}", store.storage());
    if place.backend.read_format().attempt(what)?.is_none() {
        return Ok(());
    }
    if Depot::open(std::sync::Arc::clone(&place.backend)).attempt(what)?.domain() != settings.domain {
        return Err(Failure::new(Code::RoomExists, format!("{} holds the backups of another installation", store.storage()))
            .advise(format!(
                "Choose an empty place. To take those backups over: strongroom --room NEW_DIRECTORY init --depot {} --key FILE",
                text::quoted(store.location())
            )));
    }
    // Only a room that has taken over may reuse the other stores of the lost host.
    if store.owner()?.is_some() && !root.join(paths::TAKEN_OVER).exists() {
        store.require_owner(&owner_id(root)?)?;
    }
    Ok(())
}

/// Creates the store's repository unless it has one, makes the room its owner, and saves it for `up`.
pub(crate) fn create(root: &Path, settings: &Settings, store: &FurtherStore) -> Result<(), Failure> {
    let (opened, what) = (Store::open(&store.location)?, || format!("can't create a depot in {}", store.location));
    opened.create_directory()?;
    let backend = DepotStorage::in_store(&opened)?.backend;
    if backend.read_format().attempt(what)?.is_none() {
        Depot::create(backend, DepotFormat { profile: settings.profile, domain: settings.domain }).attempt(what)?;
    }
    opened.claim(&owner_id(root)?)?;
    store.save(root)
}
