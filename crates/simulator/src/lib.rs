//! Rehearses failures of a cluster on virtual time.
//!
//! ```text
//!   TOML ◄─► Document ─► Scenario ─► one simulation per seed ─► Report ─► HTML
//!            as written  validated   strongroom-failover decides
//! ```
//!
//! The simulation is event-driven and models transfers as flows. It reads no clock, file or entropy, so a report
//! depends only on the scenario and the seeds.

pub mod document;
pub mod report;

mod html;
mod limits;
mod scenario;
mod simulation;
mod table;
mod text;

pub use document::Document;
pub use html::html;
pub use limits::SCENARIO_BYTES_MAX;
pub use report::{Report, run};
pub use scenario::{Scenario, ScenarioError, Seeds, SeedsError};
pub use text::{duration_text, size_text, time_text};
