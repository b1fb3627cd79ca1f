//! A single-value register with read, write and compare-and-set.
//!
//! Detects stale reads, lost updates, values that were never written, and a compare-and-set that succeeded twice.

use super::{Keyed, ObjectKey, Spec, Value, or_nothing};

/// The specification of registers that are initially empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct Register;

/// An operation on a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegisterAction {
    /// Reads the value.
    Read,
    /// Writes this value.
    Write(Value),
    /// Writes `new` if the register holds `expected`.
    CompareAndSet {
        /// The value that the register must hold.
        expected: Option<Value>,
        /// The value to write.
        new: Value,
    },
}

/// The response to a register operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegisterAnswer {
    /// A read returned this value.
    Holds(Option<Value>),
    /// A write succeeded.
    Written,
    /// A write was rejected and will never take effect.
    Refused,
    /// A compare-and-set succeeded.
    Set,
    /// A compare-and-set found a different value and changed nothing.
    Differs,
}

impl Spec for Register {
    type Key = ObjectKey;
    type State = Option<Value>;
    type Input = Keyed<RegisterAction>;
    type Output = RegisterAnswer;

    fn key(&self, input: &Self::Input) -> ObjectKey {
        input.key.clone()
    }

    fn initial(&self, _key: &ObjectKey, _answers: &[&Self::Output]) -> Self::State {
        None
    }

    fn step(&self, state: &Self::State, input: &Self::Input, output: &Self::Output) -> Option<Self::State> {
        use RegisterAction::{CompareAndSet, Read, Write};
        match (input.action, output) {
            (Read, RegisterAnswer::Holds(seen)) if seen == state => Some(*state),
            (Write(new), RegisterAnswer::Written) => Some(Some(new)),
            (Write(_), RegisterAnswer::Refused) => Some(*state),
            (CompareAndSet { expected, new }, RegisterAnswer::Set) if expected == *state => Some(Some(new)),
            (CompareAndSet { expected, .. }, RegisterAnswer::Differs) if expected != *state => Some(*state),
            _ => None,
        }
    }

    fn step_unseen(&self, state: &Self::State, input: &Self::Input) -> Vec<Self::State> {
        match input.action {
            RegisterAction::Write(new) => vec![Some(new)],
            RegisterAction::CompareAndSet { expected, new } if expected == *state => vec![Some(new)],
            RegisterAction::Read | RegisterAction::CompareAndSet { .. } => vec![*state],
        }
    }

    fn is_read(&self, input: &Self::Input, output: Option<&Self::Output>) -> bool {
        input.action == RegisterAction::Read
            || matches!(output, Some(RegisterAnswer::Differs | RegisterAnswer::Refused))
    }

    fn is_unobserved(&self, input: &Self::Input, all: &[(&Self::Input, Option<&Self::Output>)]) -> bool {
        let RegisterAction::Write(value) = input.action else { return false };
        // Any compare-and-set may have observed this write: a value other than the expected one also affects its
        // result.
        all.iter().all(|(other, output)| {
            !matches!(other.action, RegisterAction::CompareAndSet { .. })
                && *output != Some(&RegisterAnswer::Holds(Some(value)))
        })
    }

    fn describe(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        let asked = match input.action {
            RegisterAction::Read => "read".to_owned(),
            RegisterAction::Write(value) => format!("write {value}"),
            RegisterAction::CompareAndSet { expected, new } => {
                format!("set {new} if {}", or_nothing(expected.as_ref()))
            }
        };
        match output {
            None | Some(RegisterAnswer::Written) => asked,
            Some(RegisterAnswer::Holds(value)) => format!("{asked}: {}", or_nothing(value.as_ref())),
            Some(RegisterAnswer::Refused) => format!("{asked}: refused"),
            Some(RegisterAnswer::Set) => format!("{asked}: set"),
            Some(RegisterAnswer::Differs) => format!("{asked}: differs"),
        }
    }
}
