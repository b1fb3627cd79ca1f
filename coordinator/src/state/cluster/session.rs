//! Client sessions, which make a retried request take effect only once.
//!
//! A client opens a session, and gives each request a sequence number. The session stores each request's outcome,
//! whether success or rejection. A retry has the same number, and gets the stored outcome.
//!
//! Each request also carries `acknowledged_below`: the client no longer needs the outcomes below that number, so they
//! are discarded. A session has space for the next 1,024 numbers. A request beyond those is rejected as `SessionFull`.
//!
//! A session expires after a week of cluster time without use. Its client must then treat the outcomes of unanswered
//! requests as unknown.
//!
//! See Ongaro, "Consensus: Bridging Theory and Practice", 2014, §6.3.

use serde::{Deserialize, Serialize};
use strongroom_core::id::ClientSession;
use strongroom_platform::mutant::{self, Mutant};

use crate::state::base::actor::Sequence;
use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Outcome, Refusal, require};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::tables::tables;

/// Maximum number of outcomes stored per session, which limits a client's unacknowledged requests.
pub const OUTCOMES_MAX: u64 = 1_024;
/// Maximum number of open sessions: several per process in a large cluster.
pub const SESSIONS_MAX: u64 = 65_536;
/// Number of whole days of cluster time for which an idle session is kept.
pub const IDLE_DAYS_MAX: u64 = 7;
/// Maximum number of expired client sessions that are removed, with their stored outcomes, while one Raft log entry is
/// applied.
const SWEPT_PER_ENTRY_MAX: usize = 2;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

tables! {
    /// Open sessions.
    ClientSessions = CLIENT_SESSIONS: ClientSession => SessionRow;
    /// Open sessions by the day on which they were last used.
    ClientSessionDays = CLIENT_SESSION_DAYS: (u64, ClientSession) => ();
    /// Stored outcomes, by session and sequence number.
    ClientOutcomes = CLIENT_OUTCOMES: (ClientSession, u64) => Outcome;
}

/// A client session, which lets the state machine recognise retried requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRow {
    /// The day of cluster time on which the session was last used.
    pub last_day: u64,
    /// Outcomes with a lower sequence number have been discarded.
    pub acknowledged_below: Sequence,
}

/// Opens a session with an id that the client chose at random. Opening it again has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSession {
    /// The id.
    pub session: ClientSession,
}

impl Effect for OpenSession {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let today = cx.now_ms / DAY_MS;
        match cx.change.get::<ClientSessions>(&self.session)? {
            Some(row) if !is_idle(row.last_day, today) => return Ok(Answer::Applied),
            // The session has expired but has not been removed yet. Remove it now, because its stored outcomes must not
            // be served again.
            Some(row) => remove_session(cx, self.session, row.last_day)?,
            None => {}
        }
        require(cx.count(Counter::ClientSessions)? < SESSIONS_MAX, Refusal::SessionsFull)?;
        cx.count_up(Counter::ClientSessions)?;
        cx.put::<ClientSessionDays>(&(today, self.session), &())?;
        let row = SessionRow { last_day: today, acknowledged_below: Sequence::default() };
        cx.put::<ClientSessions>(&self.session, &row)?;
        Ok(Answer::Applied)
    }
}

/// The sequence number of a session's newest stored outcome at cluster time `now_ms`; `None` if the session is not
/// open.
pub fn newest_outcome(rows: &Rows, session: ClientSession, now_ms: u64) -> Result<Option<Sequence>, Unreadable> {
    let row = rows.get::<ClientSessions>(&session)?.filter(|row| !is_idle(row.last_day, now_ms / DAY_MS));
    let Some(row) = row else { return Ok(None) };
    Ok(Some(outcomes(rows, session)?.last().map_or(row.acknowledged_below, |(sequence, _)| *sequence)))
}

/// The outcomes that a session has stored, in the order of their sequence numbers.
pub(crate) fn outcomes(rows: &Rows, session: ClientSession) -> Result<Vec<(Sequence, Outcome)>, Unreadable> {
    let most = usize::try_from(OUTCOMES_MAX).unwrap_or(usize::MAX);
    let stored = rows.list::<ClientOutcomes>(session.as_bytes(), None, most)?;
    Ok(stored.into_iter().map(|((_, sequence), outcome)| (Sequence(sequence), outcome)).collect())
}

/// The result of checking a request against its session, before it is applied.
pub(crate) enum Admission {
    /// The request is new. Its outcome must be stored in this session after it is applied.
    New(SessionRow),
    /// The request is a duplicate, with this stored outcome.
    Duplicate(Outcome),
    /// The session rejects the request, and no outcome is stored.
    Refused(Refusal),
}

/// Checks whether a request is new in its session.
pub(crate) fn admit(
    cx: &Context<'_>,
    session: ClientSession,
    sequence: Sequence,
    acknowledged_below: Sequence,
) -> Result<Admission, Fault> {
    let row = cx.change.get::<ClientSessions>(&session)?;
    let Some(row) = row.filter(|row| !is_idle(row.last_day, cx.now_ms / DAY_MS)) else {
        return Ok(Admission::Refused(Refusal::NoSession));
    };
    if mutant::is_active(Mutant::RetriesRepeated) {
        return Ok(Admission::New(row));
    }
    if sequence < row.acknowledged_below || sequence < acknowledged_below {
        return Ok(Admission::Refused(Refusal::AlreadyAcknowledged));
    }
    if let Some(outcome) = cx.change.get::<ClientOutcomes>(&(session, sequence.0))? {
        return Ok(Admission::Duplicate(outcome));
    }
    let first = row.acknowledged_below.max(acknowledged_below);
    if sequence.0.saturating_sub(first.0) >= OUTCOMES_MAX {
        return Ok(Admission::Refused(Refusal::SessionFull));
    }
    Ok(Admission::New(row))
}

/// Stores the outcome of a new request, and discards the outcomes that the client has acknowledged.
pub(crate) fn store_outcome(
    cx: &mut Context<'_>,
    (session, sequence): (ClientSession, Sequence),
    acknowledged_below: Sequence,
    row: SessionRow,
    outcome: &Outcome,
) -> Result<(), Fault> {
    let today = cx.now_ms / DAY_MS;
    cx.put::<ClientOutcomes>(&(session, sequence.0), outcome)?;
    // Bound the loop: no stored outcome has a sequence number more than `OUTCOMES_MAX` above the previous
    // `acknowledged_below`.
    let until = acknowledged_below.0.min(row.acknowledged_below.0.saturating_add(OUTCOMES_MAX));
    for forgotten in row.acknowledged_below.0..until {
        cx.change.remove::<ClientOutcomes>(&(session, forgotten));
    }
    let new = SessionRow { last_day: today, acknowledged_below: row.acknowledged_below.max(acknowledged_below) };
    if new.last_day != row.last_day {
        cx.change.remove::<ClientSessionDays>(&(row.last_day, session));
        cx.put::<ClientSessionDays>(&(today, session), &())?;
    }
    if new != row {
        cx.put::<ClientSessions>(&session, &new)?;
    }
    Ok(())
}

/// Removes a few expired sessions. Once none is left, the table is not read until the next day.
pub(crate) fn sweep(cx: &mut Context<'_>) -> Result<(), Fault> {
    let today = cx.now_ms / DAY_MS;
    if cx.count(Counter::SessionsSweptDay)? >= today {
        return Ok(());
    }
    let oldest = cx.change.list_before::<ClientSessionDays>(&[], None, SWEPT_PER_ENTRY_MAX)?;
    let is_done = oldest.len() < SWEPT_PER_ENTRY_MAX || oldest.iter().any(|((day, _), ())| !is_idle(*day, today));
    for ((day, session), ()) in oldest {
        // Read the session again, because the command that is being applied may have reopened or used it.
        let row = cx.change.get::<ClientSessions>(&session)?;
        if is_idle(day, today) && row.is_some_and(|row| row.last_day == day) {
            remove_session(cx, session, day)?;
        }
    }
    if is_done {
        cx.set_count(Counter::SessionsSweptDay, today)?;
    }
    Ok(())
}

const fn is_idle(last_day: u64, today: u64) -> bool {
    today.saturating_sub(last_day) > IDLE_DAYS_MAX
}

fn remove_session(cx: &mut Context<'_>, session: ClientSession, day: u64) -> Result<(), Fault> {
    let most = usize::try_from(OUTCOMES_MAX).unwrap_or(usize::MAX);
    for (key, _) in cx.change.list_before::<ClientOutcomes>(session.as_bytes(), None, most)? {
        cx.change.remove::<ClientOutcomes>(&key);
    }
    cx.change.remove::<ClientSessionDays>(&(day, session));
    cx.change.remove::<ClientSessions>(&session);
    cx.count_down(Counter::ClientSessions)?;
    Ok(())
}
