//! Record trees: Merkle search trees whose shape depends on keys and counts only.
//!
//! ```text
//!            class root = H(parameters, schema digest, top, records)
//!                 │
//!               node            level 2: (first key, child id, records) per child
//!              ╱    ╲
//!           node    node        level 1
//!          ╱  │ ╲   ╱ │ ╲
//!        leaf leaf leaf leaf    level 0: (key, record digest) per record
//! ```
//!
//! A *part* is a leaf or a node. Equal records give equal roots, regardless of history: borders come from keyed hashes
//! of keys ([`cutter`]), and ids from contents ([`leaf`], [`node`]). A part's stored *form*, full or a delta against an
//! earlier version ([`delta`], [`lineage`]), does not affect any id. A reader recomputes every id and trusts no stored
//! data ([`reader`]).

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
