//! The graph of references between records, such as foreign keys. It finds the records that a record refers to (its
//! targets), and the records that refer to it.
//!
//! This module is pure. Records are passed in their canonical encoding, so they can come from a snapshot or from a live
//! database. Nothing is written, and targets are not assumed to exist.
//!
//! To build the graph:
//!
//! 1. Create a `GraphBuilder` from the schemas of all classes and the rules in a profile's `[references]` section.
//! 2. Call `wants()`. It lists the classes whose records define the application's object types and custom fields.
//! 3. Pass each record of those classes to `take(class, record)`, then call `build()`.
//!
//! The resulting `ReferenceGraph` has three queries:
//!
//! - `references(class, record, large)` returns the references from a record, as `Resolved` values. `large` holds the
//!   contents of the record's blob cells, in order, as for `field_values` in the connector crate.
//! - `incoming(class, record)` describes the references to a record, as `Incoming` values.
//! - `plan(class)` returns the columns that must be read to check the references of a class.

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
