//! Audits requests that the access policy denies, aggregating repeats so that a caller can't flood the audit log.
//!
//! Within each hour, the first denial for a given caller and action becomes an ordinary audit event. Repeats are only
//! counted. After the hour has ended, one more event records the count. Hours are measured in cluster time, and that
//! event is written while a Raft log entry is applied, so all members record the same events.
//!
//! Every denied request is thus either an event or part of a count, with two limits:
//!
//! - At most `KEPT_MAX` pairs of caller and action are counted separately. All further pairs share one count.
//! - After `PROPOSED_MAX` repeats, the leader refuses the request without proposing it to Raft. The recorded count is
//!   then a lower bound.

use serde::{Deserialize, Serialize};
use strongroom_core::id::RequestDigest;

use super::{EventMetadata, append_as};
use crate::state::base::actor::{Actor, Decision, Stamp};
use crate::state::base::context::Context;
use crate::state::base::counters::{Counter, count};
use crate::state::base::outcome::{Fault, Outcome, Refusal};
use crate::state::base::rows::{Key, Rows, Unreadable};
use crate::state::base::tables::tables;

/// The window within which repeats of a denied request are aggregated into one audit event.
pub const WINDOW_MS: u64 = 60 * 60 * 1_000;
/// Maximum number of (caller, action) pairs whose denied requests are counted separately. This is more than a cluster
/// has users, but low enough that an attacker with many identities can't flood the audit log.
pub const KEPT_MAX: u64 = 256;
/// Maximum repeats of a denied request that the leader proposes to Raft within `WINDOW_MS`. The limit applies to each
/// (caller, action) pair. Callers beyond `KEPT_MAX` share one limit.
pub const PROPOSED_MAX: u64 = 1_000;
/// The audit action of the event that sums up the denied requests of all callers beyond `KEPT_MAX`.
const UNTRACKED_ACTION: &str = "request.deny";
/// Maximum number of denied-request counters that are turned into audit events while one Raft log entry is applied.
const SWEPT_PER_ENTRY_MAX: usize = 2;

tables! {
    /// Repeat counts of denied requests, by window and by the hash of caller and action.
    RefusedRequests = REFUSED_REQUESTS: RefusedKey => RefusedRow;
}

/// The key of a denied-request counter: a window of cluster time, and a truncated hash of caller and action. Callers
/// beyond `KEPT_MAX` share the all-zero hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefusedKey {
    window: u64,
    of: [u8; 16],
}

impl RefusedKey {
    fn new(now_ms: u64, actor: &Actor, action: &str) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(action.as_bytes()).update(&[0]).update(actor.as_str().as_bytes());
        let mut of = [0; 16];
        hasher.finalize_xof().fill(&mut of);
        Self { window: now_ms / WINDOW_MS, of }
    }

    const fn others(now_ms: u64) -> Self {
        Self { window: now_ms / WINDOW_MS, of: [0; 16] }
    }
}

impl Key for RefusedKey {
    fn encode(&self, out: &mut Vec<u8>) {
        self.window.encode(out);
        out.extend_from_slice(&self.of);
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (window, of) = bytes.split_at_checked(size_of::<u64>())?;
        Some(Self { window: Key::decode(window)?, of: of.try_into().ok()? })
    }
}

/// The denied requests of one caller and action within a window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedRow {
    /// The caller; `Actor::System` in the row that all callers beyond `KEPT_MAX` share.
    pub actor: Actor,
    /// The denied action.
    pub action: String,
    /// The policy decision.
    pub decision: Decision,
    /// Number of times that the denied request was repeated after its first occurrence, which has its own audit event.
    pub repeated: u64,
}

/// Counts a denied request. Returns whether it needs its own audit event.
pub(crate) fn is_first(cx: &mut Context<'_>, action: &str, decision: Decision) -> Result<bool, Fault> {
    let key = RefusedKey::new(cx.now_ms, cx.actor, action);
    if let Some(row) = cx.change.get::<RefusedRequests>(&key)? {
        let repeated = row.repeated.saturating_add(1);
        cx.put::<RefusedRequests>(&key, &RefusedRow { repeated, ..row })?;
        return Ok(false);
    }
    if cx.count(Counter::RefusalsKept)? < KEPT_MAX {
        cx.count_up(Counter::RefusalsKept)?;
        let row = RefusedRow { actor: cx.actor.clone(), action: action.to_owned(), decision, repeated: 0 };
        cx.put::<RefusedRequests>(&key, &row)?;
        return Ok(true);
    }
    let others = RefusedKey::others(cx.now_ms);
    let row = cx.change.get::<RefusedRequests>(&others)?;
    let unknown = || RefusedRow { actor: Actor::System, action: UNTRACKED_ACTION.to_owned(), decision, repeated: 0 };
    let row = row.unwrap_or_else(unknown);
    let repeated = row.repeated.saturating_add(1);
    cx.put::<RefusedRequests>(&others, &RefusedRow { repeated, ..row })?;
    Ok(false)
}

/// Turns a few denied-request counters of past time windows into audit events. Once no such counter is left, the table
/// is not read again until the next window.
pub(crate) fn sweep(cx: &mut Context<'_>, stamp: Stamp) -> Result<(), Fault> {
    let now = cx.now_ms / WINDOW_MS;
    if cx.count(Counter::RefusalsSweptWindow)? >= now {
        return Ok(());
    }
    let oldest = cx.change.list_before::<RefusedRequests>(&[], None, SWEPT_PER_ENTRY_MAX)?;
    let is_done = oldest.len() < SWEPT_PER_ENTRY_MAX || oldest.iter().any(|(key, _)| key.window >= now);
    for (key, row) in oldest.into_iter().filter(|(key, _)| key.window < now) {
        cx.change.remove::<RefusedRequests>(&key);
        if key.of != [0; 16] {
            cx.count_down(Counter::RefusalsKept)?;
        }
        if row.repeated > 0 {
            let around =
                EventMetadata { stamp, request: RequestDigest([0; RequestDigest::LEN]), decision: row.decision };
            let object = format!("repeated {} times", row.repeated);
            append_as(cx, &row.actor, &around, &row.action, &object, &Outcome::Rejected(Refusal::Forbidden))?;
        }
    }
    if is_done {
        cx.set_count(Counter::RefusalsSweptWindow, now)?;
    }
    Ok(())
}

/// Whether this caller was denied this action so often in the current time window that the leader can refuse further
/// attempts without recording them in the Raft log.
pub fn is_told_enough(rows: &Rows, actor: &Actor, action: &str, now_ms: u64) -> Result<bool, Unreadable> {
    let mut row = rows.get::<RefusedRequests>(&RefusedKey::new(now_ms, actor, action))?;
    if row.is_none() && count(rows, Counter::RefusalsKept)? >= KEPT_MAX {
        row = rows.get::<RefusedRequests>(&RefusedKey::others(now_ms))?;
    }
    Ok(row.is_some_and(|row| row.repeated >= PROPOSED_MAX))
}
