//! The settings of a profile's `[[records]]` rule that identify who changed a record: `log`, `logged_with` and
//! `modified`.
//!
//! A *field* is a column, or a column followed by member names in its JSON document: `json.owner.name`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Describes how entries in an application's change log identify the changed records. An entry's time and user come
/// from the `[[changes]]` rule of the log's class, or of a class listed in `join`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct LogRule {
    /// The fields with the key of the changed record.
    pub id: Vec<String>,
    /// The log entry's field that holds the changed record's type. The value is a class name, or a type that
    /// `references.types` or `types` maps to a class. If unset, each entry is a version of a record in the same class
    /// as the log.
    pub r#type: Option<String>,
    /// Maps the name of a type, or a pattern of names, to its class.
    pub types: BTreeMap<String, String>,
    /// Other classes that hold more columns of a change log entry. Maps each such class to the entry's column that
    /// holds the key of the joined record. Fields of joined classes are written `CLASS.FIELD`.
    pub join: BTreeMap<String, String>,
    /// A fallback field for the user who made the change. It is read if the user field named in `[[changes]]` is empty.
    pub user: Option<String>,
    /// The log entry's fields that may hold the changed record's name. The first non-empty field is used.
    pub name: Vec<String>,
    /// The field with the id that groups all log entries written by one request or job of the application.
    pub change: Option<String>,
    /// Placeholder values of the `change` field, which mean that the entry has no request or job id.
    pub no_change: Vec<String>,
    /// The field with the action that was performed.
    pub action: Option<String>,
    /// Values or patterns of `action` for a created record.
    pub added: Vec<String>,
    /// Values or patterns of `action` for a deleted record.
    pub removed: Vec<String>,
    /// Values or patterns of `action` for an updated record.
    pub changed: Vec<String>,
    /// The field with the record before the change, as a JSON object.
    pub before: Option<String>,
    /// The log entry's fields that may hold the record as it was after the change. The first non-empty field is used.
    pub after: Vec<String>,
    /// Classes whose records are nested in a log entry's `after` document. Maps each class to the JSON member that
    /// lists its records.
    pub nested: BTreeMap<String, String>,
    /// The log entry's fields that name the changed attributes. If a field's JSON path passes through an array, all
    /// elements are searched.
    pub fields: Vec<String>,
    /// Maps attribute names in the change log to the changed record's field names. Names that differ only by an `_id`
    /// suffix need no entry.
    pub columns: BTreeMap<String, String>,
    /// For a log that names JSON members instead of columns: the changed record's column that holds the JSON document.
    pub document: Option<String>,
}

/// Identifies the owner of a dependent record. The dependent record's changes appear in its owner's log entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LoggedWith {
    /// The column with the owner's key.
    pub column: String,
    /// The owner's class.
    #[serde(default)]
    pub class: Option<String>,
    /// The column that holds the owner's type, as an alternative to a fixed `class`. If neither is set, record keys
    /// must be unique across all classes.
    #[serde(default)]
    pub r#type: Option<String>,
    /// The owner's column that `column` refers to. Defaults to the owner's key.
    #[serde(default)]
    pub equals: Option<String>,
    /// A separator for hierarchical names. `column` also matches if it starts with the owner's value followed by this
    /// separator.
    #[serde(default)]
    pub below: Option<String>,
    /// The attribute names under which the owner's log entries report the dependent records. An entry is ignored if it
    /// is known to have changed none of these attributes.
    #[serde(default)]
    pub fields: Vec<String>,
}

/// The fields in which a record names its last editor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LastModified {
    /// The field with the user who last edited the record.
    pub by: String,
    /// The field with the time of the last edit. If a record changed but this field did not, the change bypassed the
    /// application.
    pub at: String,
    /// The field that counts the record's edits. It shows whether a record was edited more than once between snapshots.
    #[serde(default)]
    pub count: Option<String>,
}

/// Identifies the historical rows in a class that stores both current and historical rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct HistoryRows {
    /// The field that distinguishes history rows from current rows.
    pub field: String,
    /// Values or patterns of `field` that mark a row as historical. If the list is empty, any non-empty value does so.
    #[serde(default)]
    pub values: Vec<String>,
    /// Values or patterns of `field` that mark a row as current, even if `values` matches.
    #[serde(default)]
    pub except: Vec<String>,
}
