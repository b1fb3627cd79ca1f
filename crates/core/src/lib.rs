//! Strongroom's pure domain logic.
//!
//! | subject | modules |
//! |---|---|
//! | records and their Merkle trees | `record`, `tree`, `blob`, `digest` |
//! | stored formats and encryption | `frame`, `pack`, `manifest`, `seal`, `audit` |
//! | the protocols of depots | `upload`, `fetch`, `receipt` |
//! | a product's rules, and references between records | `profile`, `graph` |
//! | backup policies and time | `contract`, `schedule`, `clock` |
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
