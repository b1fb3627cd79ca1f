//! Tests that the commit rule predicted from pending log entries matches the result of applying them.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::world::{World, name, subject};
use crate::id::LogIndex;
use crate::state::cluster::rules::{CommitRule, SetCommitRule, rules};
use crate::state::pending_rule::{Waiting, turned_off};
use crate::state::registry::operators::{AddOperator, OperatorRole, RemoveOperator, SetOperatorRoles};
use crate::state::{Actor, Command, Request, Verdict};

/// A state machine with two operators, and the pending requests that it has not applied yet.
struct Log {
    world: World,
    waiting: Vec<Request>,
}

fn operator(number: u8, role: OperatorRole) -> AddOperator {
    AddOperator {
        name: name(&format!("operator-{number}")),
        subject: subject("operator", number),
        roles: BTreeSet::from([role]),
    }
}

fn set_rule(seen: u64, rule: CommitRule) -> SetCommitRule {
    SetCommitRule { seen, rule }
}

const OFF: CommitRule = CommitRule::AnyMajority;
const ON: CommitRule = CommitRule::AcrossRegions;

impl Log {
    fn new() -> Self {
        let mut world = World::installed();
        for number in [1, 2] {
            world.done(operator(number, OperatorRole::Operator));
        }
        Self { world, waiting: Vec::new() }
    }

    /// Queues an operator's request. A change of the commit rule is sent without a client session.
    fn ask(&mut self, number: u8, command: impl Into<Command>) -> &mut Request {
        let actor = Actor::Identity(subject("operator", number));
        let mut request = Request { actor, ..self.world.request(command) };
        if matches!(request.command, Command::SetCommitRule(_)) {
            request.session = None;
        }
        self.waiting.push(request);
        self.waiting.last_mut().unwrap()
    }

    fn predicted(&mut self) -> Option<usize> {
        let next = self.world.machine.position().index.0 + 1;
        let waiting: BTreeMap<LogIndex, Waiting> = (next..)
            .zip(&self.waiting)
            .filter_map(|(index, request)| Some((LogIndex(index), Waiting::read(&request.encode().unwrap())?)))
            .collect();
        let found = turned_off(&mut self.world.machine, &waiting).unwrap();
        found.map(|index| usize::try_from(index.0 - next).unwrap())
    }

    /// Applies the pending requests, and returns the commit rule after each.
    fn applied_rules(&mut self) -> Vec<CommitRule> {
        let mut applied_rules = Vec::new();
        for request in std::mem::take(&mut self.waiting) {
            self.world.send(&request);
            applied_rules.push(rules(self.world.machine.rows()).unwrap().commit.rule);
        }
        applied_rules
    }
}

#[test]
fn request_with_the_current_version_turns_the_rule_off() {
    let mut log = Log::new();
    log.ask(1, set_rule(0, OFF));
    assert_eq!(log.predicted(), Some(0));
    assert_eq!(log.applied_rules(), [OFF]);
    // The cross-region commit rule is already off, so no request can turn it off.
    log.ask(1, set_rule(1, OFF));
    assert_eq!(log.predicted(), None);
}

#[test]
fn request_that_will_be_rejected_does_not_turn_the_rule_off() {
    let mut log = Log::new();
    log.ask(1, set_rule(3, OFF));
    log.ask(9, set_rule(0, OFF));
    log.ask(2, set_rule(0, OFF)).decision.verdict = Verdict::Denied;
    assert_eq!(log.predicted(), None);
    assert_eq!(log.applied_rules(), [ON; 3]);
}

#[test]
fn prediction_accounts_for_earlier_pending_requests() {
    let mut log = Log::new();
    log.ask(1, set_rule(5, OFF));
    log.ask(1, set_rule(0, OFF));
    log.ask(2, set_rule(1, ON));
    log.ask(1, set_rule(2, OFF));
    assert_eq!(log.predicted(), Some(1));
    assert_eq!(log.applied_rules(), [ON, OFF, ON, OFF]);
}

#[test]
fn request_is_not_predicted_if_its_operator_may_be_removed_first() {
    let mut log = Log::new();
    log.ask(2, RemoveOperator { name: name("operator-1") });
    log.ask(1, set_rule(0, OFF));
    assert_eq!(log.predicted(), None);
    log.ask(2, set_rule(0, OFF));
    assert_eq!(log.predicted(), Some(2));
    assert_eq!(log.applied_rules().last(), Some(&OFF));
}

#[test]
fn request_in_a_session_is_not_predicted() {
    let mut log = Log::new();
    let session = log.world.request(set_rule(0, OFF)).session;
    log.ask(1, set_rule(0, OFF)).session = session;
    assert_eq!(log.predicted(), None);
}

/// Generates pending requests, each as its kind, its operator, and the version of the commit rule that the operator
/// saw.
fn steps() -> impl Strategy<Value = Vec<(u8, u8, u64)>> {
    proptest::collection::vec((0..10_u8, 1..4_u8, 0..4_u64), 0..12)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn prediction_matches_the_applied_result(steps in steps()) {
        let mut log = Log::new();
        for (kind, number, seen) in steps {
            let other = number % 3 + 1;
            match kind {
                0..4 => {
                    log.ask(number, set_rule(seen, OFF));
                }
                4..6 => {
                    log.ask(number, set_rule(seen, ON));
                }
                6 => log.ask(number, set_rule(seen, OFF)).decision.verdict = Verdict::Denied,
                7 => {
                    log.ask(number, RemoveOperator { name: name(&format!("operator-{other}")) });
                }
                8 => {
                    log.ask(number, operator(other, OperatorRole::Operator));
                }
                _ => {
                    let roles = BTreeSet::from([OperatorRole::Auditor]);
                    log.ask(number, SetOperatorRoles { name: name(&format!("operator-{other}")), roles });
                }
            }
        }
        let predicted = log.predicted();
        let applied_rules = log.applied_rules();
        if let Some(at) = predicted {
            prop_assert_eq!(applied_rules[at], OFF, "{:?}", applied_rules);
        }
    }
}
