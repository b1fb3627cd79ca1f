//! Fault sweeps: check that no media, disk or process fault causes a wrong restore.
//!
//! A *sweep* injects a fault at every possible point of the same small installation, one point at a time. Afterwards:
//!
//! - Any data that can be read must equal what was backed up.
//! - All data that was acknowledged as stored must be readable, unless the fault corrupted that data's own bytes.
//!
//! Each sweep prints the number of points and their outcomes; `docs/design/testing.md` lists the sweeps.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests may fail loudly"
)]

mod bytes;
mod disks;
mod replacements;
mod read_back;
mod restores;
