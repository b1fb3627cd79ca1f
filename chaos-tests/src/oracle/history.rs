//! Records a *history*: the invocations and responses of client operations, which the linearizability checker reads.
//!
//! Only the recording order determines which operation preceded which; timestamps are informational. Record an
//! invocation before sending its request, and a response after it has arrived. An operation can then only appear longer
//! than it was, which never causes a false violation.
//!
//! Invariants: a client has at most one operation in flight, an operation ends at most once, and timestamps never
//! decrease.
//!
//! An operation's outcome is unknown if its client stopped waiting, or if it is still in flight when recording ends. A
//! definite rejection is a known outcome: record it as a response that the object's specification treats as having no
//! effect.

use std::collections::BTreeMap;

use thiserror::Error;

/// Maximum number of operations in a history. The linearizability search needs a few hundred bytes per operation.
pub const OPERATIONS_MAX: usize = 1_000_000;

/// Identifies a client, which issues its operations sequentially.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u32);

/// Microseconds since the start of the run, measured on a single clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RunTime(pub u64);

/// Identifies an operation within one recorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OperationId(usize);

/// An event of a history: its position in the event order, and its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    /// The number of events recorded before this one.
    pub order: usize,
    /// The time at which the event was recorded.
    pub at: RunTime,
}

/// The outcome of an operation, as far as its client knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<O> {
    /// The client received a response.
    Answered {
        /// The event recorded after the response arrived.
        when: Event,
        /// The response.
        output: O,
    },
    /// The client received no response. The operation may take effect at any time after its invocation, or never.
    Indeterminate,
}

/// One operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation<I, O> {
    /// The client that invoked the operation.
    pub client: ClientId,
    /// The request.
    pub input: I,
    /// The event recorded before the request was sent.
    pub invoked: Event,
    /// The outcome.
    pub outcome: Outcome<O>,
}

/// The operations of one run, in invocation order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History<I, O> {
    operations: Vec<Operation<I, O>>,
}

impl<I, O> History<I, O> {
    /// Returns the operations in invocation order.
    pub fn operations(&self) -> &[Operation<I, O>] {
        &self.operations
    }
}

/// A recorder call that is inconsistent with earlier calls. The history is left unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum HistoryError {
    /// The client has an operation in flight.
    #[error("client {} invokes an operation while another one is in flight", client.0)]
    ClientBusy {
        /// The client.
        client: ClientId,
    },
    /// The operation was not invoked on this recorder.
    #[error("operation {} ends and was never invoked", operation.0)]
    NeverInvoked {
        /// The operation.
        operation: OperationId,
    },
    /// The operation was already recorded as answered or lost.
    #[error("operation {} ends a second time", operation.0)]
    AlreadyEnded {
        /// The operation.
        operation: OperationId,
    },
    /// An event's time is earlier than that of the previous event.
    #[error("time goes back from {} to {} µs", last.0, at.0)]
    TimeWentBack {
        /// The time of the previous event.
        last: RunTime,
        /// The time of the rejected event.
        at: RunTime,
    },
    /// The history has reached its maximum length.
    #[error("a history has {OPERATIONS_MAX} operations at most")]
    TooLong,
}

/// Records a history.
#[derive(Debug)]
pub struct Recorder<I, O> {
    operations: Vec<Operation<I, O>>,
    in_flight: BTreeMap<ClientId, OperationId>,
    next: Event,
}

impl<I, O> Default for Recorder<I, O> {
    fn default() -> Self {
        Self { operations: Vec::new(), in_flight: BTreeMap::new(), next: Event { order: 0, at: RunTime(0) } }
    }
}

impl<I, O> Recorder<I, O> {
    /// Creates an empty recorder.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records an invocation. Call this before `client` sends its request.
    pub fn invoke(&mut self, client: ClientId, at: RunTime, input: I) -> Result<OperationId, HistoryError> {
        if self.in_flight.contains_key(&client) {
            return Err(HistoryError::ClientBusy { client });
        }
        if self.operations.len() >= OPERATIONS_MAX {
            return Err(HistoryError::TooLong);
        }
        let invoked = self.event(at)?;
        let operation = OperationId(self.operations.len());
        self.operations.push(Operation { client, input, invoked, outcome: Outcome::Indeterminate });
        self.in_flight.insert(client, operation);
        Ok(operation)
    }

    /// Records the response to an operation.
    pub fn answered(&mut self, operation: OperationId, at: RunTime, output: O) -> Result<(), HistoryError> {
        let client = self.client_of(operation)?;
        let when = self.event(at)?;
        self.in_flight.remove(&client);
        if let Some(entry) = self.operations.get_mut(operation.0) {
            entry.outcome = Outcome::Answered { when, output };
        }
        Ok(())
    }

    /// Records that the client has stopped waiting for the response to `operation`. The client may then invoke another
    /// operation, and the recorder rejects a late response.
    pub fn lost(&mut self, operation: OperationId, at: RunTime) -> Result<(), HistoryError> {
        let client = self.client_of(operation)?;
        self.event(at)?;
        self.in_flight.remove(&client);
        Ok(())
    }

    /// Returns the history. Operations still in flight are indeterminate.
    pub fn finish(self) -> History<I, O> {
        History { operations: self.operations }
    }

    /// Returns the client that is waiting for `operation`.
    fn client_of(&self, operation: OperationId) -> Result<ClientId, HistoryError> {
        let client = self.operations.get(operation.0).map(|entry| entry.client);
        let client = client.ok_or(HistoryError::NeverInvoked { operation })?;
        let is_open = self.in_flight.get(&client) == Some(&operation);
        if is_open { Ok(client) } else { Err(HistoryError::AlreadyEnded { operation }) }
    }

    fn event(&mut self, at: RunTime) -> Result<Event, HistoryError> {
        if at < self.next.at {
            return Err(HistoryError::TimeWentBack { last: self.next.at, at });
        }
        let event = Event { order: self.next.order, at };
        self.next = Event { order: event.order + 1, at };
        Ok(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: ClientId = ClientId(1);
    const BOB: ClientId = ClientId(2);

    fn recorder() -> Recorder<&'static str, u8> {
        Recorder::new()
    }

    #[test]
    fn events_are_ordered_as_recorded() {
        let mut recorder = recorder();
        let ann = recorder.invoke(ANN, RunTime(5), "a").unwrap();
        let bob = recorder.invoke(BOB, RunTime(5), "b").unwrap();
        recorder.answered(bob, RunTime(6), 1).unwrap();
        recorder.answered(ann, RunTime(6), 2).unwrap();
        let history = recorder.finish();
        let orders: Vec<_> = history
            .operations()
            .iter()
            .map(|entry| match &entry.outcome {
                Outcome::Answered { when, output } => (entry.invoked.order, when.order, *output),
                Outcome::Indeterminate => panic!("{entry:?} was answered"),
            })
            .collect();
        assert_eq!(orders, [(0, 3, 2), (1, 2, 1)]);
    }

    #[test]
    fn a_client_has_at_most_one_operation_in_flight() {
        let mut recorder = recorder();
        let first = recorder.invoke(ANN, RunTime(0), "a").unwrap();
        assert_eq!(recorder.invoke(ANN, RunTime(1), "b"), Err(HistoryError::ClientBusy { client: ANN }));
        recorder.lost(first, RunTime(2)).unwrap();
        recorder.invoke(ANN, RunTime(2), "b").unwrap();
        assert_eq!(recorder.finish().operations().len(), 2);
    }

    #[test]
    fn ending_an_unknown_operation_is_rejected() {
        let mut other = recorder();
        let operation = other.invoke(ANN, RunTime(0), "a").unwrap();
        let mut recorder = recorder();
        assert_eq!(recorder.answered(operation, RunTime(0), 1), Err(HistoryError::NeverInvoked { operation }));
        assert_eq!(recorder.lost(operation, RunTime(0)), Err(HistoryError::NeverInvoked { operation }));
    }

    #[test]
    fn an_operation_ends_once() {
        let mut recorder = recorder();
        let operation = recorder.invoke(ANN, RunTime(0), "a").unwrap();
        recorder.answered(operation, RunTime(0), 1).unwrap();
        let ended = Err(HistoryError::AlreadyEnded { operation });
        assert_eq!(recorder.answered(operation, RunTime(0), 1), ended);
        assert_eq!(recorder.lost(operation, RunTime(0)), ended);
        recorder.invoke(ANN, RunTime(0), "b").unwrap();
        assert_eq!(recorder.answered(operation, RunTime(0), 1), ended);
    }

    #[test]
    fn a_late_answer_to_a_lost_operation_is_refused() {
        let mut recorder = recorder();
        let operation = recorder.invoke(ANN, RunTime(0), "a").unwrap();
        recorder.lost(operation, RunTime(1)).unwrap();
        assert_eq!(recorder.answered(operation, RunTime(2), 1), Err(HistoryError::AlreadyEnded { operation }));
        assert_eq!(recorder.finish().operations()[0].outcome, Outcome::Indeterminate);
    }

    #[test]
    fn time_never_goes_back_and_a_refused_event_changes_nothing() {
        let mut recorder = recorder();
        let operation = recorder.invoke(ANN, RunTime(7), "a").unwrap();
        let back = Err(HistoryError::TimeWentBack { last: RunTime(7), at: RunTime(6) });
        assert_eq!(recorder.answered(operation, RunTime(6), 1), back);
        assert_eq!(recorder.invoke(BOB, RunTime(6), "b"), back.map(|()| operation));
        recorder.answered(operation, RunTime(7), 1).unwrap();
        assert_eq!(recorder.finish().operations().len(), 1);
    }

    #[test]
    fn operations_in_flight_at_the_end_are_indeterminate() {
        let mut recorder = recorder();
        recorder.invoke(ANN, RunTime(0), "a").unwrap();
        assert_eq!(recorder.finish().operations()[0].outcome, Outcome::Indeterminate);
    }
}
