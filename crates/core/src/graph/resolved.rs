//! The result of resolving a record's references. Each target is computed from the referring record alone, and may not
//! exist.

use crate::record::ColumnId;

/// How a reference is defined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A foreign key that the source declares.
    Declared,
    /// A type column and an id column.
    Generic,
    /// A value within a document or an array.
    Embedded,
    /// A column naming convention.
    Conventional,
}

/// Identifies a record by its class and encoded key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordName {
    /// The class name in the source.
    pub class: String,
    /// The key, as the class's [`KeyPlan`](crate::record::KeyPlan) encodes it.
    pub key: Vec<u8>,
}

/// The values by which a referenced record is identified, and the columns that hold them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tuple {
    /// The columns, in the order of the reference.
    pub columns: Vec<ColumnId>,
    /// A record of the target's class that holds only these cells. `field_values` reads it, and a `KeyPlan` computes
    /// its key.
    pub cells: Vec<u8>,
}

/// The target of a reference.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    /// The record with this key.
    Record(RecordName),
    /// The record that has these values in unique columns other than its class's key.
    Unique {
        /// The class.
        class: String,
        /// The unique columns, and the referenced record's values in them.
        values: Tuple,
    },
    /// The record with this encoded key, in any class that has a text key.
    AnyClass(Vec<u8>),
    /// The reference points to a class for which the graph has no schema.
    NoClass {
        /// The class name if it is known, otherwise the type as the record stores it.
        named: String,
    },
    /// A reference by type and id is incomplete: only one of the two values is set.
    Half,
}

/// One reference of a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Resolved {
    /// The name of the foreign key constraint, or the name that a profile's rule gives the reference.
    pub name: String,
    /// How the reference is defined.
    pub kind: Kind,
    /// The referring columns.
    pub columns: Vec<ColumnId>,
    /// Whether the target is the record's owner.
    pub owner: bool,
    /// Whether the referring columns may be empty. Reference cycles are broken at such references.
    pub optional: bool,
    /// The target.
    pub target: Target,
}
