//! What is foretold of the commit rule is what comes.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::world::{World, name, subject};
use crate::id::LogIndex;
use crate::state::cluster::rules::{CommitRule, SetCommitRule, rules};
use crate::state::pending_rule::{Waiting, turned_off};
use crate::state::registry::operators::{AddOperator, OperatorRole, RemoveOperator, SetOperatorRoles};
use crate::state::{Actor, Command, Request, Verdict};

/// A machine with two operators, and what waits behind its state.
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

fn order(seen: u64, rule: CommitRule) -> SetCommitRule {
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

    /// An operator's request; an order about the rule comes in no session.
    fn ask(&mut self, number: u8, command: impl Into<Command>) -> &mut Request {
        let actor = Actor::Identity(subject("operator", number));
        let mut request = Request { actor, ..self.world.request(command) };
        if matches!(request.command, Command::SetCommitRule(_)) {
            request.session = None;
        }
        self.waiting.push(request);
        self.waiting.last_mut().unwrap()
    }

    fn foretold(&mut self) -> Option<usize> {
        let next = self.world.machine.position().index.0 + 1;
        let waiting: BTreeMap<LogIndex, Waiting> = (next..)
            .zip(&self.waiting)
            .filter_map(|(index, request)| Some((LogIndex(index), Waiting::read(&request.encode().unwrap())?)))
            .collect();
        let found = turned_off(&mut self.world.machine, &waiting).unwrap();
        found.map(|index| usize::try_from(index.0 - next).unwrap())
    }

    /// What the rule is behind each of those that wait.
    fn come(&mut self) -> Vec<CommitRule> {
        let mut come = Vec::new();
        for request in std::mem::take(&mut self.waiting) {
            self.world.send(&request);
            come.push(rules(self.world.machine.rows()).unwrap().commit.rule);
        }
        come
    }
}

#[test]
fn an_order_by_whoever_saw_the_rule_turns_it_off() {
    let mut log = Log::new();
    log.ask(1, order(0, OFF));
    assert_eq!(log.foretold(), Some(0));
    assert_eq!(log.come(), [OFF]);
    // It is off: nothing is left to be turned off.
    log.ask(1, order(1, OFF));
    assert_eq!(log.foretold(), None);
}

#[test]
fn an_order_that_will_be_rejected_turns_nothing_off() {
    let mut log = Log::new();
    log.ask(1, order(3, OFF));
    log.ask(9, order(0, OFF));
    log.ask(2, order(0, OFF)).decision.verdict = Verdict::Denied;
    assert_eq!(log.foretold(), None);
    assert_eq!(log.come(), [ON; 3]);
}

#[test]
fn an_order_counts_behind_those_that_make_way_for_it() {
    let mut log = Log::new();
    log.ask(1, order(5, OFF));
    log.ask(1, order(0, OFF));
    log.ask(2, order(1, ON));
    log.ask(1, order(2, OFF));
    assert_eq!(log.foretold(), Some(1));
    assert_eq!(log.come(), [ON, OFF, ON, OFF]);
}

#[test]
fn an_order_of_an_operator_who_may_be_gone_by_then_is_not_certain_and_that_of_another_is() {
    let mut log = Log::new();
    log.ask(2, RemoveOperator { name: name("operator-1") });
    log.ask(1, order(0, OFF));
    assert_eq!(log.foretold(), None);
    log.ask(2, order(0, OFF));
    assert_eq!(log.foretold(), Some(2));
    assert_eq!(log.come().last(), Some(&OFF));
}

#[test]
fn an_order_in_a_session_is_not_certain() {
    let mut log = Log::new();
    let session = log.world.request(order(0, OFF)).session;
    log.ask(1, order(0, OFF)).session = session;
    assert_eq!(log.foretold(), None);
}

/// A request that waits: what it is, who asks, and what was seen.
fn steps() -> impl Strategy<Value = Vec<(u8, u8, u64)>> {
    proptest::collection::vec((0..10_u8, 1..4_u8, 0..4_u64), 0..12)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn what_is_foretold_comes(steps in steps()) {
        let mut log = Log::new();
        for (kind, number, seen) in steps {
            let other = number % 3 + 1;
            match kind {
                0..4 => {
                    log.ask(number, order(seen, OFF));
                }
                4..6 => {
                    log.ask(number, order(seen, ON));
                }
                6 => log.ask(number, order(seen, OFF)).decision.verdict = Verdict::Denied,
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
        let foretold = log.foretold();
        let come = log.come();
        if let Some(at) = foretold {
            prop_assert_eq!(come[at], OFF, "{:?}", come);
        }
    }
}
