//! The items that earlier releases have directly in `capture`.

pub use crate::snapshot::progress::Progress;
pub use crate::snapshot::spill::{SpillArea, SpillError, SpillMemory};
pub use crate::snapshot::tree_builder::*;
