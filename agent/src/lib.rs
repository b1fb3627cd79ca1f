//! The agent: runs beside a CMDB or catalog, takes consistent snapshots of it, and restores it.
//!
//! ```text
//!  system ─► source ─► capture ─► shipment ─► repository        backup: all of these, in the order that survives
//!    ▲    sqlite, postgres,│ ▲                    │             any crash; the ledger remembers what was committed
//!    │    files            ▼ │                    ▼
//!    │                    cache                 depot ─► view   a snapshot, opened with the room's keys
//!    │                                                    │
//!    ├────────── target ◄──────────────────── restore ◄───┤     its verdict reads the target back as a source
//!    └────────── live ◄────────────────────── partial ◄───┘     single records, planned and undone
//! ```
//!
//! In a room the repository is the depot itself. The daemon's is the `spool`, from which `courier` brings packs to depots and
//! has the `group` commit snapshots; `orders` keeps the stream to the coordinator's leader, over which runs are ordered.
//!
//! Agents seal and never open what left the host; they have no verb that deletes.

pub mod source;
pub mod engine;
pub mod registered;
pub mod host_key;
pub mod folder;
pub mod profile;
pub mod fingerprint;
pub mod comparison;
pub mod target;
mod locked_files;
pub mod sqlite;
pub mod postgres;
pub mod files;
pub mod hooks;
pub mod repository;
pub mod shipment;
pub mod capture;
pub mod cache;
pub mod ledger;
pub mod spool;
pub mod pace;
pub mod group;
pub mod courier;
pub mod backup;
pub mod view;
pub mod restore;
pub mod integrity;
pub mod live;
pub mod partial;
pub mod sample;
pub mod orders;
pub mod promises;
pub mod daemon;
