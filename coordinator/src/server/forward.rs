//! Forwards this member's own commands (`Housekeeping`) to the leader, and retries each until its outcome is known.
//!
//! A retry must not apply a command twice. So the process opens one *client session*, in which each command gets a
//! sequence number and the cluster remembers the outcome for that number. Many commands can be in flight at once.
//!
//! If this member is the leader, it authorises and proposes the command itself. Otherwise it calls `Propose` over its
//! connection to the leader. The leader then authorises the command for the identity on that connection.
//!
//! The outcome is reported as *unknown* in two cases:
//!
//! - No outcome arrives before the timeout. The command's sequence number is never reused.
//! - A response is lost, and the retry is refused for a reason that does not show whether the earlier attempt took
//!   effect (see `after_lost_response`).

mod authorisation;
mod housekeeping;
mod sequences;

use std::sync::Arc;
use std::time::Duration;

pub(super) use authorisation::authorise;
pub use housekeeping::Housekeeping;
use sequences::Numbers;
use strongroom_core::entropy::{Entropy, random_array};
use strongroom_core::id::ClientSession;
use strongroom_platform::clock::pause;
use strongroom_proto::peers::v1::ProposeRequest;
use strongroom_proto::peers::v1::peers_client::PeersClient;
use strongroom_proto::peers::v1::propose_reply::Result as Proposed;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::engine::Engine;
use super::peers::Links;
use crate::id::MemberId;
use crate::member::Answer;
use crate::state::cluster::session::{OUTCOMES_MAX, OpenSession};
use crate::state::{Actor, Command, Decision, Outcome, Refusal, Request, Sequence, Stamp};

/// Delay before a command is retried.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Delay before the other members are asked for the leader again.
const SEARCH_DELAY: Duration = Duration::from_secs(1);
/// Timeout for one response from the leader.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum commands in flight in this process's client session. The state machine remembers far more outcomes per
/// session than this, so a slow command never causes another command to be refused.
pub(super) const UNDER_WAY_MAX: usize = 256;

const _: () = assert!((UNDER_WAY_MAX as u64) < OUTCOMES_MAX);

/// Why the forwarder could not obtain a command's outcome from the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// The command was never proposed: no leader accepted it in time.
    #[error("no leader accepted the command in time")]
    NotDone,
    /// The command may have been proposed, and may still take effect.
    #[error("the outcome of the command is not known")]
    Unknown,
    /// The entropy source failed to provide a session id.
    #[error("failed to generate a random session id")]
    Entropy,
}

/// Forwards commands to the leader.
pub struct Forwarder {
    engine: Engine,
    links: Arc<Links>,
    actor: Actor,
    entropy: Arc<dyn Entropy>,
    numbers: Numbers,
    in_flight: Semaphore,
    searches_leader: bool,
}

/// Where a command may be proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// On the leader, whichever member that is.
    Leader,
    /// Only on this member, while it is the leader.
    Here,
}

/// The result of one attempt to submit a command to the leader.
enum Attempt {
    Outcome(Outcome),
    NotProposed,
    Unknown,
    /// This member is not the leader, and the command must not be forwarded.
    NotHere,
}

/// The result when retries end without an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct NoOutcome {
    error: ForwardError,
    /// The refusal of the last retry, if that refusal does not show whether an earlier attempt took effect.
    refusal: Option<Refusal>,
}

/// Decides whether a retry's outcome is the command's final outcome, after an earlier attempt's response was lost.
///
/// - Success is final.
/// - A refusal by the command's own validation is final if the request has a client session. Had the earlier attempt
///   been applied, the session would have returned that attempt's stored outcome.
/// - Any other refusal leaves the outcome unknown, because the earlier attempt may have succeeded. The access policy
///   may have changed since, or the session may have discarded the outcome. A command without a session may even be
///   refused because it already took effect.
fn after_lost_response(request: &Request, outcome: Outcome) -> Result<Outcome, NoOutcome> {
    let refusal = match outcome {
        Outcome::Done(_) => return Ok(outcome),
        Outcome::Rejected(refusal) => refusal,
    };
    let is_of_this_attempt = matches!(
        refusal,
        Refusal::Forbidden
            | Refusal::NoSession
            | Refusal::SessionFull
            | Refusal::SessionNeeded
            | Refusal::AlreadyAcknowledged
            | Refusal::UnknownVersion
            | Refusal::Malformed
    );
    if request.session.is_none() || is_of_this_attempt {
        return Err(NoOutcome { error: ForwardError::Unknown, refusal: Some(refusal) });
    }
    Ok(outcome)
}

impl Forwarder {
    /// Creates a forwarder. Its commands are submitted and authorised as `actor`, the member's own identity.
    pub fn new(engine: Engine, links: Arc<Links>, actor: Actor, entropy: Arc<dyn Entropy>) -> Self {
        let in_flight = Semaphore::new(UNDER_WAY_MAX);
        Self { engine, links, actor, entropy, numbers: Numbers::default(), in_flight, searches_leader: false }
    }

    /// Tries every member while no leader is known. A leader can't reach a member whose address has changed.
    #[must_use]
    pub(crate) fn searching(self) -> Self {
        Self { searches_leader: true, ..self }
    }

    /// The handle to this member's thread.
    pub const fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Submits a command in the session of this process.
    pub async fn ask(&self, command: Housekeeping, time_max: Duration) -> Result<Outcome, ForwardError> {
        self.in_own_session(&self.actor, command.into(), Reach::Leader, time_max).await
    }

    /// Submits a command as the system actor. Nothing is submitted unless this member is the leader.
    pub async fn ask_leading(&self, command: Command, time_max: Duration) -> Result<Outcome, ForwardError> {
        self.in_own_session(&Actor::System, command, Reach::Here, time_max).await
    }

    /// Submits a command that is safe to repeat, outside any session.
    pub async fn ask_plain(&self, command: Housekeeping, time_max: Duration) -> Result<Outcome, ForwardError> {
        let known = self.until_known(&self.request(None, command.into()), Reach::Leader, time_max).await;
        known.map_err(|ended| ended.error)
    }

    /// Opens a session. Succeeds if the session is already open.
    pub async fn open(&self, session: ClientSession, time_max: Duration) -> Result<Outcome, ForwardError> {
        self.ask_plain(OpenSession { session }.into(), time_max).await
    }

    /// Submits a command with a given sequence number, in an open session that has no other command in flight.
    pub async fn ask_in(
        &self,
        session: ClientSession,
        sequence: Sequence,
        command: Housekeeping,
        time_max: Duration,
    ) -> Result<Outcome, ForwardError> {
        let request = self.request(Some((session, sequence)), command.into());
        self.until_known(&request, Reach::Leader, time_max).await.map_err(|ended| ended.error)
    }

    async fn in_own_session(
        &self,
        actor: &Actor,
        command: Command,
        reach: Reach,
        time_max: Duration,
    ) -> Result<Outcome, ForwardError> {
        // `NotDone` is correct for a timeout and for a closed semaphore (which never happens): nothing has been
        // submitted yet.
        let place = timeout(time_max, self.in_flight.acquire()).await;
        let Ok(Ok(_place)) = place else { return Err(ForwardError::NotDone) };
        // Try at most twice. If the cluster no longer knows the client session, the command was not applied, so it is
        // safe to resend in a new session.
        for is_last in [false, true] {
            let session = self.own_session(time_max).await?;
            let Some(number) = self.numbers.next(session) else { continue };
            let request = Request {
                acknowledged_below: number.acknowledged_below(),
                actor: actor.clone(),
                ..self.request(Some(number.of_session()), command.clone())
            };
            match self.until_known(&request, reach, time_max).await {
                Ok(Outcome::Rejected(Refusal::NoSession)) if !is_last => self.numbers.forget(session),
                Err(NoOutcome { refusal: Some(Refusal::NoSession), error }) => {
                    self.numbers.forget(session);
                    return Err(error);
                }
                ended => return ended.map_err(|ended| ended.error),
            }
        }
        Err(ForwardError::NotDone)
    }

    /// The session of this process, opened if necessary. Concurrent callers may all open it, which is idempotent.
    async fn own_session(&self, time_max: Duration) -> Result<ClientSession, ForwardError> {
        let draw = || random_array(self.entropy.as_ref()).map(ClientSession);
        let (session, is_open) = self.numbers.session(draw).map_err(|_| ForwardError::Entropy)?;
        if !is_open {
            // If the session did not open, the command itself will fail with `NoSession`.
            self.open(session, time_max).await.map_err(|_| ForwardError::NotDone)?;
            self.numbers.opened(session);
        }
        Ok(session)
    }

    fn request(&self, session: Option<(ClientSession, Sequence)>, command: Command) -> Request {
        Request {
            acknowledged_below: session.map_or(Sequence(0), |(_, sequence)| sequence),
            session,
            actor: self.actor.clone(),
            decision: Decision::default(),
            stamp: Stamp::default(),
            command,
        }
    }

    async fn until_known(&self, request: &Request, reach: Reach, time_max: Duration) -> Result<Outcome, NoOutcome> {
        let mut end = ForwardError::NotDone;
        let trying = async {
            loop {
                let is_lost = end == ForwardError::Unknown;
                match self.attempt(request, reach, &mut end).await {
                    Attempt::Outcome(outcome) if is_lost => return Some(after_lost_response(request, outcome)),
                    Attempt::Outcome(outcome) => return Some(Ok(outcome)),
                    Attempt::NotProposed => {}
                    Attempt::Unknown => end = ForwardError::Unknown,
                    Attempt::NotHere => return None,
                }
                pause(RETRY_DELAY).await;
            }
        };
        let known = timeout(time_max, trying).await;
        known.ok().flatten().unwrap_or(Err(NoOutcome { error: end, refusal: None }))
    }

    /// Makes one attempt to submit the request. `end` is the error to report if the caller times out. It is set to
    /// `Unknown` during the attempt, and restored only if the request was certainly not proposed.
    async fn attempt(&self, request: &Request, reach: Reach, end: &mut ForwardError) -> Attempt {
        let before = std::mem::replace(end, ForwardError::Unknown);
        let asked = request.clone();
        let attempt = match self.engine.submit_prepared(move |member| authorise(member, asked)).await {
            Ok(Ok(Answer::NotLeader { .. })) if reach == Reach::Here => Attempt::NotHere,
            Ok(Ok(Answer::NotLeader { leader: Some(leader) })) => self.ask_leader(leader, request).await,
            Ok(Ok(Answer::NotLeader { leader: None })) if self.searches_leader => self.ask_members(request).await,
            Ok(Ok(Answer::Applied { outcome, .. })) => Attempt::Outcome(outcome),
            Ok(Ok(Answer::Refused(refusal)) | Err(Answer::Refused(refusal))) => {
                Attempt::Outcome(Outcome::Rejected(refusal))
            }
            Ok(Ok(Answer::Unknown)) | Err(super::EngineError::Ended) => Attempt::Unknown,
            Ok(_) | Err(super::EngineError::Overloaded) => Attempt::NotProposed,
        };
        if matches!(attempt, Attempt::NotProposed | Attempt::NotHere) {
            *end = before;
        }
        attempt
    }

    async fn ask_members(&self, request: &Request) -> Attempt {
        pause(SEARCH_DELAY).await;
        if self.engine.standing().leader.is_some() {
            return Attempt::NotProposed;
        }
        for (member, _) in self.links.known() {
            match self.ask_leader(member, request).await {
                Attempt::NotProposed => {}
                attempt => return attempt,
            }
        }
        Attempt::NotProposed
    }

    async fn ask_leader(&self, leader: MemberId, request: &Request) -> Attempt {
        let Ok(bytes) = request.encode() else { return Attempt::NotProposed };
        let Some(Ok(channel)) = self.links.channel_to(leader).await else { return Attempt::NotProposed };
        let mut client = PeersClient::new(channel);
        let asked = client.propose(ProposeRequest { request: bytes.into() });
        let Ok(Ok(reply)) = timeout(RESPONSE_TIMEOUT, asked).await else { return Attempt::Unknown };
        match reply.into_inner().result {
            Some(Proposed::Outcome(bytes)) => postcard::from_bytes(&bytes).map_or(Attempt::Unknown, Attempt::Outcome),
            Some(Proposed::NotLeader(_) | Proposed::Busy(_)) => Attempt::NotProposed,
            Some(Proposed::Unknown(_)) | None => Attempt::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::id::CertificateSerial;

    use super::*;
    use crate::state::identity::denials::{Denial, Deny};
    use crate::state::{Answer as Effect, ResourceKind};

    fn request(session: Option<u64>) -> Request {
        Request {
            session: session.map(|sequence| (ClientSession([1; 16]), Sequence(sequence))),
            acknowledged_below: Sequence(0),
            actor: Actor::System,
            decision: Decision::default(),
            stamp: Stamp::default(),
            command: Deny { denial: Denial::Serial(CertificateSerial([1; 16])) }.into(),
        }
    }

    #[test]
    fn a_refusal_after_a_lost_response_is_unknown_unless_the_session_remembers_it() {
        let unknown = |refusal| Err(NoOutcome { error: ForwardError::Unknown, refusal: Some(refusal) });
        let rejected = Outcome::Rejected;
        // These refusals can mean that the access policy or the session changed after the first attempt, whose response
        // was lost. That attempt's outcome stays unknown.
        for refusal in [Refusal::Forbidden, Refusal::NoSession, Refusal::AlreadyAcknowledged] {
            assert_eq!(after_lost_response(&request(Some(1)), rejected(refusal)), unknown(refusal));
        }
        let of_the_command = Refusal::Missing(ResourceKind::Agent);
        assert_eq!(after_lost_response(&request(Some(1)), rejected(of_the_command)), Ok(rejected(of_the_command)));
        assert_eq!(after_lost_response(&request(None), rejected(of_the_command)), unknown(of_the_command));
        let done = Outcome::Done(Effect::DenyVersion(1));
        assert_eq!(after_lost_response(&request(None), done.clone()), Ok(done));
    }
}
