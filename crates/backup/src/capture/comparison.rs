//! The result of comparing a snapshot with its predecessor, as manifests store it and people read it.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::ManifestBody;
use strongroom_model::text::{count, rough, shown};

use crate::repair::events::{Suspicion, Symptom};

/// The entry of a manifest's `source_position` that holds its [`Comparison`] as JSON.
pub const MANIFEST_KEY: &str = "comparison";

/// What a backup found when it compared its snapshot with the previous one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Comparison {
    /// False for a first snapshot, without the agent's cache, and if detection is off.
    pub is_compared: bool,
    /// The snapshot before a suspect one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<SnapshotId>,
    /// Records that were added.
    #[serde(skip_serializing_if = "is_default")]
    pub added: u64,
    /// Records that were changed.
    #[serde(skip_serializing_if = "is_default")]
    pub changed: u64,
    /// Records that were removed.
    #[serde(skip_serializing_if = "is_default")]
    pub removed: u64,
    /// Why the snapshot is suspect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub anomalies: Vec<Anomaly>,
    /// Sequence numbers of earlier suspect snapshots whose damage is repaired.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub repaired: Vec<u64>,
    /// Sequence numbers of earlier suspect snapshots that are neither repaired nor accepted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub open: Vec<u64>,
    /// References that have broken since a recent restore.
    #[serde(skip_serializing_if = "is_default")]
    pub broken_references: u64,
    /// Whether the backup could not confirm that its data is current and complete.
    #[serde(skip_serializing_if = "is_default")]
    pub is_unconfirmed: bool,
    /// When the source's login expires, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub login_expires: Option<String>,
    /// While an audit's incident is open: the first and last sequence number of the snapshots that may lack changes.
    #[serde(skip)]
    pub missed_changes: Option<(u64, u64)>,
    /// What became of the journal before the snapshot, if the source is continuous.
    #[serde(skip)]
    pub journal: Option<strongroom_retention::journal::IntervalReport>,
    /// The snapshot's tags, which the coordinator needs for retention.
    #[serde(skip)]
    pub tags: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(flatten)]
    comparison: Comparison,
    #[serde(default, skip_serializing_if = "is_default")]
    is_unconnected: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Comparison {
    /// What a manifest records; `None` if its snapshot was taken by a release without detection.
    pub fn of(body: &ManifestBody) -> Option<Self> {
        serde_json::from_str(body.source_position.get(MANIFEST_KEY)?).ok()
    }

    /// Its form in a manifest.
    pub(crate) fn stored(&self, is_unconnected: bool) -> serde_json::Result<String> {
        serde_json::to_string(&Stored { comparison: self.clone(), is_unconnected })
    }

    /// Whether the backup found that no suspect record has parts, so that the counts describe the damage.
    #[doc(hidden)]
    pub fn is_unconnected(body: &ManifestBody) -> bool {
        let stored = body.source_position.get(MANIFEST_KEY).and_then(|it| serde_json::from_str::<Stored>(it).ok());
        stored.is_some_and(|it| it.is_unconnected)
    }

    /// Whether the snapshot is suspect.
    pub const fn is_suspect(&self) -> bool {
        !self.anomalies.is_empty()
    }

    /// The number of affected records. Anomalies of one class may overlap, so only its largest counts.
    pub fn suspect_records(&self) -> u64 {
        let mut largest = BTreeMap::new();
        for anomaly in &self.anomalies {
            let records = largest.entry(&anomaly.class).or_insert(0);
            *records = anomaly.records.max(*records);
        }
        largest.values().sum()
    }
}

/// The kinds of suspect change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AnomalyKind {
    /// A class lost all its records.
    Emptied,
    /// A class no longer exists.
    Dropped,
    /// Many records were deleted.
    Deleted,
    /// Many records were marked as deleted.
    SoftDeleted,
    /// Many records were deleted, and about as many were added under other keys.
    Replaced,
    /// A field lost its value in many records.
    Blanked,
    /// A field changed in many records.
    Overwritten,
    /// Many records were added.
    Flood,
    /// A class or the source has stopped changing.
    Stale,
    /// Restored records are back in the state that the restore repaired.
    DamagedAgain,
}

impl AnomalyKind {
    /// Its name in documents.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Emptied => "emptied",
            Self::Dropped => "dropped",
            Self::Deleted => "deleted",
            Self::SoftDeleted => "soft_deleted",
            Self::Replaced => "replaced",
            Self::Blanked => "blanked",
            Self::Overwritten => "overwritten",
            Self::Flood => "flood",
            Self::Stale => "stale",
            Self::DamagedAgain => "damaged_again",
        }
    }
}

/// One suspect change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct Anomaly {
    /// What happened.
    pub kind: AnomalyKind,
    /// The class; empty if the whole source is stale.
    pub class: String,
    /// What the profile calls one record of the class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Who is responsible for the class, according to the profile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The column, or `column.member`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// `column=value`, if only one kind of record in the class is affected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    /// The affected records.
    pub records: u64,
    /// The records that there were before.
    pub total: u64,
    /// For a stale class or source, the limit that it exceeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale_after_ms: Option<u64>,
}

impl Anomaly {
    /// An anomaly that affects `records` out of `total`.
    pub fn new(kind: AnomalyKind, class: &str, records: u64, total: u64) -> Self {
        let class = class.to_owned();
        Self { kind, class, label: None, owner: None, field: None, filter: None, records, total, stale_after_ms: None }
    }

    /// The changes that it counts; `None` if no revert can take them back.
    #[doc(hidden)]
    pub fn suspicion(&self) -> Option<Suspicion> {
        let symptom = match self.kind {
            AnomalyKind::Emptied | AnomalyKind::Deleted => Symptom::Removed,
            AnomalyKind::Replaced => Symptom::Replaced,
            AnomalyKind::Flood => Symptom::Added,
            AnomalyKind::Blanked => Symptom::Blanked(self.field.clone()?),
            AnomalyKind::Overwritten | AnomalyKind::SoftDeleted => Symptom::Overwritten(self.field.clone()?),
            AnomalyKind::Dropped | AnomalyKind::Stale | AnomalyKind::DamagedAgain => return None,
        };
        let condition = self
            .filter
            .as_ref()
            .and_then(|it| it.split_once('='))
            .map(|(column, value)| (column.to_owned(), value.to_owned()));
        Some(Suspicion { class: self.class.clone(), symptom, condition })
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = if self.class.is_empty() { "the source" } else { &self.class };
        f.write_str(&shown(&self.label.as_deref().map_or_else(|| name.to_owned(), plural)))?;
        if let Some(filter) = &self.filter {
            write!(f, " with {}", shown(filter))?;
        }
        if let Some(owner) = &self.owner {
            write!(f, " (owner: {})", shown(owner))?;
        }
        let (records, total) = (count(self.records), count(self.total));
        let field = shown(self.field.as_deref().unwrap_or_default());
        match self.kind {
            AnomalyKind::Emptied | AnomalyKind::Deleted => write!(f, ": {records} of {total} deleted"),
            AnomalyKind::Dropped if self.field.is_some() => {
                write!(f, ": the column {field} was dropped with its values in {records} of {total}")
            }
            AnomalyKind::Dropped => write!(f, ": the class was dropped with its {records} records"),
            AnomalyKind::SoftDeleted => write!(f, ": {records} of {total} marked as deleted"),
            AnomalyKind::Replaced => write!(f, ": {records} of {total} deleted and replaced by new records"),
            AnomalyKind::Blanked => write!(f, ": {field} blanked in {records} of {total}"),
            AnomalyKind::Overwritten => write!(f, ": {field} overwritten in {records} of {total}"),
            AnomalyKind::Flood => write!(f, ": {records} added to {total}"),
            AnomalyKind::Stale => write!(f, ": stale, no change for over {}", rough(self.stale_after_ms.unwrap_or(0))),
            AnomalyKind::DamagedAgain => write!(f, ": {records} of {total} checked after a restore are damaged again"),
        }
    }
}

/// The plural of a label such as `IP address` or `end of a cable`.
pub fn plural(label: &str) -> String {
    let end = [" of ", " in ", " with "].iter().filter_map(|word| label.find(word)).min().unwrap_or(label.len());
    let (noun, rest) = label.split_at(end);
    match noun.strip_suffix('y') {
        Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => format!("{stem}ies{rest}"),
        _ if ["ss", "us", "x", "ch", "sh"].iter().any(|it| noun.ends_with(it)) => format!("{noun}es{rest}"),
        _ if noun.ends_with('s') => label.to_owned(),
        _ => format!("{noun}s{rest}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_uses_the_plural_of_the_label() {
        let anomaly = Anomaly { label: Some("IP address".into()), ..Anomaly::new(AnomalyKind::Emptied, "a", 180, 180) };
        assert_eq!(anomaly.to_string(), "IP addresses: 180 of 180 deleted");
        let labels = ["prefix", "policy", "key", "end of a cable", "virtual chassis"];
        assert_eq!(labels.map(plural), ["prefixes", "policies", "keys", "ends of a cable", "virtual chassis"]);
    }
}
