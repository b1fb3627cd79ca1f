//! Regional failover and planned moves of sources.
//!
//! Storage fails over by itself, under the [`settings`]. Restoring a database elsewhere is an operator's decision: [`plan`]
//! shows it, and [`run`] carries it out on the standby's host, whose agent then continues the source's history.

mod adopt;
mod depots;
pub mod plan;
pub mod run;
pub mod settings;
pub mod stop;
mod takeover;
pub mod target;
pub mod unsent;
#[doc(hidden)]
pub mod warm;

pub use strongroom_failover::plan::{Outcome, SourcePlan};
pub use takeover::{MoveReport, Options};
