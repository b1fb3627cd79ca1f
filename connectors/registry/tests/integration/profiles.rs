//! Profiles at work, against the data of two well-known CMDBs in real servers.
#![expect(clippy::pedantic, reason = "tests read better without")]

mod generated;
mod products;
mod round;
