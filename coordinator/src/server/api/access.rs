//! Authorises operators' commands and reads against the access policy. Only the leader makes these decisions.
//!
//! A **command** is checked against the leader's state just before it is proposed to the Raft log. The decision is
//! stored in the command's log entry. Even a denied command is proposed, so that the audit log records the attempt. In
//! two cases, a denied command is refused without a log entry:
//!
//! - Commands of its kind are not audited.
//! - The limit on recorded denials has been reached.
//!
//! A **read** is checked against the same state that it reads. A denied read is not audited.

use strongroom_core::id::{PolicyHash, SourceId};
use strongroom_core::time::WallTime;
use strongroom_platform::tls::{PeerIdentity, Role as Part, SpiffeId};
use strongroom_proto::common::v1::{Class, Failure};
use tonic::Status;

use super::listings::source_of;
use crate::member::{Answer, Member};
use crate::policy::scope::covers_command;
use crate::policy::{self, Caller};
use crate::raft::Role;
use crate::server::engine::{Engine, EngineError};
use crate::server::failure::{engine_failure, failure, not_applied, rejected, unreadable};
use crate::state::access::query::{covers, needs_totp};
use crate::state::audit::refused;
use crate::state::base::text::Subject;
use crate::state::registry::access::Scopes;
use crate::state::{Command, Decision, Outcome, Refusal, Request, Rows, Verdict};

/// The identity in the client's certificate. Only members and operators may use this service.
pub(super) fn peer<T>(request: &tonic::Request<T>) -> Result<PeerIdentity, Status> {
    let peer = request.extensions().get::<PeerIdentity>();
    let peer = peer.filter(|peer| matches!(peer.id.role, Part::Operator | Part::Coordinator)).cloned();
    peer.ok_or_else(|| Status::permission_denied("this request requires the operator role"))
}

/// Refuses a read that the access policy does not permit. The audit log covers all sources, so an operator who is
/// limited to certain sources can't read it.
pub(super) fn permit(rows: &Rows, peer: &PeerIdentity, action: &'static str) -> Result<(), Failure> {
    let caller = Caller::within(rows, &peer.id, |_| Ok(!matches!(action, "audit.list" | "audit.prove")));
    match policy::decide(&caller.map_err(|error| unreadable(&error))?, action).verdict {
        Verdict::Allowed => Ok(()),
        Verdict::Denied => Err(forbidden()),
    }
}

/// Whether the caller's roles apply to a source.
pub(super) fn is_in_scope(rows: &Rows, peer: &PeerIdentity, source: SourceId) -> Result<bool, Failure> {
    let Ok(subject) = Subject::new(&peer.id.to_string()) else { return Ok(false) };
    let covered = || rows.get::<Scopes>(&subject)?.map_or(Ok(true), |scope| covers(rows, &scope, source));
    covered().map_err(|error| unreadable(&error))
}

/// Refuses a read if the caller's roles do not apply to `source`, which is a name or an id. An empty `source` means
/// that the read concerns no particular source.
pub(super) fn require_scope(rows: &Rows, peer: &PeerIdentity, source: &str) -> Result<(), Failure> {
    if source.is_empty() || is_in_scope(rows, peer, source_of(rows, source)?)? { Ok(()) } else { Err(forbidden()) }
}

/// Refuses an action of an operator who must first present a one-time password.
pub(super) fn require_totp(member: &Member, id: &SpiffeId, action: &str, wall: WallTime) -> Result<(), Failure> {
    // Reports need no one-time password, so that a restore that outlasts the password's validity can still record its
    // result.
    if id.role != Part::Operator || matches!(action, "session.open" | "totp.verify" | "restore.report" | "drill.report")
    {
        return Ok(());
    }
    let (machine, subject) = (member.machine(), Subject::new(&id.to_string()).map_err(|_| forbidden())?);
    if needs_totp(machine.rows(), &subject, machine.stamp().accrued_ms, wall).map_err(|error| unreadable(&error))? {
        return Err(rejected("totp-needed", "your role requires a one-time password"));
    }
    Ok(())
}

/// Evaluates the access policy for a command.
pub(super) fn decide(rows: &Rows, id: &SpiffeId, command: &Command) -> Result<Decision, Failure> {
    let caller = Caller::within(rows, id, |scope| covers_command(rows, scope, command));
    Ok(policy::decide(&caller.map_err(|error| unreadable(&error))?, command.action()))
}

/// The failure for a request that the access policy denies.
pub(crate) fn forbidden() -> Failure {
    let refusal = Refusal::Forbidden;
    let remedy = "Use an identity that has the role, or have it granted with `strongroom operator roles`.";
    Failure { remedy: remedy.to_owned(), ..crate::server::failure::refused(&refusal) }
}

/// Authorises a request on behalf of `id` and submits it. Returns the log index at which it was applied.
pub(crate) async fn submit(engine: &Engine, request: Request, id: SpiffeId) -> Result<u64, Failure> {
    let prepared = engine.submit_prepared(move |member| with_decision(member, request, &id)).await;
    match prepared {
        Ok(Ok(answer)) => outcome(engine, answer).await,
        Ok(Err(failure)) => Err(failure),
        Err(error) => Err(engine_failure(error)),
    }
}

/// Converts the outcome of a request into the result for its sender.
pub(super) async fn outcome(engine: &Engine, answer: Answer) -> Result<u64, Failure> {
    match answer {
        Answer::Applied { at, outcome: Outcome::Done(_) } => Ok(at.index.0),
        Answer::Applied { outcome: Outcome::Rejected(Refusal::Forbidden), .. } => Err(forbidden()),
        Answer::Applied { outcome: Outcome::Rejected(refusal), .. } => Err(crate::server::failure::refused(&refusal)),
        answer => Err(not_applied(engine, &answer).await),
    }
}

fn with_decision(member: &Member, mut request: Request, id: &SpiffeId) -> Result<Request, Failure> {
    if member.standing().role != Role::Leader {
        // This member is not the leader, so the caller will be redirected. Mark the request as denied, so that it can't
        // take effect without authorisation if it is proposed anyway.
        request.decision = Decision { verdict: Verdict::Denied, policy_hash: PolicyHash([0; PolicyHash::LEN]) };
        return Ok(request);
    }
    let machine = member.machine();
    request.decision = decide(machine.rows(), id, &request.command)?;
    if request.decision.verdict == Verdict::Denied {
        let (actor, action, now_ms) = (&request.actor, request.command.action(), machine.stamp().accrued_ms);
        let is_over_limit = refused::is_told_enough(machine.rows(), actor, action, now_ms);
        if !request.command.is_audited() || is_over_limit.map_err(|error| unreadable(&error))? {
            return Err(forbidden());
        }
    } else {
        require_totp(member, id, request.command.action(), machine.stamp().wall)?;
    }
    if let Command::MintToken(mint) = &mut request.command {
        // Convert the token's lifetime into an expiry in cluster time.
        mint.terms.expires_ms = mint.terms.expires_ms.saturating_add(machine.stamp().accrued_ms);
    }
    Ok(request)
}

/// Performs a linearisable read of the state, if the access policy permits it.
pub(super) async fn read<T: Send + 'static>(
    engine: &Engine,
    peer: PeerIdentity,
    action: &'static str,
    look: impl FnOnce(&Rows) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let looked = engine.read(move |rows| permit(rows, &peer, action).and_then(|()| look(rows))).await;
    match looked {
        Ok(Ok(result)) => result,
        // An unanswered read changed nothing, so it is safe to retry.
        Ok(Err(Answer::Unknown)) => Err(not_read("leadership was lost before the read completed")),
        Ok(Err(answer)) => Err(not_applied(engine, &answer).await),
        Err(EngineError::Ended) => Err(not_read("the member has stopped")),
        Err(error) => Err(engine_failure(error)),
    }
}

fn not_read(what: &str) -> Failure {
    failure(Class::Retry, "not-read", what, "Retry on this or another member.")
}
