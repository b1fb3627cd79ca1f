//! Partial restore: writes single records or classes into a database that is in use.
//!
//! ```text
//!  snapshot ─► gather ─► triples: wanted, base, live ──────────┐
//!                 ▲                                            ├─► judge ─► plan ─► shown ─► confirmed
//!  target ────────┴─ learn ► unique values, parents, children ─┘                                │
//!                                                                                               ▼
//!  one transaction: lock, read and plan again = confirmed plan ─► write in order ─► check ─► read back = wanted
//!                                           ─► safety copy durable ─► COMMIT ─► outcome recorded
//! ```
//!
//! Planning is pure: [`fn@judge`] and the ordering of steps do no I/O. The target is unchanged until the COMMIT, and
//! matches the plan after it. The safety copy is durable before the COMMIT, so overwritten data can be recovered, and
//! the outcome can be determined if a run dies before the COMMIT is acknowledged. An undo is a partial restore whose
//! wanted rows come from the safety copy.

mod assigned_ids;
mod cascades;
mod eligibility;
mod session;
mod columns;
mod error;
mod execute;
mod recovery;
mod gather;
mod request;
mod planner;
mod target_state;
mod tiers;
mod batches;
mod column_map;
mod conflict;
mod keyless;
mod options;
mod orphans;
mod paths;
mod planning;
mod rehearsal;
mod selection;
mod unenforced;
mod unique_rules;
mod write;
mod order;
mod plan;
mod related;
mod safety;
mod triggers;
mod snapshot;
#[cfg(test)]
mod tests;
mod undo;
mod undrop;
mod full_class;
mod erased_rows;
mod delta;
mod locked;

pub use batches::Batches;
pub use conflict::Conflict;
#[doc(hidden)]
pub use delta::{DeltaJob, FromDelta, TargetState, Tracker, why_full_restore};
pub use error::PartialError;
pub use execute::{Carried, Job, PartialStep, carry_out};
pub use gather::FromSnapshot;
#[doc(hidden)]
pub use locked::{PlanLock, carry_out_locked, make_locked_plan, make_tried_plan};
pub use options::{Adaptation, ColumnOfClass, LaterSnapshots, RecordVersions};
pub use orphans::Dependencies;
pub use plan::{
    Action, Base, FieldStates, OnConflict, Origin, Plan, PlannedClass, PlannedRecord, Policy, Step, Triple,
};
pub use planner::{ChildFact, Facts, ParentFact, TakenFact, UndeclaredFact, judge};
pub use planning::make_plan;
pub use recovery::{Settled, settle};
pub use rehearsal::make_rehearsed_plan;
pub use related::{Undeclared, Written};
pub use request::{Asked, AskedRecord, Gathered, Known, RestoreContext, RestoreRequest};
pub use safety::{Outcome, SafetyCopy, SafetyVault, SavedRecord};
pub use session::CachedSession;
pub use tiers::deferred_classes;
pub use undo::FromSafetyCopy;
#[doc(hidden)]
pub use undrop::{Undrop, has_table_definitions};
