//! Decides whether two rows with the same key are the same record, or whether the key has been used again.
//!
//! Only a key that is a single number is ever reused for something else. Any other key identifies its record.

use strongroom_core::profile::{Profile, RecordRule};
use strongroom_core::record::{ClassSchema, Codec, Column, KeySpec};

use crate::snapshot::names::NameColumns;
use crate::snapshot::values::column_text;

/// Columns that are usually set once, when a record is created.
const CREATION_STAMPS: [&str; 6] = ["created", "created_at", "create_time", "date_creation", "uuid", "guid"];

/// Columns that usually identify a physical object under any name.
const MARKS: [&str; 5] = ["serial", "serial_number", "serialnumber", "asset_tag", "mac_address"];

/// What two rows with the same key are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Likeness {
    /// The same record: it has kept its name, its creation stamp or its serial number.
    Same,
    /// The name differs, and most other fields are equal.
    Renamed,
    /// The name differs, and so does the serial number or at least half of the other fields.
    Doubtful,
    /// Two records: the creation stamp differs, and so does the name or the owner.
    Different,
}

/// The columns of a class that are evidence of a record's identity.
#[derive(Clone, Debug)]
pub struct Identity {
    key: Option<Column>,
    names: NameColumns,
    owners: Vec<Column>,
    stamps: Vec<Column>,
    marks: Vec<Column>,
    /// All columns but the key, times, the slug and derived ones.
    content: Vec<Column>,
}

impl Identity {
    /// The evidence that a class offers.
    pub fn new(schema: &ClassSchema, profile: Option<&Profile>) -> Self {
        let rule = RecordRule::of(profile.map_or(&[], |it| &it.records), &schema.name);
        let key = match &schema.key {
            KeySpec::Columns(key) if let [id] = key[..] => schema.column(id).cloned(),
            _ => None,
        };
        let named = |names: &[&str]| names.iter().filter_map(|it| schema.column_ignoring_case(it)).cloned().collect();
        let stamps: Vec<&str> = rule.identity.iter().map(String::as_str).collect();
        let references = schema.references.iter().flat_map(|it| &it.columns).filter_map(|id| schema.column(*id));
        let is_content = |column: &&Column| {
            let is_time = matches!(column.codec, Codec::Timestamp | Codec::TimestampZone);
            Some(*column) != key.as_ref() && !is_time && column.name != "slug" && !rule.is_derived(&column.name)
        };
        Self {
            names: NameColumns::new(schema, profile),
            owners: references.filter(|column| !column.nullable).cloned().collect(),
            stamps: named(if stamps.is_empty() { &CREATION_STAMPS } else { &stamps }),
            marks: named(&MARKS),
            content: schema.columns.iter().filter(is_content).cloned().collect(),
            key,
        }
    }

    /// A record's name.
    pub fn name(&self, record: &[u8]) -> Option<String> {
        self.names.name(record)
    }

    /// Whether a column usually identifies an object under any name, as a serial number or a UUID does.
    pub(crate) fn is_mark(&self, column: &Column) -> bool {
        self.marks.contains(column) || self.stamps.contains(column) && column.name.to_ascii_lowercase().ends_with("id")
    }

    /// Whether two canonical records have the same creation stamp; `None` if their stamps prove nothing.
    pub fn has_same_stamp(&self, before: &[u8], after: &[u8]) -> Option<bool> {
        // Many records are created on one day, so equal dates prove nothing.
        let compare = |it: &Column| is_equal(it, before, after).filter(|equal| !equal || it.codec != Codec::Date);
        self.stamps.iter().filter_map(compare).max()
    }

    /// Compares two canonical records that have the same key.
    pub fn compare(&self, before: &[u8], after: &[u8]) -> Likeness {
        let key = self.key.as_ref().and_then(|key| column_text(key, before));
        if before == after || key.is_none_or(|key| key.parse::<i64>().is_err()) {
            return Likeness::Same;
        }
        let differs = |column: &&Column| column_text(column, before) != column_text(column, after);
        let (name, new_name) = (self.name(before), self.name(after));
        if let Some(is_same) = self.has_same_stamp(before, after) {
            let compared = if name.is_some() { &self.owners } else { &self.content };
            let is_other = name != new_name || compared.iter().filter(differs).any(|it| !self.stamps.contains(it));
            return if is_other && !is_same { Likeness::Different } else { Likeness::Same };
        }
        if name == new_name || name.is_none() || new_name.is_none() {
            return Likeness::Same;
        }
        if let Some(is_same) = self.marks.iter().filter_map(|it| is_equal(it, before, after)).max() {
            return if is_same { Likeness::Same } else { Likeness::Doubtful };
        }
        // The name is one of the filled columns, and one of those that differ.
        let is_filled = |it: &&Column| column_text(it, before).or_else(|| column_text(it, after)).is_some();
        let others = self.content.iter().filter(is_filled).count().saturating_sub(1);
        let changed = self.content.iter().filter(differs).count().saturating_sub(1);
        if changed > 0 && changed * 2 >= others { Likeness::Doubtful } else { Likeness::Renamed }
    }
}

/// `None` unless both records have a value.
fn is_equal(column: &Column, one: &[u8], other: &[u8]) -> Option<bool> {
    Some(column_text(column, one)? == column_text(column, other)?)
}
