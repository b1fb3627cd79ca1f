//! Masks the records of one class.

use std::borrow::Cow;
use std::sync::Arc;

use md5::{Digest as _, Md5};
use strongroom_core::codec::Malformed;
use strongroom_core::record::{CellKind, Cells, Codec, ColumnId, DynamicValue, Encoded, RecordEncoder};

use crate::cell::TextCell;
use crate::column::{Action, ColumnPlan};
use crate::dictionary::Fingerprint;
use crate::error::MaskError;
use crate::marks::{Mark, Marks, is_met, values_of};
use crate::pseudonym::PseudonymKey;
use crate::text::Scrubber;
use crate::value::{Kind, float};

/// A value outside a record.
enum Value<'a> {
    Null,
    Text(Cow<'a, [u8]>),
    Dynamic(DynamicValue<'a>),
    DynamicText(Vec<u8>),
}

impl Value<'_> {
    fn text(&self) -> Option<Cow<'_, str>> {
        match self {
            Self::Text(text) => Some(lossy(text)),
            Self::DynamicText(text) => Some(lossy(text)),
            Self::Dynamic(DynamicValue::Text(text)) => Some(lossy(text)),
            Self::Dynamic(DynamicValue::Integer(number)) => Some(number.to_string().into()),
            Self::Dynamic(DynamicValue::Real(number)) => Some(number.to_string().into()),
            _ => None,
        }
    }
}

/// Several times faster than `from_utf8_lossy` alone for valid text.
fn lossy(bytes: &[u8]) -> Cow<'_, str> {
    str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

/// One cell, with the content of a large value in place of its reference.
struct Field<'a> {
    index: usize,
    column: &'a ColumnPlan,
    is_canonical: bool,
    bytes: &'a [u8],
    replacement: Option<Value<'static>>,
}

impl<'a> Field<'a> {
    fn value(&self) -> Result<Value<'a>, Malformed> {
        Ok(match self.column.codec {
            Codec::Dynamic if self.is_canonical => Value::Dynamic(DynamicValue::decode(self.bytes)?),
            codec if self.is_canonical && codec != Codec::Text => {
                let mut text = Vec::new();
                codec.decode(self.bytes, &mut text)?;
                Value::Text(text.into())
            }
            _ => Value::Text(self.bytes.into()),
        })
    }

    fn text(&self) -> Option<String> {
        self.value().ok()?.text().map(Cow::into_owned)
    }

    fn is_named(&self, name: &str) -> bool {
        self.column.name.eq_ignore_ascii_case(name)
    }
}

/// Masks the records of one class.
pub struct ClassMasker {
    /// In the order of the schema.
    pub(crate) columns: Vec<ColumnPlan>,
    pub(crate) key: Vec<ColumnId>,
    pub(crate) marks: Marks,
    pub(crate) scrubber: Option<Arc<Scrubber>>,
    /// Whether it repeats the values of other classes, as a change log or a search index does.
    pub(crate) is_secondary: bool,
}

impl ClassMasker {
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

    /// Whether other columns are searched for its masked values. A change log's are not: it has every name of the source.
    pub const fn has_originals(&self) -> bool {
        !self.is_secondary
    }

    /// Whether masking has changed the key of any record so far.
    pub fn has_changed_keys(&self) -> bool {
        self.columns.iter().any(|it| it.changed.is_set() && self.key.contains(&it.id))
    }

    /// The texts that masking replaces in a record.
    pub fn originals(&self, record: &[u8], large: &[Vec<u8>]) -> Result<Vec<Fingerprint>, Malformed> {
        let fields = self.fields(record, &large.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
        let (met, mut values) = (self.conditions(&fields), Vec::new());
        let is_searchable = |column: &ColumnPlan| {
            matches!(
                (column.kind, column.mark),
                (Kind::Text | Kind::Json, _) | (Kind::Integer, Some(_)) | (Kind::Hex, Some(Mark::Secret))
            )
        };
        for field in fields.iter().filter(|it| is_searchable(it.column)) {
            if let Some(text) = field.value()?.text() {
                self.cell(field.column, &met).0.collect(&text, &mut values);
            }
        }
        Ok(values)
    }

    /// Not generic, so that it is compiled once, with this crate's optimisation level.
    fn mask_slices<'e>(
        &self,
        key: &PseudonymKey,
        record: &[u8],
        large: &[&[u8]],
        encoder: &'e mut RecordEncoder,
    ) -> Result<Option<Encoded<'e>>, MaskError> {
        let mut fields = self.fields(record, large)?;
        let met = self.conditions(&fields);
        for field in &mut fields {
            match self.cell(field.column, &met) {
                (_, Action::Keep) => {}
                (cell, Action::Inspect) => cell.inspect(field.bytes),
                (cell, action) => {
                    let own = key.is_erasing().then(|| key.erasing(field.column.name.to_lowercase().as_bytes()));
                    field.replacement = replacement(&cell, own.as_ref().unwrap_or(key), action, &field.value()?);
                }
            }
        }
        if fields.iter().all(|it| it.replacement.is_none()) {
            return Ok(None);
        }
        self.update_digests(&mut fields);
        encoder.begin();
        for Field { index, column, is_canonical, bytes, replacement } in fields {
            match replacement.inspect(|_| column.changed.set()) {
                None if is_canonical => encoder.canonical(index, bytes),
                None => encoder.text(index, bytes),
                Some(Value::Null) => {}
                Some(Value::Text(text)) => encoder.text(index, &text),
                Some(Value::Dynamic(value)) => encoder.dynamic(index, value),
                Some(Value::DynamicText(text)) => encoder.dynamic(index, DynamicValue::Text(&text)),
            }
        }
        Ok(Some(encoder.finish()?))
    }

    fn fields<'a>(&'a self, record: &'a [u8], large: &[&'a [u8]]) -> Result<Vec<Field<'a>>, Malformed> {
        let (mut columns, mut large, mut cells) = (self.columns.iter().enumerate(), large.iter(), Cells::new(record));
        let mut fields = Vec::with_capacity(self.columns.len());
        while let Some(cell) = cells.next_cell()? {
            let column = columns.find(|(_, it)| it.id == cell.column);
            let (index, column) = column.ok_or(Malformed::new("record: a column is not in the schema"))?;
            let bytes = match cell.blob()? {
                Some(_) => *large.next().ok_or(Malformed::new("record: a large value is missing"))?,
                None => cell.bytes,
            };
            let is_canonical = cell.kind.out_of_blob() == CellKind::Canonical;
            fields.push(Field { index, column, is_canonical, bytes, replacement: None });
        }
        Ok(fields)
    }

    /// For each rule, whether the record meets its conditions.
    fn conditions(&self, fields: &[Field<'_>]) -> Vec<bool> {
        let row = |name: &str| fields.iter().find(|it| it.is_named(name))?.text();
        self.marks.rules.iter().map(|rule| is_met(rule, &row)).collect()
    }

    fn cell<'a>(&'a self, column: &'a ColumnPlan, met: &'a [bool]) -> (TextCell<'a>, &'a Action) {
        let (mut mark, mut action) = (column.mark, &column.action);
        for field in column.fields.iter().filter(|it| met.get(it.rule) == Some(&true)) {
            let Some(own) = &field.action else { continue };
            field.matched.set();
            if field.mark > mark {
                (mark, action) = (field.mark, own);
            }
        }
        (TextCell { column, marks: &self.marks, scrubber: self.scrubber.as_deref(), met, mark }, action)
    }

    fn update_digests(&self, fields: &mut [Field<'_>]) {
        for (name, path) in self.marks.rules.iter().flat_map(|it| &it.md5) {
            let changed = fields.iter().find(|it| it.is_named(path.column())).and_then(|field| {
                let masked = values_of(path, field.replacement.as_ref()?.text()?.into_owned()).pop();
                if masked == values_of(path, field.text()?).pop() { None } else { masked }
            });
            if let Some((text, field)) = changed.zip(fields.iter_mut().find(|it| it.is_named(name))) {
                let digits = format!("{:032x}", u128::from_be_bytes(Md5::digest(text).into())).into_bytes();
                let is_dynamic = field.column.codec == Codec::Dynamic;
                field.replacement =
                    Some(if is_dynamic { Value::DynamicText(digits) } else { Value::Text(digits.into()) });
            }
        }
    }
}

/// The new value, unless it stays.
fn replacement(cell: &TextCell<'_>, key: &PseudonymKey, action: &Action, value: &Value<'_>) -> Option<Value<'static>> {
    let dynamic = match (action, value) {
        (Action::Remove, _) => return Some(Value::Null),
        (_, Value::Text(text)) => return new_text(cell, key, action, text).map(|text| Value::Text(text.into())),
        (_, Value::Dynamic(value)) => *value,
        _ => return None,
    };
    Some(Value::Dynamic(match (action, dynamic) {
        (_, DynamicValue::Text(text)) => return new_text(cell, key, action, text).map(Value::DynamicText),
        (Action::Scrub, DynamicValue::Blob(bytes)) => {
            cell.inspect(bytes);
            return None;
        }
        (Action::Scrub | Action::ScrubValues, _) => return None,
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

fn new_text(cell: &TextCell<'_>, key: &PseudonymKey, action: &Action, text: &[u8]) -> Option<Vec<u8>> {
    match action {
        Action::Keep | Action::Inspect | Action::Remove => None,
        Action::Scrub | Action::Pseudonym(Kind::Text | Kind::Json) => cell.mask(key, text),
        Action::ScrubValues => cell.mask_hstore(key, text),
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
