//! Disaster recovery for a cluster that has lost its quorum or all its disks.
//!
//! Recovery starts from a backup of the state, or from the *survivors*: the members whose directories still exist.
//! Every tool here inspects its input before it acts, and never modifies that input. With survivors, the steps are:
//!
//! 1. `Survivor::look` summarises each survivor's directory in a `Survey`.
//! 2. `Plan::of` compares the surveys, chooses whose log to use, and reports what may be lost.
//! 3. The operator confirms the plan by giving its digest.
//! 4. `Member::refound` creates the recovered cluster's first member in another directory, with a new member id. It
//!    increments the *cluster epoch*, the number that distinguishes the new cluster from the old one.
//!
//! With a backup, `backup::Reader` supplies the state for the last step.
//!
//! **An access error is not corruption.** If a directory is unreadable, permanently or temporarily, the inspection
//! fails with a separate error. A survivor counts as unreliable only if its data was read and found invalid.
//!
//! **What can be lost.** With a majority gone, a committed entry might be missing from every survivor. The plan lists
//! the members that could have held such an entry.
//!
//! The plan also lists the entries that survivors hold but do not know to be committed. Those in the chosen log are
//! kept, because a client may have been told that they succeeded.

pub mod backup;
pub mod plan;
pub mod survey;
pub mod survivor;

pub use plan::{Plan, PlanRefused};
pub use survey::Survey;
pub use survivor::{InspectionError, Survivor};

use std::error::Error;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::InspectionError as LookError;

/// Formats an error and its sources on one line.
fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text = format!("{text}: {error}");
        source = error.source();
    }
    text
}

#[cfg(test)]
pub(crate) mod tests;
