//! The types that operations and the three roles share: names, audit events, the error type, and text formats.
//!
//! The coordinator stores some of them in its log and its state, so their encodings must not change.
//!
//! `failure` has the error type, `names` the validated names, and `text` and `csv` the formats. `runs`, `restores`,
//! `drills` and `evidence` have the audit events.

pub mod failure;
pub mod notifications;
pub mod text;
pub mod csv;
pub mod names;
pub mod registry;
pub mod restores;
pub mod drills;
pub mod runs;
pub mod agent_tasks;
#[doc(hidden)]
pub mod former_agents;
#[doc(hidden)]
pub mod restrictions;
pub mod evidence;
pub mod constants;
#[doc(hidden)]
pub mod profile_format;
