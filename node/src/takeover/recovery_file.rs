//! Keeps the recovery file in each of a room's stores current: continuously under `up`, and otherwise after each command.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use strongroom_core::error::Code;
use strongroom_repository::Depot;

use strongroom_agent_state::registered::RegisteredSource;
use strongroom_coordinator::recovery::backup::look;
use strongroom_coordinator::state::base::counters::{Counter, count};
use strongroom_core::entropy::random_array;
use strongroom_core::id::DepotId;
use strongroom_core::seal::{HostKey, Keyring};
use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::{Coordinator, history};
use strongroom_operations::installation::observer::LogObserver;
use strongroom_platform::clock::MonotonicTime;
use strongroom_platform::disk::RealDisk;
use zeroize::Zeroizing;

use super::format::{self, Description, SavedSource};
use crate::layout::paths;
use crate::recovery::state_backup;
use crate::room::Room;
use crate::room::keys::read_key;
use crate::room::settings::{DepotPlace, Settings};
use crate::room::storage::DepotStorage;
use crate::room::store::{Store, owner_id};
use crate::stores::watch::Outage;
use crate::stores::{FurtherStore, own_room};

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the file waits for its store to get the newest snapshots, which the state refers to.
const LAG_MAX: Duration = Duration::from_hours(1);
/// How long failures are retried before they are reported.
const FAILURE_GRACE: Duration = Duration::from_mins(2);

/// A store that gets a recovery file.
struct Target {
    location: String,
    place: DepotPlace,
    id: DepotId,
    /// The file with its depot's receipt key, within the room.
    key_file: String,
}

impl Target {
    fn own(settings: &Settings) -> Option<Self> {
        let (location, key_file) = (settings.depot.clone()?, paths::DEPOT_KEY.to_owned());
        Some(Self { location, place: settings.own_depot(), id: settings.parts.depot, key_file })
    }

    fn further(root: &Path, store: FurtherStore) -> Option<Self> {
        let identity = Home::open(&store.home(root)).ok()?.identity("").ok()?;
        let key_file = format!("{}/{}/receipt-key", paths::STORES, store.place.name);
        Some(Self { location: store.location, place: store.place, id: DepotId(identity.id().subject.0), key_file })
    }

    fn marker(&self) -> String {
        format!("{}/{}", paths::RECOVERY_SAVED, self.place.name)
    }

    /// Whether the store holds a source's snapshots, but not yet its newest one.
    fn is_behind(&self, client: &Client, store: &Store) -> Result<bool, Failure> {
        let mut coordinator = Coordinator::look(client)?;
        for (name, row) in coordinator.sources()? {
            if coordinator.newest_snapshot(&name)?.is_some_and(|it| !it.places.contains(&self.place.name)) {
                let source = strongroom_operations::installation::coordinator::rows::id_of(&row)?;
                let stored = DepotStorage::in_store(store)?.backend.list_manifests_of(source);
                if !stored.attempt(|| format!("can't list the snapshots in {}", store.storage()))?.is_empty() {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Writes the file if anything in it has changed. Returns false if it `may_wait`, and waits for the store.
    fn refresh(&self, client: &Client, root: &Path, may_wait: bool) -> Result<bool, Failure> {
        let what = || format!("can't update the recovery file of the depot {}", self.place.name);
        let (home, local) = (Home::open(root).attempt(what)?, LocalState::read(client, root)?);
        let events = history::size(&mut Coordinator::look(client)?)?;
        if home.read_if_there(&self.marker()).attempt(what)? == Some(local.fingerprint(events)) {
            return Ok(true);
        }
        let (store, id) = (Store::open(&self.location)?, owner_id(root)?);
        store.require_owner(&id)?;
        // Only a bucket can lack an owner. A directory without one has just been unmounted.
        if store.directory().is_none() && store.owner()?.is_none() {
            store.claim(&id)?;
        }
        if may_wait && self.is_behind(client, &store)? {
            return Ok(false);
        }
        let settings =
            Settings::of_room(root)?.ok_or_else(|| Failure::new(Code::Busy, "the room is being upgraded"))?;
        // The file matters most when the room's own depot is gone.
        let keyring = Room::beside_daemons(client).and_then(|it| it.trusted_keyring());
        let keyring = keyring.or_else(|failure| stored_keyring(&store, &settings).ok_or(failure))?;
        let state = state_backup::in_memory(client)?;
        let events = count(&look(state.as_slice()).attempt(what)?.1, Counter::AuditEvents).attempt(what)?;
        let fingerprint = local.fingerprint(events);
        let description = self.describe(client, root, &settings, local, &state)?;
        let file = format::encode(&description, &state, &keyring, client.entropy.as_ref())?;
        store.write_as_owner(&id, format::FILE, file)?;
        home.write(&self.marker(), &fingerprint).attempt(what).map(|()| true)
    }

    fn describe(
        &self,
        client: &Client,
        root: &Path,
        settings: &Settings,
        local: LocalState,
        state: &[u8],
    ) -> Result<Description, Failure> {
        let what = || "can't encrypt the sources for the recovery file";
        let key: Zeroizing<[u8; 32]> = Zeroizing::new(random_array(client.entropy.as_ref()).attempt(what)?);
        let mut sources = Vec::new();
        for (source, saved) in local.sources {
            let document = source.seal(&HostKey::new(settings.profile, *key), client.entropy.as_ref()).attempt(what)?;
            sources.push(SavedSource { document: hex::encode(document), ..saved });
        }
        let seed = read_key(&RealDisk::open(root).attempt(what)?, &self.key_file, "the depot's key")?;
        Ok(Description {
            site: settings.site.clone(),
            region: settings.region.clone(),
            jurisdiction: settings.jurisdiction.clone(),
            agent: settings.parts.agent,
            depot: self.id,
            depot_place: self.place.clone(),
            receipt_seed: hex::encode(*seed),
            document_key: hex::encode(*key),
            sources,
            drills: local.drills,
            state_hash: format::hash(state),
        })
    }
}

/// A store's keyring, if it has the public key that the room's settings pin.
fn stored_keyring(store: &Store, settings: &Settings) -> Option<Keyring> {
    let depot = Depot::open(DepotStorage::in_store(store).ok()?.backend).ok()?;
    depot.read_keyring().ok()?.filter(|it| it.domain() == settings.domain && it.continues(&settings.epoch))
}

/// What the recovery file holds of this host's own files.
struct LocalState {
    /// Each source without its password, and its settings.
    sources: Vec<(RegisteredSource, SavedSource)>,
    drills: BTreeMap<String, String>,
}

impl LocalState {
    fn read(client: &Client, root: &Path) -> Result<Self, Failure> {
        let (what, mut sources) = (|| "can't read this host's sources", Vec::new());
        if let Some(agent) = client.local_agent()? {
            for mut source in agent.all().attempt(what)?.into_values().flatten() {
                let (id, is_imported) = (source.facts.id, source.is_imported());
                if !is_imported {
                    source.secrets.url = source.facts.url.clone().into();
                }
                (source.secrets.password, source.facts.password_file) = (None, None);
                let saved = SavedSource {
                    id,
                    document: String::new(),
                    thresholds: agent.thresholds(&source.name).unwrap_or_default(),
                    time_zone: agent.time_zone(&source.name).unwrap_or_default(),
                    imports: agent.imports(id).ok().filter(|_| is_imported),
                };
                sources.push((source, saved));
            }
        }
        let files = std::fs::read_dir(root.join(paths::DRILLS)).into_iter().flatten().flatten().map(|it| it.path());
        let drill =
            |path: PathBuf| Some((path.file_name()?.to_str()?.to_owned(), std::fs::read_to_string(&path).ok()?));
        let drills = files.filter(|it| it.extension().is_some_and(|it| it == "json")).filter_map(drill).collect();
        Ok(Self { sources, drills })
    }

    /// Changes with this state, and with the size of the audit log, which records every change of the coordinator's.
    fn fingerprint(&self, audit_events: u64) -> String {
        let sources: Vec<_> =
            self.sources.iter().map(|(it, saved)| (&it.facts.url, &it.facts.profile, saved)).collect();
        format::hash(&serde_json::to_vec(&(audit_events, sources, &self.drills)).unwrap_or_default())
    }
}

/// Updates the recovery file of a stopped room whose depot is outside it, after a command. A failure is a warning.
pub fn after_command(client: &Client) {
    let Some(root) = own_room(client).filter(|_| client.installation().addresses.is_empty()) else { return };
    let Some(target) = Settings::of_room(&root).ok().flatten().as_ref().and_then(Target::own) else { return };
    // A command that has written nothing must not reach for the store.
    let modified = |path: PathBuf| path.metadata().and_then(|it| it.modified()).ok();
    let files = std::fs::read_dir(root.join(paths::MEMBER)).into_iter().flatten().flatten();
    if files.filter_map(|it| modified(it.path())).max() <= modified(root.join(target.marker())) {
        return;
    }
    if let Err(failure) = target.refresh(client, &root, false) {
        client.warn(format!("a new host would not get the latest changes: {}", failure.chain().join(": ")));
    }
}

/// Starts the thread that updates the recovery files of a room that is `up`. It ends with the process.
pub(crate) fn keep_current(client: &Client) -> Result<(), Failure> {
    let mut client = client.with_timeout(COORDINATOR_TIMEOUT);
    client.location.endpoints.clear();
    client.observer = std::sync::Arc::new(LogObserver);
    let Some(root) = own_room(&client) else { return Ok(()) };
    let work = move || {
        let mut stale_since = BTreeMap::new();
        loop {
            std::thread::park_timeout(CHECK_INTERVAL);
            let own = Settings::of_room(&root).ok().flatten().as_ref().and_then(Target::own);
            let further = FurtherStore::all(&root).into_iter().filter_map(|it| Target::further(&root, it));
            for target in own.into_iter().chain(further) {
                attend(&client, &root, &target, &mut stale_since);
            }
        }
    };
    let thread = std::thread::Builder::new().name("recovery-file".to_owned());
    thread.spawn(work).map(drop).attempt(|| "can't start the thread for recovery files")
}

fn attend(client: &Client, root: &Path, target: &Target, stale_since: &mut BTreeMap<String, MonotonicTime>) {
    let (name, now) = (&target.place.name, client.clock.monotonic());
    // An outage has a finding of its own, and a room whose volume is full is not `up`.
    if Outage::of(root, name).is_open() || client.installation().addresses.is_empty() {
        return;
    }
    let stale_for = now.since(*stale_since.entry(name.clone()).or_insert(now));
    match target.refresh(client, root, stale_for < LAG_MAX) {
        Ok(true) => drop(stale_since.remove(name)),
        Err(failure) if stale_for > FAILURE_GRACE => {
            let error = failure.chain().join(": ");
            tracing::error!(
                depot = name,
                error,
                "a store's recovery file is out of date: a new host would miss changes"
            );
        }
        Ok(false) | Err(_) => {}
    }
}
