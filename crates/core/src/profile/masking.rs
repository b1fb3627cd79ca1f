//! The section `[masking]` of a profile.

use serde::{Deserialize, Serialize};

/// Masking settings beyond the personal and secret columns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Masking {
    /// Regular expressions whose matches are replaced in all text, as e-mail addresses are.
    pub patterns: Vec<String>,
    /// Secret columns that have a unique constraint. Masking fills them with meaningless values, because blanks would
    /// violate the constraint.
    pub unique_secrets: Vec<ColumnName>,
    /// Application features with external effects, such as webhooks, that are turned off in a clone of the database.
    pub disable: Vec<Switch>,
}

/// A column of the classes that match a name or pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ColumnName {
    /// The class's name, or a pattern of class names.
    pub class: String,
    /// The column.
    pub column: String,
}

/// A column that enables a feature with effects outside the application, such as a webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Switch {
    /// The name of the feature, in the plural.
    pub label: String,
    /// The name or pattern of the class.
    pub class: String,
    /// The column.
    pub column: String,
    /// The value that disables the feature, if it is not false or 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
}
