//! Resolved references: each has a name, and a target as far as the record alone determines it.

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

/// The values that a target has in some of its columns.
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
        /// The values.
        values: Tuple,
    },
    /// The record with this encoded key, in any class that has a text key.
    AnyClass(Vec<u8>),
    /// A class that is not among the schemas.
    NoClass {
        /// The class name if it is known, otherwise the type as the record stores it.
        named: String,
    },
    /// A type without an id, or an id without a type.
    Half,
}

/// One reference of a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Resolved {
    /// The name of the constraint, or the name that the rule gives.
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
