//! Records forced bootstraps of the cluster, and audits backups of its state.
//!
//! A *forced bootstrap* creates a new single-member cluster after the quorum was lost. It takes the state from a
//! surviving member's Raft log or, if no member survived, from a backup. It starts a new *cluster epoch*. No member of
//! the previous epoch belongs to the new one, not even a member that was registered but never joined.
//!
//! The command `Refound` records who forced the bootstrap, from what state, and when. This warns readers of the audit
//! log that the events just before it may have been lost, even events that someone had already read.
//!
//! `Refound` is never sent over the network. The process that creates the new cluster's first data directory applies
//! it, once.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::id::{ClusterEpoch, MemberId, Position};
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Refusal, ResourceKind, require};
use crate::state::base::tables;
use crate::state::base::tables::tables;
use crate::state::registry::members;
use crate::state::registry::members::{MEMBERS_MAX, MemberDetails, PutMember};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{ForcedBootstrapOrigin as RefoundedFrom, ForcedBootstrapRow as RefoundingRow};

tables! {
    /// Forced bootstraps, by the cluster epoch that each started.
    Refoundings = REFOUNDINGS: ClusterEpoch => ForcedBootstrapRow;
}

/// The origin of the state in a forced bootstrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename = "RefoundedFrom")]
#[serde(rename_all = "lowercase")]
pub enum ForcedBootstrapOrigin {
    /// The directory of a surviving member.
    Survivor(MemberId),
    /// A backup that this member wrote.
    Backup(MemberId),
}

/// The record of a forced bootstrap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "RefoundingRow")]
pub struct ForcedBootstrapRow {
    /// The member that was the new cluster's only member after the forced bootstrap.
    pub member: MemberId,
    /// Where the recovered state came from: a surviving member or a backup.
    pub from: ForcedBootstrapOrigin,
    /// The old cluster's last Raft log entry that the recovered state includes.
    pub last: Position,
    /// The last Raft log entry that was known to be committed. The entries from there to `last` were kept, although
    /// their clients may never have received a response.
    pub committed: Position,
    /// The unreachable members that the operator explicitly gave up, although they were numerous enough to elect a
    /// leader on their own.
    pub forsaken: BTreeSet<MemberId>,
    /// Cluster time of the forced bootstrap.
    pub at_ms: u64,
}

/// Forces a new single-member cluster from recovered state, after the quorum was lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refound {
    /// The new cluster epoch. Each forced bootstrap starts one.
    pub epoch: ClusterEpoch,
    /// The only member of the new cluster.
    pub member: MemberId,
    /// The member's region and addresses, if its region is known.
    pub details: Option<MemberDetails>,
    /// Where the recovered state comes from: a surviving member or a backup.
    pub from: ForcedBootstrapOrigin,
    /// The old cluster's last Raft log entry that the recovered state includes.
    pub last: Position,
    /// The last Raft log entry that was known to be committed.
    pub committed: Position,
    /// The unreachable members that the operator explicitly gives up, although they are numerous enough to elect a
    /// leader on their own.
    pub forsaken: BTreeSet<MemberId>,
}

/// Records in the audit log that a backup of the whole state is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeBackup;

impl Effect for TakeBackup {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("group.backup", &"state"))
    }

    fn retry(&self) -> Retry {
        // The command changes no state; a retry only adds a second audit event.
        Retry::Idempotent
    }

    fn apply(&self, _cx: &mut Context<'_>) -> ApplyResult {
        Ok(Answer::Applied)
    }
}

/// Whether a state row's key belongs to one of the few tables that recovery reads before it forces a new cluster.
pub fn is_asked_for(key: &[u8]) -> bool {
    let asked = [tables::COUNTERS, tables::REGIONS, tables::MEMBERS, tables::DENIED, tables::HEADS, tables::OPERATORS];
    key.first().is_some_and(|tag| asked.contains(tag))
}

impl Effect for Refound {
    fn audited(&self) -> Option<Audited> {
        let epoch = format!("epoch-{}", self.epoch);
        // Giving up a majority of the members must stand out in the audit log. The event has only their number;
        // `ForcedBootstrapRow` lists them.
        let object = match self.forsaken.len() {
            0 => epoch,
            forsaken => format!("{epoch}-forsaking-{forsaken}-members"),
        };
        Some(Audited::new("group.refound", &object))
    }

    fn rows_written_max(&self) -> usize {
        // Two rows for each retired member: its own, and its region's reference count.
        ROWS_WRITTEN_MAX + 2 * usize::try_from(MEMBERS_MAX).unwrap_or(usize::MAX / 4)
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need_none::<Refoundings>(&self.epoch, ResourceKind::Member)?;
        require(self.committed.index <= self.last.index, Refusal::Malformed)?;
        require(self.forsaken.len() as u64 <= MEMBERS_MAX, Refusal::Malformed)?;
        members::retire_unjoined(cx)?;
        if let Some(details) = self.details.clone() {
            PutMember { member: self.member, details }.register(cx)?;
        }
        let row = ForcedBootstrapRow {
            member: self.member,
            from: self.from,
            last: self.last,
            committed: self.committed,
            forsaken: self.forsaken.clone(),
            at_ms: cx.now_ms,
        };
        cx.put::<Refoundings>(&self.epoch, &row)?;
        Ok(Answer::Applied)
    }
}
