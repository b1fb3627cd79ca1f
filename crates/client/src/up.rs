//! Runs the roles of a host in one process, until it is stopped: the coordinator, depot and agent of a room, or those
//! that `join` enrolled.
//!
//! A room's daemons work on the same files as the commands of a stopped room, and add sockets and the scheduler. The first
//! start creates their certificates and settings. When one role ends, the others stop too.

pub(crate) mod addresses;

use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use addresses::Listen;
use strongroom_agent::daemon::{self as agent, job::JobContext};
use strongroom_agent::folder::AgentFolder;
use strongroom_agent::hooks::thaw_what_is_left;
use strongroom_coordinator::daemon::adopt::certify;
use strongroom_coordinator::daemon::{home, process, run as coordinator};
use strongroom_core::error::Code;
use strongroom_depot::daemon as depot;
use strongroom_host::notify::told_to_stop;
use strongroom_host::renewal::keep_renewed;
use strongroom_host::{Home, Machine, Notify, chain_of};
use strongroom_platform::disk::RealDisk;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::coordinator::issuers::RENEW_ISSUERS;
use crate::failure::{Attempt as _, Failure};
use crate::invitation::HostRole;
use crate::joined::JoinedHost;
use crate::room::daemons::UpRoom;
use crate::room::{self, Room, locks};
use crate::{Client, notify};

/// The directories of the roles to run.
struct Roles {
    coordinator: Option<PathBuf>,
    depot: Option<PathBuf>,
    agent: Option<JobContext>,
    /// The room whose owner's certificate is kept current.
    room: Option<UpRoom>,
}

/// Runs the host until the process is told to stop.
pub fn run(client: &Client, options: &Listen) -> Result<(), Failure> {
    agent::keep_little_memory().attempt(|| "can't start the host's daemons")?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.attempt(|| "failed to start the async runtime")?;
    let path = client.room_path()?;
    let (roles, _running) = if let Some(host) = JoinedHost::of(&path)? {
        (of_joined_host(client, &host, &path, options)?, None)
    } else {
        let path = room::existing(&path).map_err(|failure| {
            failure
                .advise("Create one with `strongroom init`, join a cluster with `strongroom join`, or give --room DIR.")
        })?;
        let waiting = || client.observer.notice("Waiting for other commands in this room to end.");
        let running = locks::take_for_up(&path, client.clock.as_ref(), waiting)?;
        (of_room(client, &path, options, &runtime)?, Some(running))
    };
    if let Some(member) = &roles.coordinator {
        let what = || "can't read the coordinator's settings";
        let address = home::settings(&Home::open(member).attempt(what)?).attempt(what)?.advertise;
        client.observer.notice(&format!("The coordinator is listening on {address}. Stop it with Ctrl-C."));
        notify::start_monitor(client, address, member.join(home::OWN))?;
    }
    crate::drill::schedule::start(client, path)?;
    runtime.block_on(keep(roles, &client.machine()))
}

fn of_joined_host(client: &Client, host: &JoinedHost, path: &Path, options: &Listen) -> Result<Roles, Failure> {
    if *options != Listen::default() {
        let failure = Failure::new(Code::Usage, "the addresses of this host were set when it joined");
        let path = path.display();
        return Err(failure.advise(format!("Run `strongroom up` without them, or change config.toml below {path}.")));
    }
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
    })
}

fn of_room(client: &Client, path: &Path, options: &Listen, runtime: &Runtime) -> Result<Roles, Failure> {
    let is_new = UpRoom::of(path)?.is_none();
    if is_new {
        let at = options.resolve(addresses::LOOPBACK)?;
        addresses::require_free([&at.coordinator.0, &at.depot.0])?;
        let room = Room::open_locked(path.to_owned(), client)?;
        room.notices().iter().for_each(|notice| client.warn(notice));
        room.create_daemons(&at, runtime, client)?;
    }
    let open = || UpRoom::of(path)?.ok_or_else(|| Failure::new(Code::Internal, "failed to set up the room's daemons"));
    options.apply_to(&open()?)?;
    let up_room = open()?;
    if is_new {
        tell(&up_room, client);
    }
    let context = up_room.job_context(path, client)?;
    thaw_after_commands(&context)?;
    process::prepare();
    runtime.block_on(certify_overdue(&up_room, &client.machine()))?;
    Ok(Roles {
        coordinator: Some(up_room.coordinator()),
        depot: Some(up_room.depot()),
        agent: Some(context),
        room: Some(up_room),
    })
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
async fn certify_overdue(up_room: &UpRoom, machine: &Machine) -> Result<(), Failure> {
    let what = || "the certificates of the room's daemons have expired and could not be renewed";
    let now = machine.clock.wall();
    let grace = home::settings(&Home::open(&up_room.coordinator()).attempt(what)?).attempt(what)?.renewal_grace();
    let mut overdue = Vec::new();
    for folder in [up_room.identity(), up_room.depot(), up_room.agent()] {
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

/// Keeps the owner's certificate good, however seldom a verb is used.
async fn keep_owner(up_room: &UpRoom, machine: &Machine) {
    let opened = Home::open(&up_room.identity()).and_then(|home| Ok((home.transport(&machine.clock)?, home)));
    match opened {
        Ok((transport, home)) => {
            let members = std::slice::from_ref(&up_room.endpoint);
            keep_renewed(&home, &transport, members, machine.clock.as_ref()).await;
        }
        // It may have been moved to another machine, and is renewed there.
        Err(error) => tracing::info!(error = chain_of(&error), "the owner's identity is missing"),
    }
}

fn tell(up_room: &UpRoom, client: &Client) {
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

/// Runs the roles until this process is told to stop, or one of them ends.
async fn keep(roles: Roles, machine: &Machine) -> Result<(), Failure> {
    let Roles { coordinator, depot, agent, room } = roles;
    let (stop, _) = watch::channel(false);
    let stopped = || {
        let mut is_over = stop.subscribe();
        async move { drop(is_over.wait_for(|is_over| *is_over).await) }
    };
    // The role that is ready last reports to the service manager.
    let (quiet, notify) = (Notify::default(), Notify::of_this_process());
    let reporting = |is_last: bool| if is_last { &notify } else { &quiet };
    let (has_depot, has_agent) = (depot.is_some(), agent.is_some());
    let coordinator = coordinator
        .as_ref()
        .map(|path| coordinator::run(path, machine, reporting(!has_depot && !has_agent), stopped()));
    let depot = depot.as_ref().map(|path| depot::run(path, machine, reporting(!has_agent), stopped()));
    let agent = agent.map(|context| agent::run_with(context, &notify, stopped()));
    let signal = async {
        let renewing = async {
            if let Some(room) = &room {
                keep_owner(room, machine).await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = told_to_stop() => drop(stop.send_replace(true)),
            () = stopped() => {}
            () = renewing => {}
        }
    };
    let (coordinator, depot, agent) =
        (Box::pin(run_role(coordinator, &stop)), Box::pin(run_role(depot, &stop)), Box::pin(run_role(agent, &stop)));
    let (coordinator, depot, agent, ()) = tokio::join!(coordinator, depot, agent, signal);
    coordinator.attempt(|| "the coordinator stopped")?;
    depot.attempt(|| "the depot stopped")?;
    agent.attempt(|| "the agent stopped")
}

/// Runs a role if the host has it, and stops the others when it ends.
async fn run_role<E>(role: Option<impl Future<Output = Result<(), E>>>, stop: &watch::Sender<bool>) -> Result<(), E> {
    let Some(role) = role else { return Ok(()) };
    let ended = role.await;
    stop.send_replace(true);
    ended
}
