//! Runs the coordinator, the depot and the agent of a room in one process, until it is stopped.
//!
//! They work on the same files as the commands of a stopped room, and add sockets and the scheduler. The first start creates
//! their certificates and settings. When one of the three ends, the others stop too.

use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;

use strongroom_agent::daemon::{self as agent, job::JobContext};
use strongroom_agent::hooks::thaw_what_is_left;
use strongroom_coordinator::daemon::adopt::certify;
use strongroom_coordinator::daemon::{home, process, run as coordinator};
use strongroom_core::error::Code;
use strongroom_depot::daemon as depot;
use strongroom_host::notify::told_to_stop;
use strongroom_host::renewal::keep_renewed;
use strongroom_host::{Home, Machine, Notify, chain_of};
use strongroom_platform::disk::RealDisk;
use strongroom_platform::tls::Standing;
use tokio::sync::watch;

use crate::Client;
use crate::failure::{Attempt as _, Failure};
use crate::room::daemons::{Addresses, UpRoom};
use crate::room::{self, Room, locks};

/// Where things listen unless it is said.
const COORDINATOR: &str = "127.0.0.1:7411";
const DEPOT: &str = "127.0.0.1:7500";

/// Where the daemons listen, and where others reach them. `None` selects the default.
#[derive(Clone, Debug, Default)]
pub struct Listen {
    /// The coordinator's address.
    pub listen: Option<String>,
    /// The coordinator's address for others.
    pub advertise: Option<String>,
    /// The depot's address.
    pub depot_listen: Option<String>,
    /// The depot's address for others.
    pub depot_advertise: Option<String>,
}

impl Listen {
    /// Whether every address that is given equals the one in the daemons' settings.
    fn agrees_with(&self, room: &UpRoom) -> bool {
        let coordinator = Home::open(&room.coordinator()).ok().and_then(|it| home::settings(&it).ok());
        let depot = Home::open(&room.depot()).ok().and_then(|it| it.settings::<depot::Settings>().ok().flatten());
        [
            (&self.listen, coordinator.as_ref().map(|it| &it.listen)),
            (&self.advertise, coordinator.as_ref().map(|it| &it.advertise)),
            (&self.depot_listen, depot.as_ref().map(|it| &it.listen)),
            (&self.depot_advertise, depot.as_ref().map(|it| &it.advertise)),
        ]
        .into_iter()
        .all(|(given, stored)| given.is_none() || given.as_ref() == stored)
    }
}

/// Runs the room until the process is told to stop.
pub fn run(client: &Client, options: &Listen) -> Result<(), Failure> {
    agent::keep_little_memory().attempt(|| "can't start the room's daemons")?;
    let path = room::existing(&client.room_path()?)?;
    let waiting = || client.observer.notice("Waiting for other commands in this room to end.");
    let _running = locks::take_for_up(&path, client.clock.as_ref(), waiting)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.attempt(|| "failed to start the async runtime")?;
    let up_room = match UpRoom::of(&path)? {
        Some(up_room) if !options.agrees_with(&up_room) => {
            let what = format!("the room has other addresses already: its coordinator is at {}", up_room.endpoint);
            let failure = Failure::new(Code::Usage, what);
            return Err(failure.advise(format!(
                "Run `strongroom up` without them, or change config.toml in the directories below {}.",
                up_room.folder().display()
            )));
        }
        Some(up_room) => up_room,
        None => {
            let at = addresses(options);
            require_free(&at)?;
            let room = Room::open_locked(path.clone(), client)?;
            room.notices().iter().for_each(|notice| client.warn(notice));
            room.create_daemons(&at, &runtime, client)?;
            let missing = || Failure::new(Code::Internal, "failed to set up the room's daemons");
            let up_room = UpRoom::of(&path)?.ok_or_else(missing)?;
            tell(&up_room, client);
            up_room
        }
    };
    let context = up_room.job_context(&path, client)?;
    thaw_after_commands(&context)?;
    process::prepare();
    runtime.block_on(certify_overdue(&up_room, &client.machine()))?;
    client.observer.notice(&format!("The coordinator is listening on {}. Stop it with Ctrl-C.", up_room.endpoint));
    runtime.block_on(keep(&up_room, context))?;
    Ok(())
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

fn addresses(options: &Listen) -> Addresses {
    let pair = |listen: &Option<String>, advertise: &Option<String>, usual: &str| {
        let listen = listen.clone().unwrap_or_else(|| usual.to_owned());
        (listen.clone(), advertise.clone().unwrap_or(listen))
    };
    Addresses {
        coordinator: pair(&options.listen, &options.advertise, COORDINATOR),
        depot: pair(&options.depot_listen, &options.depot_advertise, DEPOT),
    }
}

/// Refuses addresses that can't be listened at, before anything is changed.
fn require_free(at: &Addresses) -> Result<(), Failure> {
    for (listen, _) in [&at.coordinator, &at.depot] {
        let what = || format!("can't listen on {listen}");
        let address: SocketAddr = listen.parse().map_err(|error| Failure::because(Code::Usage, what(), error))?;
        TcpListener::bind(address).map_err(|error| Failure::because(Code::Usage, what(), error))?;
        UdpSocket::bind(address).map_err(|error| Failure::because(Code::Usage, what(), error))?;
    }
    Ok(())
}

/// Gives new certificates to the parts of the room whose old ones ended more than a week ago, while it was down.
async fn certify_overdue(up_room: &UpRoom, machine: &Machine) -> Result<(), Failure> {
    let what = || "the certificates of the room's daemons have expired and could not be renewed";
    let now = machine.clock.wall();
    let mut overdue = Vec::new();
    for folder in [up_room.identity(), up_room.depot(), up_room.agent()] {
        let home = Home::open(&folder).attempt(what)?;
        let identity = home.identity("").attempt(what)?;
        if identity.standing(now) == Standing::Expired {
            overdue.push((home, identity.id().clone()));
        }
    }
    if overdue.is_empty() {
        return Ok(());
    }
    let (homes, ids): (Vec<Home>, Vec<_>) = overdue.into_iter().unzip();
    let certified = certify(&up_room.coordinator(), ids, machine).await.attempt(what)?;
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
        format!("Its certificates and settings are in {folder}. Other hosts can join with `strongroom agent token`."),
        format!(
            "The root key is {folder}/coordinator/root/root-key.pem. Move it to a safe place, and leave no copy here."
        ),
    ] {
        client.observer.notice(&line);
    }
}

/// Runs the three until this process is told to stop, or one of them ends.
async fn keep(up_room: &UpRoom, context: JobContext) -> Result<(), Failure> {
    let machine = &context.machine.clone();
    let (stop, _) = watch::channel(false);
    let stopped = || {
        let mut is_over = stop.subscribe();
        async move { drop(is_over.wait_for(|is_over| *is_over).await) }
    };
    // One voice is enough for whoever watches this process; the agent is ready last.
    let (quiet, notify) = (Notify::default(), Notify::of_this_process());
    let (member, vault) = (up_room.coordinator(), up_room.depot());
    let coordinator = ending_all(coordinator::run(&member, machine, &quiet, stopped()), &stop);
    let depot = ending_all(depot::run(&vault, machine, &quiet, stopped()), &stop);
    let agent = ending_all(agent::run_with(context, &notify, stopped()), &stop);
    let signal = async {
        let renewing = async {
            keep_owner(up_room, machine).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = told_to_stop() => drop(stop.send_replace(true)),
            () = stopped() => {}
            () = renewing => {}
        }
    };
    let (coordinator, depot, agent, ()) = tokio::join!(coordinator, depot, agent, signal);
    coordinator.attempt(|| "the coordinator stopped")?;
    depot.attempt(|| "the depot stopped")?;
    agent.attempt(|| "the agent stopped")
}

/// Runs one of them, and has the others stop when it ends.
async fn ending_all<T>(running: impl Future<Output = T>, stop: &watch::Sender<bool>) -> T {
    let ran = running.await;
    stop.send_replace(true);
    ran
}
