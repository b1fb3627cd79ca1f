//! Disaster recovery for a cluster that has lost its quorum or all its disks.
//!
//! Every tool here inspects before it acts, and none modifies what it inspects. The directory of a surviving member (a
//! survivor) stays unchanged. The recovered cluster starts a new cluster epoch in another directory, with a new member
//! id.
//!
//! ```text
//! survivors' directories ── Survivor::look ──► Survey ──► Plan::of ──► what may be lost, and which log to use
//!                               │                                            │ confirmed by its digest
//!                               └──────────── Member::refound ◄──────────────┘
//!                                                   ▲
//! backup ── backup::Reader ─────────────────────────┘
//! ```
//!
//! **An access error is not corruption.** If a directory is unreadable, permanently or temporarily, the inspection
//! fails with a separate error. Only data that was read and found invalid marks a member as unreliable.
//!
//! **What can be lost.** With a majority gone, a committed entry might be missing from every survivor. The plan lists
//! the members that could have held such an entry, and the survivors' entries beyond their known commit index. Those
//! entries are kept, because a client may have been told that they succeeded.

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
