//! Checks client histories for linearizability.
//!
//! Contains the operation histories, the sequential specifications of the objects, and the search for an order that
//! explains the responses. It uses no clock and no randomness: equal histories give equal results after the same number
//! of steps on every machine. Nothing is persisted, so there is no crash recovery.
//!
//! ```text
//! clients ──► Recorder ──finish──► History ──┐
//!              invoke, answered, lost        │    one partition    ┌─► Linearizable
//!                                            ├─► check ──► search ─┼─► Violation ──► shrink ──► timeline
//! register, counter, list, claim ──► Spec ───┘       per key       └─► Unknown: out of steps
//! ```
//!
//! **A history is linearizable** if each operation took effect at one instant between its invocation and its response,
//! and the responses match those of a single sequential object (Herlihy and Wing, "Linearizability: a correctness
//! condition for concurrent objects", 1990).
//!
//! **The outcome of a lost operation is unknown, not failed.** Its client crashed or timed out, so it may take effect
//! at any time after its invocation, or never. Treating it as failed would reject correct systems; treating it as
//! completed would accept incorrect ones.

mod history;
pub mod spec;
pub mod checker;

pub use checker::{Steps, Verdict, check};
pub use history::{
    ClientId, Event, History, HistoryError, OPERATIONS_MAX, Operation, OperationId, Outcome, Recorder, RunTime,
};
pub use spec::Spec;
