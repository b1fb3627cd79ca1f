//! Specifications for the linearizability checker: each defines how a correct object responds to one operation at a
//! time.
//!
//! A specification is pure: it holds no state, and equal arguments give equal results.
//!
//! A *key* identifies one object, and the checker examines each key's operations separately. This gives the same result
//! as checking them all together, because objects share no state (Horn and Kroening, "Faster linearizability checking
//! via P-compositionality", 2015). An operation therefore can't touch two keys. To specify an operation on two objects,
//! model them as one object with one key.

use std::fmt;
use std::hash::Hash;
use std::sync::Arc;

mod append_list;
mod claim;
mod counter;
mod register;

pub use append_list::{AppendList, ListAction, ListAnswer, ListState};
pub use claim::{Claim, ClaimAction, ClaimAnswer, Claimant};
pub use counter::{Counter, CounterAction, CounterAnswer};
pub use register::{Register, RegisterAction, RegisterAnswer};

/// The sequential specification of a set of identical, independent objects, one per key.
pub trait Spec {
    /// Identifies an object.
    type Key: Clone + Ord + fmt::Display;
    /// The state of an object.
    type State: Clone + Eq + Hash;
    /// A request. Equal inputs have the same effect on equal states.
    type Input: PartialEq;
    /// A response.
    type Output;

    /// Returns the key of the object that `input` operates on.
    fn key(&self, input: &Self::Input) -> Self::Key;

    /// Returns the initial state of an object. `answers` holds all recorded responses for that object.
    ///
    /// An implementation may store hints from `answers` in the state, so that [`Spec::step`] can detect dead ends
    /// early. A hint may cause a step to be rejected only if that step can't be part of any valid linearization.
    fn initial(&self, key: &Self::Key, answers: &[&Self::Output]) -> Self::State;

    /// Returns the state after `input` produced `output`, or `None` if a correct object can't give that response.
    fn step(&self, state: &Self::State, input: &Self::Input, output: &Self::Output) -> Option<Self::State>;

    /// Returns the states that `input` can lead to when its response was lost, one per distinct effect.
    fn step_unseen(&self, state: &Self::State, input: &Self::Input) -> Vec<Self::State>;

    /// Whether the operation leaves every state unchanged. `output` is `None` if the response was lost.
    ///
    /// Omitting such an operation never makes a linearizable history non-linearizable.
    fn is_read(&self, input: &Self::Input, output: Option<&Self::Output>) -> bool;

    /// For a request whose response was lost, whether no operation on the same key can have observed its effect.
    ///
    /// The search leaves such an operation out, as if it had never taken effect.
    fn is_unobserved(&self, _input: &Self::Input, _all: &[(&Self::Input, Option<&Self::Output>)]) -> bool {
        false
    }

    /// Returns a short, human-readable description of an operation.
    fn describe(&self, input: &Self::Input, output: Option<&Self::Output>) -> String;
}

/// The name of an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectKey(Arc<str>);

impl ObjectKey {
    /// Creates a key from a name.
    pub fn new(name: &str) -> Self {
        Self(name.into())
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

/// An action on one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keyed<A> {
    /// The object's key.
    pub key: ObjectKey,
    /// The action to perform.
    pub action: A,
}

/// A value in a register or list. A workload that writes each value only once can distinguish all writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Value(pub u64);

impl fmt::Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

/// Formats an optional value, using `nothing` for `None`.
fn or_nothing<T: fmt::Display>(value: Option<&T>) -> String {
    value.map_or_else(|| "nothing".to_owned(), ToString::to_string)
}
