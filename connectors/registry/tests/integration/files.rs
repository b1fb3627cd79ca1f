//! Trees of files as a source and as a target, on the file system that the tests run on.

mod harness;
mod hostile;
mod increments;
mod links;
mod nobody;
mod source;
mod target;
