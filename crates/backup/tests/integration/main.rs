//! The engine from rows to packs and back, over generated sources: what must hold for any connector.
#![expect(clippy::unwrap_used, clippy::indexing_slicing, clippy::pedantic, reason = "test helpers may fail loudly")]

mod detection;
mod detection_year;
mod faults;
mod increments;
mod properties;
mod readopt;
