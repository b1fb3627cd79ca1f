//! Converts operators' commands from their wire form into state machine commands.
//!
//! Rejects malformed messages. Authorisation and execution happen elsewhere.

mod failover;
mod sources;

use std::collections::BTreeSet;

pub(super) use sources::TAGS;
use strongroom_core::id::{ClientSession, RestoreId, SnapshotId};
use strongroom_core::time::WallTime;
use strongroom_model::names::TransactionName;
use strongroom_platform::tls::{PeerIdentity, SpiffeId};
use strongroom_proto::operators::v1::execute_request::Command as Wire;
use strongroom_proto::operators::v1::{ExecuteRequest, MintToken, deny};

use super::words;
use crate::id::MemberId;
use crate::state::audit::restores::{ReportPointRestore, ReportRestore, RestoreKind};
use crate::state::base::text::{CountryCode, JurisdictionName, Name, SourceName, Subject};
use crate::state::catalog::damage::RequestCheck;
use crate::state::catalog::retention::SetTrashPeriod;
use crate::state::catalog::retention::suspects::{AcceptSnapshot, WatchRestore};
use crate::state::catalog::uploads;
use crate::state::cluster::guards::SetGuards;
use crate::state::cluster::rules::CommitRule;
use crate::state::cluster::{rules, session};
use crate::state::enrolment::tokens;
use crate::state::enrolment::tokens::{SecretHash, TokenTerms};
use crate::state::identity::denials::{Denial, Deny};
use crate::state::registry::operators::{AddOperator, OperatorRole, RemoveOperator, SetOperatorRoles};
use crate::state::registry::{agents, depots, members, places};
use crate::state::schedule::runs::commands::{FinishRun, QueueRun, SetHostGroupCap};
use crate::state::schedule::runs::{RunCause, RunOutcome, RunPlan};
use crate::state::schedule::source_lifecycle;
use crate::state::{Actor, Command, Decision, Request, Sequence, Stamp};

/// The reason why a message is malformed.
pub(super) type Malformed = &'static str;

/// Converts a message into a request. Its access decision and timestamp are set when it is proposed.
pub(super) fn request(message: ExecuteRequest, peer: &PeerIdentity) -> Result<Request, Malformed> {
    let (session, acknowledged_below) = match message.session {
        Some(session) => {
            let id = ClientSession(fixed(&session.id, "a session id must be 16 bytes")?);
            (Some((id, Sequence(session.sequence))), Sequence(session.acknowledged_below))
        }
        None => (None, Sequence(0)),
    };
    let command = command(message.command.ok_or("the command is missing")?)?;
    if let Command::Deny(deny) = &command {
        check_denial(&deny.denial, peer)?;
    }
    Ok(Request { session, acknowledged_below, ..idempotent_request(command, peer)? })
}

/// Builds a request without a session, for a command that is safe to retry as it is.
pub(super) fn idempotent_request(command: Command, peer: &PeerIdentity) -> Result<Request, Malformed> {
    let actor = subject(&peer.id.to_string())?;
    Ok(Request {
        session: None,
        acknowledged_below: Sequence(0),
        actor: Actor::Identity(actor),
        decision: Decision::default(),
        stamp: Stamp::default(),
        command,
    })
}

fn command(wire: Wire) -> Result<Command, Malformed> {
    Ok(match wire {
        Wire::OpenSession(it) => {
            let session = ClientSession(fixed(&it.id, "a session id must be 16 bytes")?);
            session::OpenSession { session }.into()
        }
        Wire::PutJurisdiction(it) => {
            let codes = it.codes.iter().map(|code| CountryCode::new(code)).collect::<Result<_, _>>();
            let codes = codes.map_err(|_| "a country code must be two upper-case letters")?;
            places::PutJurisdiction { name: jurisdiction(&it.name)?, codes }.into()
        }
        Wire::RemoveJurisdiction(it) => places::RemoveJurisdiction { name: jurisdiction(&it.name)? }.into(),
        Wire::PutRegion(it) => {
            places::PutRegion { name: name(&it.name)?, jurisdiction: jurisdiction(&it.jurisdiction)? }.into()
        }
        Wire::RemoveRegion(it) => places::RemoveRegion { name: name(&it.name)? }.into(),
        Wire::PutSite(it) => places::PutSite { name: name(&it.name)?, region: name(&it.region)? }.into(),
        Wire::RemoveSite(it) => places::RemoveSite { name: name(&it.name)? }.into(),
        wire @ (Wire::MintToken(_)
        | Wire::RevokeToken(_)
        | Wire::Deny(_)
        | Wire::RetireAgent(_)
        | Wire::SetDepotState(_)
        | Wire::AddOperator(_)
        | Wire::SetOperatorRoles(_)
        | Wire::RemoveOperator(_)
        | Wire::RetireMember(_)) => identity(wire)?,
        Wire::RegisterSource(it) => sources::register(&it)?,
        Wire::ChangeSource(it) => sources::change(&it)?,
        Wire::SetContract(it) => sources::set_contract(&it)?,
        Wire::PauseSource(it) => sources::pause(&it)?,
        Wire::RetireSource(it) => source_lifecycle::RetireSource { source: id(&it.source)? }.into(),
        Wire::ReportRestore(it) => restore(&it)?,
        Wire::RecordDisclosure(it) => super::audit::disclosure(it)?,
        Wire::ReportDrill(it) => super::drills::report(&it)?,
        Wire::ExpectDrill(it) => super::drills::expectation(&it)?,
        Wire::RequestCheck(it) => RequestCheck { source: id(&it.source)?, depot: None }.into(),
        Wire::ReviewRestore(it) => super::drills::review(&it)?,
        Wire::MoveSource(it) => failover::move_source(it)?,
        Wire::RemoveDepot(it) => depots::RemoveDepot { depot: id(&it.depot)? }.into(),
        Wire::SetFailover(it) => failover::set(it),
        Wire::ChangeRetention(it) => super::retention::command(id(&it.source)?, &it)?,
        Wire::ChangeResidency(it) => super::residency::command(&it)?,
        Wire::ChangeAccess(it) => super::approvals::command(&it)?,
        Wire::GrantRoles(it) => super::approvals::grant(&it)?,
        Wire::ChangeKeys(it) => super::keys::command(&it)?,
        Wire::ChangeErasure(it) => super::retention::erasure(id(&it.source)?, &it)?,
        Wire::AcceptSnapshot(it) => AcceptSnapshot { source: id(&it.source)?, sequence: it.sequence }.into(),
        Wire::WatchRestore(it) => {
            let restore = RestoreId(fixed(&it.restore, "a restore id must be 16 bytes")?);
            let target = it.target.map(|digest| fixed(&digest, "a digest must be 32 bytes")).transpose()?;
            WatchRestore { source: id(&it.source)?, restore, target, marks: (!it.is_undone).then_some(it.marks) }.into()
        }
        Wire::SetGuards(it) => SetGuards { is_on: it.is_on, is_initial: it.is_initial }.into(),
        Wire::SetTrashPeriod(it) => SetTrashPeriod { trash_ms: it.trash_ms }.into(),
        wire @ (Wire::SetCommitRule(_) | Wire::PreferRegions(_)) => cluster_rules(wire)?,
        wire => runs(wire)?,
    })
}

/// Converts the commands about identities: join tokens, the deny-list, hosts and operators.
fn identity(wire: Wire) -> Result<Command, Malformed> {
    Ok(match wire {
        Wire::MintToken(it) => mint(&it)?.into(),
        Wire::RevokeToken(it) => tokens::RevokeToken { token: id(&it.token)? }.into(),
        Wire::Deny(it) => {
            Deny { denial: denial(it.denied.ok_or("the identity or certificate to deny is missing")?)? }.into()
        }
        Wire::RetireAgent(it) => agents::RetireAgent { agent: id(&it.agent)? }.into(),
        Wire::SetDepotState(it) => {
            let state = |word: &str| words::depot_state(word).ok_or("a depot's state must be active, draining or lost");
            depots::SetDepotState { depot: id(&it.depot)?, from: state(&it.from)?, to: state(&it.to)? }.into()
        }
        Wire::AddOperator(it) => {
            AddOperator { name: name(&it.name)?, subject: subject(&it.identity)?, roles: roles(&it.roles)? }.into()
        }
        Wire::SetOperatorRoles(it) => SetOperatorRoles { name: name(&it.name)?, roles: roles(&it.roles)? }.into(),
        Wire::RemoveOperator(it) => RemoveOperator { name: name(&it.name)? }.into(),
        Wire::RetireMember(it) => members::RetireMember { member: member(&it.member)? }.into(),
        _ => return Err("the command is unknown"),
    })
}

/// Converts the commands about runs and their uploads.
fn runs(wire: Wire) -> Result<Command, Malformed> {
    Ok(match wire {
        Wire::RequestRun(it) => {
            // A manual run belongs to no schedule period.
            let cause = if it.is_forced { RunCause::Forced } else { RunCause::Manual };
            let plan = RunPlan { source: id(&it.source)?, period: 0, attempt: 1, cause };
            QueueRun { run: id(&it.run)?, plan }.into()
        }
        Wire::CallOffRun(it) => FinishRun { run: id(&it.run)?, outcome: RunOutcome::Abandoned }.into(),
        Wire::SetHostGroupCap(it) => {
            let cap = u16::try_from(it.cap).ok().filter(|cap| *cap > 0).ok_or("a cap must be from 1 to 65535")?;
            SetHostGroupCap { host_group: id(&it.host_group)?, cap }.into()
        }
        Wire::FenceUpload(it) => uploads::FenceUpload { source: id(&it.source)?, epoch: it.epoch }.into(),
        _ => return Err("the command is unknown"),
    })
}

/// Converts the commands that configure the cluster's consensus rules.
fn cluster_rules(wire: Wire) -> Result<Command, Malformed> {
    Ok(match wire {
        Wire::SetCommitRule(it) => {
            let rule = CommitRule::of(&it.rule).ok_or("the rule must be across-regions or any-majority")?;
            rules::SetCommitRule { seen: it.seen, rule }.into()
        }
        Wire::PreferRegions(it) => {
            let regions = it.regions.iter().map(|region| name(region)).collect::<Result<_, _>>()?;
            rules::PreferRegions { seen: it.seen, regions }.into()
        }
        _ => return Err("the command is unknown"),
    })
}

/// Converts a request to create a join token. `expires_ms` is set to the token's lifetime here, and becomes an expiry
/// time when the command is proposed.
fn mint(it: &MintToken) -> Result<tokens::MintToken, Malformed> {
    let optional = |text: &str| if text.is_empty() { Ok(None) } else { name(text).map(Some) };
    let terms = TokenTerms {
        role: words::join_role(&it.role).ok_or("a token must be for an agent, a depot, a member or an operator")?,
        region: name(&it.region)?,
        site: optional(&it.site)?,
        name_hint: optional(&it.name_hint)?,
        renews: if it.renews.is_empty() { None } else { Some(subject(&it.renews)?) },
        expires_ms: it.life_ms,
    };
    let secret_hash = SecretHash(fixed(&it.secret_sha256, "the hash of a token's secret must be 32 bytes")?);
    Ok(tokens::MintToken { token: id(&it.token)?, secret_hash, terms })
}

fn denial(denied: deny::Denied) -> Result<Denial, Malformed> {
    Ok(match denied {
        deny::Denied::Serial(serial) => Denial::Serial(id(&serial)?),
        deny::Denied::Identity(identity) => Denial::Identity(subject(&identity)?),
    })
}

/// Checks that an identity to be added to the deny-list is in the caller's trust domain. Identities from other trust
/// domains can't connect anyway.
fn check_denial(denial: &Denial, peer: &PeerIdentity) -> Result<(), Malformed> {
    let Denial::Identity(subject) = denial else { return Ok(()) };
    let id: SpiffeId =
        subject.as_str().parse().map_err(|_| "an identity must have the form spiffe://DOMAIN/REGION/ROLE/ID")?;
    let is_ours = id.trust_domain == peer.id.trust_domain;
    if is_ours {
        Ok(())
    } else {
        Err("the identity belongs to another trust domain, which this cluster does not accept")
    }
}

pub(super) fn roles(words: &[String]) -> Result<BTreeSet<OperatorRole>, Malformed> {
    words.iter().map(|word| words::role(word).ok_or("the role is unknown")).collect()
}

/// Parses a binary id.
pub(super) fn id<T: words::Id>(bytes: &[u8]) -> Result<T, Malformed> {
    T::of(bytes).ok_or("an id has the wrong length")
}

pub(super) fn fixed<const N: usize>(bytes: &[u8], what: Malformed) -> Result<[u8; N], Malformed> {
    bytes.try_into().map_err(|_| what)
}

/// Parses a member id.
pub(super) fn member(text: &str) -> Result<MemberId, Malformed> {
    text.parse().map_err(|_| "a member id must be 16 hexadecimal digits")
}

/// Parses a name.
pub(super) fn name(text: &str) -> Result<Name, Malformed> {
    Name::new(text).map_err(|_| "a name may contain only lower-case letters, digits and hyphens")
}

/// Parses a jurisdiction name.
pub(super) fn jurisdiction(text: &str) -> Result<JurisdictionName, Malformed> {
    JurisdictionName::new(text).map_err(|_| "a jurisdiction must be a country code or the name of a group of countries")
}

pub(super) fn subject(text: &str) -> Result<Subject, Malformed> {
    Subject::new(text).map_err(|_| "an identity must be a SPIFFE id of at most 255 bytes")
}

fn restore(it: &strongroom_proto::operators::v1::ReportRestore) -> Result<Command, Malformed> {
    let report = ReportRestore {
        restore: RestoreId(fixed(&it.restore, "a restore id must be 16 bytes")?),
        snapshot: SnapshotId(fixed(&it.snapshot, "a snapshot id must be 16 bytes")?),
        source: SourceName::new(&it.source).map_err(|_| "the source's name is not valid")?,
        kind: RestoreKind::named(&it.kind).ok_or("a restore must be full, partial or undo")?,
        failed: u16::try_from(it.failed).map_err(|_| "the error code is too large")?,
    };
    if it.transaction.is_empty() {
        return Ok(report.into());
    }
    let transaction = TransactionName::new(&it.transaction).map_err(|_| "the transaction id is not valid")?;
    Ok(ReportPointRestore { report, transaction, committed: WallTime(it.committed_wall_us) }.into())
}
