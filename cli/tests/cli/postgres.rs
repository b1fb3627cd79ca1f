//! PostgreSQL through the command line.

mod differential;
mod row_versions;
mod sessions;
mod sources;
