//! The engine from rows to packs and back, over generated sources: what must hold whatever the engine of the source.
#![expect(clippy::pedantic, reason = "tests read better without")]

pub(crate) mod depot;
mod detection;
mod detection_year;
mod faults;
pub(crate) mod host;
mod increments;
mod properties;
mod readopt;
mod references;
pub(crate) mod table;
