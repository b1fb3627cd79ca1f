//! Tests that drive a single member directly, covering its directory, its disk and its peers.

mod folder;
mod neighbours;
mod rot;
mod snapshots;
mod space;
mod world;
