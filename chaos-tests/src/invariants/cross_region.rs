//! Checks that acknowledged Raft log entries are stored in two regions when the commit rule requires that.
//!
//! The *commit rule* is a cluster setting (`coordinator/src/state/cluster/rules.rs`). Its value `AcrossRegions` gives
//! this guarantee, provided that disks honour fsync.
//!
//! - The check uses the rule that is in the leader's state when the leader acknowledges the entry.
//! - Entries from before the last change of membership or rules are skipped, because they may have been committed under
//!   the previous settings.
//! - A command that disables the rule also exempts the entries queued before it. It does so only once it is committed
//!   and applied: a pending, lost or rejected command exempts nothing.
//! - During a membership change, the old and the new set of voters vote separately (Raft's *joint configuration*). Each
//!   set is therefore checked separately.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_coordinator::id::{LogIndex, MemberId, Position};
use strongroom_coordinator::member::Member;
use strongroom_coordinator::raft::Role;
use strongroom_coordinator::state::Configuration;
use strongroom_coordinator::state::cluster::rules::{CommitRule, CommitRuleRow, rules};

use super::InvariantViolation;

#[derive(Default)]
pub(super) struct CrossRegion {
    /// The region of each member. Empty in a run without regions.
    member_regions: BTreeMap<MemberId, usize>,
    /// The members observed to hold each Raft log entry.
    held: BTreeMap<Position, BTreeSet<MemberId>>,
    /// The last Raft log entry that this checker has inspected on each member.
    last_inspected: BTreeMap<MemberId, Position>,
    /// The index up to which each member has compacted its Raft log. The member has applied all entries up to that
    /// index to its state.
    compaction_indexes: BTreeMap<MemberId, LogIndex>,
    /// Each leader's term, membership and commit rule, with the leader's last Raft log index at the time when those
    /// settings took effect.
    leaders: BTreeMap<MemberId, CommitSettings>,
}

#[derive(PartialEq, Eq)]
struct CommitSettings {
    term: u64,
    configuration: Configuration,
    rule: CommitRuleRow,
    since: LogIndex,
}

impl CrossRegion {
    pub(super) fn place(&mut self, id: MemberId, region: usize) {
        self.member_regions.insert(id, region);
    }

    pub(super) fn observe(&mut self, member: &Member) {
        if self.member_regions.is_empty() {
            return;
        }
        let (id, group) = (member.identity().member, member.group());
        let (last, floor) = (group.standing().last, group.log().floor().position.index);
        self.compaction_indexes.insert(id, floor);
        let before = self.last_inspected.get(&id).copied().unwrap_or_default();
        let is_same = before.index <= last && group.term_at(before.index) == Some(before.term);
        let from = if is_same { before.index } else { floor };
        for index in from.max(floor).0 + 1..=last.0 {
            let Some(term) = group.term_at(LogIndex(index)) else { continue };
            let at = Position { index: LogIndex(index), term };
            self.held.entry(at).or_default().insert(id);
            self.last_inspected.insert(id, at);
        }
        self.record_commit_settings(member);
    }

    fn record_commit_settings(&mut self, member: &Member) {
        let (id, standing) = (member.identity().member, member.standing());
        if standing.role != Role::Leader {
            self.leaders.remove(&id);
            return;
        }
        let machine = member.machine();
        // Compare the rule's version too: a change and its reversal may be applied in one event loop iteration.
        let off = CommitRuleRow { rule: CommitRule::AnyMajority, ..CommitRuleRow::default() };
        let rule = rules(machine.rows()).map_or(off, |rules| rules.commit);
        let is_known = self.leaders.get(&id).is_some_and(|known| {
            known.term == standing.term.0 && known.rule == rule && known.configuration == *machine.configuration()
        });
        if !is_known {
            let configuration = machine.configuration().clone();
            self.leaders
                .insert(id, CommitSettings { term: standing.term.0, configuration, rule, since: standing.last });
        }
    }

    /// Checks that a Raft log entry that a leader has acknowledged is stored in two regions, if the commit rule
    /// requires that.
    pub(super) fn acknowledged(&self, member: &Member, at: Position) -> Result<(), InvariantViolation> {
        let Some(settings) = self.leaders.get(&member.identity().member) else { return Ok(()) };
        if settings.rule.rule != CommitRule::AcrossRegions || at.index <= settings.since {
            return Ok(());
        }
        for half in [&settings.configuration.voters, &settings.configuration.voters_outgoing] {
            let has = |id: &&MemberId| {
                self.held.get(&at).is_some_and(|held| held.contains(*id))
                    || self.compaction_indexes.get(*id).is_some_and(|floor| *floor >= at.index)
            };
            let (all, holding) = (self.regions(half.iter()), self.regions(half.iter().filter(has)));
            if all.len() > 1 && holding.len() < 2 {
                let seen = format!("{at:?} was acknowledged, and is in regions {holding:?} of {all:?}");
                return Err(InvariantViolation::new("spread", seen));
            }
        }
        Ok(())
    }

    fn regions<'a>(&self, members: impl Iterator<Item = &'a MemberId>) -> BTreeSet<usize> {
        members.filter_map(|id| self.member_regions.get(id).copied()).collect()
    }
}
