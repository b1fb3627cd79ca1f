//! Records forced bootstraps of the cluster (by whom, from what, and when), and audits backups of its state.
//!
//! ```text
//!   quorum lost ──► a survivor's log ─┐
//!                                     ├──► Refound, applied once with a single member ──► a new epoch
//!   all lost ─────► a backup ─────────┘
//! ```
//!
//! The record tells readers of the audit log that entries which others have seen may be missing from this point.
//! `Refound` is never sent over the network: the process that creates the new epoch's first data directory applies it.
//! No member of the previous epoch belongs to the new one, including members that were registered but never joined.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::id::{ClusterEpoch, MemberId, Position};
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX, Retry};
use crate::state::base::outcome::{Answer, Effected, Refusal, Thing, require};
use crate::state::base::tables;
use crate::state::base::tables::tables;
use crate::state::registry::members;
use crate::state::registry::members::{MEMBERS_MAX, MemberDetails, PutMember};

tables! {
    /// Foundings after the first, by the epoch that began with each.
    Refoundings = REFOUNDINGS: ClusterEpoch => RefoundingRow;
}

/// What the group was founded anew from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RefoundedFrom {
    /// The directory of a surviving member.
    Survivor(MemberId),
    /// A backup that this member wrote.
    Backup(MemberId),
}

/// One founding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefoundingRow {
    /// The member that began the epoch.
    pub member: MemberId,
    /// What its state was taken from.
    pub from: RefoundedFrom,
    /// The last entry of the old epoch that is part of the state.
    pub last: Position,
    /// The last entry that was known to be agreed on. What lies between the two was kept, and may be news to those who
    /// were told nothing of it.
    pub committed: Position,
    /// Members that could have elected a leader by themselves, and were given up by an order that said so.
    pub forsaken: BTreeSet<MemberId>,
    /// Accrued time of the founding.
    pub at_ms: u64,
}

/// Founds the group anew.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refound {
    /// The epoch that begins.
    pub epoch: ClusterEpoch,
    /// The member that begins it, alone.
    pub member: MemberId,
    /// Where it is and listens, if its region is known.
    pub details: Option<MemberDetails>,
    /// What its state was taken from.
    pub from: RefoundedFrom,
    /// The last entry of the old epoch.
    pub last: Position,
    /// The last entry that was known to be agreed on.
    pub committed: Position,
    /// Members that could have elected a leader by themselves, and are given up by an order that says so.
    pub forsaken: BTreeSet<MemberId>,
}

/// Somebody takes a copy of the whole state, to keep it elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeBackup;

impl Effect for TakeBackup {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("group.backup", &"state"))
    }

    fn retry(&self) -> Retry {
        // It changes nothing; who asked twice stands there twice.
        Retry::ByNature
    }

    fn apply(&self, _cx: &mut Context<'_>) -> Effected {
        Ok(Answer::Applied)
    }
}

/// Whether a row, by its key, is one of those few that are asked for before a group is founded anew.
pub fn is_asked_for(key: &[u8]) -> bool {
    let asked = [tables::COUNTERS, tables::REGIONS, tables::MEMBERS, tables::DENIED, tables::HEADS, tables::OPERATORS];
    key.first().is_some_and(|tag| asked.contains(tag))
}

impl Effect for Refound {
    fn audited(&self) -> Option<Audited> {
        let epoch = format!("epoch-{}", self.epoch);
        // An order that gave up a majority stands out in the log; who they were stands in the row.
        let object = match self.forsaken.len() {
            0 => epoch,
            forsaken => format!("{epoch}-forsaking-{forsaken}-members"),
        };
        Some(Audited::new("group.refound", &object))
    }

    fn rows_written_max(&self) -> usize {
        // Each member that is taken out, and what refers to its region.
        ROWS_WRITTEN_MAX + 2 * usize::try_from(MEMBERS_MAX).unwrap_or(usize::MAX / 4)
    }

    fn retry(&self) -> Retry {
        Retry::ByNature
    }

    fn apply(&self, cx: &mut Context<'_>) -> Effected {
        cx.need_none::<Refoundings>(&self.epoch, Thing::Member)?;
        require(self.committed.index <= self.last.index, Refusal::Malformed)?;
        require(self.forsaken.len() as u64 <= MEMBERS_MAX, Refusal::Malformed)?;
        members::retire_strangers(cx)?;
        if let Some(details) = self.details.clone() {
            PutMember { member: self.member, details }.register(cx)?;
        }
        let row = RefoundingRow {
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
