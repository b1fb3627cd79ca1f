//! `coordinator run`: a member from its folder until it is told to stop.
//!
//! Owns the order: settings and identity are read, the member opens, the socket is bound, the deny-list is fetched, and
//! only then is the service manager told. On the way down leadership is handed over before anything stops. A member that
//! ends by itself ends this with an error; nothing is started again in the same process.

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
use super::growth::grow;
use super::health::Pages;
use super::health::syncs::Syncs;
use super::issuer::store::IssuerStore;
use super::issuer::{keeper, service};
use super::recover::details;
use super::renewal::Renewal;
use super::settings::Settings;
use super::{DaemonError, Machine, doors, home};
use crate::member::{Event, Member};
use crate::raft::Role;
use crate::server::certifier::Certifier;
use crate::server::forward::Forwarder;
use crate::server::{self, Desk, Engine, Extras, Running, run_with_services};
use crate::state::base::text::Subject;
use crate::state::cluster::membership::HandOver;
use crate::state::registry::members::{MemberBooted, PutMember};
use crate::state::{Actor, Outcome, Refusal, query};

/// How often it is looked whether the member has ended by itself.
const LOOK: Duration = Duration::from_millis(100);
/// How long the group may take to hear of this start.
const BOOT_PATIENCE: Duration = Duration::from_secs(30);
/// How long a hand-over may take; then the member stops, and the others elect.
const HAND_OVER_TIME_MAX: Duration = Duration::from_secs(2);
/// How long the member may take to look at itself before it counts as stuck.
const ALIVE_TIME_MAX: Duration = Duration::from_secs(5);

/// Runs the member of a folder until `stop` resolves, or until it ends.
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
    accompany(&mut tasks, &home, &transport, &running, &clock)?;
    let store = issuer_store(&home, &transport, running.certifier());
    tasks.spawn(once_asked(&clock, keeper::keep(store, Arc::clone(running.links()), machine.clone())));
    tracing::info!(member = %identity.member, boot = identity.boot, address = %running.address(), "coordinator member started");
    notify.ready();
    let forwarder = forwarder(&running, own, machine);
    let booted = MemberBooted { member: identity.member, boot: identity.boot };
    let put = PutMember { member: identity.member, details: details(&settings)? };
    let ended = tokio::select! {
        () = stop => None,
        () = has_ended(&running) => None,
        refusal = not_taken(&forwarder, booted, put) => Some(DaemonError::NotTaken(refusal)),
        () = watch_over(running.engine(), notify) => None,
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
            let (doors, entropy) = (doors::desk_doors(transport)?, Arc::clone(&machine.entropy));
            Some(Desk { doors, issuer, actor: own_name(transport)?, entropy })
        }
        None => None,
    };
    let shell = server::Settings {
        tick: settings.timing.tick(),
        disk: home.data()?,
        clock: Arc::clone(&machine.clock),
        server: doors::door(transport)?,
        client: transport.to_other_members()?,
        listener,
        known: settings.members()?,
    };
    let (denied, machine) = (Arc::clone(&transport.denied), Some(Arc::clone(clock.machine())));
    let extras = Extras { denied, desk, routes: settings.routes.clone(), machine, grace: Some(transport.grace) };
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

/// Starts what a member does besides answering.
fn accompany(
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
    tasks.spawn(watch.keep());
    tasks.spawn(once_asked(clock, renewal.keep()));
    tasks.spawn(super::rebuild::save_member_count(home.clone(), engine.clone()));
    tasks.spawn(grow(engine, Arc::clone(clock) as Arc<dyn Clock>));
    Ok(())
}

/// What goes by the end of certificates begins when others were asked for the time: it would take those that are good for
/// over.
fn once_asked<T: Future<Output = ()>>(clock: &Arc<MemberClock>, task: T) -> impl Future<Output = ()> + use<T> {
    let clock = Arc::clone(clock);
    async move {
        clock.has_asked().await;
        task.await;
    }
}

fn forwarder(running: &Running, actor: Actor, machine: &Machine) -> Forwarder {
    let (engine, links) = (running.engine().clone(), Arc::clone(running.links()));
    Forwarder::new(engine, links, actor, Arc::clone(&machine.entropy))
}

/// This member, as it is named in the log.
fn own_name(transport: &Transport) -> Result<Actor, DaemonError> {
    let subject = Subject::new(&transport.own.current().id().to_string());
    let subject = subject.map_err(|_| HostError::Senseless { what: "the member's name is too long" })?;
    Ok(Actor::Identity(subject))
}

async fn has_ended(running: &Running) {
    while !running.has_ended() {
        pause(LOOK).await;
    }
}

/// Tells the group that this member has started. Resolves only if the group does not take it; a group without a leader
/// hears of it later.
async fn not_taken(forwarder: &Forwarder, booted: MemberBooted, put: PutMember) -> Refusal {
    loop {
        match forwarder.ask(booted.into(), BOOT_PATIENCE).await {
            Ok(Outcome::Rejected(refusal @ (Refusal::Retired(_) | Refusal::StaleBoot(_)))) => {
                // Asked for twice, it is stale the second time: whose number is higher was started later.
                if refusal != Refusal::StaleBoot(booted.boot) {
                    return refusal;
                }
                break;
            }
            Ok(_) => break,
            Err(error) => {
                tracing::warn!(error = chain_of(&error), "the cluster has not recorded this member's start yet");
                pause(LOOK).await;
            }
        }
    }
    tell_address(forwarder, put).await;
    std::future::pending().await
}

/// Tells the group where this member is reached, if its settings say something else than the registry.
async fn tell_address(forwarder: &Forwarder, put: PutMember) {
    loop {
        let (member, details) = (put.member, put.details.clone());
        let is_known = forwarder.engine().inspect(move |it| {
            let row = query::member(it.machine().rows(), &member).ok().flatten();
            row.is_some_and(|row| row.details == Some(details))
        });
        if is_known.await.unwrap_or(true) {
            return;
        }
        match forwarder.ask(put.clone().into(), BOOT_PATIENCE).await {
            Ok(Outcome::Rejected(refusal)) => {
                tracing::error!(%refusal, until_restart = true, "the cluster rejected the address in config.toml");
                return;
            }
            Ok(Outcome::Done(_)) => return tracing::info!("the cluster has recorded this member's new address"),
            Err(error) => {
                tracing::warn!(error = chain_of(&error), "the cluster has not recorded this member's address");
                pause(LOOK).await;
            }
        }
    }
}

/// Tells the service manager that the member answers. Without a watchdog this never resolves; nor does it with one.
async fn watch_over(engine: &Engine, notify: &Notify) {
    let Some(beat) = notify.beat() else { return std::future::pending().await };
    loop {
        let looked = tokio::time::timeout(ALIVE_TIME_MAX, engine.inspect(Member::standing)).await;
        if matches!(looked, Ok(Ok(_))) {
            notify.alive();
        }
        pause(beat).await;
    }
}

/// Hands leadership to the voter that follows most closely, if this member leads and there is one.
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
    // The audit log tells of it if the group agrees in time; it is handed over in any case.
    let noted = engine.submit(server::of_the_group(HandOver { from, to }.into()));
    let noted = tokio::time::timeout(HAND_OVER_TIME_MAX, noted).await;
    tracing::debug!(?noted, "the hand-over is noted");
    if engine.standing().role != Role::Leader || engine.event(Event::Transfer { to }).is_err() {
        return;
    }
    let mut standing = engine.watch();
    let handed = standing.wait_for(|standing| standing.role != Role::Leader);
    let is_done = matches!(tokio::time::timeout(HAND_OVER_TIME_MAX, handed).await, Ok(Ok(_)));
    tracing::info!(%to, is_done, "leadership is handed over");
}
