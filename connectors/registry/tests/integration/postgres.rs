//! PostgreSQL as a source and as a target, against real servers.

mod binary_copy;
mod harness;
mod health;
mod increments;
mod integrity;
mod log;
mod objects;
mod refusals;
mod shortcuts;
mod targets;
mod tls;
mod values;
