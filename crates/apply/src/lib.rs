//! Makes an installation match a TOML file, and prints an installation as such a file.
//!
//! One file serves all hosts. With an operator's identity, `apply` changes sites, sources and policies in the coordinator.
//! On an agent's host it saves the connection details of that agent's sources, which never pass through the coordinator.
//! A source on another host is registered once its agent has those details, from the ids and the public key that the
//! agent reports.
//!
//! `file` parses the file, and `current` reads the installation. `plan`, `sources` and `notifications` compare the two,
//! `execute` makes the changes, and `show` prints.

mod execute;
mod file;
mod notifications;
mod plan;
pub mod show;
mod sources;
mod changes;
mod details;
mod current;

pub use changes::{Change, Plan};
