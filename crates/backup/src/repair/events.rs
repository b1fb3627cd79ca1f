//! Groups the changes between two snapshots into events: a deleted site with its devices and ports is one event.
//!
//! ```text
//!  two snapshots ─► interval ─► links: declared, profiled, inferred ─► without logs and counters ─► causes ─► events
//!  events ─┬─► choice      what a revert takes back
//!          ├─► deletion    what comes back with one record
//!          └─► remainder   what either of them leaves
//! ```
//!
//! Each module imports only those that are listed before it. `docs/design/events.md` explains the rules.

mod interval;
mod sequel;
mod tokens;
mod class_names;
mod inference;
mod links;
mod replacements;
mod bookkeeping;
mod causes;
mod grouping;
mod choice;
mod deletion;
mod remainder;
mod rules;

pub use choice::{Choice, Group, Suspicion, Symptom};
pub(crate) use class_names::is_named_after;
pub use grouping::{Event, Events};
pub use interval::{Change, ChangeId, Fate};
pub use remainder::Remainder;
pub(crate) use remainder::Written;
pub use rules::inferred_rules;
