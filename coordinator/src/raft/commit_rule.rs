//! The cross-region commit rule: a log entry commits only when it is stored in two regions.
//!
//! The `raft` crate can sort voters into *commit groups*. This module uses one per region. An entry then commits:
//!
//! - if the voters span two or more groups, once it is stored on a majority and in two groups;
//! - if all voters are in the same group, once it is stored on a majority;
//! - otherwise (some voter has no group), once it is stored on every voter.
//!
//! Each case needs at least a majority, so an election never loses a committed entry. During a membership change, the
//! old and the new set of voters must each meet the condition.
//!
//! **Turning the rule off** makes the crate immediately commit everything that a majority has stored. Those entries
//! must not commit before the command that turns the rule off. The leader therefore waits until a majority has stored
//! both that command and an entry of the leader's own term ([`Group::majority_has`]).
//!
//! Commit groups are kept in memory, and a newly added voter has none. A member reassigns all commit groups whenever it
//! becomes the leader, the membership changes, or a member's region changes.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use raft::GetEntriesContext;
use raft::eraftpb::EntryType;
use strongroom_platform::mutant::{self, Mutant};

use super::group::{Group, Role};
use crate::id::{LogIndex, MemberId};

/// The region of each member, as an arbitrary number.
pub type RegionNumbers = BTreeMap<MemberId, NonZeroU64>;

/// The number of bytes of Raft log entries to read at a time.
const PAGE_BYTES: u64 = 1024 * 1024;

impl Group {
    /// Sets the commit rule. With `regions`, a log entry must be stored on a majority and in two regions. With `None`,
    /// any majority is enough. Pending entries that meet the new rule commit immediately.
    pub fn commit_across(&mut self, regions: Option<&RegionNumbers>) {
        let raft = &mut self.node.raft;
        let regions = regions.filter(|_| !mutant::is_active(Mutant::CommitInOneRegion));
        let Some(regions) = regions else {
            raft.enable_group_commit(false);
            return;
        };
        // Enable cross-region commit before reassigning the commit groups, so that no log entry commits too early
        // between the two steps.
        raft.enable_group_commit(true);
        raft.clear_commit_group();
        let groups: Vec<(u64, u64)> = regions.iter().map(|(id, region)| (id.number(), region.get())).collect();
        raft.assign_commit_groups(&groups);
    }

    /// Whether this member is the leader and has applied an entry of its own term, and so all earlier committed
    /// entries.
    pub fn has_applied_own_term(&self) -> bool {
        self.standing().role == Role::Leader && self.node.raft.apply_to_current_term()
    }

    /// Whether a membership change is in the log but not applied yet, committed or not.
    pub fn has_pending_change(&self) -> bool {
        self.node.raft.has_pending_conf()
    }

    /// Whether a simple majority could commit `index` now: a majority has that entry and an entry of the leader's own
    /// term (Ongaro §3.6.2). This check commits nothing.
    pub fn majority_has(&mut self, index: LogIndex) -> bool {
        let raft = &mut self.node.raft;
        let is_across = raft.group_commit();
        let progress = raft.mut_prs();
        progress.enable_group_commit(false);
        let (reached, _) = progress.maximal_committed_index();
        progress.enable_group_commit(is_across);
        reached >= index.0 && raft.raft_log.term(reached).is_ok_and(|term| term == raft.term)
    }

    /// Whether all committed log entries satisfy cross-region commit. Always true if that rule is off. Entries that
    /// committed before the rule changed might be in only one region until more members receive them.
    pub fn lies_across(&mut self) -> bool {
        let raft = &mut self.node.raft;
        !raft.group_commit() || raft.mut_prs().maximal_committed_index().0 >= raft.raft_log.committed
    }

    /// Visits the requests after `index` in log order, including those attached to membership changes. Returns whether
    /// all of them could be read.
    pub fn requests_behind(&self, index: LogIndex, mut look: impl FnMut(LogIndex, &[u8])) -> bool {
        let log = &self.node.raft.raft_log;
        let mut next = index.0.saturating_add(1);
        while next <= log.last_index() {
            let page = log.entries(next, PAGE_BYTES, GetEntriesContext::empty(false)).unwrap_or_default();
            let Some(last) = page.last() else { return false };
            next = last.index.saturating_add(1);
            for entry in &page {
                let is_change = entry.get_entry_type() != EntryType::EntryNormal;
                look(LogIndex(entry.index), if is_change { &entry.context } else { &entry.data });
            }
        }
        true
    }
}
