//! The `[references]` section of a profile: rules for references between records that the database does not declare.
//!
//! This module only defines the section's types. It resolves no names and reads no records. Omitted fields default to
//! empty, and unknown fields are rejected. The example below has three kinds of reference:
//!
//! - A *generic* reference is a pair of columns: the target's type and the target's id. The application lists the
//!   possible types in a table, its *type registry*.
//! - An *embedded* reference is stored inside a JSON document or an array.
//! - A *conventional* reference is implied only by the name of its column.
//!
//! ```toml
//! [references.types]                                # the registry: records that name the types of generic references
//! class = "django_content_type"
//! key = "id"
//! name = "{app_label}_{model}"                      # class name template, with registry columns in braces
//! overrides = { "users.user" = "auth_user" }        # keyed by the values of these columns, joined by dots
//!
//! [[references.generic]]
//! class = "dcim_cabletermination"
//! type = "termination_type_id"
//! id = "termination_id"
//!
//! [[references.embedded]]
//! class = "dcim_cablepath"
//! column = "path"
//! path = "[*][*]"
//! holds = "typed"                                   # strings such as `39:1`
//!
//! [[references.embedded]]
//! class = "*"                                       # every class that has this column
//! column = "custom_field_data"
//! [references.embedded.holds.fields]
//! class = "extras_customfield"
//! name = "name"
//! kind = "type"
//! kinds = ["object", "multiobject"]
//! type = "related_object_type_id"
//!
//! [[references.conventional]]
//! class = "glpi_*"
//! column = "*_id"                                   # the text that `*` matches replaces the target's `*`
//! target = "glpi_*"
//! none = "0"
//! ```
//!
//! Classes are named as on the command line: the SQL schema may be omitted if the rest of the name is unique. A `class`
//! may be a pattern in which `*` matches any text.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::types::Template;

/// A wildcard target class: the reference points to the record with that key, in whichever class. For sources whose ids
/// are unique across classes.
pub const ANY_CLASS: &str = "*";

/// The reference rules of one product.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ReferenceRules {
    /// The table in which the application lists its record types, such as `django_content_type`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub types: Option<TypeRegistryRule>,
    /// References by type and id.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub generic: Vec<GenericRule>,
    /// References within JSON documents and arrays.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub embedded: Vec<EmbeddedRule>,
    /// References that are implied only by column names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conventional: Vec<ConventionalRule>,
    /// Records that are owned by other records and are meaningless without them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub owners: Vec<OwnerRule>,
    /// Classes whose records are edges: links between other records.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub edges: Vec<EdgeRule>,
    /// Classes whose records need a minimum number of ends, as a cable needs two. The ends are records of another
    /// class.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ends: Vec<EndsRule>,
    /// Patterns of classes that store history, so that the targets of their references may have been deleted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub may_dangle: Vec<String>,
}

impl ReferenceRules {
    /// Removes the parts of the rules that release 0.1.0 would reject.
    pub(crate) fn keep_first_release(&mut self) {
        self.generic.retain(|rule| rule.when.is_empty());
        self.embedded.retain(|rule| rule.when.is_empty() && !matches!(rule.holds, Holds::Value(_)));
        self.conventional.retain(|rule| rule.when.is_empty());
        self.conventional.iter_mut().for_each(|rule| rule.name = None);
    }
}

/// Describes an application's type registry, such as `django_content_type`. Its records list the types that a generic
/// reference (a type column and an id column) can point to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TypeRegistryRule {
    /// The class that holds the type registry. Empty if references store type names instead of registry keys; see
    /// [`GenericRule::names`].
    pub class: String,
    /// The type registry's key column. A reference by type and id stores this key in its type column.
    pub key: String,
    /// The template for a type's class name, with registry columns in braces.
    pub name: String,
    /// Class names for types that don't follow the `name` template. Each key is a type's values for the template's
    /// columns, joined by dots, such as `users.user`. An empty class name means that references to the type are not
    /// checked.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub overrides: BTreeMap<String, String>,
}

impl TypeRegistryRule {
    /// The columns that appear in the class name template; empty if the template is invalid.
    pub fn naming_columns(&self) -> Vec<String> {
        Template::parse(&self.name).map_or_default(|name| name.placeholders().map(str::to_owned).collect())
    }
}

/// A reference by a type column and an id column.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GenericRule {
    /// The class, or a pattern of classes.
    pub class: String,
    /// The column that holds the type.
    pub r#type: String,
    /// The column that holds the target's key.
    pub id: String,
    /// The name of the reference. Defaults to the column names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Set if the type column holds type names instead of keys of the type registry. This is the template for the
    /// target's class name, with `{}` for the stored type name. The type registry's `overrides` still apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub names: Option<String>,
    /// The id that means that there is no target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub none: Option<String>,
    /// Applies only to records whose columns have these values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub when: BTreeMap<String, String>,
}

/// References within a JSON document or an array.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EmbeddedRule {
    /// The class, or a pattern of classes. Classes without the column are skipped.
    pub class: String,
    /// The column that holds the document.
    pub column: String,
    /// The path into the document: `[*]` any element, `[2]` the third, `.name` one member, `.*` any member. An empty
    /// path selects the document itself.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path: String,
    /// The kind of value that the path selects.
    pub holds: Holds,
    /// The name of the reference. Defaults to the column and path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Applies only to records whose columns have these values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub when: BTreeMap<String, String>,
}

/// The kind of value that a path selects in a document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Holds {
    /// A `type:id` string, in which `type` is a key of the application's type registry (see `TypeRegistryRule`).
    Typed,
    /// The key of a record of this class, or of [`ANY_CLASS`].
    Key(String),
    /// A JSON object whose members are custom fields. Records of another class define those fields.
    Fields(FieldsRule),
    /// A value that refers to a given column of a class. That column need not be unique.
    Value(ValueRule),
}

/// The column that a value in a document refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ValueRule {
    /// The referenced class.
    pub class: String,
    /// The referenced column.
    pub column: String,
}

/// A class whose records define custom fields. The fields' values are stored elsewhere, as members of JSON objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FieldsRule {
    /// The class that holds the custom field definitions.
    pub class: String,
    /// The column that holds a custom field's name.
    pub name: String,
    /// The column that holds a custom field's kind, such as `object`.
    pub kind: String,
    /// The kinds of custom field that are references: their value is a record key or a list of keys.
    pub kinds: Vec<String>,
    /// The column that holds the type of the referenced records, as a key of the application's type registry.
    pub r#type: String,
}

/// A reference that the source does not declare.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ConventionalRule {
    /// The class, or a pattern of classes.
    pub class: String,
    /// The column, or a pattern of columns with one `*`.
    pub column: String,
    /// The target class. A `*` is replaced by the text that the `*` in `column` matched.
    pub target: String,
    /// The target column. Defaults to the target's key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_column: Option<String>,
    /// The value that means that there is no target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub none: Option<String>,
    /// The name of the reference. Defaults to the column name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Applies only to records whose columns have these values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub when: BTreeMap<String, String>,
}

/// Owned records, which are restored with their owner and are orphans without it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct OwnerRule {
    /// The class, or a pattern of classes.
    pub class: String,
    /// The column that refers to the owning record, or one of the columns if the reference has several.
    pub by: String,
    /// Whether every record must have an owner. If so, a record whose column is empty is also an orphan.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub required: bool,
}

/// A class whose records are edges: links between other records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EdgeRule {
    /// The class, or a pattern of classes.
    pub class: String,
    /// The columns that identify an edge. Records with equal values are duplicates. If empty, duplicates are not
    /// checked.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub same: Vec<String>,
    /// The columns that must not be empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub filled: Vec<String>,
}

/// Requires each record of a class to have a minimum number of endpoints, as a cable needs two. The endpoints are
/// records of another class.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EndsRule {
    /// The class whose records need endpoints, such as cables.
    pub class: String,
    /// The class that holds the endpoints, such as cable terminations.
    pub of: String,
    /// The column by which an endpoint (a record of `of`) refers to its record in `class`.
    pub by: String,
    /// The column of the endpoint class (`of`) that identifies which end a record is, such as side A or B of a cable.
    pub end: String,
    /// The minimum number of distinct endpoints that each record of `class` must have.
    pub least: u32,
}

/// A rule that is invalid for every source.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// A path has an invalid step.
    #[error("the path {path} can't be followed")]
    Path {
        /// The path.
        path: String,
    },
    /// A class name template has unclosed braces, or no braces.
    #[error("{template} is not a valid class name template: braces must contain a column name or be empty")]
    Template {
        /// The template.
        template: String,
    },
    /// A column or target pattern has more than one `*`, or the target pattern has a `*` and the column pattern has
    /// none.
    #[error("{pattern} can't be followed: column and target of a conventional reference may have one star each")]
    Stars {
        /// The pattern.
        pattern: String,
    },
    /// A rule needs the type registry, but the profile has no `[references.types]` section.
    #[error("the rule for {class} needs [references.types]")]
    NoRegistry {
        /// The rule's class.
        class: String,
    },
}
