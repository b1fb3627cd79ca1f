//! The paths of earlier releases.

pub use crate::random as dice;
