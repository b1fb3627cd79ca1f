//! Runs the roles of a host in one process, until it is stopped: the coordinator, depot and agent of a room, or those
//! that `join` enrolled.
//!
//! A room's daemons work on the same files as the commands of a stopped room, and add sockets and the scheduler. The first
//! start creates their certificates and settings.

mod supervisor;
mod health;
mod compat;

use crate::stores::FurtherStore;
use crate::takeover;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use strongroom_agent::daemon as agent;
use strongroom_agent::daemon::job::JobContext;
use strongroom_agent::hooks::thaw_what_is_left;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_coordinator::daemon::adopt::certify;
use strongroom_coordinator::daemon::{home, process, rebuild};
use strongroom_core::error::Code;
use strongroom_drill::schedule;
use strongroom_host::{Home, Machine};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::connection::RENEW_ISSUERS;
use strongroom_operations::installation::file_lock::{self, FileLock};
use strongroom_platform::disk::RealDisk;
use supervisor::{Roles, Supervisor, is_out_of_space};
use tokio::runtime::Runtime;

use crate::addresses;
pub use crate::addresses::Listen;
use crate::layout::HostRole;
use crate::layout::daemons::RoomDaemons;
use crate::layout::joined::JoinedHost;
use crate::room::{self, Room, locks};
#[doc(hidden)]
pub use compat::{run, run_with_health};

/// Runs the host until the process receives a stop signal, and serves the health and metrics of all roles at `address`.
///
/// Calls `start_service` once clients find the host `up`. It must not wait for the roles, which start next.
/// After a stop signal, the roles run for as long as the service `is_busy`, or until a second signal.
pub fn run_with(
    client: &Client,
    options: &Listen,
    address: Option<&str>,
    start_service: impl FnOnce() -> Result<(), Failure>,
    is_busy: impl Fn() -> bool + Send + Sync + 'static,
) -> Result<(), Failure> {
    strongroom_connector::sandbox::remove_abandoned(&std::env::temp_dir());
    prepare_process()?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.attempt(|| "failed to start the async runtime")?;
    let path = client.room_path()?;
    let listener = address.map(|address| runtime.block_on(health::listen(address))).transpose()?;
    let mut health = health::HostHealth::new(&path, address)?;
    let mut roles = match prepare(client, &path, options, &runtime) {
        Err(failure) if !is_out_of_space(&failure, &path) || member_directory(&path)?.is_none() => return Err(failure),
        prepared => prepared,
    };
    if let Some(member) = member_directory(&path)? {
        let what = || "can't read the coordinator's settings";
        let address = home::settings(&Home::open(&member).attempt(what)?).attempt(what)?.advertise;
        client.observer.notice(&format!("The coordinator is listening on {address}. Stop it with Ctrl-C."));
        health.add_recovery_metrics(client, address.clone(), member.join(home::OWN));
        strongroom_notify::start_monitor(client, address, member.join(home::OWN))?;
    }
    schedule::start(client, path.clone())?;
    if schedule::list(client).is_ok_and(|drills| !drills.is_empty())
        && let Some(failure) =
            schedule::key_problem(client).filter(|_| RoomDaemons::of(&path).is_ok_and(|it| it.is_some()))
    {
        client.warn(format!(
            "drills that use the room's key will fail: {}. {}",
            failure.chain().join(": "),
            failure.next()
        ));
    }
    takeover::recovery_file::keep_current(client)?;
    runtime.spawn(strongroom_host::health::serve(health.clone(), listener));
    let supervisor = Supervisor::start(&runtime, path.clone(), client.clone(), health, is_busy);
    start_service()?;
    loop {
        let failure = match roles.and_then(|roles| runtime.block_on(supervisor.run(roles))) {
            Err(failure) if is_out_of_space(&failure, &path) => failure,
            ended => return ended,
        };
        let Some(_alive) = runtime.block_on(supervisor.suspend(&failure)) else { return Ok(()) };
        roles = prepare(client, &path, options, &runtime);
    }
}

/// Sets the allocator up for daemons, which may replace the process. Call it before serving anything.
#[doc(hidden)]
pub fn prepare_process() -> Result<(), Failure> {
    agent::keep_little_memory().attempt(|| "can't start the host's daemons")
}

fn member_directory(path: &Path) -> Result<Option<PathBuf>, Failure> {
    match JoinedHost::of(path)? {
        Some(host) => Ok(host.directory(HostRole::Coordinator)),
        None => Ok(RoomDaemons::of(path)?.map(|room| room.coordinator())),
    }
}

fn prepare(client: &Client, path: &Path, options: &Listen, runtime: &Runtime) -> Result<Roles, Failure> {
    if let Some(host) = JoinedHost::of(path)? {
        return of_joined_host(client, &host, path, options);
    }
    let path = room::existing(path).map_err(|failure| {
        failure.advise("Create one with `strongroom init`, join a cluster with `strongroom join`, or give --room DIR.")
    })?;
    let waiting = || client.observer.notice("Waiting for other commands in this room to end.");
    let lock = locks::take_for_up(&path, client.clock.as_ref(), waiting)?;
    Ok(Roles { _lock: Some(lock), ..of_room(client, &path, options, runtime)? })
}

fn of_joined_host(client: &Client, host: &JoinedHost, path: &Path, options: &Listen) -> Result<Roles, Failure> {
    if *options != Listen::default() {
        let failure = Failure::new(Code::Usage, "the addresses of this host were set when it joined");
        let path = path.display();
        return Err(failure.advise(format!("Run `strongroom up` without them, or change config.toml below {path}.")));
    }
    // Without the lock file, the roles' own locks still keep a second process out.
    let lock = match file_lock::open(&path.join("up.lock")) {
        Ok(file) if matches!(file.try_lock(), Err(std::fs::TryLockError::WouldBlock)) => {
            let what = format!("`strongroom up` is already running in {}", path.display());
            return Err(Failure::new(Code::Busy, what).advise("Use it as it is, or stop it first."));
        }
        opened => opened.ok().map(FileLock::of),
    };
    let context = |directory: PathBuf| {
        let what = || "can't open the host's agent";
        let settings = Home::open(&directory).and_then(|home| home.settings()).attempt(what)?;
        let settings = settings.ok_or_else(|| Failure::new(Code::Damaged, "the agent's config.toml is missing"))?;
        let folder = AgentFolder::open(&directory, Arc::clone(&client.entropy)).attempt(what)?;
        let (connectors, own_dir) = (Arc::clone(&client.connectors), path.to_owned());
        Ok::<_, Failure>(JobContext { connectors, own_dir, ..JobContext::new(folder, client.machine(), settings) })
    };
    let agent = host.directory(HostRole::Agent).map(context).transpose()?;
    process::prepare();
    let roles: Vec<&str> = host.settings.roles.iter().map(|role| role.word()).collect();
    client.observer.notice(&format!("Starting the host {}: {}.", host.settings.name, roles.join(", ")));
    Ok(Roles {
        coordinator: host.directory(HostRole::Coordinator),
        depot: host.directory(HostRole::Depot),
        agent,
        room: None,
        _lock: lock,
    })
}

fn of_room(client: &Client, path: &Path, options: &Listen, runtime: &Runtime) -> Result<Roles, Failure> {
    if room::storage::recreate_lost_depot(path)? {
        client.warn("the room's depot or its `format` file was missing, and was created again");
    }
    let is_new = RoomDaemons::of(path)?.is_none();
    if is_new {
        let at = options.resolve(addresses::LOOPBACK)?;
        addresses::require_free([&at.coordinator.0, &at.depot.0])?;
        let room = Room::open_locked(path.to_owned(), client)?;
        room.notices().iter().for_each(|notice| client.warn(notice));
        room.accept_idle_gaps().unwrap_or_else(|failure| client.warn(failure.chain().join(": ")));
        room.create_daemons(&at, runtime, client)?;
    }
    let open =
        || RoomDaemons::of(path)?.ok_or_else(|| Failure::new(Code::Internal, "failed to set up the room's daemons"));
    options.apply_to(&open()?)?;
    let up_room = open()?;
    if is_new {
        announce_first_start(&up_room, client);
    }
    rebuild_if_lost(client, path, &up_room, runtime)?;
    let context = up_room.job_context(path, client)?;
    thaw_after_commands(&context)?;
    process::prepare();
    runtime.block_on(certify_overdue(path, &up_room, &client.machine()))?;
    Ok(Roles {
        coordinator: Some(up_room.coordinator()),
        depot: Some(up_room.depot()),
        agent: Some(context),
        room: Some(up_room),
        _lock: None,
    })
}

/// Rebuilds a lost coordinator state, and certifies a member that this or an earlier command has rebuilt.
fn rebuild_if_lost(client: &Client, path: &Path, up_room: &RoomDaemons, runtime: &Runtime) -> Result<(), Failure> {
    if !up_room.has_state() {
        Room::open_locked(path.to_owned(), client)?.notices().iter().for_each(|notice| client.warn(notice));
    }
    let what = || "can't issue certificates for the room's rebuilt coordinator";
    let home = Home::open(&up_room.coordinator()).attempt(what)?;
    if !rebuild::is_uncertified(&home).attempt(what)? {
        return Ok(());
    }
    let root_key = home.path().join(home::ROOT_KEY);
    if !root_key.exists() {
        return Err(Failure::because(Code::WrongKey, what(), "the root key is offline").advise(format!(
            "Put it at {} for one start of `strongroom up`. `backup` and `restore` work meanwhile.",
            root_key.display()
        )));
    }
    let hosts = [Home::open(&up_room.depot()).attempt(what)?, Home::open(&up_room.agent()).attempt(what)?];
    runtime.block_on(rebuild::certify_rebuilt(&home, &hosts, &client.machine())).attempt(what)
}

/// Thaws applications that an interrupted `backup` command left frozen. Its markers are in the source's own directory.
fn thaw_after_commands(context: &JobContext) -> Result<(), Failure> {
    let (folder, what) = (&context.folder, || "can't find out whether an application is still frozen");
    for source in folder.all().attempt(what)?.into_keys() {
        let disk = RealDisk::open(folder.path().join(folder.state_of(source))).attempt(what)?;
        thaw_what_is_left(&(Arc::new(disk) as _)).attempt(what)?;
    }
    Ok(())
}

/// Gives new certificates to the parts of the room whose old ones are past their grace period, because it was down.
async fn certify_overdue(root: &Path, up_room: &RoomDaemons, machine: &Machine) -> Result<(), Failure> {
    let what = || "the certificates of the room's daemons have expired and could not be renewed";
    let now = machine.clock.wall();
    let grace = home::settings(&Home::open(&up_room.coordinator()).attempt(what)?).attempt(what)?.renewal_grace();
    let mut overdue = Vec::new();
    let stores = FurtherStore::all(root).into_iter().filter(|it| it.is_enrolled(root)).map(|it| it.home(root));
    for folder in [up_room.identity(), up_room.depot(), up_room.agent()].into_iter().chain(stores) {
        let home = Home::open(&folder).attempt(what)?;
        let identity = home.identity("").attempt(what)?;
        if identity.certificate().validity.since_end(now).is_some_and(|past| past > grace) {
            overdue.push((home, identity.id().clone()));
        }
    }
    if overdue.is_empty() {
        return Ok(());
    }
    let (homes, ids): (Vec<Home>, Vec<_>) = overdue.into_iter().unzip();
    let certified = certify(&up_room.coordinator(), ids, machine).await.attempt(what).map_err(|failure| {
        let next = match failure.code() {
            Code::WrongKey => format!("The issuer has expired too. Renew it: {RENEW_ISSUERS}"),
            _ => "If the cluster has other members, raise renewal_grace_days: see docs/runbooks/powered-off.md."
                .to_owned(),
        };
        failure.advise(next)
    })?;
    homes.iter().zip(&certified).try_for_each(|(home, identity)| home.write_identity("", identity)).attempt(what)
}

fn announce_first_start(up_room: &RoomDaemons, client: &Client) {
    let folder = up_room.folder().display();
    for line in [
        "While `up` is running, the room takes snapshots according to its backup policies.".to_owned(),
        format!("Its certificates and settings are in {folder}. Other hosts can join with `strongroom token`."),
        format!(
            "The root key is {folder}/coordinator/root/root-key.pem. While it is there, certificates renew themselves. \
             If you move it offline, which is safer, `status` asks for it every five years."
        ),
    ] {
        client.observer.notice(&line);
    }
}
