//! Creates a member's keys and first Raft log entries, before the member is reachable over the network.
//!
//! Three operations use this setup: bootstrapping a cluster, converting a room's member into a daemon, and forcing a
//! new cluster. The steps are:
//!
//! 1. The root CA signs the member's issuer.
//! 2. The issuer signs certificates for the member and its operator.
//! 3. The member runs briefly, alone and without a socket, so that its initial state goes through the log like every
//!    later change.

use std::sync::Arc;
use std::time::Duration;

use strongroom_core::id::ClientSession;
use strongroom_host::{Home, HostError, Transport};
use strongroom_platform::clock::pause;
use strongroom_platform::rng::random_array;
use strongroom_platform::tls::{
    HotIdentity, Identity, Issuer, PendingIdentity, Region, Role, RootAuthority, SpiffeId, SubjectId,
};

use super::{DaemonError, Machine, home};
use crate::id::MemberId;
use crate::member::{Answer, Member};
use crate::raft::Role as Part;
use crate::server::certifier::note_of;
use crate::server::engine::subject_of;
use crate::server::peers::Links;
use crate::server::{Engine, EngineError};
use crate::state::cluster::session::OpenSession;
use crate::state::enrolment::issuance::IssuanceBasis;
use crate::state::{Actor, Command, Decision, Outcome, Request, Sequence, Stamp};

/// The Raft tick interval during initial setup, when the member runs without peers. At this rate the member elects
/// itself leader within 200 ms.
const TICK: Duration = Duration::from_millis(10);
/// Timeout for the single-member cluster to commit its initial commands.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The keys and certificates with which a new member's directory starts.
pub(super) struct Keys {
    pub(super) issuer: Issuer,
    pub(super) own: Identity,
    pub(super) operator: Identity,
}

impl Keys {
    /// Generates keys and certificates for a member, the member's issuer and an operator.
    pub(super) fn make(
        root: &RootAuthority,
        (member, region): (MemberId, &Region),
        operator: SpiffeId,
        machine: &Machine,
    ) -> Result<Self, DaemonError> {
        let (trust_domain, subject) = (root.trust_domain(), SubjectId(subject_of(member)));
        let name = |role| SpiffeId { trust_domain: trust_domain.clone(), region: region.clone(), role, subject };
        let pending = PendingIdentity::new(name(Role::Issuer)).map_err(HostError::Request)?;
        let request = pending.request().check(pending.id()).map_err(HostError::Request)?;
        let certificate = root.sign_issuer(&request, machine.clock.wall(), machine.entropy.as_ref());
        let issuer = pending.into_issuer(&certificate.map_err(DaemonError::Authority)?);
        let issuer = issuer.map_err(DaemonError::Authority)?;
        let own = leaf(&issuer, name(Role::Coordinator), machine)?;
        let operator = leaf(&issuer, operator, machine)?;
        Ok(Self { issuer, own, operator })
    }

    /// Writes the keys and their root certificate to the member's directory.
    pub(super) fn write(&self, home: &Home, root: &RootAuthority) -> Result<(), DaemonError> {
        for (folder, identity) in [(home::OWN, &self.own), (home::OPERATOR, &self.operator)] {
            home.write_roots(folder, &root.certificate_pem())?;
            home.write_identity(folder, identity)?;
        }
        home::write_issuer(home, &self.issuer)
    }
}

/// Generates a key for `id` and has `issuer` sign its certificate.
pub(super) fn leaf(issuer: &Issuer, id: SpiffeId, machine: &Machine) -> Result<Identity, DaemonError> {
    let pending = PendingIdentity::new(id).map_err(HostError::Request)?;
    let request = pending.request().check(pending.id()).map_err(HostError::Request)?;
    let ttl = request.id().role.certificate_ttl();
    let chain = issuer.issue(&request, ttl, machine.clock.wall(), machine.entropy.as_ref());
    let path = std::path::PathBuf::from(home::OWN);
    let chain = chain.map_err(DaemonError::Authority)?;
    Ok(pending.into_identity(chain).map_err(|source| HostError::Identity { path, source })?)
}

/// Returns the commands that record the initial certificates in the cluster's state. Unlike later certificates, these
/// are issued without a join token or a previous certificate.
pub(super) fn notes<'a>(certified: impl IntoIterator<Item = &'a Identity>) -> Result<Vec<Command>, DaemonError> {
    let notes = certified.into_iter().map(|it| note_of(it.chain(), IssuanceBasis::Founding).map(Command::from));
    let notes = notes.collect::<Option<Vec<_>>>();
    Ok(notes.ok_or(HostError::Senseless { what: "failed to record a certificate" })?)
}

/// Runs the member without peers or a socket until it has committed `commands`.
pub(super) async fn commit_alone(
    home: &Home,
    member: Member,
    commands: Vec<Command>,
    machine: &Machine,
) -> Result<(), DaemonError> {
    let session = ClientSession(random_array(machine.entropy.as_ref()).map_err(HostError::Entropy)?);
    let own = Arc::new(HotIdentity::new(home.identity(home::OWN)?));
    let transport = Transport::new(own, home.roots(home::OWN)?, Arc::clone(&machine.clock));
    let (me, tls) = (member.identity().member, transport.to_other_members()?);
    let links = Links::new(me, tls, home.data()?, tokio::runtime::Handle::current());
    let (engine, thread) = Engine::start(member, Arc::new(links), Arc::clone(&machine.clock), TICK);
    let agreed = tokio::time::timeout(COMMIT_TIMEOUT, async {
        tokio::select! {
            agreed = submit_all(&engine, session, commands) => agreed,
            () = tick_until_stopped(&engine) => Err(DaemonError::Defect),
        }
    });
    let agreed = agreed.await;
    engine.stop().await;
    let ended = tokio::task::spawn_blocking(|| thread.join()).await;
    match ended {
        Ok(Ok(Ok(()))) => {}
        Ok(Ok(Err(error))) => return Err(DaemonError::Member(error)),
        _ => return Err(DaemonError::Defect),
    }
    agreed
        .map_err(|_| HostError::NoAnswer { last: "the member did not become leader of its new cluster".to_owned() })?
}

async fn submit_all(engine: &Engine, session: ClientSession, commands: Vec<Command>) -> Result<(), DaemonError> {
    drop(engine.watch().wait_for(|standing| standing.role == Part::Leader).await);
    submit_with_retry(engine, None, OpenSession { session }.into()).await?;
    for (command, number) in commands.into_iter().zip(1..) {
        submit_with_retry(engine, Some((session, Sequence(number))), command).await?;
    }
    Ok(())
}

async fn submit_with_retry(
    engine: &Engine,
    session: Option<(ClientSession, Sequence)>,
    command: Command,
) -> Result<(), DaemonError> {
    let request = Request {
        session,
        acknowledged_below: session.map_or(Sequence(0), |(_, sequence)| sequence),
        actor: Actor::System,
        decision: Decision::default(),
        stamp: Stamp::default(),
        command,
    };
    loop {
        match engine.submit(request.clone()).await {
            Ok(Answer::Applied { outcome: Outcome::Done(_), .. }) => return Ok(()),
            Ok(Answer::Applied { outcome: Outcome::Rejected(refusal), .. }) => {
                return Err(DaemonError::Rejected(refusal));
            }
            Ok(_) | Err(EngineError::Overloaded) => pause(TICK).await,
            Err(EngineError::Ended) => return Err(DaemonError::Defect),
        }
    }
}

/// Wakes the engine on every tick until the engine stops.
async fn tick_until_stopped(engine: &Engine) {
    while engine.wake().is_ok() {
        pause(TICK).await;
    }
}
