//! The Raft state machine, which applies committed log entries to the cluster state (tables of key-value rows).
//!
//! An entry holds a request. Applying it yields an outcome for the sender and a set of changed rows, in these steps:
//!
//! ```text
//!   decode ─► advance the timestamp ─► duplicate request? ──(yes)──► return the stored outcome
//!                                        │ no
//!                                        ▼
//!                                run the command ─► store and audit its outcome ─► prune expired rows ─► commit
//! ```
//!
//! Changed rows stay in memory until they are flushed to the on-disk store (`Base`). Each flush includes the machine's
//! metadata (`StateMetadata`): the log position, the digest of all rows, the Raft configuration and the timestamp.
//!
//! The content of an entry never makes the machine fail, but an unreadable row does. The caller must then discard the
//! machine, because its memory may hold a partly applied entry. The on-disk store is unchanged.

mod preview;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_core::id::RequestDigest;

use crate::id::Position;
use crate::state::audit;
use crate::state::audit::{EventMetadata, refused};
use crate::state::base::actor::{Actor, Stamp, Verdict};
use crate::state::base::configuration::Configuration;
use crate::state::base::context::Context;
use crate::state::base::digest::StateDigest;
use crate::state::base::effect::Retry;
use crate::state::base::layer::Layer;
use crate::state::base::memory::MemoryBase;
use crate::state::base::outcome::{Answer, Fault, Outcome, Refusal};
use crate::state::base::rows::{Base, Rows, Unreadable, read_row};
use crate::state::base::tables::tables;
use crate::state::base::transfer::{MetadataDigest, TransferDigests};
use crate::state::cluster::session::Admission;
use crate::state::cluster::{membership, session};
use crate::state::command::Command;
use crate::state::evidence::PendingEvidence;
use crate::state::identity::denials;
use crate::state::registry::operators::OperatorRole;
use crate::state::registry::{members, operators};
use crate::state::request::Request;
use crate::state::{access, sensitive};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::StateMetadata as Notes;

tables! {
    /// The state machine's metadata.
    Meta = META: () => StateMetadata;
}

/// The metadata row that is written whenever the state is flushed. Its `digest` field covers all other state rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Notes")]
pub struct StateMetadata {
    position: Position,
    digest: StateDigest,
    configuration: Configuration,
    stamp: Stamp,
}

/// The in-memory changes to flush to the state store (`Base`) in one transaction.
#[derive(Clone, Debug)]
pub struct Frozen {
    /// All changed rows, including the state machine's metadata.
    pub layer: Arc<Layer>,
    /// The last Raft log entry whose changes are included.
    pub position: Position,
    /// The digest of the state after the log entry at `position`.
    pub digest: StateDigest,
    /// The Raft configuration after the log entry at `position`.
    pub configuration: Configuration,
}

/// The replicated state machine.
pub struct Machine {
    rows: Rows,
    position: Position,
    configuration: Configuration,
    stamp: Stamp,
}

impl Machine {
    /// Opens the state machine as of the last flush to the store `base`. An empty store yields the state before the
    /// first Raft log entry.
    pub fn open(base: Arc<dyn Base>) -> Result<Self, Unreadable> {
        let unread = Rows::over(Arc::clone(&base), StateDigest::default());
        let notes = unread.get::<Meta>(&())?.unwrap_or_default();
        let StateMetadata { position, digest, configuration, stamp } = notes;
        Ok(Self { rows: Rows::over(base, digest), position, configuration, stamp })
    }

    /// Writes the initial rows of a new member's state store. They hold only the metadata of a state machine that is at
    /// `position` and has applied no command.
    pub fn found(rows: &mut Layer, position: Position, configuration: &Configuration) -> Result<(), Unreadable> {
        let notes = StateMetadata { position, configuration: configuration.clone(), ..StateMetadata::default() };
        let mut found = Rows::over(Arc::new(MemoryBase::default()), StateDigest::default());
        found.put_metadata::<Meta>(&(), &notes)?;
        for (key, value) in found.freeze().iter().flat_map(|layer| layer.iter()) {
            rows.set(key.to_vec(), value.map(<[u8]>::to_vec));
        }
        Ok(())
    }

    /// The position of the last Raft log entry that was applied.
    pub const fn position(&self) -> Position {
        self.position
    }

    /// The digest over all rows.
    pub const fn digest(&self) -> StateDigest {
        self.rows.digest()
    }

    /// The Raft configuration that was applied last.
    pub const fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    /// The timestamp (cluster time and wall clock) of the last applied log entry.
    pub const fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// The rows of the state's tables, for read-only queries.
    pub const fn rows(&self) -> &Rows {
        &self.rows
    }

    /// Number of state rows changed since `freeze` last set the changes aside for flushing.
    pub fn changed_rows(&self) -> usize {
        self.rows.changed()
    }

    /// Applies one committed entry. Empty bytes are a leader's no-op. An entry at or before the last applied one is
    /// rejected and changes nothing.
    pub fn apply(&mut self, at: Position, bytes: &[u8]) -> Result<Outcome, Unreadable> {
        if at.index <= self.position.index {
            return Ok(Outcome::Rejected(Refusal::OutOfOrder));
        }
        let outcome = self.run(at, bytes)?;
        self.position = at;
        Ok(outcome)
    }

    /// Applies a committed change of the Raft configuration. If `context` holds a request, that request is applied
    /// first. The configuration changes even if the request is rejected.
    pub fn apply_configuration(
        &mut self,
        at: Position,
        new: Configuration,
        context: &[u8],
    ) -> Result<Outcome, Unreadable> {
        if at.index <= self.position.index {
            return Ok(Outcome::Rejected(Refusal::OutOfOrder));
        }
        let outcome = self.run(at, context)?;
        let stamp = self.stamp;
        self.in_context(at, &Actor::System, |cx| {
            members::sync_with_configuration(cx, &new)?;
            membership::audit_configuration(cx, stamp, &new)?;
            Ok(Outcome::Done(Answer::Applied))
        })?;
        self.configuration = new;
        self.position = at;
        Ok(outcome)
    }

    /// Returns the outcome that an encoded request would have as the next log entry, without changing the state.
    pub fn foresee(&mut self, bytes: &[u8]) -> Result<Outcome, Unreadable> {
        let (request, digest) = match Request::decode(bytes) {
            Ok(decoded) => decoded,
            Err(refusal) => return Ok(Outcome::Rejected(refusal)),
        };
        let stamp = self.stamp.advanced(request.stamp);
        let at = Position { index: self.position.index.next(), ..self.position };
        let (change, configuration) = (self.rows.change(), &self.configuration);
        let (now_ms, wall, actor) = (stamp.accrued_ms, stamp.wall, &request.actor);
        let mut cx = Context { change, at, now_ms, wall, actor, configuration, consequences: Vec::new() };
        match apply_request(&mut cx, &request, digest, stamp) {
            Ok(outcome) => Ok(outcome),
            Err(Fault::Refused(refusal)) => Ok(Outcome::Rejected(refusal)),
            Err(Fault::Unreadable(unreadable)) => Err(unreadable),
        }
    }

    /// Whether an actor is authorised to operate the cluster in the current state.
    pub(super) fn may_act(&mut self, actor: &Actor) -> Result<bool, Unreadable> {
        let Stamp { accrued_ms: now_ms, wall } = self.stamp;
        let (change, at, configuration) = (self.rows.change(), self.position, &self.configuration);
        let cx = Context { change, at, now_ms, wall, actor, configuration, consequences: Vec::new() };
        match operators::can_operate(&cx, actor) {
            Ok(may) => Ok(may),
            Err(Fault::Refused(_)) => Ok(false),
            Err(Fault::Unreadable(unreadable)) => Err(unreadable),
        }
    }

    /// Sets the changed state rows aside as an immutable layer for flushing. Returns `None` while an earlier layer is
    /// still being flushed.
    pub fn freeze(&mut self) -> Option<Frozen> {
        if self.rows.is_frozen() {
            return None;
        }
        let (position, digest, configuration) = (self.position, self.digest(), self.configuration.clone());
        let notes = self.notes();
        // The metadata has only numbers and sets, so encoding it can't fail.
        self.rows.put_metadata::<Meta>(&(), &notes).ok()?;
        self.rows.freeze().map(|layer| Frozen { layer, position, digest, configuration })
    }

    /// The state for a backup, which depots store in clear: without the secrets of authenticators. The store is unchanged.
    pub(crate) fn without_secrets(mut self) -> Result<Self, Unreadable> {
        use crate::state::registry::access::Authenticators;
        let enrolled = crate::state::agent_tasks::all::<Authenticators>(&self.rows)?;
        if !enrolled.is_empty() {
            let mut change = self.rows.change();
            for (subject, _) in &enrolled {
                change.remove::<Authenticators>(subject);
            }
            change.commit()?;
            let metadata = self.notes();
            self.rows.put_metadata::<Meta>(&(), &metadata)?;
        }
        Ok(self)
    }

    /// Drops the changed rows that `freeze` set aside, once they have been flushed to the state store.
    pub fn thaw(&mut self) {
        self.rows.thaw();
    }

    /// The digest of the state machine's current metadata, used to verify a state that is transferred between members.
    pub fn notes_digest(&self) -> Result<MetadataDigest, Unreadable> {
        let mut rows = Rows::over(Arc::new(MemoryBase::default()), StateDigest::default());
        rows.put_metadata::<Meta>(&(), &self.notes())?;
        let mut carried = TransferDigests::default();
        for page in rows.pages(1) {
            carried.count(&page?);
        }
        Ok(carried.notes())
    }

    fn notes(&self) -> StateMetadata {
        let (position, digest, configuration) = (self.position, self.digest(), self.configuration.clone());
        StateMetadata { position, digest, configuration, stamp: self.stamp }
    }

    fn run(&mut self, at: Position, bytes: &[u8]) -> Result<Outcome, Unreadable> {
        if bytes.is_empty() {
            return Ok(Outcome::Done(Answer::Applied));
        }
        let (request, digest) = match Request::decode(bytes) {
            Ok(decoded) => decoded,
            Err(refusal) => return Ok(Outcome::Rejected(refusal)),
        };
        self.stamp = self.stamp.advanced(request.stamp);
        let stamp = self.stamp;
        self.in_context(at, &request.actor, |cx| apply_request(cx, &request, digest, stamp))
    }

    fn in_context(
        &mut self,
        at: Position,
        actor: &Actor,
        effect: impl FnOnce(&mut Context<'_>) -> Result<Outcome, Fault>,
    ) -> Result<Outcome, Unreadable> {
        let Stamp { accrued_ms: now_ms, wall } = self.stamp;
        let mut cx = Context {
            change: self.rows.change(),
            at,
            now_ms,
            wall,
            actor,
            configuration: &self.configuration,
            consequences: Vec::new(),
        };
        match effect(&mut cx) {
            Ok(outcome) => {
                cx.change.commit()?;
                Ok(outcome)
            }
            // Only the command itself is expected to be refused. A refusal that arrives here comes from a surrounding
            // step, such as auditing, and discards all changes of the log entry.
            Err(Fault::Refused(refusal)) => Ok(Outcome::Rejected(refusal)),
            Err(Fault::Unreadable(unreadable)) => Err(unreadable),
        }
    }
}

/// The digest of all other state rows, as recorded in the metadata row. Without a metadata row, returns the digest of
/// an empty state.
pub fn promised_digest(
    get: impl FnOnce(&[u8]) -> Result<Option<Vec<u8>>, Unreadable>,
) -> Result<StateDigest, Unreadable> {
    Ok(read_row::<Meta>(&(), get)?.unwrap_or_default().digest)
}

/// Applies a request unless it is a duplicate, then stores and audits its outcome.
fn apply_request(
    cx: &mut Context<'_>,
    request: &Request,
    digest: RequestDigest,
    stamp: Stamp,
) -> Result<Outcome, Fault> {
    let effect = request.command.effect();
    let is_denied = request.decision.verdict == Verdict::Denied;
    let session = match request.session {
        None if effect.retry() == Retry::Idempotent || is_denied => None,
        None => return Ok(Outcome::Rejected(Refusal::SessionNeeded)),
        Some((session, sequence)) => match session::admit(cx, session, sequence, request.acknowledged_below)? {
            Admission::Duplicate(outcome) => return Ok(outcome),
            // A request that the access policy denies is audited even if its client session is invalid.
            Admission::Refused(_) if is_denied => None,
            Admission::Refused(refusal) => return Ok(Outcome::Rejected(refusal)),
            Admission::New(row) => Some(((session, sequence), row)),
        },
    };
    let is_allowed = !is_denied && is_still_permitted(cx, &request.command)?;
    let evidence = PendingEvidence::read(cx, &request.command)?;
    let result = if is_allowed { apply_approved(cx, &request.command) } else { Err(Refusal::Forbidden.into()) };
    let outcome = match result {
        Ok(answer) => {
            debug_assert!(cx.change.written() <= effect.rows_written_max(), "an effect writes more than it says");
            evidence.map(|it| it.record(cx, &request.command)).transpose()?;
            Outcome::Done(answer)
        }
        Err(Fault::Refused(refusal)) => {
            cx.change.discard();
            cx.consequences.clear();
            Outcome::Rejected(request_approval(cx, &request.command, refusal)?)
        }
        Err(unreadable) => return Err(unreadable),
    };
    if let Some((request_id, row)) = session {
        session::store_outcome(cx, request_id, request.acknowledged_below, row, &outcome)?;
    }
    let around = EventMetadata { stamp, request: digest, decision: request.decision };
    if let Some(audited) = effect.audited()
        && (!is_denied || refused::is_first(cx, audited.action, request.decision)?)
    {
        audit::append(cx, &around, audited.action, &audited.object, &outcome)?;
    }
    for (action, object) in std::mem::take(&mut cx.consequences) {
        audit::append(cx, &around, action, &object, &outcome)?;
    }
    session::sweep(cx)?;
    denials::sweep(cx)?;
    refused::sweep(cx, stamp)?;
    Ok(outcome)
}

/// Whether the sender may still run the command. The sender may have lost a role since the leader authorised the
/// request. See [`operators::can_operate`].
fn is_still_permitted(cx: &Context<'_>, command: &Command) -> Result<bool, Fault> {
    let roles: &[OperatorRole] = match command {
        Command::OpenSession(_) => return Ok(true),
        // Only the role `operator` may set the commit rule. The prediction in `pending_rule` relies on that.
        Command::SetCommitRule(_) => &[],
        Command::ReviewRestore(_) => &OperatorRole::ALL,
        Command::ChangeAccess(_) if command.action() == "totp.verify" => &OperatorRole::ALL,
        _ => &[OperatorRole::BackupOperator, OperatorRole::RestoreOperator, OperatorRole::SecurityOfficer],
    };
    Ok(operators::can_operate(cx, cx.actor)? || operators::has_role(cx, cx.actor, roles)?)
}

/// Applies a command. If the command needs a second person's approval, uses that approval up, or rejects the command if
/// there is none.
fn apply_approved(cx: &mut Context<'_>, command: &Command) -> Result<Answer, Fault> {
    let description = sensitive::describe(cx, command)?;
    let unapproved = description.and_then(|description| access::use_approval(cx, &description).err());
    // The command's own error takes precedence over a missing approval, so that nobody is asked to approve a command
    // that would fail anyway.
    let answer = command.effect().apply(cx)?;
    unapproved.map_or(Ok(answer), Err)
}

/// Files an approval request for a command that was rejected for lack of an approval. Returns the reason for the
/// rejection.
fn request_approval(cx: &mut Context<'_>, command: &Command, refusal: Refusal) -> Result<Refusal, Fault> {
    if !matches!(refusal, Refusal::ApprovalNeeded(_)) {
        return Ok(refusal);
    }
    match sensitive::describe(cx, command)?.map(|description| access::file_request(cx, description)) {
        Some(Err(Fault::Refused(other))) => Ok(other),
        filed => filed.transpose().map(|_| refusal),
    }
}
