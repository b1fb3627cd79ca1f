//! A recorded client operation, as the linearizability search sees it.
//!
//! A `Call` borrows the operation and may hide its response. This lets the checker examine a history only up to a
//! chosen point: an operation that completed after that point counts as still in flight.

use crate::oracle::history::{Operation, Outcome};

/// An operation as the linearizability search sees it. `answer` is `None` if the response was lost, or came after the
/// point at which the history was truncated.
pub(super) struct Call<'a, I, O> {
    pub(super) operation: &'a Operation<I, O>,
    pub(super) answer: Option<Answer<'a, O>>,
}

/// A response and its position in the event order.
pub(super) struct Answer<'a, O> {
    pub(super) order: usize,
    pub(super) output: &'a O,
}

impl<'a, I, O> Call<'a, I, O> {
    pub(super) fn new(operation: &'a Operation<I, O>) -> Self {
        let answer = match &operation.outcome {
            Outcome::Answered { when, output } => Some(Answer { order: when.order, output }),
            Outcome::Indeterminate => None,
        };
        Self { operation, answer }
    }

    /// The position of the invocation in the event order.
    pub(super) fn invoked(&self) -> usize {
        self.operation.invoked.order
    }

    pub(super) fn input(&self) -> &'a I {
        &self.operation.input
    }

    pub(super) fn output(&self) -> Option<&'a O> {
        self.answer.map(|answer| answer.output)
    }

    /// Returns the operation as of event `last`, or `None` if it had not been invoked by then.
    pub(super) fn as_of(self, last: usize) -> Option<Self> {
        let answer = self.answer.filter(|answer| answer.order <= last);
        (self.invoked() <= last).then_some(Self { answer, ..self })
    }
}

// Deriving `Clone` and `Copy` would require them of the inputs and outputs, which are only borrowed.
impl<I, O> Clone for Call<'_, I, O> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<I, O> Copy for Call<'_, I, O> {}

impl<O> Clone for Answer<'_, O> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<O> Copy for Answer<'_, O> {}
