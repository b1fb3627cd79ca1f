//! The keys of a record rule that identify who changed a record: `log`, `logged_with` and `modified`.
//!
//! A *field* is a column, or a column followed by member names in its JSON document: `json.owner.name`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// How the entries of a change log name the records that they changed. Time and user come from the `[[changes]]` rule
/// of the class, or of a joined class.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct LogRule {
    /// The fields with the key of the changed record.
    pub id: Vec<String>,
    /// The field with the changed record's type: the name of a class, or a type that `references.types` or `types`
    /// resolves. If this is unset, the entries are versions of the records of the log's own class.
    pub r#type: Option<String>,
    /// Maps the name of a type, or a pattern of names, to its class.
    pub types: BTreeMap<String, String>,
    /// Classes that hold further columns of a log entry. Each maps to the entry's column that holds the key of the
    /// joined record. Fields of joined classes are written `CLASS.FIELD`.
    pub join: BTreeMap<String, String>,
    /// The field with the user, for entries in which the user field of `[[changes]]` is empty.
    pub user: Option<String>,
    /// Fields with the name of the changed record. The first with a value applies.
    pub name: Vec<String>,
    /// The field with the id that all entries of one request or run share.
    pub change: Option<String>,
    /// Values of `change` that mean that there is no id.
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
    /// Fields with the record after the change. The first with a value applies.
    pub after: Vec<String>,
    /// Classes whose records are listed in `after`, each with the member that holds the list.
    pub nested: BTreeMap<String, String>,
    /// Fields that name the changed attributes. Arrays along the path to a member are searched.
    pub fields: Vec<String>,
    /// Maps the log's field names to those of the changed record, where they differ by more than `_id`.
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
    /// The column with the owner's type, instead of `class`. Without either, keys must be unique across classes.
    #[serde(default)]
    pub r#type: Option<String>,
    /// The owner's column that `column` equals, if that is not its key.
    #[serde(default)]
    pub equals: Option<String>,
    /// A separator for hierarchical names. `column` also matches if it starts with the owner's value followed by this
    /// separator.
    #[serde(default)]
    pub below: Option<String>,
    /// The log's names for the dependent records. Entries that are known to have changed none of them are ignored.
    #[serde(default)]
    pub fields: Vec<String>,
}

/// The fields in which a record names its last editor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LastModified {
    /// The user.
    pub by: String,
    /// The time of the last edit. If a record changed but this field did not, the change bypassed the application.
    pub at: String,
    /// The number of edits, which shows whether there were others before the last one.
    #[serde(default)]
    pub count: Option<String>,
}

/// The rows that are history, in a class that also has current ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct HistoryRows {
    /// The field that distinguishes history rows from current rows.
    pub field: String,
    /// Values or patterns that mean history. If empty, every value means history.
    #[serde(default)]
    pub values: Vec<String>,
    /// Values or patterns that mean current.
    #[serde(default)]
    pub except: Vec<String>,
}
