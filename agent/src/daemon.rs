//! The agent daemon: its directory, its enrolment, and its lifecycle from start to shutdown.
//!
//! 1. At enrolment, the agent exchanges a join token for a certificate.
//! 2. At each start, it opens the spool and the source checkpoints, and then reports that it is ready.
//! 3. It performs the runs that the leader orders, until a signal stops it. Each run writes a backup to the spool. One
//!    uploader per source sends the spooled data to the depots.
//!
//! The agent makes only outgoing connections, except that it may listen for health checks. Uploads continue when the
//! stream that carries the leader's orders fails. Snapshots are still taken when the network is down.

mod offline;
mod arguments;
mod continuous;
mod error;
mod health;
mod import;
pub mod job;
pub(crate) mod memory;
mod queries;
mod dialers;
mod requests;
mod restores;
mod run_log;
mod runs;
mod settings;
mod agent_state;
mod backup_counters;
mod tasks;

use std::path::Path;
use std::sync::Arc;

pub use arguments::{Arguments, Enrol, Run, Verb};
pub use error::DaemonError;
pub use memory::keep_little_memory;
pub use settings::Settings;
use strongroom_host::enrol::{Enrolling, EnrollingParty, enrol as enrol_host, enrol_again, has_expired};
use strongroom_host::health::listen;
use strongroom_host::joining::read_role_token;
use strongroom_host::layout::role_directory;
use strongroom_host::notify::told_to_stop;
use strongroom_host::renewal::keep_renewed;
use strongroom_host::{ClockProbe, DepotDialer, Home, HostError, Machine, Members, Notify};
use strongroom_platform::tls::{Identity, JoinToken};
use tokio::sync::watch;

use crate::folder::{AgentFolder, FolderError};
use crate::hooks::thaw_what_is_left;
use crate::orders::{Follower, Host, RunStore};
use crate::spool::Spool;
use agent_state::AgentState;
use dialers::{DepotConnections, MemberDialer};
use health::{AgentProblems, HealthEndpoints};
use job::JobContext;
use offline::run_offline_scheduler;
use runs::Runs;

/// The file that keeps the agent's accepted runs and their unacknowledged results across restarts.
const ORDERS: &str = "orders";
/// The lock file that the running agent holds.
pub const LOCK: &str = "agent.lock";

/// Runs the command from the command line.
pub fn carry_out(verb: &Verb, machine: &Machine, notify: &Notify) -> Result<(), DaemonError> {
    if matches!(verb, Verb::Run(_)) {
        keep_little_memory()?;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(DaemonError::Runtime)?;
    match verb {
        Verb::Enrol(options) => {
            let joining = &options.joining;
            let folder = role_directory(&joining.folder, "agent");
            let token = read_role_token(&joining.token_file, "agent")?.token;
            if options.fips {
                Home::create(&folder)?;
                AgentFolder::require_fips(&folder)?;
            }
            runtime.block_on(enrol(&folder, token, options.settings(), machine))
        }
        Verb::Run(options) => runtime
            .block_on(async { run(&role_directory(&options.folder, "agent"), machine, notify, told_to_stop()).await }),
    }
}

/// Creates an agent directory, and enrols the agent in the cluster. After an interruption, run it again with the same
/// token.
pub async fn enrol(path: &Path, token: JoinToken, settings: Settings, machine: &Machine) -> Result<(), DaemonError> {
    let home = Home::create(path)?;
    if home.is_finished()? && has_expired(&home, machine) {
        return renew(path, token, settings.members, machine).await;
    }
    if !home.has_identity("")? {
        let newcomer = EnrollingParty::Agent { name: settings.name.clone() };
        enrol_host(path, Enrolling { token, endpoints: settings.members.clone(), newcomer }, machine).await?;
    }
    Ok(home.write_settings(&settings)?)
}

/// Gives an enrolled agent a new certificate with a renewal token. Its settings and data stay as they are.
pub async fn renew(
    path: &Path,
    token: JoinToken,
    endpoints: Vec<String>,
    machine: &Machine,
) -> Result<(), DaemonError> {
    let settings: Settings = Home::open(path)?.settings()?.ok_or(HostError::NoFolder { path: path.to_owned() })?;
    enrol_again(path, Enrolling { token, endpoints, newcomer: EnrollingParty::Agent { name: settings.name } }, machine)
        .await?;
    Ok(())
}

/// Writes the identity and settings of an agent that the cluster already knows. Used for a room's agent.
pub fn furnish(path: &Path, settings: &Settings, identity: &Identity, roots: &str) -> Result<(), DaemonError> {
    let home = Home::create(path)?;
    home.write_roots("", roots)?;
    home.write_identity("", identity)?;
    Ok(home.write_settings(settings)?)
}

/// Runs the agent in a directory until `stop` completes.
pub async fn run(
    path: &Path,
    machine: &Machine,
    notify: &Notify,
    stop: impl Future<Output = ()>,
) -> Result<(), DaemonError> {
    let settings = Home::open(path)?.settings()?.ok_or_else(|| HostError::NoFolder { path: path.to_owned() })?;
    let folder = AgentFolder::open(path, Arc::clone(&machine.entropy))?;
    run_with(JobContext::new(folder, machine.clone(), settings), notify, stop).await
}

/// Like [`run`], with settings and connectors that the caller provides.
pub async fn run_with(context: JobContext, notify: &Notify, stop: impl Future<Output = ()>) -> Result<(), DaemonError> {
    let (folder, machine, settings) = (context.folder.clone(), &context.machine.clone(), context.settings.clone());
    let home = Home::open(folder.path())?;
    let _lock = folder.disk().lock(LOCK).map_err(DaemonError::Lock)?;
    let transport = Arc::new(home.transport(&machine.clock)?);
    let members = Arc::new(Members::new(Arc::clone(&transport), settings.members.clone()));
    thaw_what_is_left(folder.disk()).map_err(|source| FolderError::Disk { file: "frozen".into(), source })?;
    let spool = Spool::open(Arc::clone(folder.disk()), settings.spool_limits())?;
    let (memory, book) = RunStore::open(Arc::clone(folder.disk()), ORDERS)?;
    let dialer = DepotDialer::new(&transport, Arc::clone(&machine.clock))?;
    let reach = Arc::new(DepotConnections(if settings.bbr { dialer.with_bbr() } else { dialer }));
    let probe = ClockProbe::new(&transport, &transport.members.with(&settings.members))?;
    let agent =
        Arc::new(AgentState::new(JobContext { corrected: Some(probe.corrected()), ..context }, spool, members, reach));
    agent.resume()?;

    let host = Host {
        dial: MemberDialer(Arc::clone(&transport)),
        runner: Runs::new(Arc::clone(&agent)),
        entropy: Arc::clone(&machine.entropy),
        version: strongroom_host::version::with_commit(),
        members: settings.members.clone(),
    };
    let following = Follower::new(host, memory, book).with_corrected(probe.corrected());
    let following = following.with_jobs(Arc::new(requests::Requests(Arc::clone(&agent))));
    let (halt, is_halted) = watch::channel(false);
    let presence = following.presence();
    let pages = HealthEndpoints {
        agent: Arc::clone(&agent),
        transport: Arc::clone(&transport),
        is_connected: presence.clone(),
    };
    let asked = listen(notify.health().own_address(settings.health.as_deref())).await.map_err(DaemonError::Listen)?;
    let following = following.with_problems(Arc::new(AgentProblems::new(pages.clone())));
    let reporting = Arc::clone(&agent);
    let following = following.with_journals(Arc::new(move || reporting.followers().reports(reporting.context())));
    let mut following = std::pin::pin!(following.keep(is_halted));
    tracing::info!(agent = %agent.folder().agent(), "agent started");
    notify.ready();
    let followed = tokio::select! {
        () = stop => None,
        followed = &mut following => Some(followed),
        () = keep_renewed(&home, &transport, &settings.members, machine.clock.as_ref()) => None,
        () = Box::pin(tasks::keep_in_sync(Arc::clone(&agent), presence.clone())) => None,
        () = Box::pin(run_offline_scheduler(Arc::clone(&agent), presence)) => None,
        () = Box::pin(continuous::supervise(Arc::clone(&agent))) => None,
        () = probe.keep() => None,
        () = notify.keep_alive() => None,
        () = notify.health().serve(pages, asked) => None,
    };
    notify.stopping();
    halt.send_replace(true);
    agent.stop().await;
    match followed {
        Some(followed) => Ok(followed?),
        None => Ok(following.await?),
    }
}

/// Initialises the count of agent starts in a directory that replaces a lost agent directory. The count continues from
/// `last_start`, because the coordinator refuses an agent whose count has decreased.
#[doc(hidden)]
pub fn continue_starts(disk: Arc<dyn strongroom_platform::disk::Disk>, last_start: u64) -> Result<(), DaemonError> {
    Ok(RunStore::create_after(disk, ORDERS, last_start)?)
}
