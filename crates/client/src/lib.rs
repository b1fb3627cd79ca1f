//! Every operation of Strongroom as a library call.
//!
//! A [`Client`] says where the installation is: a room, a room that is `up`, or a remote cluster. Each operation takes the
//! client and a request, and returns a plan or a report. Nothing is printed; warnings and progress go to the client's
//! [`Observer`].

pub mod access;
pub mod apply;
pub mod backup;
pub mod browse;
pub mod bundle;
pub mod coordinator;
mod damage;
pub mod dashboard;
pub mod diff;
pub mod doctor;
pub mod drift;
pub mod drill;
mod entities;
pub mod export;
pub mod failover;
pub mod failure;
pub mod find;
pub mod forecast;
pub mod init;
pub mod invitation;
pub mod join;
pub mod junit;
pub mod keys;
pub mod list;
pub mod masking;
pub mod notify;
pub mod observer;
pub mod profiles;
pub mod reader;
pub mod recovery;
pub mod report;
pub mod rescue;
pub mod residency;
pub mod restore;
pub mod retention;
pub mod runs;
pub mod schedule;
pub mod search;
pub mod selection;
pub mod set;
pub mod timeline;
pub mod secret;
pub mod simulate;
pub mod source;
pub mod status;
pub mod text;
pub mod up;
pub mod verify;
mod volume;

mod client;
mod connect;
mod connection;
mod joined;
mod record_selector;
mod remote;
mod repository;
mod room;

pub use client::{Client, Location};
pub use connect::redact_word;
pub use failure::Failure;
pub use observer::Observer;
