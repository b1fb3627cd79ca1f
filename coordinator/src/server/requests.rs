//! Helpers that pass requests from agents and depots to the member.
//!
//! They cover two steps that all such calls share: deriving the actor from the caller's certificate, and converting the
//! member's answer into a reply or a failure.

use strongroom_core::id::ClientSession;
use strongroom_platform::tls::{PeerIdentity, Role, SpiffeId};
use strongroom_proto::common::v1::Failure;
use tonic::Status;

use super::engine::Engine;
use super::failure::{engine_failure, not_applied, rejected, unreadable};
use crate::id::Position;
use crate::member::Answer;
use crate::state::base::text::Subject;
use crate::state::{Actor, Answer as Done, Command, Decision, Outcome, Request, Rows, Sequence, Stamp, Unreadable};

/// A client's session, the request's sequence number, and the number below which all replies are acknowledged.
pub(super) type InSession = (ClientSession, Sequence, Sequence);

/// The caller's identity. Fails unless the caller has this role.
pub(super) fn peer_of<T>(request: &tonic::Request<T>, role: Role) -> Result<PeerIdentity, Status> {
    let peer = request.extensions().get::<PeerIdentity>().filter(|peer| peer.id.role == role);
    peer.cloned().ok_or_else(|| Status::permission_denied(format!("this request requires the role {role}")))
}

/// Builds the request for a command that needs no session.
pub(super) fn sessionless(command: Command, peer: &PeerIdentity) -> Result<Request, Failure> {
    sessionless_as(command, &peer.id)
}

/// Builds a sessionless request whose actor is `id`. That identity need not be the caller's: another host may have
/// authenticated it.
pub(super) fn sessionless_as(command: Command, id: &SpiffeId) -> Result<Request, Failure> {
    let subject = Subject::new(&id.to_string()).map_err(|error| rejected("malformed", &error.to_string()))?;
    Ok(Request { actor: Actor::Identity(subject), ..system_request(command) })
}

/// Builds the request for a command that the cluster itself issues.
pub(crate) fn system_request(command: Command) -> Request {
    Request {
        session: None,
        acknowledged_below: Sequence(0),
        actor: Actor::System,
        decision: Decision::default(),
        stamp: Stamp::default(),
        command,
    }
}

/// Builds the request for a command within a session.
pub(super) fn in_session(
    command: Command,
    peer: &PeerIdentity,
    (session, sequence, acknowledged_below): InSession,
) -> Result<Request, Failure> {
    Ok(Request { session: Some((session, sequence)), acknowledged_below, ..sessionless(command, peer)? })
}

/// Submits a request, and returns its log position and result.
pub(super) async fn ask(engine: &Engine, request: Request) -> Result<(Position, Done), Failure> {
    match engine.submit(request).await {
        Ok(Answer::Applied { at, outcome: Outcome::Done(answer) }) => Ok((at, answer)),
        Ok(Answer::Applied { outcome: Outcome::Rejected(refusal), .. }) => {
            Err(crate::server::failure::refused(&refusal))
        }
        Ok(answer) => Err(not_applied(engine, &answer).await),
        Err(error) => Err(engine_failure(error)),
    }
}

/// Performs a linearisable read of the state.
pub(super) async fn look<T: Send + 'static>(
    engine: &Engine,
    look: impl FnOnce(&Rows) -> Result<Result<T, Failure>, Unreadable> + Send + 'static,
) -> Result<T, Failure> {
    match engine.read(look).await {
        Ok(Ok(Ok(found))) => found,
        Ok(Ok(Err(error))) => Err(unreadable(&error)),
        Ok(Err(answer)) => Err(not_applied(engine, &answer).await),
        Err(error) => Err(engine_failure(error)),
    }
}

/// Parses a fixed-length id.
pub(super) fn fixed<const N: usize>(bytes: &[u8], what: &'static str) -> Result<[u8; N], Failure> {
    bytes.try_into().map_err(|_| rejected("malformed", &format!("{what} must be {N} bytes")))
}

/// Parses the session fields of a message.
pub(super) fn session(id: &[u8], sequence: u64, acknowledged_below: u64) -> Result<InSession, Failure> {
    Ok((ClientSession(fixed(id, "a session's id")?), Sequence(sequence), Sequence(acknowledged_below)))
}

/// The failure for a command that requires a session but has none.
pub(super) fn no_session() -> Failure {
    rejected("session-needed", "the command needs a client session")
}
