//! Options that adapt records to a target that differs from their snapshot.

use super::error::PartialError;

/// A column of a class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnOfClass {
    /// The class, as the snapshot names it.
    pub class: String,
    /// The column.
    pub column: String,
}

/// How records are adapted to the target.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Adaptation {
    /// Values that replace those of the snapshot, or that new records get in columns that the snapshot lacks.
    pub values: Vec<(ColumnOfClass, String)>,
    /// Columns of the snapshot that are not restored.
    pub ignored: Vec<ColumnOfClass>,
    /// Whether records are matched by natural key, and missing ones are created under fresh keys.
    pub new_keys: bool,
    /// Whether the target is known to be the snapshot's source, in which most keys still mean the same record.
    pub is_same_instance: bool,
}

/// The canonical records that one snapshot has under some keys.
pub type RecordVersions = Vec<Option<Vec<u8>>>;

/// The snapshots after the one that is restored. They show whether a key was free in between.
pub trait LaterSnapshots {
    /// The records with these encoded keys, in some of the later snapshots that have the class, oldest first.
    fn versions(&self, class: &str, keys: &[Vec<u8>]) -> Result<Vec<RecordVersions>, PartialError>;
}
