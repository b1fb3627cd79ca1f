//! Checks linearizability: searches for a sequential order of the recorded client operations (the *history*) that
//! explains their responses.
//!
//! The search has a *budget*, measured in steps instead of time. The result therefore depends only on the history, the
//! budget, and the specification of the objects under test.
//!
//! Each object has a *key*, and is searched separately (Horn and Kroening, 2015). A violation on one key makes the
//! whole history non-linearizable, so it is reported even if the search of another key exhausted the budget.
//!
//! The algorithm follows Wing and Gong ("Testing and verifying concurrent objects", 1993), with the memoisation and
//! linked list of Lowe ("Testing for linearizability", 2017).

use std::collections::BTreeMap;
use std::fmt;

use super::history::{History, Operation};
use super::spec::Spec;
use call::Call;
use search::{Found, search};

mod bits;
mod call;
mod entries;
mod memo;
mod search;
mod shrink;
#[cfg(test)]
mod tests;
mod timeline;

/// The unit of work in the linearizability search: trying one candidate operation, or making one comparison in the
/// table of visited nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Steps(pub u64);

impl Steps {
    /// The default step budget for one key. It is about 20 times what a history of 2,000 operations needs when six are
    /// in flight at a time and 1% get no response. It limits memory to a few hundred megabytes.
    pub const PER_KEY: Self = Self(2_000_000);
}

/// The result of a check. Callers treat everything but [`Verdict::Linearizable`] as a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a history that nobody looks at proves nothing"]
pub enum Verdict<K> {
    /// For every key, some sequential order of the operations produces all recorded responses.
    Linearizable {
        /// The total number of search steps over all keys.
        steps: Steps,
    },
    /// For one key, no sequential order of the operations produces the recorded responses.
    Violation {
        /// The key whose operations are not linearizable.
        key: K,
        /// The number of operations in the shrunk counterexample.
        operations: usize,
        /// A human-readable timeline of the operations in the counterexample.
        timeline: String,
    },
    /// The step budget was exhausted before a result was found.
    Unknown {
        /// The first key that exhausted the budget.
        key: K,
        /// The number of steps spent on that key.
        steps: Steps,
    },
}

impl<K> Verdict<K> {
    /// Whether the history is known to be linearizable.
    pub const fn is_linearizable(&self) -> bool {
        matches!(self, Self::Linearizable { .. })
    }
}

impl<K: fmt::Display> fmt::Display for Verdict<K> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Linearizable { steps } => write!(out, "linearizable, after {} steps", steps.0),
            Self::Violation { key, operations, timeline } => {
                write!(out, "{key}: no order explains {operations} operations\n{timeline}")
            }
            Self::Unknown { key, steps } => write!(out, "{key}: no verdict within {} steps", steps.0),
        }
    }
}

/// The operations on one key, in invocation order.
type Calls<'a, S> = Vec<Call<'a, <S as Spec>::Input, <S as Spec>::Output>>;

/// Checks a history for linearizability. `per_key` is the step budget of each key's search. Shrinking a counterexample
/// gets a separate budget of the same size.
pub fn check<S: Spec>(spec: &S, history: &History<S::Input, S::Output>, per_key: Steps) -> Verdict<S::Key> {
    let mut steps = 0;
    let mut unknown = None;
    for (key, calls) in parts(spec, history.operations()) {
        let searched = search(spec, &key, &calls, per_key.0);
        steps += searched.steps;
        match searched.found {
            Found::NoOrder => {
                let least = shrink::shrink(spec, &key, calls, per_key.0);
                return Verdict::Violation { key, operations: least.len(), timeline: timeline::draw(spec, &least) };
            }
            Found::OutOfSteps if unknown.is_none() => {
                unknown = Some(Verdict::Unknown { key, steps: Steps(searched.steps) });
            }
            Found::Order | Found::OutOfSteps => {}
        }
    }
    unknown.unwrap_or(Verdict::Linearizable { steps: Steps(steps) })
}

/// Partitions the operations by key.
fn parts<'a, S: Spec>(spec: &S, operations: &'a [Operation<S::Input, S::Output>]) -> BTreeMap<S::Key, Calls<'a, S>> {
    let mut parts: BTreeMap<S::Key, Calls<'a, S>> = BTreeMap::new();
    for operation in operations {
        parts.entry(spec.key(&operation.input)).or_default().push(Call::new(operation));
    }
    parts
}
