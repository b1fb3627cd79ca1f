//! Captures a consistent view as record trees, storing only the differences from the previous snapshot.
//!
//! ```text
//!  worker ─┐ rows   ┌─ known ─► mark as seen (no further work)
//!  worker ─┴─encode─┤
//!                   └─ unknown ─► sorter ─ runs ─┐
//!                    (bounded, spills encrypted) │  merge with the touched old leaves
//!                   index of the old tree ───────┴─► cutter ─► leaf: unchanged │ delta │ full
//!                                                                │
//!                       compressors ◄── frames ◄─────────────────┴──► scaffold ─► nodes ─► class root
//!                            └─► packs (depot) and local snapshot cache (host)
//! ```
//!
//! With a shortcut, the source reads only the changed rows, and marks the others by row version or by key. Either way,
//! an untouched leaf is reused by its id, and an untouched class is not built at all.
//!
//! A first capture starts from an empty old tree. Memory is bounded for any size of source: records that do not fit in
//! the table of known records are treated as unknown, and the sorter spills to disk.

mod job;
mod output;
mod run;
mod shared;
mod worker;
mod load_known;
mod budget;
mod known;
mod seen;
mod shortcut;
mod sorter;
mod large_values;
mod class;
mod build;
mod merge;
mod previous_tree;
mod pending;
mod part;
mod framer;

pub use build::BuildError;
pub(crate) use job::ClassScan;
pub use job::{CaptureError, CaptureJob, CaptureOutcome, ClassBase, ClassOutcome, Mode};
pub(crate) use load_known::committed_tree;
pub use merge::{Counters, MergeError};
pub use output::{NullOutput, Output, OutputError};
pub use run::capture;
pub(crate) use run::{Captured, capture_with, try_shortcuts};
pub(crate) use shortcut::{Reading, Shortcut, Shortcuts};
pub(crate) use sorter::{Merged, Sorted, Sorter};
