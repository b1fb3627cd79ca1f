//! Creates a room that takes over the backups of a lost host, from one of its stores and a key.
//!
//! The store becomes the new room's own depot. Its recovery file supplies the coordinator's state and the sources' keys, so
//! policies, holds, erasures and the audit log continue, and each source's next snapshot follows its last. A store without
//! that file gives the snapshots alone, as those of removed sources.

mod format;
pub mod recovery_file;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use strongroom_operations::govern::retention::forget::resume_after_takeover;
use strongroom_operations::installation::client::new_run;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::schedule::Schedule;

use format::{Description, SavedSource};
use serde::Serialize;
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_coordinator::recovery::backup::look;
use strongroom_coordinator::state::query;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::{Authenticity, HostKey, Keyring, OpenKeyring};
use strongroom_model::constants::LOCAL;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::govern::keys;
use strongroom_operations::installation::coordinator::sites::require_name;
use strongroom_operations::installation::secret;
use strongroom_platform::disk::{Disk, durable_write};
use strongroom_repository::Depot;
use strongroom_repository::decryptor::Decryptor;
use strongroom_repository::index::Index;
use strongroom_repository::manifests::{Manifests, Signers};

use crate::init::{RoomDocument, RoomSite};
use crate::layout::paths;
use crate::room::Room;
use crate::room::create::{self, NewRoom, Unfinished};
use crate::room::rebuild::InheritedState;
use crate::room::settings::{DepotPlace, Parts, Settings};
use crate::room::storage::DepotStorage;
use crate::room::store::{Store, owner_id};
use crate::stores::FurtherStore;

/// The store and the key to take over from.
#[derive(Clone, Copy, Debug)]
pub struct TakeoverRequest<'a> {
    /// A directory, or the URL of a bucket.
    pub store: &'a str,
    /// A key file, or the URL of a key provider.
    pub key: &'a Path,
    /// The new room's site. With a recovery file, it must be the lost host's if it is given.
    pub site: RoomSite<'a>,
    /// The same for its jurisdiction.
    pub jurisdiction: Option<&'a str>,
}

/// A room that has taken over.
#[derive(Serialize, schemars::JsonSchema)]
pub struct TakenOver {
    /// The room.
    #[serde(flatten)]
    pub room: RoomDocument,
    /// The sources in the store.
    pub sources: Vec<InheritedSource>,
}

/// A source of the lost host.
#[derive(Serialize, schemars::JsonSchema)]
pub struct InheritedSource {
    /// Its name.
    pub source: String,
    /// The number of its snapshots in the store.
    pub snapshots: u64,
    /// Whether its history continues. Otherwise it counts as removed, and its snapshots can still be read and restored.
    pub continues: bool,
    /// The command after which its backups resume; null for imported dumps.
    pub resume_command: Option<String>,
}

/// A takeover that is validated, and has changed nothing yet.
pub struct Takeover {
    root: PathBuf,
    key: PathBuf,
    store: Store,
    settings: Settings,
    /// The name of the host that owns the store now, if the store names one.
    pub former_host: Option<String>,
    names: BTreeMap<SourceId, String>,
    recovered: Option<Recovered>,
}

/// The verified contents of a recovery file.
struct Recovered {
    description: Description,
    sources: Vec<RegisteredSource>,
    state: InheritedState,
}

impl Takeover {
    /// Opens the store with the key.
    pub fn plan(client: &Client, request: &TakeoverRequest<'_>) -> Result<Self, Failure> {
        let root = crate::init::new_room_path(client)?;
        let store = Store::open(request.store)?;
        let (depot, keyring) = open_repository(&store)?;
        let keys = strongroom_operations::installation::keyring::open_keyring(client, request.key, &keyring)?;
        if let Authenticity::Modified(how) = keyring.authenticity(&keys) {
            return Err(Failure::new(
                Code::KeyringModified,
                format!("the keyring of {} was modified: {how}", store.storage()),
            ));
        }
        let recovered = store
            .read(format::FILE)?
            .map(|file| Recovered::read(&file, &depot, &keyring, &keys))
            .transpose()?
            .flatten();
        let settings = settings(client, request, &store, &keyring, recovered.as_ref().map(|it| &it.description))?;
        let mut names: BTreeMap<_, _> =
            recovered.iter().flat_map(|it| &it.sources).map(|it| (it.facts.id, it.name.clone())).collect();
        add_names(client, &depot, keyring, keys, &mut names)?;
        let former_host = store.owner()?.map(|it| text::shown(&it.host));
        Ok(Self { root, key: request.key.to_owned(), store, settings, former_host, names, recovered })
    }

    /// Creates the room. From now on, the former host does not change the store.
    pub fn run(self, client: &Client) -> Result<TakenOver, Failure> {
        let Self { root, key, store, settings, former_host, names, recovered } = self;
        DepotStorage::in_store(&store)?.check()?;
        let (disk, what) =
            (create::begin(&root, false, client)?, || format!("can't create a room in {}", root.display()));
        keep_key(&disk, &key)?;
        durable_write(&disk, paths::TAKEN_OVER, b"").attempt(what)?;
        store.claim(&owner_id(&root)?)?;
        let mut unfinished = Unfinished::assemble(&root, disk, settings, client)?;
        let (description, state) = match recovered {
            Some(recovered) => {
                recovered.restore_files(unfinished.room())?;
                (Some(recovered.description), Some(recovered.state))
            }
            None => (None, None),
        };
        if description.is_none() {
            client.warn(
                "the store has no recovery file, so policies, holds and the audit log are lost, and the sources count as \
                 removed. Their snapshots are kept",
            );
        }
        if former_host.is_none() {
            client.warn("the lost host's release does not notice a takeover: make sure that it never starts again");
        }
        unfinished.inherit(names.clone(), state);
        let room = unfinished.finish(client)?;
        crate::readiness::note_key_copy(&root)?;
        description.iter().try_for_each(|it| restore_drills(&room, it))?;
        // The key is open already, so its passphrase is not requested again for the copy in the room.
        client.share_open_key(&key, &crate::layout::default_key(&root));
        let sources = resume_sources(client, &room, &names)?;
        add_local_copy(&room)?;
        let document = crate::init::document(&room, has_passphrase(client, &key));
        drop(room);
        for name in sources.iter().filter(|it| it.continues && it.resume_command.is_some()).map(|it| &it.source) {
            queue_backup(client, name).unwrap_or_else(|failure| client.warn(failure.chain().join(": ")));
        }
        resume_after_takeover(client).unwrap_or_else(|failure| client.warn(failure.chain().join(": ")));
        Ok(TakenOver { room: document, sources })
    }
}

/// Lets `up` start with a backup, which shows at once whether the new host reaches the source.
fn queue_backup(client: &Client, source: &str) -> Result<(), Failure> {
    let mut schedule = Schedule::find(Coordinator::open(client)?, source)?;
    if schedule.row.is_paused || schedule.current_run().is_ok() {
        Ok(())
    } else {
        schedule.request_run(new_run(client)?, false)
    }
}

pub(crate) fn has_passphrase(client: &Client, key: &Path) -> bool {
    let refuse = || Err(Failure::new(Code::WrongKey, "it has a passphrase"));
    secret::provider_url(key).is_none() && client.clone().without_open_keys().open_key_with(key, "", refuse).is_err()
}

fn open_repository(store: &Store) -> Result<(Depot, Keyring), Failure> {
    let what = || format!("can't read from {}", store.storage());
    let empty = || {
        Failure::new(Code::NoRoom, format!("{} holds no backups of a single host", store.storage())).advise(
            "Give the path or URL that `init --depot` or `depot add` was given, and check that it is mounted. For a \
             cluster's depot, see docs/runbooks/lost-quorum.md.",
        )
    };
    if store.directory().is_some_and(|it| !it.is_dir()) {
        return Err(empty());
    }
    let backend = DepotStorage::in_store(store)?.backend;
    backend.read_format().attempt(what)?.ok_or_else(empty)?;
    let depot = Depot::open(backend).attempt(what)?;
    let keyring = depot.read_keyring().attempt(what)?.ok_or_else(empty)?;
    Ok((depot, keyring))
}

/// The new room's settings: those of the lost host if they are known.
fn settings(
    client: &Client,
    request: &TakeoverRequest<'_>,
    store: &Store,
    keyring: &Keyring,
    lost: Option<&Description>,
) -> Result<Settings, Failure> {
    let jurisdiction = request.jurisdiction.map(keys::jurisdiction).transpose()?;
    let choose = |option: &str, given: Option<&str>, known: Option<&String>| match (given, known) {
        (Some(given), Some(known)) if given != known => {
            let what = format!("the lost host's {option} is {known}, and the new host takes its place");
            Err(Failure::new(Code::Usage, what).advise(format!("Leave --{option} out, and take over on a host there.")))
        }
        _ => Ok(known.map(String::as_str).or(given).map(str::to_owned)),
    };
    let site = choose("site", request.site.name, lost.map(|it| &it.site))?.unwrap_or_else(|| LOCAL.to_owned());
    let region = choose("region", request.site.region, lost.map(|it| &it.region))?.unwrap_or_else(|| site.clone());
    require_name("site", &site).and_then(|()| require_name("region", &region))?;
    let jurisdiction = choose("jurisdiction", jurisdiction.as_deref(), lost.map(|it| &it.jurisdiction))?;
    let (jurisdiction, depot) = (jurisdiction.unwrap_or_else(|| LOCAL.to_owned()), Some(store.location().to_owned()));
    let new =
        NewRoom { site, region, jurisdiction, profile: keyring.profile(), depot, passphrase: None, provider: None };
    let mut settings = new.settings(keyring, client)?;
    if let Some(lost) = lost {
        settings.parts = Parts { agent: lost.agent, depot: lost.depot };
        settings.depot_place = Some(lost.depot_place.clone()).filter(|place| *place != settings.own_depot());
    }
    Ok(settings)
}

/// Adds the names of the other sources in a repository, from their newest snapshots.
fn add_names(
    client: &Client,
    depot: &Depot,
    keyring: Keyring,
    keys: OpenKeyring,
    names: &mut BTreeMap<SourceId, String>,
) -> Result<(), Failure> {
    let manifests = Manifests::open(depot, &Signers::of_keyring(&keyring), client.clock.wall())?;
    let index = Index::in_memory().attempt(|| "can't create an index of the store")?;
    let decryptor = Decryptor::on_demand(Arc::clone(depot.backend()), keyring, keys, index);
    for source in manifests.sources() {
        if let std::collections::btree_map::Entry::Vacant(entry) = names.entry(source) {
            let body = manifests.newest(source).ok().flatten().and_then(|it| decryptor.body(it).ok());
            entry.insert(body.map_or_else(|| source.to_string(), |it| it.source_name));
        }
    }
    Ok(())
}

/// Copies a key file into the room, because the given one may be on removable media; or names the key's provider.
fn keep_key(disk: &Arc<dyn Disk>, key: &Path) -> Result<(), Failure> {
    let what = || format!("can't copy the key {}", key.display());
    if secret::provider_url(key).is_some() {
        let url = keys::stored_provider(key)?;
        return durable_write(disk, paths::DEFAULT_KEY, format!("{url}\n").as_bytes()).attempt(what);
    }
    durable_write(disk, paths::KEY_FILE, &zeroize::Zeroizing::new(std::fs::read(key).attempt(what)?)).attempt(what)
}

impl Recovered {
    fn read(file: &[u8], depot: &Depot, keyring: &Keyring, keys: &OpenKeyring) -> Result<Option<Self>, Failure> {
        let (description, backup) = format::decode(file, keyring, keys)?;
        let mut key = [0; 32];
        hex::decode_to_slice(&description.document_key, &mut key).map_err(|_| format::corrupt("its key is invalid"))?;
        let key = HostKey::new(keyring.profile(), key);
        let open = |it: &SavedSource| RegisteredSource::open(it.id, &hex::decode(&it.document).ok()?, &key).ok();
        let sources: Option<Vec<_>> = description.sources.iter().map(open).collect();
        let sources = sources.ok_or_else(|| format::corrupt("a source in it is invalid"))?;

        let is_genuine = |it: &RegisteredSource| {
            Some(keyring.id_key(it.facts.id, keys).ok()?.expose() == it.secrets.id_key().expose())
        };
        let proofs: Vec<bool> = sources.iter().filter_map(is_genuine).collect();
        // A file without any of the store's sources proves nothing, and so must not set any policy or operator.
        if proofs.is_empty() {
            return Ok(None);
        }
        if proofs.contains(&false) {
            return Err(format::corrupt("the host of these snapshots has not written it"));
        }
        let (what, mut broken) = (|| "can't read the lost host's state", Vec::new());
        let (_, rows) = look(backup.as_slice()).attempt(what)?;
        for source in sources.iter().map(|it| it.facts.id) {
            let head = query::head(&rows, &source).attempt(what)?;
            let stored = head.map(|it| depot.snapshot_at(source, it.sequence)).transpose().attempt(what)?.flatten();
            // The store has no keys of a source that has no copy in it.
            if stored != head.map(|it| it.snapshot) || keyring.id_key(source, keys).is_err() {
                broken.push(source);
            }
        }
        Ok(Some(Self { description, sources, state: InheritedState { backup, broken } }))
    }

    /// Writes the depot's key and the sources into a new room.
    fn restore_files(&self, room: &Room) -> Result<(), Failure> {
        let (agent, what) = (room.agent(), || "can't save the lost host's sources");
        let seed = format!("{}\n", self.description.receipt_seed);
        durable_write(room.disk(), paths::DEPOT_KEY, seed.as_bytes()).attempt(what)?;
        let sources = self.sources.iter().zip(&self.description.sources);
        for (source, saved) in sources.filter(|(_, it)| !self.state.broken.contains(&it.id)) {
            agent.keep(source).attempt(what)?;
            agent.set_thresholds(&source.name, &saved.thresholds).attempt(what)?;
            agent.set_time_zone(&source.name, saved.time_zone.as_deref()).attempt(what)?;
            agent.set_imports(saved.id, saved.imports.as_ref()).attempt(what)?;
        }
        Ok(())
    }
}

fn restore_drills(room: &Room, lost: &Description) -> Result<(), Failure> {
    let what = || "can't save the lost host's drills";
    for (name, json) in lost.drills.iter().filter(|(name, _)| !name.contains('/')) {
        room.disk().create_dir_all(paths::DRILLS).attempt(what)?;
        durable_write(room.disk(), &format!("{}/{name}", paths::DRILLS), json.as_bytes()).attempt(what)?;
    }
    Ok(())
}

/// Lets each source continue from its newest snapshot.
fn resume_sources(
    client: &Client,
    room: &Room,
    names: &BTreeMap<SourceId, String>,
) -> Result<Vec<InheritedSource>, Failure> {
    let mut sources = Vec::new();
    for (id, name) in names {
        let what = || format!("can't list the snapshots of {name}");
        let forgotten = room.depot().tombstones(*id).attempt(what)?.forgotten;
        let snapshots =
            room.depot().sequences(*id).attempt(what)?.iter().filter(|it| !forgotten.contains(**it)).count() as u64;
        let stored = room.stored_source(*id)?;
        if stored.is_some()
            && snapshots > 0
            && let Err(failure) = crate::readopt::in_room(room, client, name, &|_| Ok(true))
        {
            client.warn(format!(
                "{}. Before its next backup: strongroom source readopt {name}",
                failure.chain().join(": ")
            ));
        }
        let resume_command = match &stored {
            Some(source) if source.is_imported() => None,
            Some(RegisteredSource { facts, .. }) => {
                let password = if facts.url.contains("://") { " --password-file FILE" } else { "" };
                Some(format!("strongroom source set {name} --url {}{password}", text::quoted(&facts.url)))
            }
            None => Some(format!("strongroom source add {} URL", text::quoted(name))),
        };
        sources.push(InheritedSource { source: name.clone(), snapshots, continues: stored.is_some(), resume_command });
    }
    sources.sort_by(|one, other| one.source.cmp(&other.source));
    Ok(sources)
}

/// Replaces the copy that was lost with the host, if a policy asks for more than one. `up` fills it.
fn add_local_copy(room: &Room) -> Result<(), Failure> {
    if room.read_coordinator()?.sources()?.values().all(|(_, row)| row.terms.copies < 2) {
        return Ok(());
    }
    let settings = room.settings();
    let own = Settings { depot_place: None, ..settings.clone() }.own_depot();
    let name = if own.name == settings.depot_name() { format!("{}-2", own.name) } else { own.name.clone() };
    let location = room.root().join(paths::DEPOT).display().to_string();
    crate::stores::add::create(
        room.root(),
        settings,
        &FurtherStore { location, delete_after_s: None, place: DepotPlace { name, ..own } },
    )
}
