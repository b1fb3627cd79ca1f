//! Decides which snapshots are kept and which packs may be deleted, without clocks, files or sockets.
//!
//! ```text
//!   retained ──rules, or an operator──► in the trash ──trash period──► expired ──its chain ends──► collected
//!       ▲                                    │                                                     packs are deleted
//!       └────────── undo, or a hold ─────────┘
//! ```
//!
//! A snapshot is named by its sequence number. A *chain* is a full snapshot and the increments that follow it. The
//! coordinator persists several of these types by position, so their fields and variants may only be appended.
//!
//! `rules`, `tags` and `holds` decide what is kept, and `guard` and `suspects` when deletion pauses. `deletions` is the
//! trash. `state` combines them into changes, and `order` tells a depot what to delete.

pub mod change;
pub mod deletions;
pub mod erasures;
pub mod forecast;
pub mod guard;
pub mod holds;
pub mod integrity;
pub mod journal;
pub mod order;
pub mod presets;
pub mod rules;
mod sequences;
pub mod state;
pub mod suspects;
pub mod tags;
mod time;
mod compat;

pub use sequences::Sequences;
pub use time::{DAY_MS, HOUR_MS, elapsed_ms, later};
