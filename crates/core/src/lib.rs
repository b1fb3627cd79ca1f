//! Strongroom's pure domain logic.
//!
//! It covers ids, limits, time and clocks, records, trees, blobs, encryption, packs, manifests, receipts, uploads,
//! fetches, incidents, the reference graph, profiles, the audit log, backup policies and their schedules, and the
//! header of coordinator state backups.
//!
//! Every function depends only on its arguments. The crate uses no sockets, files, system clock or system randomness,
//! so that every rule can be tested exhaustively and replayed from one seed.

pub mod limits;
pub mod error;
pub mod codec;
pub mod id;
pub mod entropy;
pub mod digest;
pub mod time;
pub mod input;
pub mod clock;
pub mod record;
pub mod graph;
pub mod tree;
pub mod blob;
pub mod objects;
pub mod seal;
pub mod frame;
pub mod merkle;
pub mod pack;
pub mod manifest;
pub mod receipt;
pub mod upload;
pub mod fetch;
pub mod incident;
pub mod profile;
pub mod audit;
pub mod features;
pub mod contract;
pub mod kept_state;
pub mod schedule;
