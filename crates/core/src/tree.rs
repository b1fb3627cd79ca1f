//! Record trees: the Merkle search trees that hold the records of a class, sorted by key.
//!
//! Leaves hold records, and inner *nodes* list their children. A *part* is a leaf or a node. This example shows what is
//! hashed at each level, where `H` is a keyed hash:
//!
//! ```text
//!            class root = H(tree parameters, schema digest, top part, record count)
//!                 │
//!               node            level 2: (first key, child id, record count) per child
//!              ╱    ╲
//!           node    node        level 1: as level 2
//!          ╱  │ ╲   ╱ │ ╲
//!        leaf leaf leaf leaf    level 0: (key, record digest) per record
//! ```
//!
//! The [`reader`] trusts no stored data and recomputes every id. Equal records give equal roots, regardless of history:
//!
//! - The tree's shape depends only on the records' keys and their number. The borders between parts are chosen by keyed
//!   hashes of those keys ([`cutter`]).
//! - A part's id depends only on its contents ([`leaf`], [`node`]). It does not depend on the part's stored *form*,
//!   which is either full or a delta against an earlier version ([`delta`], [`lineage`]).

pub mod block;
pub mod cutter;
pub mod delta;
pub mod diff;
pub mod leaf;
pub mod lineage;
pub mod node;
pub mod params;
pub mod reader;
pub mod scaffold;

#[cfg(test)]
mod tests;
