//! Shared by the tests of all subjects: processes, networks, a webhook receiver and a schema checker.

pub(crate) mod daemons;
pub(crate) mod network;
pub(crate) mod schema;
pub(crate) mod webhook;
