//! The profile section `records`: the application logic that a search and a partial restore must take into account.
//!
//! Column names match case-insensitively. A *path* is `REFERENCE.COLUMN`: a column of the record that a foreign key
//! refers to.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::change_log::{HistoryRows, LastModified, LogRule, LoggedWith};
use super::mask_rule::MaskRule;
use super::pattern::{fits, names_class, specificity};

/// How the application treats the records of some classes. Names of columns that a class lacks have no effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct RecordRule {
    /// Names or patterns of the classes.
    pub classes: Vec<String>,
    /// Names or patterns of the columns that the application or its triggers compute. These columns are ignored when
    /// records are compared.
    pub derived: Vec<String>,
    /// Columns into which the application copies a value from a referenced record. Maps each column to the value's
    /// origin, written `REFERENCE.COLUMN`.
    pub copied: BTreeMap<String, String>,
    /// Values for the target's columns that the snapshot lacks, by column name or pattern. A partial restore uses them
    /// when it inserts a record.
    pub defaults: BTreeMap<String, String>,
    /// Columns whose values a later version of the product keeps in other columns.
    pub moved: Vec<MovedColumn>,
    /// Columns whose values a later version of the product keeps in records of another class.
    pub extracted: Vec<ExtractedColumns>,
    /// Names or patterns of the database triggers that must fire when a partial restore writes records.
    pub triggers: Vec<String>,
    /// Maps a reference column to the other columns that the application clears when it clears that reference.
    pub cleared_with: BTreeMap<String, Vec<String>>,
    /// For a class whose records link a container to a contained record: identifies the column that refers to the
    /// contained record.
    pub contains: Option<Containment>,
    /// How a record is marked as deleted.
    pub deleted: Option<SoftDeletion>,
    /// Uniqueness that only the application enforces.
    pub unique: Vec<UniqueRule>,
    /// Columns that are set once, when a record is created. They distinguish a reused key from a renamed record.
    pub identity: Vec<String>,
    /// Additional columns that the `search` command looks in.
    pub search: Vec<String>,
    /// The `REFERENCE.COLUMN` whose value is put before a record's own name, as the database's name is in
    /// `database.table`.
    pub qualified_by: Option<String>,
    /// Identifies the class's historical rows, as opposed to its current rows. A revert does not modify historical
    /// rows.
    pub history: Option<HistoryRows>,
    /// Columns or JSON members (`column.member`) that the application rewrites with every edit, such as a modification
    /// time. Changes to them never cause a conflict in a revert, and never make anomaly detection mark a snapshot as
    /// suspect.
    pub stamps: Vec<String>,
    /// If the class is the application's change log: how its entries identify the changed records.
    pub log: Option<LogRule>,
    /// For records without change log entries of their own: the owning records under which the application logs their
    /// changes.
    pub logged_with: Vec<LoggedWith>,
    /// The fields that name a record's last editor.
    pub modified: Option<LastModified>,
    /// The percentage of records in which one column may change between two backups before anomaly detection reports
    /// it.
    pub changed_percent_max: Option<u8>,
    /// The percentage by which the class's record count may grow between two backups before anomaly detection reports
    /// it.
    pub growth_percent_max: Option<u32>,
    /// Names or patterns of columns and JSON members that change routinely, in addition to `stamps`. Their changes
    /// never make anomaly detection mark a snapshot as suspect.
    pub volatile: Vec<String>,
    /// The column that holds a record's kind, if the class stores several kinds. Anomaly detection then also counts
    /// deletions per kind.
    pub kind_column: Option<String>,
    /// Masking with conditions and JSON paths.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mask: Vec<MaskRule>,
    /// The person or team that is responsible for the records. Findings and reports name this owner.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Names or patterns of the columns whose values are not backed up.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub omit: Vec<String>,
}

/// A column that a later version of the product has replaced with other columns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MovedColumn {
    /// The old column.
    pub from: String,
    /// The new columns that get the old column's value.
    pub to: Vec<String>,
    /// If a foreign key became a pair of type and id columns: the new column that gets the type of the referenced
    /// class.
    #[serde(default)]
    pub r#type: Option<String>,
}

/// Columns whose values a later version of the product stores in a separate record of another class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ExtractedColumns {
    /// The old column. A restore creates the separate record if this column has a value in the snapshot and does not
    /// exist in the target.
    pub from: String,
    /// The class of the new record. Columns that get no value from the old record take that class's `defaults`.
    pub class: String,
    /// Maps each column of the new record to the old record's column that supplies its value.
    pub columns: BTreeMap<String, String>,
    /// If the new record refers to the old record by type and id: the new record's type column.
    #[serde(default)]
    pub r#type: Option<String>,
    /// The old record's column that gets the new record's key.
    #[serde(default)]
    pub reference: Option<String>,
}

/// Describes link records that connect a container to a contained record. The application deletes the contained record
/// together with its container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Containment {
    /// The column that refers to the contained record.
    pub column: String,
    /// Only link records whose columns have these values express containment.
    #[serde(default)]
    pub when: BTreeMap<String, String>,
}

/// A flag that marks a record as deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SoftDeletion {
    /// A column, or a member of the JSON document in a column: `json.deleted`.
    pub field: String,
    /// The values that mean deleted. If empty, any non-empty value means deleted.
    #[serde(default)]
    pub values: Vec<String>,
    /// Applies only to records whose columns have these values.
    #[serde(default)]
    pub when: BTreeMap<String, String>,
}

/// Values that no two records may share. Soft-deleted records are exempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UniqueRule {
    /// The columns whose combined values must be unique. A record is exempt if the first column is empty. In the other
    /// columns, NULL equals NULL.
    pub columns: Vec<String>,
    /// Whether the first column holds an IP address whose prefix length is ignored.
    #[serde(default)]
    pub host_address: bool,
    /// Maps a column, or a `REFERENCE.COLUMN` path, to values that allow duplicates. Two records don't conflict if both
    /// have one of those values.
    #[serde(default)]
    pub unless: BTreeMap<String, Vec<String>>,
    /// If set, records with equal values in `columns` conflict only if they also occupy overlapping ranges, such as
    /// units of a rack.
    #[serde(default)]
    pub range: Option<OccupiedRange>,
}

/// The space that a record occupies, such as units of a rack. Each field names a column, or a referenced record's
/// column as `REFERENCE.COLUMN`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct OccupiedRange {
    /// The column or `REFERENCE.COLUMN` path with the first position that the record occupies.
    pub start: String,
    /// The column or `REFERENCE.COLUMN` path with the number of positions that the record occupies.
    pub length: String,
    /// The side that the record occupies, such as the front of a rack. Ranges on different sides don't overlap.
    #[serde(default)]
    pub side: Option<String>,
    /// The column or `REFERENCE.COLUMN` path whose value is true if the record occupies every side, such as both the
    /// front and the rear of a rack.
    #[serde(default)]
    pub all_sides: Option<String>,
}

impl RecordRule {
    /// Merges the rules that apply to a class. Lists accumulate; otherwise a later rule overrides an earlier one.
    pub fn of(rules: &[Self], class: &str) -> Self {
        let mut merged = Self { classes: vec![class.to_owned()], ..Self::default() };
        for rule in rules.iter().filter(|rule| rule.classes.iter().any(|it| names_class(it, class))).cloned() {
            merged.derived.extend(rule.derived);
            merged.copied.extend(rule.copied);
            merged.defaults.extend(rule.defaults);
            merged.moved.extend(rule.moved);
            merged.extracted.extend(rule.extracted);
            merged.triggers.extend(rule.triggers);
            merged.cleared_with.extend(rule.cleared_with);
            merged.contains = rule.contains.or(merged.contains);
            merged.deleted = rule.deleted.or(merged.deleted);
            merged.unique.extend(rule.unique);
            merged.identity.extend(rule.identity);
            merged.search.extend(rule.search);
            merged.qualified_by = rule.qualified_by.or(merged.qualified_by);
            merged.history = rule.history.or(merged.history);
            merged.stamps.extend(rule.stamps);
            merged.log = rule.log.or(merged.log);
            merged.logged_with.extend(rule.logged_with);
            merged.modified = rule.modified.or(merged.modified);
            merged.changed_percent_max = rule.changed_percent_max.or(merged.changed_percent_max);
            merged.growth_percent_max = rule.growth_percent_max.or(merged.growth_percent_max);
            merged.volatile.extend(rule.volatile);
            merged.mask.extend(rule.mask);
            merged.owner = rule.owner.or(merged.owner);
            merged.omit.extend(rule.omit);
            merged.kind_column = rule.kind_column.or(merged.kind_column);
        }
        merged
    }

    /// Whether the application computes this column: it is listed in `derived` or `copied`.
    pub fn is_derived(&self, column: &str) -> bool {
        self.derived.iter().chain(self.copied.keys()).any(|pattern| matches(pattern, column))
    }

    /// Whether a row is historical rather than current. `text` must return the row's value for a field, or `None` if
    /// the field is empty.
    pub fn is_history(&self, mut text: impl FnMut(&str) -> Option<String>) -> bool {
        let Some(HistoryRows { field, values, except }) = &self.history else { return false };
        text(field).is_some_and(|value| {
            let is_among = |patterns: &[String]| patterns.iter().any(|pattern| fits(pattern, &value));
            (values.is_empty() || is_among(values)) && !is_among(except)
        })
    }

    /// Whether a column, or `column.member`, is listed in `stamps`, or is part of a field listed there.
    pub fn is_stamp(&self, field: &str) -> bool {
        self.stamps.iter().any(|stamp| {
            let parts = field.split_at_checked(stamp.len());
            parts.is_some_and(|(head, rest)| {
                head.eq_ignore_ascii_case(stamp) && (rest.is_empty() || rest.starts_with('.'))
            })
        })
    }

    /// Whether changes of a column or JSON member are routine: it is listed in `volatile` or `stamps`.
    pub fn is_volatile(&self, field: &str) -> bool {
        self.is_stamp(field) || self.volatile.iter().any(|pattern| matches(pattern, field))
    }

    /// Whether the rule leaves a column out of backups.
    pub fn omits(&self, column: &str) -> bool {
        self.omit.iter().any(|pattern| matches(pattern, column))
    }

    /// Whether this database trigger must fire when a partial restore writes records.
    pub fn needs_trigger(&self, trigger: &str) -> bool {
        self.triggers.iter().any(|pattern| matches(pattern, trigger))
    }

    /// The column's value in `defaults`, taken from the most specific name or pattern that matches.
    pub fn default_of(&self, column: &str) -> Option<&str> {
        let matching = self.defaults.iter().filter(|(pattern, _)| matches(pattern, column));
        matching.max_by_key(|(pattern, _)| specificity(pattern)).map(|(_, value)| value.as_str())
    }

    /// What is wrong with the rule, if anything.
    pub(super) fn fault(&self) -> Option<String> {
        let Some(class) = self.classes.first() else { return Some("a rule names no classes".to_owned()) };
        if let Some(path) = self.copied.values().chain(&self.qualified_by).find(|it| it.split('.').count() != 2) {
            return Some(format!("{path:?} in the rule for {class} is not REFERENCE.COLUMN"));
        }
        if self.log.as_ref().is_some_and(|log| log.id.is_empty()) {
            return Some(format!("`log` in the rule for {class} needs `id`: the fields with the changed record's key"));
        }
        if self.changed_percent_max.is_some_and(|percent| percent > 100) {
            return Some(format!("`changed_percent_max` in the rule for {class} must be from 0 to 100"));
        }
        if self.owner.iter().chain(&self.omit).any(|name| name.trim().is_empty()) {
            return Some(format!("`owner` or `omit` in the rule for {class} has an empty name"));
        }
        if let Some(fault) = self.mask.iter().find_map(MaskRule::fault) {
            return Some(format!("a `mask` rule for {class} {fault}"));
        }
        let is_empty =
            self.unique.iter().any(|it| it.columns.is_empty()) || self.moved.iter().any(|it| it.to.is_empty());
        is_empty.then(|| format!("`unique` or `moved` in the rule for {class} names no columns"))
    }
}

impl SoftDeletion {
    /// Whether a record is marked as deleted. `text` must return the record's value for a field, or `None` if the field
    /// is empty.
    pub fn is_set(&self, mut text: impl FnMut(&str) -> Option<String>) -> bool {
        self.when.iter().all(|(column, value)| text(column).as_ref() == Some(value))
            && text(&self.field).is_some_and(|value| self.values.is_empty() || self.values.contains(&value))
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    fits(&pattern.to_ascii_lowercase(), &name.to_ascii_lowercase())
}
