//! The messages with which a depot checks that it still has the snapshots that it has confirmed.
//!
//! A snapshot's *own files* are its manifest and the packs that it added. Damage is reported for those alone; the
//! coordinator derives which later snapshots need them.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{MerkleRoot, PackId};

use crate::Sequences;

/// What the coordinator has recorded about one depot's copy of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyState {
    /// The snapshots with a corrupt or missing file of their own.
    pub damaged: Sequences,
    /// The number of an open request to read the whole copy.
    pub request: Option<u64>,
}

/// The snapshots that a check covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// All that are not collected.
    All,
    /// The newest full snapshot and its increments.
    NewestChain,
}

/// A snapshot that a depot has confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmed {
    /// Its sequence number.
    pub sequence: u64,
    /// The packs that it added, each with its size and root.
    pub packs: Vec<(PackId, u64, MerkleRoot)>,
}

/// One page of a depot's confirmed snapshots, ascending.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmedPage {
    /// The snapshots.
    pub snapshots: Vec<Confirmed>,
    /// The sequence number after which the next page begins, if there is one.
    pub more_after: Option<u64>,
}

/// The result of a check. It names only changes, so that a partial check keeps the results of others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamageReport {
    /// The snapshots with a corrupt or missing file of their own.
    pub damaged: Sequences,
    /// The snapshots whose own files were read in full and are intact.
    pub intact: Sequences,
    /// The request that it answers.
    pub request: Option<u64>,
}

impl CopyState {
    /// The snapshots whose own files the next check reads in full.
    pub fn to_read(&self) -> Sequences {
        if self.request.is_some() { Sequences::range(1, u64::MAX) } else { self.damaged.clone() }
    }

    /// The report of a check that has read [`Self::to_read`] and found `damaged`; `None` if it changes nothing.
    pub fn report(&self, damaged: &Sequences) -> Option<DamageReport> {
        let (intact, damaged) = (self.damaged.without(damaged), damaged.without(&self.damaged));
        Some(DamageReport { damaged, intact, request: self.request }).filter(|it| *it != DamageReport::default())
    }
}
