//! Enforces two region settings on the leader: the preferred leader region, and the cross-region *commit rule*. That
//! rule requires a log entry to be stored in two regions before the entry commits.
//!
//! The settings come from the applied state. They are cached, and reread only when they or the members change. This
//! module persists nothing: after a crash, it derives everything from the log and the applied state.
//!
//! **A new leader** may not know the current rule until it has applied all entries committed before its term. This
//! matters if the voters span several regions or a membership change is pending. In those cases, the leader accepts no
//! proposals and serves no reads until it has applied those entries.
//!
//! A leader that did not know the rule yet may have committed entries within one region. Reads therefore also wait
//! until everything that they would see is replicated across regions.
//!
//! **A waiver** is a command that turns the rule off. It must work while regions are unreachable, so it is proposed
//! even if the leader's backlog is full. It takes effect as soon as a majority has stored it, and also exempts all
//! uncommitted entries before it. This is safe, and does no more than the operator requested:
//!
//! - Those earlier entries commit together with the waiver, never before it. So an entry stored in only one region is
//!   acknowledged only once a majority has the waiver, and no election can lose the waiver after that. If the leader
//!   fails sooner, nothing has been committed.
//! - A waiver takes effect only if the state machine is certain to accept it. To predict that,
//!   [`pending_rule`](crate::state::pending_rule) evaluates the unapplied commands that precede the waiver. A rejected
//!   waiver is never in effect, not even briefly.
//! - A new leader honours the waivers that earlier leaders left in its log, committed or not. A waiver may thus take
//!   effect late, like any request whose client was told that the outcome is unknown. The new leader commits it only
//!   together with an entry of its own term, as Raft requires (Ongaro's Raft thesis, §3.6.2).
//! - Elections need a majority whether the rule is on or off, so they never lose a committed entry.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use strongroom_platform::mutant::{self, Mutant};

use super::preference::View;
use super::{Member, MemberError, Outbox, is_up_to_date};
use crate::id::{LogIndex, MemberId, Term};
use crate::raft::{Group, RegionNumbers, Role};
use crate::state::base::text::Name;
use crate::state::cluster::rules::{CommitRule, RulesRow, SetCommitRule, rules};
use crate::state::pending_rule::{Waiting, turned_off};
use crate::state::registry::members::Members;
use crate::state::{Command, Configuration, Machine, Request, Unreadable};

/// The leader's cache of the region rules and the members' regions.
#[derive(Default)]
pub(super) struct RegionRules {
    /// The state file's generation and the state's change counter when `rules` and `regions` were cached. The cache is
    /// reread when either number changes.
    read: Option<(u64, u64)>,
    rules: RulesRow,
    regions: BTreeMap<MemberId, Name>,
    /// The Raft term in which this member, as the leader, computed `waiting` and `waiver`.
    leader_term: Option<Term>,
    /// The requests in unapplied log entries that affect the cross-region commit rule. `None` if some of those requests
    /// may be unknown.
    waiting: Option<BTreeMap<LogIndex, Waiting>>,
    /// The index of an unapplied Raft log entry that is certain to turn off the cross-region commit rule.
    waiver: Option<LogIndex>,
    /// Whether `waiver` must be recomputed.
    is_stale: bool,
    /// The Raft term in which the commit rule was last set on the Raft node, and the regions that were passed to
    /// `commit_across`.
    last_set: Option<(Term, Option<RegionNumbers>)>,
}

impl RegionRules {
    /// On a leader, tells the Raft node whether commits must span regions, according to the applied state and the
    /// unapplied commands. Returns whether the setting changed.
    pub(super) fn update(
        &mut self,
        group: &mut Group,
        machine: &mut Machine,
        generation: u64,
    ) -> Result<bool, Unreadable> {
        let now = (generation, machine.rows().group_changes());
        if self.read != Some(now) {
            self.read_rows(machine)?;
            (self.read, self.is_stale) = (Some(now), true);
        }
        let standing = group.standing();
        if standing.role != Role::Leader {
            (self.leader_term, self.waiting, self.waiver, self.last_set) = (None, None, None, None);
            return Ok(false);
        }
        if self.leader_term != Some(standing.term) {
            self.read_log(group, machine.position().index);
            (self.leader_term, self.waiver, self.is_stale) = (Some(standing.term), None, true);
        }
        self.find_waiver(machine)?;
        let is_waived = self.waiver.is_some_and(|at| is_stored_by_majority(group, at));
        let wanted = (standing.term, self.wanted(machine.configuration(), is_waived));
        if self.last_set.as_ref() == Some(&wanted) {
            return Ok(false);
        }
        tracing::info!(regions = ?wanted.1, "commit rule set");
        group.commit_across(wanted.1.as_ref());
        self.last_set = Some(wanted);
        Ok(true)
    }

    /// Whether the Raft node currently requires an entry to be stored in two regions before the entry commits.
    fn is_in_force(&self) -> bool {
        self.last_set.as_ref().is_some_and(|(_, regions)| regions.is_some())
    }

    /// Whether a command, if the state machine accepted it, would turn off the cross-region commit rule.
    pub(super) const fn may_waive(command: &Command) -> bool {
        matches!(command, Command::SetCommitRule(SetCommitRule { rule: CommitRule::AnyMajority, .. }))
    }

    /// Whether `request`, if appended to the Raft log now, would be the first entry that is certain to turn off the
    /// cross-region commit rule. Such a request is proposed even if the leader's backlog is full. At most one such
    /// request is pending at a time.
    pub(super) fn would_waive(
        &self,
        group: &Group,
        machine: &mut Machine,
        request: &Request,
    ) -> Result<bool, Unreadable> {
        let Some(waiting) = self.waiting.as_ref().filter(|_| self.is_in_force() && self.waiver.is_none()) else {
            return Ok(false);
        };
        let next = group.standing().last.next();
        let with_it: BTreeMap<LogIndex, Waiting> =
            waiting.clone().into_iter().chain(Waiting::of(request).map(|it| (next, it))).collect();
        Ok(turned_off(machine, &with_it)? == Some(next))
    }

    /// Tracks the request just proposed at log index `index`. `waiting` is `None` if the request can't affect the
    /// cross-region commit rule.
    pub(super) fn proposed(&mut self, index: LogIndex, waiting: Option<Waiting>) {
        if let (Some(all), Some(waiting)) = (&mut self.waiting, waiting) {
            all.insert(index, waiting);
            self.is_stale = true;
        }
    }

    /// Whether a new leader must hold back proposals and reads because it may not know the current cross-region commit
    /// rule yet. A proposal could otherwise commit under an outdated rule, or a read could see an entry committed that
    /// way.
    pub(super) fn must_wait(&self, group: &Group, configuration: &Configuration) -> bool {
        let regions_matter = self.regions_of(configuration).len() > 1 || group.has_pending_change();
        regions_matter && !group.has_applied_own_term()
    }

    /// Returns the inputs to the choice of leader, or `None` if no region is preferred.
    pub(super) fn view<'a>(&'a self, configuration: &'a Configuration, me: MemberId) -> Option<View<'a>> {
        if self.rules.preferred.is_empty() {
            return None;
        }
        Some(View { me, voters: &configuration.voters, regions: &self.regions, preferred: &self.rules.preferred })
    }

    /// Collects the log entries after `applied` that affect the cross-region commit rule.
    fn read_log(&mut self, group: &Group, applied: LogIndex) {
        let mut waiting = BTreeMap::new();
        let is_whole = group.requests_behind(applied, |index, bytes| {
            waiting.extend(Waiting::read(bytes).map(|it| (index, it)));
        });
        self.waiting = is_whole.then_some(waiting);
    }

    fn find_waiver(&mut self, machine: &mut Machine) -> Result<(), Unreadable> {
        let Some(waiting) = &mut self.waiting else { return Ok(()) };
        let applied = machine.position().index;
        while waiting.first_entry().is_some_and(|first| *first.key() <= applied) {
            waiting.pop_first();
            self.is_stale = true;
        }
        if std::mem::take(&mut self.is_stale) {
            self.waiver = if mutant::is_active(Mutant::WaiverUnforeseen) {
                first_waiver_unchecked(waiting)
            } else {
                turned_off(machine, waiting)?
            };
        }
        Ok(())
    }

    fn read_rows(&mut self, machine: &Machine) -> Result<(), Unreadable> {
        self.rules = rules(machine.rows())?;
        self.regions.clear();
        for member in machine.configuration().members() {
            let details = machine.rows().get::<Members>(&member)?.and_then(|row| row.details);
            self.regions.extend(details.map(|details| (member, details.region)));
        }
        Ok(())
    }

    /// Returns the members' regions if a commit must span regions, or `None` if any majority is enough.
    fn wanted(&self, configuration: &Configuration, is_waived: bool) -> Option<RegionNumbers> {
        let regions = self.regions_of(configuration);
        if self.rules.commit.rule == CommitRule::AnyMajority || is_waived || regions.len() < 2 {
            return None;
        }
        let numbers: BTreeMap<&Name, NonZeroU64> = regions.into_iter().zip((1..).filter_map(NonZeroU64::new)).collect();
        let number = |(member, region): (&MemberId, &Name)| Some((*member, *numbers.get(region)?));
        Some(self.regions.iter().filter_map(number).collect())
    }

    /// Returns the regions that have voters.
    fn regions_of(&self, configuration: &Configuration) -> BTreeSet<&Name> {
        let voters = configuration.voters.union(&configuration.voters_outgoing);
        voters.filter_map(|voter| self.regions.get(voter)).collect()
    }
}

/// Whether a majority has stored the log entry at `at`, which turns off the cross-region commit rule. Only then may the
/// entry take effect.
fn is_stored_by_majority(group: &mut Group, at: LogIndex) -> bool {
    mutant::is_active(Mutant::WaiverBeforeMajority) || group.majority_has(at)
}

/// Returns the log index of the first command that turns off the cross-region commit rule, even if the state machine
/// would reject the command. Used only by a mutant (a bug injected by tests).
fn first_waiver_unchecked(waiting: &BTreeMap<LogIndex, Waiting>) -> Option<LogIndex> {
    let is_off = |it: &Waiting| matches!(it, Waiting::Rule { order, .. } if order.rule == CommitRule::AnyMajority);
    waiting.iter().find(|(_, it)| is_off(it)).map(|(index, _)| *index)
}

impl Member {
    /// Tells the Raft node whether the state requires commits to span regions. Returns whether the setting changed, in
    /// which case Raft may have more work.
    pub(super) fn update_commit_rule(&mut self) -> Result<bool, MemberError> {
        Ok(self.region_rules.update(&mut self.group, &mut self.core.machine, self.core.generation)?)
    }

    /// Whether `request` would be the first pending request that is certain to turn off the cross-region commit rule.
    pub(super) fn is_waiver(&mut self, request: &Request) -> Result<bool, MemberError> {
        if !RegionRules::may_waive(&request.command) {
            return Ok(false);
        }
        // Refresh the cached commit rule first, because this member may have become the leader since Raft's `Ready`
        // loop last ran.
        self.update_commit_rule()?;
        Ok(self.region_rules.would_waive(&self.group, &mut self.core.machine, request)?)
    }

    /// Whether reads must wait, either until this leader knows the current cross-region commit rule, or until the
    /// entries that a read would see are replicated across regions.
    pub(super) fn reads_must_wait(&mut self) -> bool {
        let configuration = self.core.machine.configuration();
        if self.group.standing().role != Role::Leader {
            // A member that is not the leader rejects reads immediately.
            return false;
        }
        self.region_rules.must_wait(&self.group, configuration) || !self.group.lies_across()
    }

    /// Sends a read-index request for the queued reads. Returns whether it did.
    pub(super) fn request_read_index(&mut self, out: &mut dyn Outbox) -> bool {
        self.core.reads.ask(&mut self.group, self.core.identity.boot, out)
    }

    /// Whether this member is the leader and must learn the current cross-region commit rule before it accepts
    /// proposals.
    pub(super) fn proposals_must_wait(&self) -> bool {
        let is_leader = self.group.standing().role == Role::Leader;
        is_leader && self.region_rules.must_wait(&self.group, self.core.machine.configuration())
    }

    /// Transfers leadership if a voter in a more preferred region has been eligible for long enough.
    pub(super) fn tick_preference(&mut self) {
        let standing = self.group.standing();
        let configuration = self.core.machine.configuration();
        let view = self.region_rules.view(configuration, self.core.identity.member);
        let wait_ticks = self.config.preference_ticks;
        if let (Some(leader), Some(view)) = (standing.leader, &view) {
            self.preference.watch(leader, view, wait_ticks);
        }
        let is_settled = !configuration.is_joint() && !self.group.has_pending_change();
        let Some(view) = view.filter(|_| is_settled && standing.role == Role::Leader) else {
            self.preference.reset();
            return;
        };
        let ready: BTreeSet<MemberId> = self
            .group
            .progress()
            .iter()
            .filter(|it| is_up_to_date(it, standing.committed))
            .map(|it| it.member)
            .collect();
        if let Some(to) = self.preference.tick(standing.term, Some(&view), &ready, wait_ticks) {
            tracing::info!(%to, "leadership is handed over to a region that is preferred");
            // A failed leadership transfer is not an error. It is retried once the minimum interval between transfers
            // has passed.
            self.group.transfer(to).ok();
        }
    }

    /// Whether this member is the leader and currently commits an entry only after it is stored in two regions.
    pub fn agrees_across_regions(&self) -> bool {
        self.region_rules.is_in_force()
    }

    /// Number of attempts to transfer leadership to a preferred region since the member was opened.
    pub const fn hand_overs(&self) -> u64 {
        self.preference.count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> MemberId {
        MemberId::from_number(number).unwrap()
    }

    fn region_rules(regions: &[&str]) -> (RegionRules, Configuration) {
        let regions: BTreeMap<MemberId, Name> =
            (1..).zip(regions).map(|(number, region)| (id(number), Name::new(region).unwrap())).collect();
        let configuration = Configuration { voters: regions.keys().copied().collect(), ..Configuration::default() };
        (RegionRules { regions, ..RegionRules::default() }, configuration)
    }

    #[test]
    fn voters_in_one_region_commit_by_any_majority() {
        let (region_rules, configuration) = region_rules(&["north", "north", "north"]);
        assert_eq!(region_rules.wanted(&configuration, false), None);
    }

    #[test]
    fn voters_in_several_regions_commit_across_them_by_default() {
        let (mut region_rules, configuration) = region_rules(&["north", "north", "south"]);
        let wanted = region_rules.wanted(&configuration, false).unwrap();
        assert_eq!(wanted[&id(1)], wanted[&id(2)]);
        assert_ne!(wanted[&id(1)], wanted[&id(3)]);
        assert_eq!(region_rules.wanted(&configuration, true), None);
        region_rules.rules.commit.rule = CommitRule::AnyMajority;
        assert_eq!(region_rules.wanted(&configuration, false), None);
    }

    #[test]
    fn outgoing_voters_count_during_a_joint_configuration() {
        let (region_rules, all) = region_rules(&["north", "north", "south"]);
        let leaving = Configuration {
            voters: [id(1), id(2)].into(),
            voters_outgoing: all.voters.clone(),
            ..Configuration::default()
        };
        assert!(region_rules.wanted(&leaving, false).is_some());
        let left = Configuration { voters_outgoing: BTreeSet::new(), ..leaving };
        assert!(region_rules.wanted(&left, false).is_none());
    }

    #[test]
    fn voter_with_unknown_region_counts_for_no_region() {
        let (region_rules, mut configuration) = region_rules(&["north", "south"]);
        configuration.voters.insert(id(9));
        assert!(!region_rules.wanted(&configuration, false).unwrap().contains_key(&id(9)));
    }
}
