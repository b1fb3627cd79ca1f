//! Where the members lie, and what follows from it for the leader: across which regions it agrees, and whether another
//! member ought to lead.
//!
//! Owns what is known of the rules, read anew only when they or the members change, and what a leader makes of them. The
//! rule in force is that of the applied state. A new leader therefore takes nothing new, and serves no read, before it has applied
//! all that was agreed on before it, as long as regions have a part in it. Reads wait further until all that they would
//! show lies across the regions: a leader that did not know the rule yet may have agreed on something by a majority alone.
//!
//! **Turning the rule off** can't wait for the regions that are away. The order is proposed even if as much waits for
//! them as a leader takes on. It holds from the moment at which *a majority has the order itself*, for all that waits in
//! front of it too. That this is safe, and no more than what was asked for:
//!
//! - What waits in front is agreed on in the same step as the order, never before it. So nobody is answered for what lies
//!   in one region alone unless the order that allows it can't be lost any more, by the rule of majorities on which
//!   elections rest. If the leader is lost before that, nothing has happened.
//! - The order is honoured only if it can't be rejected when its turn comes: [`foretold`](crate::state::pending_rule) works out
//!   the orders that wait in front of it. One that is rejected is never in effect, not even for a moment.
//! - A leader goes by the orders in its own log, whoever proposed them: a new one finds those of its predecessor, agreed on
//!   or not, and goes on where that one stopped. Such an order may take effect late, as all that was answered *unknown*
//!   may. Agreeing on it takes an entry of the new leader's own term, as Raft asks for (Ongaro §3.6.2).
//! - Elections ask for a majority whatever the rule, so what is agreed on by one is never lost by them.
//!
//! Nothing here lasts: a crash leaves the log and the applied state, from which all of it follows.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use strongroom_platform::mutant::{self, Mutant};

use super::preference::View;
use super::{Member, MemberError, Outbox, follows};
use crate::id::{LogIndex, MemberId, Term};
use crate::raft::{Group, RegionNumbers, Role};
use crate::state::base::text::Name;
use crate::state::cluster::rules::{CommitRule, RulesRow, SetCommitRule, rules};
use crate::state::pending_rule::{Waiting, turned_off};
use crate::state::registry::members::Members;
use crate::state::{Command, Configuration, Machine, Request, Unreadable};

/// What a leader knows of its members' places.
#[derive(Default)]
pub(super) struct Spread {
    /// The generation of the state, and how often its rows had changed when they were read.
    read: Option<(u64, u64)>,
    rules: RulesRow,
    regions: BTreeMap<MemberId, Name>,
    /// The reign that the rest is about.
    reign: Option<Term>,
    /// Requests behind the applied state that bear on the commit rule; nothing if they are not all known.
    waiting: Option<BTreeMap<LogIndex, Waiting>>,
    /// The entry behind which the rule is off for certain, though the state does not say so yet.
    waiver: Option<LogIndex>,
    /// Whether the waiver has to be looked for anew.
    is_stale: bool,
    /// What the log was told last.
    told: Option<(Term, Option<RegionNumbers>)>,
}

impl Spread {
    /// Brings the log's rule in line with the state and the orders behind it, on a leader. Says whether it changed.
    pub(super) fn keep(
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
            (self.reign, self.waiting, self.waiver, self.told) = (None, None, None, None);
            return Ok(false);
        }
        if self.reign != Some(standing.term) {
            self.read_log(group, machine.position().index);
            (self.reign, self.waiver, self.is_stale) = (Some(standing.term), None, true);
        }
        self.find_waiver(machine)?;
        let is_waived = self.waiver.is_some_and(|at| is_held(group, at));
        let wanted = (standing.term, self.wanted(machine.configuration(), is_waived));
        if self.told.as_ref() == Some(&wanted) {
            return Ok(false);
        }
        tracing::info!(regions = ?wanted.1, "commit rule set");
        group.commit_across(wanted.1.as_ref());
        self.told = Some(wanted);
        Ok(true)
    }

    /// Whether the log was told to agree across regions.
    fn is_in_force(&self) -> bool {
        self.told.as_ref().is_some_and(|(_, regions)| regions.is_some())
    }

    /// Whether a command may turn the rule off.
    pub(super) const fn may_waive(command: &Command) -> bool {
        matches!(command, Command::SetCommitRule(SetCommitRule { rule: CommitRule::AnyMajority, .. }))
    }

    /// Whether a request turns the rule off for certain, if it is the next in the log, and none in front of it does: it
    /// is proposed whatever waits. There is never more than one of those.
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

    /// A request was proposed.
    pub(super) fn proposed(&mut self, index: LogIndex, waiting: Option<Waiting>) {
        if let (Some(all), Some(waiting)) = (&mut self.waiting, waiting) {
            all.insert(index, waiting);
            self.is_stale = true;
        }
    }

    /// Whether what is proposed now might be agreed on by a rule that is not the newest, and what is read now might show
    /// what was.
    pub(super) fn must_wait(&self, group: &Group, configuration: &Configuration) -> bool {
        let has_part = self.regions_of(configuration).len() > 1 || group.has_pending_change();
        has_part && !group.has_applied_own_term()
    }

    /// The members of a configuration, as a choice of leaders sees them; nothing if there is no preference.
    pub(super) fn view<'a>(&'a self, configuration: &'a Configuration, me: MemberId) -> Option<View<'a>> {
        if self.rules.preferred.is_empty() {
            return None;
        }
        Some(View { me, voters: &configuration.voters, regions: &self.regions, preferred: &self.rules.preferred })
    }

    /// Looks for what bears on the rule in a log whose state stands at `applied`.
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
                any_order(waiting)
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

    /// The regions to agree across; nothing if any majority will do.
    fn wanted(&self, configuration: &Configuration, is_waived: bool) -> Option<RegionNumbers> {
        let regions = self.regions_of(configuration);
        if self.rules.commit.rule == CommitRule::AnyMajority || is_waived || regions.len() < 2 {
            return None;
        }
        let numbers: BTreeMap<&Name, NonZeroU64> = regions.into_iter().zip((1..).filter_map(NonZeroU64::new)).collect();
        let number = |(member, region): (&MemberId, &Name)| Some((*member, *numbers.get(region)?));
        Some(self.regions.iter().filter_map(number).collect())
    }

    /// The regions in which voters lie.
    fn regions_of(&self, configuration: &Configuration) -> BTreeSet<&Name> {
        let voters = configuration.voters.union(&configuration.voters_outgoing);
        voters.filter_map(|voter| self.regions.get(voter)).collect()
    }
}

/// Whether an order can take effect: a majority has it.
fn is_held(group: &mut Group, at: LogIndex) -> bool {
    mutant::is_active(Mutant::WaiverBeforeMajority) || group.majority_has(at)
}

/// The first order to turn the rule off, whatever comes of it: what a mutant goes by.
fn any_order(waiting: &BTreeMap<LogIndex, Waiting>) -> Option<LogIndex> {
    let is_off = |it: &Waiting| matches!(it, Waiting::Rule { order, .. } if order.rule == CommitRule::AnyMajority);
    waiting.iter().find(|(_, it)| is_off(it)).map(|(index, _)| *index)
}

impl Member {
    /// Sees to it that the log agrees by the rule of the state; says whether there is something to do again.
    pub(super) fn keep_spread(&mut self) -> Result<bool, MemberError> {
        Ok(self.spread.keep(&mut self.group, &mut self.core.machine, self.core.generation)?)
    }

    /// Whether a request is the one that turns the rule off.
    pub(super) fn is_waiver(&mut self, request: &Request) -> Result<bool, MemberError> {
        if !Spread::may_waive(&request.command) {
            return Ok(false);
        }
        // This member may have come to lead since its last turn.
        self.keep_spread()?;
        Ok(self.spread.would_waive(&self.group, &mut self.core.machine, request)?)
    }

    /// Whether reads have to wait for the rule, or for more members to have what they would show.
    pub(super) fn reads_must_wait(&mut self) -> bool {
        let configuration = self.core.machine.configuration();
        if self.group.standing().role != Role::Leader {
            // Whoever does not lead says so at once.
            return false;
        }
        self.spread.must_wait(&self.group, configuration) || !self.group.lies_across()
    }

    /// Asks about reads that wait; says whether it did.
    pub(super) fn ask_reads(&mut self, out: &mut dyn Outbox) -> bool {
        self.core.reads.ask(&mut self.group, self.core.identity.boot, out)
    }

    /// Whether this member leads, and has to know the rule before it takes anything new.
    pub(super) fn proposals_must_wait(&self) -> bool {
        let is_leader = self.group.standing().role == Role::Leader;
        is_leader && self.spread.must_wait(&self.group, self.core.machine.configuration())
    }

    /// Hands over if another member ought to lead, and has for long enough.
    pub(super) fn watch_preference(&mut self) {
        let standing = self.group.standing();
        let configuration = self.core.machine.configuration();
        let view = self.spread.view(configuration, self.core.identity.member);
        let patience = self.config.preference_ticks;
        if let (Some(leader), Some(view)) = (standing.leader, &view) {
            self.preference.watch(leader, view, patience);
        }
        let is_settled = !configuration.is_joint() && !self.group.has_pending_change();
        let Some(view) = view.filter(|_| is_settled && standing.role == Role::Leader) else {
            self.preference.rest();
            return;
        };
        let ready: BTreeSet<MemberId> =
            self.group.progress().iter().filter(|it| follows(it, standing.committed)).map(|it| it.member).collect();
        if let Some(to) = self.preference.tick(standing.term, Some(&view), &ready, patience) {
            tracing::info!(%to, "leadership is handed over to a region that is preferred");
            // Not being able to is no error: it is tried again after another reign's least length.
            self.group.transfer(to).ok();
        }
    }

    /// Whether this member leads, and agrees across regions at the moment.
    pub fn agrees_across_regions(&self) -> bool {
        self.spread.is_in_force()
    }

    /// How often this member was to hand leadership over to a region that is preferred, since it was opened.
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

    fn spread(regions: &[&str]) -> (Spread, Configuration) {
        let regions: BTreeMap<MemberId, Name> =
            (1..).zip(regions).map(|(number, region)| (id(number), Name::new(region).unwrap())).collect();
        let configuration = Configuration { voters: regions.keys().copied().collect(), ..Configuration::default() };
        (Spread { regions, ..Spread::default() }, configuration)
    }

    #[test]
    fn voters_of_one_region_agree_by_any_majority() {
        let (spread, configuration) = spread(&["north", "north", "north"]);
        assert_eq!(spread.wanted(&configuration, false), None);
    }

    #[test]
    fn voters_of_several_regions_agree_across_them_unless_told_otherwise() {
        let (mut spread, configuration) = spread(&["north", "north", "south"]);
        let wanted = spread.wanted(&configuration, false).unwrap();
        assert_eq!(wanted[&id(1)], wanted[&id(2)]);
        assert_ne!(wanted[&id(1)], wanted[&id(3)]);
        assert_eq!(spread.wanted(&configuration, true), None);
        spread.rules.commit.rule = CommitRule::AnyMajority;
        assert_eq!(spread.wanted(&configuration, false), None);
    }

    #[test]
    fn voters_that_leave_count_as_long_as_they_vote() {
        let (spread, all) = spread(&["north", "north", "south"]);
        let leaving = Configuration {
            voters: [id(1), id(2)].into(),
            voters_outgoing: all.voters.clone(),
            ..Configuration::default()
        };
        assert!(spread.wanted(&leaving, false).is_some());
        let left = Configuration { voters_outgoing: BTreeSet::new(), ..leaving };
        assert!(spread.wanted(&left, false).is_none());
    }

    #[test]
    fn a_voter_of_no_known_region_is_of_none() {
        let (spread, mut configuration) = spread(&["north", "south"]);
        configuration.voters.insert(id(9));
        assert!(!spread.wanted(&configuration, false).unwrap().contains_key(&id(9)));
    }
}
