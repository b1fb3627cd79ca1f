//! The coordinator cluster itself: client sessions, membership, commit rules and cluster time.

pub mod session;
pub mod membership;
pub mod forced_bootstrap;
pub mod failover;
pub mod features;
pub mod guards;
pub mod rules;
pub mod time;
