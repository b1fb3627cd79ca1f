//! Stores the newest audit checkpoint, and the public keys that verify audit checkpoints.
//!
//! Each member has its own signing key, so no private key is ever transferred. A member registers its public key with
//! `RegisterAuditKey`, which is audited. All keys have the same key name, which is the name of the audit log.
//!
//! The leader signs a checkpoint and stores it with `KeepCheckpoint`; only then is it published. That command is not
//! audited, or each checkpoint would add an event that needs another checkpoint. A checkpoint must:
//!
//! - be signed by a registered key,
//! - cover only events that exist, and
//! - cover more events than the previous checkpoint.
//!
//! The number of active keys is limited. At the limit, registering a key retires the oldest unused one. A key is in use
//! if it is a voter's newest key, or if it signed the newest checkpoint.
//!
//! A retired key can't sign, but its signatures stay verifiable. Its registration is a permanent audit event, which the
//! signatures of later keys cover.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_core::audit::{Frontier, NoteKeyId, SignatureKind, SignedCheckpoint, TrustedKeys, VerifierKey};

use crate::id::MemberId;
use crate::state::audit::AuditFrontier;
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::{Key, Rows, Unreadable};
use crate::state::base::tables;
use crate::state::base::tables::tables;

/// Maximum number of active signing keys, all of which are listed in the header of an audit log export.
pub const AUDIT_KEYS_MAX: usize = 64;

tables! {
    /// Keys that sign the audit log, by key id.
    AuditKeys = AUDIT_KEYS: NoteKeyId => AuditKeyRow;
    /// Retired keys, which never sign again.
    RetiredAuditKeys = AUDIT_KEYS_RETIRED: NoteKeyId => AuditKeyRow;
    /// The newest checkpoint.
    AuditCheckpoint = AUDIT_CHECKPOINT: () => SignedCheckpoint;
}

/// A key that signs the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditKeyRow {
    /// The member that owns the key.
    pub member: MemberId,
    /// The public key. Its key name is the name of the audit log.
    pub key: VerifierKey,
    /// Cluster time of the registration.
    pub registered_ms: u64,
}

/// Registers the key with which a member signs the audit log when it leads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterAuditKey {
    /// The member, which must be a voter.
    pub member: MemberId,
    /// The public key. Every member's key must have the same key name, that of the audit log.
    pub key: VerifierKey,
}

/// Stores a checkpoint that the leader signed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepCheckpoint {
    /// The checkpoint.
    pub checkpoint: SignedCheckpoint,
}

impl Key for NoteKeyId {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }
}

impl Effect for RegisterAuditKey {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("audit.key", &self.key))
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let id = self.key.id();
        if let Some(known) = cx.change.get::<AuditKeys>(&id)? {
            require(known.key == self.key && known.member == self.member, Refusal::Exists(ResourceKind::AuditKey))?;
            return Ok(Answer::Applied);
        }
        let is_retired = cx.change.get::<RetiredAuditKeys>(&id)?.is_some();
        require(!is_retired, Refusal::Retired(ResourceKind::AuditKey))?;
        require(cx.configuration.voters.contains(&self.member), Refusal::Missing(ResourceKind::Member))?;
        require(self.key.kind() == SignatureKind::Note, Refusal::Changed(ResourceKind::AuditKey))?;
        let known = known_keys(cx)?;
        let is_of_this_log = known.first().is_none_or(|other| other.name() == self.key.name());
        require(is_of_this_log, Refusal::Changed(ResourceKind::AuditKey))?;
        if known.len() >= AUDIT_KEYS_MAX {
            retire(cx, self.member)?;
        }
        let row = AuditKeyRow { member: self.member, key: self.key.clone(), registered_ms: cx.now_ms };
        cx.put::<AuditKeys>(&id, &row)?;
        Ok(Answer::Applied)
    }
}

impl Effect for KeepCheckpoint {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let newest = cx.change.get::<AuditCheckpoint>(&())?;
        if newest.as_ref() == Some(&self.checkpoint) {
            return Ok(Answer::Applied);
        }
        let stale = Refusal::Changed(ResourceKind::Checkpoint);
        // Can't fail: two keys with the same name and id can't be registered.
        let trusted = TrustedKeys::new(known_keys(cx)?).map_err(|_| stale)?;
        let verified = self.checkpoint.verify(&trusted).map_err(|_| Refusal::Missing(ResourceKind::AuditKey))?;
        let head = verified.checkpoint().head();
        let events = match cx.change.get::<AuditFrontier>(&())? {
            Some(bytes) => Frontier::decode(&bytes),
            None => Ok(Frontier::new()),
        };
        let events = events.map_err(|_| Unreadable::Malformed { table: tables::AUDIT_FRONTIER })?.head();
        let is_larger = newest.is_none_or(|newest| newest.unverified().head().size < head.size);
        let is_inconsistent = head.size > events.size || (head.size == events.size && head.root != events.root);
        require(is_larger && !is_inconsistent, stale)?;
        cx.put::<AuditCheckpoint>(&(), &self.checkpoint)?;
        Ok(Answer::Applied)
    }
}

/// Retires the oldest unused key, to make room for a new key of the member `registrant`.
fn retire(cx: &mut Context<'_>, registrant: MemberId) -> Result<(), Fault> {
    let keys = cx.change.list_before::<AuditKeys>(&[], None, AUDIT_KEYS_MAX)?;
    let mut newest: BTreeMap<MemberId, (u64, NoteKeyId)> = BTreeMap::new();
    for (id, row) in &keys {
        let held = newest.entry(row.member).or_insert((row.registered_ms, *id));
        *held = (*held).max((row.registered_ms, *id));
    }
    let checkpoint = cx.change.get::<AuditCheckpoint>(&())?;
    let has_signed = |key: &VerifierKey| {
        let trusted = TrustedKeys::new([key.clone()]);
        checkpoint.as_ref().zip(trusted.ok()).is_some_and(|(checkpoint, trusted)| checkpoint.verify(&trusted).is_ok())
    };
    let is_in_use = |id: &NoteKeyId, row: &AuditKeyRow| {
        let is_newest = newest.get(&row.member).is_some_and(|(_, newest)| newest == id);
        let is_voters = row.member != registrant && cx.configuration.voters.contains(&row.member);
        (is_newest && is_voters) || has_signed(&row.key)
    };
    let unused = keys.iter().filter(|(id, row)| !is_in_use(id, row));
    let oldest = unused.min_by_key(|(id, row)| (row.registered_ms, *id)).cloned();
    let (id, row) = oldest.ok_or(Refusal::TooMany(ResourceKind::AuditKey))?;
    cx.change.remove::<AuditKeys>(&id);
    cx.put::<RetiredAuditKeys>(&id, &row)
}

fn known_keys(cx: &Context<'_>) -> Result<Vec<VerifierKey>, Fault> {
    let rows = cx.change.list_before::<AuditKeys>(&[], None, AUDIT_KEYS_MAX)?;
    Ok(rows.into_iter().map(|(_, row)| row.key).collect())
}

/// All active signing keys, with their members.
pub fn audit_keys(rows: &Rows) -> Result<Vec<AuditKeyRow>, Unreadable> {
    Ok(rows.list::<AuditKeys>(&[], None, AUDIT_KEYS_MAX)?.into_iter().map(|(_, row)| row).collect())
}

/// The newest checkpoint.
pub fn newest_checkpoint(rows: &Rows) -> Result<Option<SignedCheckpoint>, Unreadable> {
    rows.get::<AuditCheckpoint>(&())
}
