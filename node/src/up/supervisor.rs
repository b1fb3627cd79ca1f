//! Runs the roles of a host, and keeps its process alive on a full volume.
//!
//! When one role ends, the others stop too, unless it ran out of space: then it starts again once there is some. A member
//! that is quarantined or damaged stays down alone, because the host's depot and agent work with the other members.
//!
//! A room whose member is the cluster's only one suspends all its roles on a full volume instead. Its depot would serve no
//! reader once the member can't write the audit log, but the commands of a stopped room read without writing.

use crate::stores::serve::{self, until_set};
use std::path::{Path, PathBuf};
use std::time::Duration;
use strongroom_operations::Client;

use strongroom_agent::daemon as agent;
use strongroom_agent::daemon::job::JobContext;
use strongroom_coordinator::daemon::run as coordinator;
use strongroom_core::error::Code;
use strongroom_depot::daemon as depot;
use strongroom_host::notify::told_to_stop;
use strongroom_host::renewal::keep_renewed;
use strongroom_host::{Home, Machine, Notify, chain_of, volume};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::installation::file_lock::FileLock;
use strongroom_platform::clock::pause;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::health::HostHealth;
use crate::layout::HostRole;
use crate::layout::daemons::RoomDaemons;

/// The interval between checks of the free space while the roles run, and while one waits for space.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The directories of the roles to run.
pub(super) struct Roles {
    pub(super) coordinator: Option<PathBuf>,
    pub(super) depot: Option<PathBuf>,
    pub(super) agent: Option<JobContext>,
    /// The room whose owner's certificate is kept current.
    pub(super) room: Option<RoomDaemons>,
    /// Makes commands use the daemons instead of the room's files.
    pub(super) _lock: Option<FileLock>,
}

pub(super) struct Supervisor {
    directory: PathBuf,
    client: Client,
    health: HostHealth,
    /// Whether the process has been told to stop.
    signal: watch::Receiver<bool>,
}

/// Whether free space in a directory may end a failure. Not every layer keeps the error code of a failed write.
pub(super) fn is_out_of_space(failure: &Failure, directory: &Path) -> bool {
    match failure.code() {
        Code::NoSpace => true,
        Code::Usage | Code::Busy | Code::NoRoom => false,
        _ => volume::is_full(directory),
    }
}

impl Supervisor {
    /// Starts to listen for signals.
    pub(super) fn start(
        runtime: &Runtime,
        directory: PathBuf,
        client: Client,
        health: HostHealth,
        is_busy: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        let (sender, signal) = watch::channel(false);
        runtime.spawn(async move {
            told_to_stop().await;
            Notify::of_this_process().stopping();
            let idle = async {
                while is_busy() {
                    pause(WATCH_INTERVAL).await;
                }
            };
            tokio::select! {
                () = idle => {}
                () = told_to_stop() => {}
            }
            sender.send_replace(true);
        });
        Self { directory, client, health, signal }
    }

    /// Runs the roles until a stop signal arrives, one of them fails, or they must be suspended.
    pub(super) async fn run(&self, roles: Roles) -> Result<(), Failure> {
        let (Roles { coordinator, depot, agent, room, .. }, machine) = (&roles, &self.client.machine());
        self.require_space(room.as_ref())?;
        let stop = watch::Sender::new(false);
        let stopped = || until_set(stop.subscribe());
        // The role that is ready last reports to the service manager.
        let reporting = |role: HostRole, is_last: bool| {
            let notify = if is_last { Notify::of_this_process().for_role() } else { Notify::default() };
            notify.with_health(self.health.slot(role))
        };
        let run_coordinator = async |path: &PathBuf| {
            let notify = &reporting(HostRole::Coordinator, depot.is_none() && agent.is_none());
            let is_needed = || {
                room.as_ref().map_or(depot.is_none() && agent.is_none(), RoomDaemons::is_only_member)
                    || volume::is_full(&self.directory)
            };
            match coordinator::run(path, machine, notify, stopped()).await {
                Err(error) if coordinator::needs_a_person(path, &error) && !is_needed() => {
                    report_unusable_member(&error);
                    stopped().await;
                    Ok(())
                }
                ended => ended.attempt(|| "the coordinator stopped"),
            }
        };
        let run_depot = async |path: &PathBuf| {
            let notify = &reporting(HostRole::Depot, agent.is_none());
            if room.is_some() {
                return serve::own_depot(&self.directory, path, machine, notify, stop.subscribe()).await;
            }
            depot::run(path, machine, notify, stopped()).await.attempt(|| "the depot stopped")
        };
        let run_stores = async {
            if let Some(room) = room {
                serve::further_stores(&self.client, &self.directory, room, stop.subscribe()).await;
            }
        };
        let run_agent = async |context: &JobContext| {
            agent::run_with(context.clone(), &reporting(HostRole::Agent, true), stopped())
                .await
                .attempt(|| "the agent stopped")
        };
        let watching = async {
            let ended = tokio::select! {
                () = until_set(self.signal.clone()) => Ok(()),
                () = stopped() => Ok(()),
                () = renew_owner(room.as_ref(), machine) => Ok(()),
                full = self.watch_space(room.as_ref()) => full,
            };
            stop.send_replace(true);
            ended
        };
        let (coordinator, depot, agent, (), watched) = tokio::join!(
            Box::pin(self.run_role(coordinator.as_ref(), run_coordinator, &stop)),
            Box::pin(self.run_role(depot.as_ref(), run_depot, &stop)),
            Box::pin(self.run_role(agent.as_ref(), run_agent, &stop)),
            Box::pin(run_stores),
            Box::pin(watching),
        );
        watched.and(coordinator).and(depot).and(agent)
    }

    /// Runs a role if the host has it, and stops the others when it ends.
    async fn run_role<R>(
        &self,
        role: Option<&R>,
        run: impl AsyncFn(&R) -> Result<(), Failure>,
        stop: &watch::Sender<bool>,
    ) -> Result<(), Failure> {
        let Some(role) = role else { return Ok(()) };
        loop {
            match run(role).await {
                Err(failure) if is_out_of_space(&failure, &self.directory) => tokio::select! {
                    biased;
                    () = until_set(stop.subscribe()) => return Ok(()),
                    Some(_) = self.suspend(&failure) => {}
                },
                ended => {
                    stop.send_replace(true);
                    return ended;
                }
            }
        }
    }

    fn require_space(&self, room: Option<&RoomDaemons>) -> Result<(), Failure> {
        if volume::is_full(&self.directory) && room.is_some_and(RoomDaemons::is_only_member) {
            return Err(Failure::new(Code::NoSpace, format!("the volume of {} is full", self.directory.display())));
        }
        Ok(())
    }

    async fn watch_space(&self, room: Option<&RoomDaemons>) -> Result<(), Failure> {
        loop {
            pause(WATCH_INTERVAL).await;
            self.require_space(room)?;
        }
    }

    /// Waits for free space; `None` if a stop signal arrives first. The service manager's watchdog is served until
    /// the result is dropped.
    pub(super) async fn suspend(&self, cause: &Failure) -> Option<JoinSet<()>> {
        let error = cause.chain().join(": ");
        tracing::error!(error, finding = "volume_full", "waiting for free space on the volume");
        let mut alive = JoinSet::new();
        alive.spawn(async {
            let notify = Notify::of_this_process();
            notify.ready();
            notify.keep_alive().await;
        });
        loop {
            tokio::time::timeout(RETRY_INTERVAL, until_set(self.signal.clone())).await.err()?;
            if !volume::is_short(&self.directory) {
                tracing::info!("the volume has free space again");
                return Some(alive);
            }
        }
    }
}

/// The host's other roles pass the message on to `status`.
fn report_unusable_member(error: &strongroom_coordinator::daemon::DaemonError) {
    tracing::error!(
        error = chain_of(error),
        until_restart = true,
        "this host's coordinator member can't run. Correct the cause in its log and restart it, or follow \
         \"Replace a member\" in docs/operations/coordinator.md"
    );
}

/// Renews the certificate of a room's owner, however seldom it is used. Never returns.
async fn renew_owner(room: Option<&RoomDaemons>, machine: &Machine) {
    if let Some(room) = room {
        match Home::open(&room.identity()).and_then(|home| Ok((home.transport(&machine.clock)?, home))) {
            Ok((transport, home)) => {
                keep_renewed(&home, &transport, std::slice::from_ref(&room.endpoint), machine.clock.as_ref()).await;
            }
            // It may have been moved to another machine, and is renewed there.
            Err(error) => tracing::info!(error = chain_of(&error), "the owner's identity is missing"),
        }
    }
    std::future::pending::<()>().await;
}
