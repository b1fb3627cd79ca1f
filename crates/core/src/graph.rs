//! The graph of references between records: finds the records that a record refers to (its targets), and the records
//! that refer to it.
//!
//! This module is pure. Records are passed as canonical bytes, so they can come from a snapshot or from a live
//! database. Nothing is written, and targets are not assumed to exist.
//!
//! ```text
//!  rules ([references] of a profile) ─┐
//!  schemas of all classes ────────────┼─► GraphBuilder ── wants() ──► records of registry and field classes
//!                                     │        │  ◄── take(class, record) ──┘
//!                                     │        ▼ build()
//!                                     └── ReferenceGraph ── references(class, record, large) ──► [Resolved]
//!                                              ├─────────── incoming(class, record) ──► [Incoming]: references to it
//!                                              └─────────── plan(class) ──► the columns that a check reads
//! ```
//!
//! `large` holds the contents of the record's blob cells, in order, as the connector crate's `field_values` takes them.

pub mod rules;
mod names;
mod key_value;
mod document;
mod types;
mod resolved;
mod plan;
mod registry;
mod builder;
mod extract;
mod resolve;
mod incoming;

pub use builder::GraphBuilder;
pub use extract::{EndVisit, Large, LeadVisit, ReferenceTarget, Scratch, SetVisit};
pub use incoming::Incoming;
pub use key_value::{TupleKey, tuple_text};
pub use plan::{ClassPlan, NeededEnds, PlannedReference, ReferenceGraph, SetId, Slots, TargetSet};
pub use resolved::{Kind, RecordName, Resolved, Target, Tuple};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::ReferenceTarget as Lead;

#[cfg(test)]
mod tests;
