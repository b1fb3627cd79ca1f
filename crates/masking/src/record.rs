//! Masks the records of one class.

use std::borrow::Cow;
use std::sync::Arc;

use strongroom_core::codec::Malformed;
use strongroom_core::record::{CellKind, Cells, ClassSchema, Codec, ColumnId, DynamicValue, Encoded, RecordEncoder};

use crate::masker::MaskError;
use crate::pseudonym::PseudonymKey;
use crate::text::Scrubber;
use crate::value::{Kind, float};

/// What happens to the values of a column. NULL stays NULL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Keep,
    /// E-mail addresses and patterns get pseudonyms.
    Scrub,
    /// The same in the values of an `hstore`.
    ScrubValues,
    Pseudonym(Kind),
    Blank(&'static str),
    /// A secret that must stay unique, or keep its length, is replaced by hexadecimal digits.
    Filler(Kind),
    /// The value becomes NULL.
    Remove,
    Disable(String),
}

/// A value outside a record.
enum Value<'a> {
    Null,
    Text(Cow<'a, [u8]>),
    Dynamic(DynamicValue<'a>),
    DynamicText(Vec<u8>),
}

/// One cell, with the content of a large value in place of its reference.
struct Field<'a> {
    index: usize,
    codec: Codec,
    is_canonical: bool,
    bytes: &'a [u8],
}

impl<'a> Field<'a> {
    fn value(&self) -> Result<Value<'a>, Malformed> {
        Ok(match self.codec {
            Codec::Dynamic if self.is_canonical => Value::Dynamic(DynamicValue::decode(self.bytes)?),
            codec if self.is_canonical && codec != Codec::Text => {
                let mut text = Vec::new();
                codec.decode(self.bytes, &mut text)?;
                Value::Text(text.into())
            }
            _ => Value::Text(self.bytes.into()),
        })
    }
}

/// Masks the records of one class.
pub struct ClassMasker {
    /// In the order of the schema.
    columns: Vec<(ColumnId, Codec, Action)>,
    scrubber: Arc<Scrubber>,
}

impl ClassMasker {
    pub(crate) fn new(schema: &ClassSchema, actions: Vec<Action>, scrubber: Arc<Scrubber>) -> Self {
        let columns = schema.columns.iter().zip(actions).map(|(column, action)| (column.id, column.codec, action));
        Self { columns: columns.collect(), scrubber }
    }

    /// The masked record, or `None` if it is unchanged. `large` has the record's large values, and `encoder` is the class's.
    pub fn mask<'e, B: AsRef<[u8]>>(
        &self,
        key: &PseudonymKey,
        record: &[u8],
        large: &[B],
        encoder: &'e mut RecordEncoder,
    ) -> Result<Option<Encoded<'e>>, MaskError> {
        self.mask_slices(key, record, &large.iter().map(AsRef::as_ref).collect::<Vec<_>>(), encoder)
    }

    /// Not generic, so that it is compiled once, with this crate's optimisation level.
    fn mask_slices<'e>(
        &self,
        key: &PseudonymKey,
        record: &[u8],
        large: &[&[u8]],
        encoder: &'e mut RecordEncoder,
    ) -> Result<Option<Encoded<'e>>, MaskError> {
        let mut changes = Vec::new();
        self.for_each_field(record, large, |field, action| {
            if *action != Action::Keep {
                changes.extend(self.replacement(key, action, &field.value()?).map(|value| (field.index, value)));
            }
            Ok(())
        })?;
        if changes.is_empty() {
            return Ok(None);
        }
        let mut changes = changes.into_iter().peekable();
        encoder.begin();
        self.for_each_field(record, large, |field, _| {
            let replacement = changes.next_if(|(index, _)| *index == field.index);
            match replacement.map_or_else(|| field.value(), |(_, value)| Ok(value))? {
                Value::Null => {}
                Value::Text(text) => encoder.text(field.index, &text),
                Value::Dynamic(value) => encoder.dynamic(field.index, value),
                Value::DynamicText(text) => encoder.dynamic(field.index, DynamicValue::Text(&text)),
            }
            Ok(())
        })?;
        Ok(Some(encoder.finish()?))
    }

    fn for_each_field(
        &self,
        record: &[u8],
        large: &[&[u8]],
        mut visit: impl FnMut(Field<'_>, &Action) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        let (mut columns, mut large, mut cells) = (self.columns.iter().enumerate(), large.iter(), Cells::new(record));
        while let Some(cell) = cells.next_cell()? {
            let column = columns.find(|(_, (id, ..))| *id == cell.column);
            let (index, (_, codec, action)) = column.ok_or(Malformed::new("record: a column is not in the schema"))?;
            let bytes = match cell.blob()? {
                Some(_) => *large.next().ok_or(Malformed::new("record: a large value is missing"))?,
                None => cell.bytes,
            };
            visit(
                Field { index, codec: *codec, is_canonical: cell.kind.out_of_blob() == CellKind::Canonical, bytes },
                action,
            )?;
        }
        Ok(())
    }

    /// The new value, unless it stays.
    fn replacement(&self, key: &PseudonymKey, action: &Action, value: &Value<'_>) -> Option<Value<'static>> {
        let dynamic = match (action, value) {
            (Action::Remove, _) => return Some(Value::Null),
            (_, Value::Text(text)) => return self.text(key, action, text).map(|text| Value::Text(text.into())),
            (_, Value::Dynamic(value)) => *value,
            _ => return None,
        };
        Some(Value::Dynamic(match (action, dynamic) {
            (Action::Keep, _)
            | (Action::Scrub, DynamicValue::Integer(_) | DynamicValue::Real(_) | DynamicValue::Blob(_)) => return None,
            (_, DynamicValue::Text(text)) => return self.text(key, action, text).map(Value::DynamicText),
            (Action::Pseudonym(_) | Action::Filler(_), DynamicValue::Integer(value)) => {
                DynamicValue::Integer(key.integer(value))
            }
            // A column with numeric affinity would store a whole number as an integer.
            (Action::Pseudonym(_), DynamicValue::Real(value)) => DynamicValue::Real(f64::from(float(key, value)) + 0.5),
            (Action::Pseudonym(_) | Action::Filler(_), DynamicValue::Blob(bytes)) => {
                let digits: String = key.filler(bytes).take(2 * bytes.len()).collect();
                return Some(Value::DynamicText(format!("x{digits}").into()));
            }
            (_, DynamicValue::Blob(_)) => DynamicValue::Blob(&[]),
            (_, DynamicValue::Real(_)) => DynamicValue::Real(0.5),
            (Action::Disable(off), _) => DynamicValue::Integer(off.parse().unwrap_or_default()),
            _ => DynamicValue::Integer(0),
        }))
    }

    fn text(&self, key: &PseudonymKey, action: &Action, text: &[u8]) -> Option<Vec<u8>> {
        match action {
            Action::Keep | Action::Remove => None,
            Action::Scrub => self.scrubber.scrub(key, text),
            Action::ScrubValues => self.scrubber.scrub_values(key, text),
            Action::Pseudonym(kind) => kind.pseudonym(key, text),
            // A text column may have to hold JSON.
            Action::Blank("") if text.starts_with(b"{") && text.ends_with(b"}") => Some(b"{}".into()),
            Action::Blank("") if text.starts_with(b"[") && text.ends_with(b"]") => Some(b"[]".into()),
            Action::Blank("") if text == b"null" => None,
            Action::Blank(blank) => Some(blank.as_bytes().into()),
            Action::Filler(kind) => Some(kind.filler(key, text).into()),
            Action::Disable(off) => Some(off.as_bytes().into()),
        }
    }
}
