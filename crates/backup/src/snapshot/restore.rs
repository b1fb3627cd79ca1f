//! Full restore of a snapshot into a target, with verification.
//!
//! ```text
//!  plan ─► staging ─► rows in parallel ─► indexes, constraints ─► rows read back ─► definitions compared
//!                                                                    │ differ          │ equal    │ differ
//!                                              any error ─► removed ◄┘                 ▼          ▼
//!                                                                                  published   set aside
//! ```
//!
//! Verification reads the target back as a source, hashes it with the snapshot's parameters, and compares roots and
//! counts; the target then compares the definitions. Until then, the target's name refers to its previous contents.

mod checksum;
mod claim;
mod execute;
mod in_place;
mod loading;
mod sequences;
mod sketch;
mod verification;

pub use claim::claim;
#[doc(hidden)]
pub use execute::restore_with;
pub use execute::{
    RestoreError, RestoreJob, RestoreOutcome, overwrites, plan, plan_deletions, readiness_problems, restore,
};
#[doc(hidden)]
pub use sketch::Sketch;
pub use verification::{ClassVerification, Verification, VerificationJob, verdict};
