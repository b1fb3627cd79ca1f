//! A counter that supports reads and additions.
//!
//! Detects additions that were lost or applied twice.

use super::{Keyed, ObjectKey, Spec};

/// The specification of counters that start at zero.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counter;

/// An operation on a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CounterAction {
    /// Reads the sum.
    Read,
    /// Adds this amount.
    Add(u64),
}

/// The response to a counter operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CounterAnswer {
    /// A read returned this sum.
    Sum(u64),
    /// An addition succeeded.
    Added,
}

impl Spec for Counter {
    type Key = ObjectKey;
    type State = u64;
    type Input = Keyed<CounterAction>;
    type Output = CounterAnswer;

    fn key(&self, input: &Self::Input) -> ObjectKey {
        input.key.clone()
    }

    fn initial(&self, _key: &ObjectKey, _answers: &[&Self::Output]) -> u64 {
        0
    }

    /// Rejects every response to an addition that overflows `u64`, because the workload has then exceeded the counter's
    /// range.
    fn step(&self, state: &u64, input: &Self::Input, output: &Self::Output) -> Option<u64> {
        match (input.action, output) {
            (CounterAction::Read, CounterAnswer::Sum(seen)) => (seen == state).then_some(*state),
            (CounterAction::Add(more), CounterAnswer::Added) => state.checked_add(more),
            _ => None,
        }
    }

    fn step_unseen(&self, state: &u64, input: &Self::Input) -> Vec<u64> {
        match input.action {
            CounterAction::Read => vec![*state],
            CounterAction::Add(more) => state.checked_add(more).into_iter().collect(),
        }
    }

    fn is_read(&self, input: &Self::Input, _output: Option<&Self::Output>) -> bool {
        input.action == CounterAction::Read
    }

    fn describe(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        match (input.action, output) {
            (CounterAction::Read, Some(CounterAnswer::Sum(sum))) => format!("read: {sum}"),
            (CounterAction::Read, _) => "read".to_owned(),
            (CounterAction::Add(more), _) => format!("add {more}"),
        }
    }
}
