//! The profile sections `entities` and `changes`.
//!
//! A *field* in these rules is a column, or a column followed by member names in its JSON document: `json.owner.name`.

use serde::{Deserialize, Serialize};

/// A kind of entity: a root record, and the records that belong to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EntityRule {
    /// The user-facing name of this kind of entity.
    pub label: String,
    /// The class that holds each entity's main record, or a pattern that matches the names of such classes.
    pub class: String,
    /// The field that holds the entity's name.
    pub name: String,
    /// Whether all records of the class with the same name are one entity.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub grouped: bool,
    /// The entity's records in other classes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<EntityPart>,
}

/// Records that belong to an entity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EntityPart {
    /// The classes that hold this part of the entity, as names or patterns.
    pub classes: Vec<String>,
    /// The column that links this part's records to the entity's root record.
    pub column: String,
    /// The column of the entity's root record whose value `column` must equal.
    pub equals: String,
    /// The class of an earlier `EntityPart` of the same entity. If set, `equals` names a column of that class instead
    /// of a column of the root record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of: Option<String>,
    /// A separator for hierarchical names. `column` also matches if it starts with the value of `equals` followed by
    /// this separator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub below: Option<String>,
}

/// A class in which the application logs changes to its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeRule {
    /// The class.
    pub class: String,
    /// The field with the time of the change. A time without a zone is UTC.
    pub time: String,
    /// The unit of the `time` field, if that field holds a numeric Unix time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<TimeUnit>,
    /// The field with the user who made the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The fields that describe the change.
    pub what: Vec<String>,
}

/// The unit of a numeric time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimeUnit {
    /// Seconds.
    #[serde(rename = "s")]
    Seconds,
    /// Milliseconds.
    #[serde(rename = "ms")]
    Milliseconds,
}
