//! Selects changes by class, kind, field and value. Pure.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::row::Row;
use strongroom_core::record::ClassSchema;

use crate::snapshot::field::Field;
use crate::snapshot::values::{parse, text, without_trailing_zeros};
use crate::snapshot::view::RecordChange;

/// Which changes are wanted. The default selects all.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ChangeFilter {
    /// The selected classes, by their full names; `None` for all.
    pub classes: Option<BTreeMap<String, ClassFilter>>,
    /// Only changes by one of these users.
    pub users: Vec<String>,
    /// Only changes with one of these ids in the change log.
    pub changes: Vec<String>,
    /// Only a share of the records.
    pub part: Option<Part>,
    /// For each of these classes, only the records with these encoded keys.
    pub keys: BTreeMap<String, BTreeSet<Vec<u8>>>,
    /// For each of these classes, exactly these records and, of a changed record, these fields.
    pub(crate) records: BTreeMap<String, BTreeMap<Vec<u8>, Vec<String>>>,
}

/// Which changes of one class are wanted.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ClassFilter {
    /// Whether the user named the class.
    pub is_named: bool,
    /// The kinds of change that are selected with all their fields.
    pub kinds: Vec<RecordChange>,
    /// Single fields of changed records.
    pub fields: Vec<String>,
    /// For each of these fields, a record must have one of the values, before or after its change.
    pub conditions: BTreeMap<String, Vec<String>>,
}

/// One of several shares into which the records are divided by their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    /// Its number, from 1.
    pub number: u32,
    /// The number of shares.
    pub count: u32,
}

impl Part {
    pub(super) fn contains(self, key: &[u8]) -> bool {
        // FNV-1a, so that every host and release divides the records alike.
        let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
        (key.iter().fold(0x811c_9dc5, step) >> 4).checked_rem(self.count) == self.number.checked_sub(1)
    }
}

impl ChangeFilter {
    /// Whether it needs the change log, and so every snapshot of a range.
    pub const fn names_authors(&self) -> bool {
        !self.users.is_empty() || !self.changes.is_empty()
    }

    /// Whether it selects every change.
    pub fn is_all(&self) -> bool {
        self.classes.is_none() && self.part.is_none() && self.keys.is_empty() && !self.names_authors()
    }

    /// Whether a change of this kind is selected for certain, though perhaps in another part.
    pub(super) fn covers_in_some_part(&self, class: &str, kind: RecordChange) -> bool {
        let is_plain = self.keys.is_empty() && self.records.is_empty() && !self.names_authors();
        let covers = |selected: ClassFilter| selected.kinds.contains(&kind) && selected.conditions.is_empty();
        self.part.is_some() && is_plain && self.of(class).is_some_and(covers)
    }

    /// What it selects of a class, if anything.
    pub fn of(&self, class: &str) -> Option<ClassFilter> {
        let all = || ClassFilter { kinds: ClassFilter::ALL_KINDS.to_vec(), ..ClassFilter::default() };
        self.classes.as_ref().map_or_else(|| Some(all()), |classes| classes.get(class).cloned())
    }
}

impl ClassFilter {
    /// Every kind of change.
    pub const ALL_KINDS: [RecordChange; 3] = [RecordChange::Added, RecordChange::Removed, RecordChange::Changed];

    /// Whether the change of a field is selected.
    pub fn selects(&self, field: &str) -> bool {
        self.kinds.contains(&RecordChange::Changed) || self.fields.iter().any(|selected| overlaps(selected, field))
    }

    /// Whether a record meets the conditions, each in any of its states.
    pub fn matches(&self, states: &[(&ClassSchema, &Row)]) -> bool {
        self.conditions.iter().all(|(field, values)| {
            values.iter().any(|value| states.iter().any(|(schema, row)| has_value(schema, row, field, value)))
        })
    }
}

/// Whether two fields are the same, or one is a member of the other.
pub fn overlaps(one: &str, other: &str) -> bool {
    let rest = one.strip_prefix(other).or_else(|| other.strip_prefix(one));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Whether a field has a value, as people type it. An empty value also matches NULL.
fn has_value(schema: &ClassSchema, row: &Row, field: &str, value: &str) -> bool {
    let means_null = value.is_empty() || value.eq_ignore_ascii_case("null");
    let Some(column) = schema.column_named(field) else {
        let member = Field::new(schema, field).map(|field| field.inline_text(row.as_bytes()));
        return member.is_some_and(|found| found.map_or(means_null, |found| found == value));
    };
    let Some(stored) = row.value(column.id) else { return means_null };
    let declared = column.source_type.to_ascii_lowercase();
    let is_decimal = declared.starts_with("numeric") || declared.starts_with("decimal");
    stored == parse(column, value)
        || text(column, row).is_some_and(|found| {
            found == value || is_decimal && without_trailing_zeros(&found) == without_trailing_zeros(value)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_divide_consecutive_keys_evenly() {
        for count in [2, 3, 4, 7] {
            let size =
                |number| (0..42_000_u64).filter(|key| Part { number, count }.contains(&key.to_be_bytes())).count();
            let sizes: Vec<usize> = (1..=count).map(size).collect();
            assert_eq!(sizes.iter().sum::<usize>(), 42_000);
            assert!(sizes.iter().all(|size| size * sizes.len() < 44_000), "{sizes:?}");
        }
    }
}
