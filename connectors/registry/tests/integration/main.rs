//! Tests of the connectors, in one binary so that they are linked once.
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::type_complexity,
    reason = "test helpers may fail loudly"
)]

mod conformance;

mod files;
mod mysql;
mod partial;
mod postgres;
mod profiles;
mod references;
mod sqlite;
