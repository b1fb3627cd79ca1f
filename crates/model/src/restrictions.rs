//! The JSON documents with which depots keep a copy of the cluster's rules, holds and keyrings, and return it to a
//! coordinator that was recovered from an older state. A depot does not interpret an item.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A depot's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Asks only for the lineage.
    Probe,
    /// Asks for a page of items.
    List {
        /// The position that the previous page named.
        after: Option<String>,
    },
    /// Returns items of an earlier lineage.
    Return(Vec<ReturnedItem>),
}

/// A restriction as a depot has last seen it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnedItem {
    /// Its kind and subject.
    pub key: String,
    /// Its content.
    pub content: String,
    /// The lineage from which it came.
    pub lineage: String,
    /// The index of the Raft log at which the depot first saw this content.
    pub index: u64,
}

/// The coordinator's reply.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reply {
    /// Identifies the cluster's latest recovery; empty if it had none.
    pub lineage: String,
    /// The index of the Raft log.
    pub index: u64,
    /// The listed items' contents, by key.
    pub items: BTreeMap<String, String>,
    /// The position of the next page, if there is one.
    pub next: Option<String>,
    /// The keys of the returned items that wait for a source or a snapshot which the cluster does not have yet.
    pub waiting: Vec<String>,
    /// The keys of those that could not be applied.
    pub failed: Vec<String>,
}
