//! An exclusive lock on a volume, effective between processes and within one.
//!
//! The lock is released when its guard is dropped, and by the system when the process dies for any reason. No lock
//! survives a crash, so there are no stale locks: the existence of the lock file means nothing.

use std::fmt;

/// A guard that holds a lock until it is dropped.
pub struct DiskLock {
    _held: Box<dyn Send + Sync>,
}

impl DiskLock {
    /// Wraps `held`, which releases the lock when it is dropped.
    pub(super) fn new(held: impl Send + Sync + 'static) -> Self {
        Self { _held: Box::new(held) }
    }
}

impl fmt::Debug for DiskLock {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("DiskLock")
    }
}
