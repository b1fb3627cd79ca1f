//! Tests that drive a single member directly, covering its directory, its disk and its peers.

mod directory;
mod neighbours;
mod corruption;
mod snapshots;
mod space;
mod world;
