//! `coordinator run`: runs a member from its directory until it is signalled to stop.
//!
//! Startup reads the settings and identity, opens the member, binds the socket and fetches the deny-list, and only then
//! notifies the service manager. Shutdown transfers leadership before anything stops. If the member fails, the command
//! returns an error; the member is never restarted in the same process.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strongroom_host::{Home, HostError, Notify, Transport, chain_of};
use strongroom_platform::clock::{Clock, pause};
use strongroom_platform::tls::HotIdentity;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::clock::MemberClock;
use super::clock::watch::ClockWatch;
use super::growth::reconcile_members;
use super::health::Pages;
use super::health::syncs::Syncs;
use super::issuer::store::IssuerStore;
use super::issuer::{keeper, service};
use super::recover::details;
use super::renewal::Renewal;
use super::settings::Settings;
use super::{DaemonError, Machine, home, listeners};
use crate::member::{Event, Member, OpenError, quarantine};
use crate::raft::Role;
use crate::server::certifier::Certifier;
use crate::server::forward::Forwarder;
use crate::server::{self, Engine, IssuanceSettings, NetworkSettings, Running, run_with_services};
use crate::state::base::text::Subject;
use crate::state::cluster::membership::HandOver;
use crate::state::registry::members::{MemberBooted, PutMember};
use crate::state::{Actor, Outcome, Refusal, query};

/// The interval between checks for whether the member has stopped. Also the interval between retries of the requests
/// that the member sends at startup.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout for one attempt to record in the cluster's state that this member has started.
const BOOT_RECORD_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for transferring leadership at shutdown. When it expires, the member stops anyway and the remaining
/// members hold an election.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the watchdog task waits for the member's thread to respond before treating the member as stuck.
const WATCHDOG_INSPECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the member in a directory until `stop` resolves or the member stops.
pub async fn run(
    path: &Path,
    machine: &Machine,
    notify: &Notify,
    stop: impl Future<Output = ()>,
) -> Result<(), DaemonError> {
    let home = Home::open(path)?;
    let settings = home::settings(&home)?;
    let own = Arc::new(HotIdentity::new(home.identity(home::OWN)?));
    let clock = Arc::new(MemberClock::new(Arc::clone(&machine.clock), Arc::clone(&own)));
    let machine = &Machine { clock: Arc::clone(&clock) as Arc<dyn Clock>, entropy: Arc::clone(&machine.entropy) };
    let transport = Transport::new(own, home.roots(home::OWN)?, Arc::clone(&machine.clock));
    let transport = Arc::new(Transport { grace: settings.renewal_grace(), ..transport });
    let syncs = Syncs::default();
    let disk = syncs.over(home.data()?, Arc::clone(&machine.clock));
    let member = Member::open(&disk, settings.timing.member(), machine.entropy.as_ref());
    let member = member.map_err(DaemonError::Open)?;
    let identity = *member.identity();
    let running = start(member, &home, &settings, &transport, (machine, &clock)).await?;
    let mut tasks = JoinSet::new();
    let listener = match notify.health().own_address(settings.health.as_deref()) {
        Some(address) => Some(listen(address).await?),
        None => None,
    };
    let pages =
        Pages::of(&running, Arc::clone(&machine.clock)).with_issuer(running.certifier().cloned()).with_syncs(syncs);
    let pages = pages.with_member_clock(Arc::clone(&clock)).with_certificate(Arc::clone(&transport));
    tasks.spawn(notify.health().serve(pages, listener));
    let own = own_name(&transport)?;
    spawn_background_tasks(&mut tasks, &home, &transport, &running, &clock)?;
    let store = issuer_store(&home, &transport, running.certifier());
    tasks
        .spawn(after_clock_vote(&clock, keeper::maintain_issuers(store, Arc::clone(running.links()), machine.clone())));
    tracing::info!(member = %identity.member, boot = identity.boot, address = %running.address(), "coordinator member started");
    notify.ready();
    let forwarder = forwarder(&running, own, machine).searching();
    let booted = MemberBooted { member: identity.member, boot: identity.boot };
    let put = PutMember { member: identity.member, details: details(&settings)? };
    let ended = tokio::select! {
        () = stop => None,
        () = has_ended(&running) => None,
        refusal = record_boot(&forwarder, booted, put) => Some(DaemonError::NotTaken(refusal)),
        () = ping_watchdog(running.engine(), notify) => None,
    };
    notify.stopping();
    tasks.shutdown().await;
    if ended.is_none() {
        hand_over(running.engine()).await;
    }
    let thread = running.stop().await;
    match tokio::task::spawn_blocking(|| thread.join()).await {
        Ok(Ok(Ok(()))) => ended.map_or(Ok(()), Err),
        Ok(Ok(Err(error))) => Err(DaemonError::Member(error)),
        _ => Err(DaemonError::Defect),
    }
}

/// Whether the member in a directory, which has ended with an error, would fail again until a person has acted.
#[doc(hidden)]
pub fn needs_a_person(path: &Path, error: &DaemonError) -> bool {
    let is_quarantined = || Some(quarantine::read(&Home::open(path).ok()?.data().ok()?).ok()?.is_some());
    match error {
        DaemonError::Open(OpenError::InUse | OpenError::NoSpace(_)) => false,
        DaemonError::Open(_) | DaemonError::NotTaken(_) => true,
        _ => is_quarantined().unwrap_or(false),
    }
}

async fn start(
    member: Member,
    home: &Home,
    settings: &Settings,
    transport: &Transport,
    (machine, clock): (&Machine, &MemberClock),
) -> Result<Running, DaemonError> {
    let listener = listen(&settings.listen).await?;
    let desk = match home::issuer(home)? {
        Some(issuer) => {
            let (doors, entropy) = (listeners::desk_doors(transport)?, Arc::clone(&machine.entropy));
            Some(IssuanceSettings { doors, issuer, actor: own_name(transport)?, entropy })
        }
        None => None,
    };
    let shell = server::Settings {
        tick: settings.timing.tick(),
        disk: home.data()?,
        clock: Arc::clone(&machine.clock),
        server: listeners::door(transport)?,
        client: transport.to_other_members()?,
        listener,
        known: settings.members()?,
    };
    let (denied, machine) = (Arc::clone(&transport.denied), Some(Arc::clone(clock.machine())));
    let extras =
        NetworkSettings { denied, desk, routes: settings.routes.clone(), machine, grace: Some(transport.grace) };
    run_with_services(member, shell, extras, |engine, certifier| {
        service::routes(issuer_store(home, transport, certifier), engine.clone())
    })
    .map_err(DaemonError::Run)
}

fn issuer_store(home: &Home, transport: &Transport, certifier: Option<&Arc<Certifier>>) -> IssuerStore {
    IssuerStore { home: home.clone(), certifier: certifier.cloned(), denied: Arc::clone(&transport.denied) }
}

async fn listen(address: &str) -> Result<TcpListener, DaemonError> {
    let listener = TcpListener::bind(address).await;
    listener.map_err(|source| DaemonError::Listen { address: address.to_owned(), source })
}

/// Spawns the member's background tasks.
fn spawn_background_tasks(
    tasks: &mut JoinSet<()>,
    home: &Home,
    transport: &Arc<Transport>,
    running: &Running,
    clock: &Arc<MemberClock>,
) -> Result<(), DaemonError> {
    let renewal = Renewal {
        home: home.clone(),
        transport: Arc::clone(transport),
        certifier: running.certifier().cloned(),
        links: Arc::clone(running.links()),
        clock: Arc::clone(clock) as Arc<dyn Clock>,
    };
    let (engine, links) = (running.engine().clone(), Arc::clone(running.links()));
    let watch = ClockWatch { clock: Arc::clone(clock), engine: engine.clone(), links, tls: transport.to_clocks()? };
    tasks.spawn(watch.run());
    tasks.spawn(after_clock_vote(clock, renewal.run()));
    tasks.spawn(super::rebuild::save_member_count(home.clone(), engine.clone()));
    tasks.spawn(reconcile_members(engine, Arc::clone(clock) as Arc<dyn Clock>));
    Ok(())
}

/// Delays `task` until this machine's clock has first been compared with the other voters' clocks. With a wrong clock,
/// a task that checks certificate expiry would treat valid certificates as expired.
fn after_clock_vote<T: Future<Output = ()>>(clock: &Arc<MemberClock>, task: T) -> impl Future<Output = ()> + use<T> {
    let clock = Arc::clone(clock);
    async move {
        clock.wait_for_first_vote().await;
        task.await;
    }
}

fn forwarder(running: &Running, actor: Actor, machine: &Machine) -> Forwarder {
    let (engine, links) = (running.engine().clone(), Arc::clone(running.links()));
    Forwarder::new(engine, links, actor, Arc::clone(&machine.entropy))
}

/// Returns the identity that Raft log entries record as the author of this member's own requests.
fn own_name(transport: &Transport) -> Result<Actor, DaemonError> {
    let subject = Subject::new(&transport.own.current().id().to_string());
    let subject = subject.map_err(|_| HostError::Senseless { what: "the member's name is too long" })?;
    Ok(Actor::Identity(subject))
}

async fn has_ended(running: &Running) {
    while !running.has_ended() {
        pause(POLL_INTERVAL).await;
    }
}

/// Records this member's start in the cluster, retrying while there is no leader. Resolves only if the cluster rejects
/// the member.
async fn record_boot(forwarder: &Forwarder, booted: MemberBooted, put: PutMember) -> Refusal {
    loop {
        match forwarder.ask(booted.into(), BOOT_RECORD_TIMEOUT).await {
            Ok(Outcome::Rejected(refusal @ (Refusal::Retired(_) | Refusal::StaleBoot(_)))) => {
                // If an earlier attempt succeeded but its response was lost, the retry is rejected with `StaleBoot` and
                // this process's own boot number. That is harmless. Only a higher boot number means that another
                // process has since started as this member.
                if refusal != Refusal::StaleBoot(booted.boot) {
                    return refusal;
                }
                break;
            }
            Ok(_) => break,
            Err(error) => {
                tracing::warn!(error = chain_of(&error), "the cluster has not recorded this member's start yet");
                pause(POLL_INTERVAL).await;
            }
        }
    }
    update_address(forwarder, put).await;
    std::future::pending().await
}

/// Updates this member's registered address in the cluster's state, if that address differs from the member's settings.
async fn update_address(forwarder: &Forwarder, put: PutMember) {
    loop {
        let (member, details) = (put.member, put.details.clone());
        let is_known = forwarder.engine().inspect(move |it| {
            let row = query::member(it.machine().rows(), &member).ok().flatten();
            row.is_some_and(|row| row.details == Some(details))
        });
        if is_known.await.unwrap_or(true) {
            return;
        }
        match forwarder.ask(put.clone().into(), BOOT_RECORD_TIMEOUT).await {
            Ok(Outcome::Rejected(refusal)) => {
                tracing::error!(%refusal, until_restart = true, "the cluster rejected the address in config.toml");
                return;
            }
            Ok(Outcome::Done(_)) => return tracing::info!("the cluster has recorded this member's new address"),
            Err(error) => {
                tracing::warn!(error = chain_of(&error), "the cluster has not recorded this member's address");
                pause(POLL_INTERVAL).await;
            }
        }
    }
}

/// Pings the service manager's watchdog, if there is one, while the member responds. Never resolves.
async fn ping_watchdog(engine: &Engine, notify: &Notify) {
    let Some(beat) = notify.beat() else { return std::future::pending().await };
    loop {
        let looked = tokio::time::timeout(WATCHDOG_INSPECT_TIMEOUT, engine.inspect(Member::standing)).await;
        if matches!(looked, Ok(Ok(_))) {
            notify.alive();
        }
        pause(beat).await;
    }
}

/// If this member is the leader, transfers leadership to the most up-to-date active voter, if there is one.
async fn hand_over(engine: &Engine) {
    let next = engine.inspect(|member| {
        let (me, voters) = (member.identity().member, &member.machine().configuration().voters);
        let progress = member.group().progress().into_iter();
        let able = progress.filter(|it| it.member != me && it.is_active && voters.contains(&it.member));
        able.max_by_key(|it| it.matched).map(|it| (me, it.member))
    });
    let Ok(Some((from, to))) = next.await else { return };
    if engine.standing().role != Role::Leader {
        return;
    }
    // Submit a `HandOver` command so that the leadership transfer appears in the audit log. The transfer goes ahead
    // even if the command does not commit in time.
    let noted = engine.submit(server::system_request(HandOver { from, to }.into()));
    let noted = tokio::time::timeout(TRANSFER_TIMEOUT, noted).await;
    tracing::debug!(?noted, "the hand-over is noted");
    if engine.standing().role != Role::Leader || engine.event(Event::Transfer { to }).is_err() {
        return;
    }
    let mut standing = engine.watch();
    let handed = standing.wait_for(|standing| standing.role != Role::Leader);
    let is_done = matches!(tokio::time::timeout(TRANSFER_TIMEOUT, handed).await, Ok(Ok(_)));
    tracing::info!(%to, is_done, "leadership is handed over");
}
