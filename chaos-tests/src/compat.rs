//! Re-exports that keep the module paths of earlier releases working.

pub use crate::random as dice;
