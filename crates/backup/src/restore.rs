//! Whole restore: a snapshot into a target, with verification.
//!
//! ```text
//!  plan ─► staging place ─► rows in parallel ─► indexes, constraints ─► rows read back ─► definitions compared
//!                                                                          │ differ          │ equal    │ differ
//!                                                      any error ─► removed ◄┘          published ◄─────┴─► kept aside
//! ```
//!
//! Verification reads the target back as a source, hashes it under the snapshot's own parameters, and compares roots and
//! counts; the target then compares the definitions. Until then, the target's name leads to what was there before.

mod execute;
mod verification;

pub use execute::{RestoreError, RestoreJob, RestoreOutcome, plan, restore};
pub use verification::{ClassVerification, Verification, VerificationJob, verdict};
