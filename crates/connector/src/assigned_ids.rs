//! Ids that a server assigns itself, so that a re-created record gets a new one.
//!
//! A restore plans, compares and saves records under the snapshot's ids, and the session translates. If the target uses
//! one of those ids for something else, such as another record or a deleted original, that id appears negated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use strongroom_core::record::Column;

use crate::caveat::Caveat;
use crate::source::{Finding, SourceError};

/// Pairs of ids in one finding.
const PAIRS_PER_FINDING: usize = 20;

/// Ends the `source_type` of a column that is, or may contain, such an id.
pub const ASSIGNED_IDS: &str = " with assigned ids";

/// Whether the numbers in a column may change when records are re-created.
pub fn has_assigned_ids(column: &Column) -> bool {
    column.source_type.ends_with(ASSIGNED_IDS)
}

/// How a snapshot's ids correspond to a target's, by class.
pub type IdMap = BTreeMap<String, ClassIds>;

/// The ids of one class. Those that are not listed are the same on both sides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClassIds {
    /// The target's id for each record that has another one there.
    pub pairs: BTreeMap<i64, i64>,
    /// The snapshot's records that the target lacks.
    pub missing: BTreeSet<i64>,
    /// The snapshot's ids that belong to other records in the target.
    pub taken: BTreeSet<i64>,
    /// The target's highest id before the restore.
    pub highest: i64,
    /// The class that gets its ids from the same sequence.
    pub shared_with: Option<String>,
    /// The records that are paired only by name, with a record whose content differs.
    #[serde(skip)]
    pub namesakes: BTreeSet<i64>,
}

impl ClassIds {
    /// The pairs of the records that exist in the target.
    pub fn existing(&self) -> impl Iterator<Item = (i64, i64)> {
        self.pairs.iter().filter(|(old, _)| !self.missing.contains(old)).map(|(old, new)| (*old, *new))
    }

    /// Lists the records that the target already has under other ids.
    pub fn matched(&self, class: &str) -> Vec<Finding> {
        list_pairs(
            class,
            "found in the target under other ids",
            self.existing().filter(|(old, _)| !self.namesakes.contains(old)),
        )
    }
}

/// A record of the target that has the name of a missing one, but may be someone else's work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Namesake {
    /// The class of both records.
    pub class: String,
    /// The id in the snapshot.
    pub old: i64,
    /// The id of the target's record.
    pub new: i64,
}

/// A record that a restore has created under a new id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recreation {
    /// Its class.
    pub class: String,
    /// The id in the snapshot.
    pub old: i64,
    /// A digest of its name, which distinguishes the records that have this id on different servers.
    pub name: String,
    /// The id that the target assigned.
    pub new: i64,
    /// Its creation time in the target, if the class has one.
    pub created: Option<String>,
}

/// The records that this host's restores have re-created in one target.
pub trait IdLog: Send + Sync {
    /// All entries.
    fn entries(&self) -> Vec<Recreation>;

    /// Adds entries durably. Each replaces an earlier one for the same original.
    fn append(&self, entries: Vec<Recreation>) -> Result<(), SourceError>;
}

/// Where a target that assigns ids receives its [`IdLog`].
pub type IdLogSlot = OnceLock<Arc<dyn IdLog>>;

/// What a plan says about the classes in which it creates records, if there are any.
pub fn new_ids_note(classes: &[&str]) -> Option<Finding> {
    let message = "re-created records get new ids, so links from other systems to the old ones stay broken";
    (!classes.is_empty()).then(|| Caveat::Adapted.note(classes.join(", "), message))
}

/// Lists pairs of ids as `OLD -> NEW`.
pub fn list_pairs(class: &str, what: &str, pairs: impl Iterator<Item = (i64, i64)>) -> Vec<Finding> {
    let pairs: Vec<String> =
        pairs.filter(|(old, new)| old != new).map(|(old, new)| format!("{} -> {new}", old.unsigned_abs())).collect();
    let finding = |pairs: &[String]| Caveat::Adapted.finding(class, format!("{what}: {}", pairs.join(", ")));
    pairs.chunks(PAIRS_PER_FINDING).map(finding).collect()
}
