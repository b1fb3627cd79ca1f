//! The decisions of failover, as pure functions of heartbeats and elapsed time.

pub mod detector;
