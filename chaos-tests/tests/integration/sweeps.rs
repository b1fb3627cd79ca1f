//! Fault sweeps: each injects a fault at every possible point of the same small installation, one point at a time.
//!
//! No media, disk or process fault may cause a wrong restore: whatever can be read equals what was backed up, and
//! everything acknowledged can be read unless its own bytes were corrupted. Each sweep prints the number of points and
//! their outcomes; `docs/design/testing.md` lists the sweeps.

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
