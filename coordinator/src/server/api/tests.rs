//! Tests the operator service on one real member, with real client certificates.

mod auditing;
mod commands;
pub(crate) mod installation;
mod reading;
