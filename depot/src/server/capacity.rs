//! Enforces a depot's capacity, and reports its free space.
//!
//! The used bytes are recounted periodically, and each accepted pack is added in between.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// A depot's capacity and usage. The default has no limit.
#[derive(Debug)]
pub struct Capacity {
    limit: u64,
    used: AtomicU64,
    /// The size of the latest pack that was refused for lack of space. It is reset to 0 when any pack is accepted.
    refused: AtomicU64,
}

impl Default for Capacity {
    fn default() -> Self {
        Self::new(u64::MAX)
    }
}

impl Capacity {
    /// Creates the tracker for an empty depot with a capacity of `limit` bytes.
    pub const fn new(limit: u64) -> Self {
        Self { limit, used: AtomicU64::new(0), refused: AtomicU64::new(0) }
    }

    /// Sets the used bytes to the result of counting the stored files.
    pub fn set_used(&self, bytes: u64) {
        self.used.store(bytes, Relaxed);
    }

    /// Returns the used percentage of the capacity.
    pub(crate) fn used_percent(&self) -> u64 {
        self.used.load(Relaxed).saturating_mul(100) / self.limit.max(1)
    }

    /// Adds a pack's bytes to the usage if they fit, and returns whether they did.
    pub(super) fn reserve(&self, bytes: u64) -> bool {
        let add = |used: u64| used.checked_add(bytes).filter(|used| *used <= self.limit);
        let fits = self.used.try_update(Relaxed, Relaxed, add).is_ok();
        self.set_refused(if fits { 0 } else { bytes });
        fits
    }

    /// Subtracts the bytes of deleted packs.
    pub(super) fn release(&self, bytes: u64) {
        self.used.try_update(Relaxed, Relaxed, |used| Some(used.saturating_sub(bytes))).ok();
    }

    pub(super) fn set_refused(&self, bytes: u64) {
        self.refused.store(bytes, Relaxed);
    }

    /// Returns how many more bytes the depot can accept, given the usable space `on_volume`. Returns 0 as long as the
    /// most recently refused pack still would not fit.
    pub fn free_bytes(&self, on_volume: Option<u64>) -> u64 {
        let free = self.limit.saturating_sub(self.used.load(Relaxed)).min(on_volume.unwrap_or(u64::MAX));
        if free < self.refused.load(Relaxed) { 0 } else { free }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_depot_is_full_from_a_refusal_until_that_pack_would_fit() {
        let capacity = Capacity::new(100);
        assert!(capacity.reserve(70));
        assert_eq!((capacity.free_bytes(None), capacity.free_bytes(Some(5))), (30, 5));
        assert!(!capacity.reserve(40));
        assert_eq!(capacity.free_bytes(None), 0);
        capacity.set_used(60);
        assert_eq!(capacity.free_bytes(None), 40);
    }
}
