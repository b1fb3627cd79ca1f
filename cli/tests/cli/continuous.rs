//! Continuous sources: the journal and point-in-time recovery, on real servers.

pub(crate) mod database;
mod depots;
mod fixture;
mod follower;
mod golden;
mod history;
mod migrations;
mod topology;
mod transactions;
mod policy;
mod postgres_replace;
mod points;
mod omitted_columns;
mod sets;
mod unattended;
mod key_changes;
mod mysql;
