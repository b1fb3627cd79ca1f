//! The counters and the stop flag of a running operation.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use crate::snapshot::rate_limit::RateLimiter;

/// Counters that others may watch, and what they may ask of a run.
#[derive(Debug, Default)]
pub struct Progress {
    /// Rows read.
    pub records: AtomicU64,
    /// Bytes read from the source.
    pub bytes: AtomicU64,
    /// Classes done.
    pub classes: AtomicU64,
    /// Records that there will be, as far as that can be told; nothing is known of them while it is 0.
    pub expected: AtomicU64,
    /// Set to stop the capture.
    pub stop: AtomicBool,
    /// How fast the source may be read, if there is a bound.
    pub pace: Option<Arc<RateLimiter>>,
}

impl Progress {
    /// Counters of a run that will come to about so many records.
    pub fn expecting(records: u64) -> Self {
        Self { expected: records.into(), ..Self::default() }
    }
}
