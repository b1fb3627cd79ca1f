//! Snapshots that can be read: those of a room, or those of a group with a key at hand.
//!
//! ```text
//!   --from-agent      ──► what an agent keeps on this host ──► Remains
//!   --endpoint, --key ──► group: whose snapshot? which depots? ──► one of them, read over the network ──► Remains
//!   else the room     ──► its depot and its key
//! ```
//!
//! Owns the choice of the depot. The operator's certificate is what a depot lets in, and the group's audit log tells of it;
//! the key never leaves this host.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use strongroom_agent::folder::{AgentFolder, PROFILE};
use strongroom_agent::host_key::ensure_host_key;
use strongroom_core::digest::Profile;
use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, SnapshotId, SourceId};
use strongroom_core::seal::{HostKey, VerifyingKey};
use strongroom_depot::Depot;
use strongroom_depot::backend::RemoteBackend;
use strongroom_depot::backend::remote::ToDepot;
use strongroom_host::DepotDialer;
use strongroom_platform::disk::{Disk, RealDisk};
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{DepotRow, Listing, SnapshotRow, SourceRow};
use tokio::runtime::{Handle, Runtime};

use crate::app::App;
use crate::args::Stored;
use crate::endpoint::{addresses, identity, raised, transport};
use crate::failure::{Attempt as _, Failure};
use crate::group::Group;
use crate::remains::Remains;
use crate::remains::host::{of_agent, open_folder};
use crate::room::custodian::Custodian;
use crate::room::locks::Held;
use crate::room::manifests::{Manifests, Signers};
use crate::room::raising::Raised;
use crate::room::{Room, paths};

/// Where safety copies of an operator lie, within the folder of its identity, and what they are sealed under.
const RESTORES: &str = "restores";
const HOST_KEY: &str = "restores/host.key";

/// Where snapshots lie that an agent keeps itself.
pub(crate) const HERE: &str = "this host";

/// Snapshots that can be read.
pub(crate) enum Archive {
    /// Those of a room.
    Room {
        /// The room.
        room: Box<Room>,
        /// Its snapshots.
        manifests: Manifests,
        /// Who opens them.
        custodian: Custodian,
    },
    /// Those of one source of a group.
    Group {
        /// The depot that they are read from.
        remains: Remains,
        /// What the group says of them, by their ids.
        listed: BTreeMap<String, SnapshotRow>,
        /// Drives the connections.
        _runtime: Runtime,
    },
    /// Those that an agent keeps of one source.
    Host(Remains),
}

/// Where a restore puts what it sorts, for as long as it lasts.
pub(crate) struct SpoolPlace {
    /// The volume.
    pub(crate) disk: Arc<dyn Disk>,
    /// The folder there.
    pub(crate) folder: &'static str,
    _held: Option<Held>,
}

impl SpoolPlace {
    /// The spool of a room.
    pub(crate) fn of_room(room: &Room) -> Result<Self, Failure> {
        Ok(Self { disk: Arc::clone(room.disk()), folder: paths::SPOOL, _held: Some(room.lock_spool()?) })
    }

    /// A folder that nobody else uses.
    pub(crate) fn alone(disk: Arc<dyn Disk>) -> Self {
        Self { disk, folder: paths::SPOOL, _held: None }
    }
}

/// Where what a restore overwrites is kept, so that it can be undone.
pub(crate) struct Safety {
    /// The volume.
    pub(crate) disk: Arc<dyn Disk>,
    /// The folder there.
    pub(crate) folder: &'static str,
    /// What it is sealed under.
    pub(crate) host: HostKey,
    /// The algorithms in use.
    pub(crate) profile: Profile,
    /// Keeps others out; nothing for those who only look.
    pub(crate) held: Option<Held>,
}

impl Archive {
    /// The snapshots among which the one lies that a selector names.
    pub(crate) fn open(stored: &Stored, selector: &str, app: &App) -> Result<Self, Failure> {
        if let Some(folder) = &stored.own.from_agent {
            return Self::of_host(&open_folder(folder, app)?, selector, app);
        }
        if addresses(&stored.cluster.endpoint, app).is_some() {
            return Self::of_group(stored, selector, app);
        }
        let room = app.room()?;
        let manifests = room.manifests()?;
        // What is not there needs no key.
        manifests.select(selector)?;
        let custodian = Custodian::open(&room, app)?;
        Ok(Self::Room { room: Box::new(room), manifests, custodian })
    }

    fn of_host(folder: &AgentFolder, selector: &str, app: &App) -> Result<Self, Failure> {
        let mut kept = of_agent(folder, selector.rsplit_once('@').map(|(name, _)| name), app)?;
        if selector == "latest" && kept.len() > 1 {
            let failure = Failure::new(Code::Ambiguous, format!("the agent protects {} sources", kept.len()));
            return Err(failure.advise("Name one, as NAME@latest."));
        }
        // The last one tells why it has no such snapshot.
        let at = kept.iter().position(|remains| remains.manifests().select(selector).is_ok()).unwrap_or(kept.len() - 1);
        let remains = kept.swap_remove(at);
        remains.manifests().select(selector)?;
        Ok(Self::Host(remains))
    }

    /// Whether it may lack some of a snapshot: a host does not keep everything.
    pub(crate) const fn is_partial(&self) -> bool {
        matches!(self, Self::Host(_))
    }

    fn of_group(stored: &Stored, selector: &str, app: &App) -> Result<Self, Failure> {
        let own = || raised(&stored.cluster.endpoint, app).map(Raised::key);
        let key = stored.key.clone().or_else(own).ok_or_else(|| {
            let failure = Failure::new(Code::WrongKey, "no key is named that opens what the group's depots hold");
            failure.advise("Give --key FILE, one of those that `strongroom key create` made.")
        })?;
        let mut group = Group::look(&stored.cluster, app)?;
        let found = find(&mut group, selector)?;
        let depots = holders(&mut group, &found)?;
        let (transport, _) = transport(identity(&stored.cluster, app).as_deref(), app)?;
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.attempt(|| "threads and sockets are not to be had")?;
        let dialer = {
            let _within = runtime.enter();
            DepotDialer::new(&transport, Arc::clone(&app.clock)).attempt(|| "no socket is to be had")?
        };
        let dialer = Arc::new(dialer);
        let mut last = Failure::new(Code::DepotUnreachable, format!("no depot holds snapshots of {}", found.name));
        let mut older: Option<Remains> = None;
        for row in depots {
            match of_depot(&found, &row, &key, (&dialer, runtime.handle()), app) {
                Ok(remains) if remains.manifests().select(&found.snapshot.snapshot).is_ok() => {
                    return Ok(Self::Group { remains, listed: found.listed, _runtime: runtime });
                }
                Ok(remains) if older.as_ref().is_none_or(|older| newest(older) < newest(&remains)) => {
                    older = Some(remains);
                }
                Ok(_) => {}
                // Another one may have it, and a key that opens none is told by the last.
                Err(failure) => last = failure,
            }
        }
        if let Some(remains) = older {
            let wanted = &found.snapshot.snapshot;
            app.output.warn(format!(
                "snapshot {wanted} of {} is in no depot that answers: going by earlier ones",
                found.name
            ));
            return Ok(Self::Group { remains, listed: found.listed, _runtime: runtime });
        }
        Err(last.advise(
            "See how the depots are with `strongroom depot ls`; a copy of a depot's folder can be read with `rescue`.",
        ))
    }

    /// The snapshots.
    pub(crate) const fn manifests(&self) -> &Manifests {
        match self {
            Self::Room { manifests, .. } => manifests,
            Self::Group { remains, .. } | Self::Host(remains) => remains.manifests(),
        }
    }

    /// Who opens them.
    pub(crate) const fn custodian(&self) -> &Custodian {
        match self {
            Self::Room { custodian, .. } => custodian,
            Self::Group { remains, .. } | Self::Host(remains) => remains.custodian(),
        }
    }

    /// Whether a snapshot has the copies that its contract asks for, and where it lies.
    pub(crate) fn standing(&self, snapshot: SnapshotId) -> (bool, Vec<String>) {
        match self {
            Self::Room { room, manifests, .. } => {
                (manifests.is_protected(snapshot), vec![room.settings().site.clone()])
            }
            Self::Group { listed, .. } => {
                let row = listed.get(&snapshot.to_string());
                row.map(|row| (row.is_protected, row.places.clone())).unwrap_or_default()
            }
            Self::Host(_) => (false, vec![HERE.to_owned()]),
        }
    }

    /// Where a restore puts what it sorts.
    pub(crate) fn spool(&self) -> Result<SpoolPlace, Failure> {
        match self {
            Self::Room { room, .. } => SpoolPlace::of_room(room),
            Self::Group { remains, .. } | Self::Host(remains) => Ok(SpoolPlace::alone(remains.scratch()?)),
        }
    }
}

impl Safety {
    /// The place for safety copies: the room's, or that of an operator of a group, or of an agent.
    pub(crate) fn open(stored: &Stored, is_alone: bool, app: &App) -> Result<Self, Failure> {
        if let Some(folder) = &stored.own.from_agent {
            return Self::beside(&open_folder(folder, app)?, is_alone);
        }
        if addresses(&stored.cluster.endpoint, app).is_none() {
            let room = app.room()?;
            let held = if is_alone { Some(room.lock_restores()?) } else { None };
            let (disk, host) = (Arc::clone(room.disk()), room.host().clone());
            return Ok(Self { disk, folder: paths::RESTORES, host, profile: room.settings().profile, held });
        }
        let folder = identity(&stored.cluster, app).ok_or_else(|| {
            let failure = Failure::new(Code::WrongKey, "there is no place for a safety copy: no identity is named");
            failure.advise("Give --identity DIR, the folder of the operator's identity.")
        })?;
        let what = || format!("can't keep safety copies in {}", folder.display());
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(&folder).attempt(what)?);
        let host = ensure_host_key(&disk, HOST_KEY, Profile::Blake3, app.entropy.as_ref()).attempt(what)?;
        let held = if is_alone { Some(Held::restores(&folder.join(RESTORES).join("lock"))?) } else { None };
        Ok(Self { disk, folder: RESTORES, host, profile: Profile::Blake3, held })
    }

    fn beside(folder: &AgentFolder, is_alone: bool) -> Result<Self, Failure> {
        let what = || format!("can't keep safety copies in {}", folder.path().display());
        let (disk, host) = (Arc::clone(folder.disk()), folder.ensure_host_key().attempt(what)?);
        disk.create_dir_all(RESTORES).attempt(what)?;
        let lock = folder.path().join(RESTORES).join("lock");
        let held = if is_alone { Some(Held::restores(&lock)?) } else { None };
        Ok(Self { disk, folder: RESTORES, host, profile: PROFILE, held })
    }
}

/// A source, and the snapshot of it whose depots are asked.
struct Found {
    source: SourceId,
    name: String,
    /// The key that the group knows to sign its snapshots.
    signer: VerifyingKey,
    snapshot: SnapshotRow,
    /// All snapshots of the source, by their ids.
    listed: BTreeMap<String, SnapshotRow>,
}

/// The place in the chain of the newest snapshot.
fn newest(remains: &Remains) -> u64 {
    remains.manifests().by_time().iter().map(|manifest| manifest.head().sequence).max().unwrap_or_default()
}

/// Opens a source's files in a depot.
fn of_depot(
    found: &Found,
    row: &DepotRow,
    key: &Path,
    (dialer, runtime): (&Arc<DepotDialer>, &Handle),
    app: &App,
) -> Result<Remains, Failure> {
    let depot = row.depot.parse::<DepotId>().map_err(|_| odd())?;
    let called = format!("{} at {}", row.name, row.address);
    let way = Arc::new(ToDepot::new(Arc::clone(dialer), depot, row.address.clone()));
    let backend = RemoteBackend::new(found.source, way, runtime.clone());
    let depot = Depot::open(Arc::new(backend)).attempt(|| format!("the depot {called} can't be read"))?;
    let signers = Signers::only(found.source, found.signer.clone());
    let mut remains = Remains::far(depot, &called, key, signers, app)?;
    remains.call(BTreeMap::from([(found.source, found.name.clone())]));
    Ok(remains)
}

/// Whose the snapshot is that a selector names.
fn find(group: &mut Group, selector: &str) -> Result<Found, Failure> {
    let rows = group.list(Listing::Sources, "the sources are not known")?;
    let mut sources = BTreeMap::new();
    for row in rows {
        if let Row::Source(SourceRow { source, facts: Some(facts), .. }) = row {
            sources.insert(facts.name, (source, facts.signer));
        }
    }
    let names: Vec<&str> = sources.keys().map(String::as_str).collect();
    let known = if names.is_empty() {
        "It protects none yet.".to_owned()
    } else {
        format!("It protects: {}.", names.join(", "))
    };
    let by_name = match (selector.rsplit_once('@'), &names[..]) {
        (Some((name, _)), _) => Some(name),
        (None, [only]) if selector == "latest" => Some(*only),
        (None, _) if selector == "latest" => {
            let failure = Failure::new(Code::Ambiguous, format!("the group protects {} sources", names.len()));
            return Err(failure.advise(format!("Name one, as NAME@latest. {known}")));
        }
        (None, _) => None,
    };
    let asked: Vec<&str> = by_name.map_or(names.clone(), |name| vec![name]);
    for name in asked {
        let Some((source, signer)) = sources.get(name) else {
            return Err(Failure::new(Code::NotFound, format!("the group knows no source {name}")).advise(known));
        };
        let rows = group.list_of(Listing::Snapshots, name, "the snapshots are not known")?;
        let rows = rows.into_iter().filter_map(|row| if let Row::Snapshot(row) = row { Some(row) } else { None });
        let listed: BTreeMap<String, SnapshotRow> = rows.map(|row| (row.snapshot.clone(), row)).collect();
        let found = if by_name.is_some() {
            listed.values().max_by_key(|row| row.sequence)
        } else {
            listed.values().find(|row| row.snapshot.starts_with(&selector.to_ascii_lowercase()))
        };
        if let Some(snapshot) = found.cloned() {
            let source = source.parse().map_err(|_| odd())?;
            let signer = VerifyingKey::read(signer).map_err(|_| odd())?;
            return Ok(Found { source, name: name.to_owned(), signer, snapshot, listed });
        }
    }
    let failure = Failure::new(Code::NotFound, format!("the group has no snapshot {selector}"));
    Err(failure.advise("List them with `strongroom snapshots`."))
}

/// The depots that hold a snapshot, those that are lost excepted.
fn holders(group: &mut Group, found: &Found) -> Result<Vec<DepotRow>, Failure> {
    let places: BTreeSet<&String> = found.snapshot.places.iter().collect();
    let rows = group.list(Listing::Depots, "the depots are not known")?;
    let depots = rows.into_iter().filter_map(|row| if let Row::Depot(row) = row { Some(row) } else { None });
    Ok(depots.filter(|row| row.state != "lost" && places.contains(&row.name)).collect())
}

fn odd() -> Failure {
    Failure::new(Code::GroupRefused, "the group names a source or a depot in an odd way")
}
