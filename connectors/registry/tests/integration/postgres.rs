//! PostgreSQL as a source and as a target, against real servers.

mod harness;
mod health;
mod integrity;
mod objects;
mod refusals;
mod targets;
mod tls;
mod values;
