//! The decisions of failover, as pure functions. The coordinator, the client and the simulator all call them.
//!
//! ```text
//!   heartbeats ─► detector ─► placement ─► where new snapshots go, and which copies are rebuilt     (automatic)
//!                                 └──────► plan ─► which sources are restored where, in which order (an operator decides)
//! ```

pub mod detector;
pub mod estimate;
pub mod placement;
pub mod plan;
