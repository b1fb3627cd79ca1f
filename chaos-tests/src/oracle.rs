//! Checks that concurrent clients received only responses that a correct system could have given.
//!
//! A *history* records the invocation and the response of each client operation. A *specification* (`Spec`) defines how
//! an object, such as a register, counter, list or claim, responds to one operation at a time.
//!
//! **A history is linearizable** if each operation took effect at one instant between its invocation and its response,
//! and the responses match the specification (Herlihy and Wing, "Linearizability: a correctness condition for
//! concurrent objects", 1990).
//!
//! Clients build a `History` with a `Recorder`. The checker splits the history by *key*, which identifies one object.
//! For each key, it searches for an order of the operations that explains the responses. The result is one of:
//!
//! - `Linearizable`: such an order exists for every key.
//! - `Violation`: some key has no such order. Its operations are reduced to a small example, shown as a timeline.
//! - `Unknown`: the search reached its limit on the number of steps.
//!
//! An operation is *lost* if its client crashed or timed out. **Its outcome is unknown, not failed:** it may take
//! effect at any time after its invocation, or never. Treating it as failed would reject correct systems; treating it
//! as completed would accept incorrect ones.
//!
//! The checker uses no clock and no randomness: equal histories give equal results after the same number of steps on
//! every machine. Nothing is persisted, so there is no crash recovery.

mod history;
pub mod spec;
pub mod checker;

pub use checker::{Steps, Verdict, check};
pub use history::{
    ClientId, Event, History, HistoryError, OPERATIONS_MAX, Operation, OperationId, Outcome, Recorder, RunTime,
};
pub use spec::Spec;
