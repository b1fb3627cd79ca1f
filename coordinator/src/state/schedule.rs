//! Backup runs, and the commands that depend on whether a run is in progress.

pub mod runs;
pub mod open_upload;
pub mod source_lifecycle;
pub mod source_move;
