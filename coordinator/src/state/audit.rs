//! Stores the audit log in the replicated state. Commands append events, which are never changed or removed.
//!
//! The events form a Merkle tree; [`strongroom_core::audit`] defines both. The tables hold the events, the hashes for
//! proofs, and the tree's *frontier*: the subtree hashes that are needed to append an event and compute the root. The
//! root depends only on the Raft log, so a different root reveals a member that has diverged.
//!
//! Nothing is signed here, because members could not all compute the same signature from the Raft log.

pub mod attachments;
pub mod disclosures;
pub mod incidents;
pub mod index;
pub mod proofs;
pub mod refused;
pub mod restores;
pub mod signing;

use strongroom_core::audit::{
    self as core_audit, ActionName, AuditEvent, EntryIndex, Frontier, LeafIndex, ObjectName, ResultCode, TextRefused,
    TileCoordinate, TreeHead, leaf_hash,
};
use strongroom_core::id::{RequestDigest, TreeHash};

use crate::state::base::actor::{Actor, Decision, Stamp, Verdict};
use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::outcome::{Fault, Outcome};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::tables;
use crate::state::base::tables::tables;

tables! {
    /// The canonical bytes of each event, by its index in the audit log.
    AuditEvents = AUDIT_EVENTS: LeafIndex => Vec<u8>;
    /// The encoded frontier of the audit log's Merkle tree: the subtree hashes that are needed to append an event and
    /// compute the root.
    AuditFrontier = AUDIT_FRONTIER: () => Vec<u8>;
    /// The inner hashes of the audit log's Merkle tree that can no longer change: one for each full subtree of 256,
    /// 256² … events.
    AuditTiles = AUDIT_TILES: TileCoordinate => TreeHash;
}

/// The fields of an event other than its action, object and outcome.
pub(crate) struct EventMetadata {
    pub(in crate::state) stamp: Stamp,
    pub(in crate::state) request: RequestDigest,
    pub(in crate::state) decision: Decision,
}

/// Makes any text valid as the `object` field of an audit event: printable ASCII, truncated to the field's length
/// limit.
pub(crate) fn printable(text: &str) -> String {
    strongroom_residency::events::bounded(text.replace(|c: char| c != ' ' && !c.is_ascii_graphic(), "?"))
}

/// Appends an event.
pub(crate) fn append(
    cx: &mut Context<'_>,
    around: &EventMetadata,
    action: &str,
    object: &str,
    outcome: &Outcome,
) -> Result<(), Fault> {
    let actor = cx.actor;
    append_as(cx, actor, around, action, object, outcome)
}

/// Appends an audit event attributed to `actor`, who need not be the sender of the command being applied.
fn append_as(
    cx: &mut Context<'_>,
    actor: &Actor,
    around: &EventMetadata,
    action: &str,
    object: &str,
    outcome: &Outcome,
) -> Result<(), Fault> {
    // Can't fail: the actions are constants, and all other texts have stricter formats than an event requires.
    let event = event(cx, actor, around, action, object, outcome)
        .map_err(|_| Unreadable::Malformed { table: tables::AUDIT_EVENTS })?;
    let bytes = event.encode();
    let mut frontier = decoded(cx.change.get::<AuditFrontier>(&())?)?;
    // A log is full after 2^63 events, so a frontier that reports a full log is corrupt.
    let appended =
        frontier.append(leaf_hash(&bytes)).map_err(|_| Unreadable::Malformed { table: tables::AUDIT_FRONTIER })?;
    cx.put::<AuditEvents>(&appended.leaf, &bytes)?;
    for (at, hash) in &appended.complete {
        cx.put::<AuditTiles>(at, hash)?;
    }
    cx.put::<AuditFrontier>(&(), &frontier.encode())?;
    cx.count_up(Counter::AuditEvents)?;
    index::extend(cx, appended.leaf.0 + 1)
}

fn event(
    cx: &Context<'_>,
    actor: &Actor,
    around: &EventMetadata,
    action: &str,
    object: &str,
    outcome: &Outcome,
) -> Result<AuditEvent, TextRefused> {
    Ok(AuditEvent {
        index: EntryIndex(cx.at.index.0),
        accrued_ms: around.stamp.accrued_ms,
        wall: around.stamp.wall,
        actor: core_audit::Actor::new(actor.as_str())?,
        action: ActionName::new(action)?,
        object: ObjectName::new(object)?,
        request: around.request,
        decision: decision(actor, around.decision.verdict),
        policy: around.decision.policy_hash,
        result: ResultCode::new(outcome.code())?,
    })
}

/// The authorisation decision as recorded in an audit event. No access policy is evaluated for the system actor.
const fn decision(actor: &Actor, verdict: Verdict) -> core_audit::Decision {
    match (actor, verdict) {
        (Actor::System, _) => core_audit::Decision::System,
        (Actor::Identity(_), Verdict::Allowed) => core_audit::Decision::Allowed,
        (Actor::Identity(_), Verdict::Denied) => core_audit::Decision::Denied,
    }
}

fn decoded(row: Option<Vec<u8>>) -> Result<Frontier, Unreadable> {
    let Some(bytes) = row else { return Ok(Frontier::new()) };
    Frontier::decode(&bytes).map_err(|_| Unreadable::Malformed { table: tables::AUDIT_FRONTIER })
}

/// The frontier of the audit log's Merkle tree, as of the last applied Raft log entry.
pub fn frontier(rows: &Rows) -> Result<Frontier, Unreadable> {
    decoded(rows.get::<AuditFrontier>(&())?)
}

/// The audit log's size and Merkle root, as of the last applied Raft log entry. An audit checkpoint signs these values.
pub fn head(rows: &Rows) -> Result<TreeHead, Unreadable> {
    Ok(frontier(rows)?.head())
}
