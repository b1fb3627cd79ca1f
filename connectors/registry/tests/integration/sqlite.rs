//! SQLite as a source and as a target, against real files.

mod corpora;
mod harness;
mod integrity;
mod relations;
mod restore;
mod sample;
mod source;
mod standing;
mod values;
