//! Recovery drills: restore a source or a recovery set into a sandbox, check the result, and record it.
//!
//! ```text
//!   for each source, in restore order:  select a snapshot ─► start a sandbox ─► restore (RTO) ─► built-in checks
//!   then, with all sandboxes running:   queries ─► logins ─► commands ─► clean up ─► audit log, status, notification
//! ```
//!
//! A drill is not a restore: it writes `drill.run` to the audit log, and never `snapshot.restore`.
//!
//! `playbook` says what to test, `run` executes it, and `schedule` repeats it. `query` uses the same sandboxes for SQL.

mod access;
mod checks;
mod command;
pub mod listing;
mod playbook;
pub mod query;
mod records;
pub mod released;
mod restore;
mod result;
pub mod run;
mod sandbox;
pub mod schedule;
mod selection;
mod tiers;
pub mod junit;
mod access_spec;

pub use access_spec::{LdapBindCheck, SamlCheck};
pub use playbook::{CommandCheck, Drill, Kind, Overrides, Playbook, QueryCheck, TargetSpec};
pub use result::{Check, CheckKind, DrillPlan, DrillReport, PlannedSource, SourceResult, TierResult, Verdict};
pub use run::{plan, run};
