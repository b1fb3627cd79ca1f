//! Counts the rows that differ against the limits of one transaction.

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::repair::partial::session::{RECORDS_MAX, ROW_BYTES_MAX};

/// What has been found so far, on all threads.
#[derive(Default)]
pub(super) struct Budget {
    bytes: AtomicUsize,
    wanted_rows: AtomicUsize,
    surplus_rows: AtomicUsize,
}

impl Budget {
    /// Counts the bytes of a row. Returns whether it may be kept.
    pub(super) fn admit(&self, bytes: usize) -> bool {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        !self.is_exceeded()
    }

    /// Counts rows that only the snapshot has, and rows that only the target has. Returns whether they may be read.
    pub(super) fn admit_rows(&self, wanted: usize, surplus: usize) -> bool {
        self.wanted_rows.fetch_add(wanted, Ordering::Relaxed);
        self.surplus_rows.fetch_add(surplus, Ordering::Relaxed);
        !self.is_exceeded()
    }

    pub(super) fn is_exceeded(&self) -> bool {
        let rows = self.wanted_rows.load(Ordering::Relaxed).max(self.surplus_rows.load(Ordering::Relaxed));
        rows > RECORDS_MAX || self.bytes.load(Ordering::Relaxed) > ROW_BYTES_MAX
    }
}
