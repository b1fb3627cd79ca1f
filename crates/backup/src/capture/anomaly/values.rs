//! Reads the fields that detection compares: columns, and the top-level members of JSON objects.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use strongroom_connector::value_text::cell_value;
use strongroom_core::digest::IdFunctions;
use strongroom_core::record::{Cell, CellKind, Cells, Codec, Column, ColumnId, DynamicValue};
use strongroom_core::time::WallTime;

use super::CachedClass;
use crate::snapshot::values::text_of;

/// Longer values are compared as a whole.
const JSON_BYTES_MAX: u64 = 256 << 10;

/// The digest of every blank value.
pub(super) const BLANK: u64 = 0;

pub(super) type Object = Map<String, Value>;

/// A column, or a member of the JSON object in it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct FieldName {
    pub column: String,
    pub member: Option<String>,
}

impl FieldName {
    pub(super) fn new(column: &str, member: Option<&str>) -> Self {
        Self { column: column.to_owned(), member: member.map(str::to_owned) }
    }

    pub(super) fn text(&self) -> String {
        self.member.as_ref().map_or_else(|| self.column.clone(), |member| format!("{}.{member}", self.column))
    }

    /// Its value in a record; `None` if that is blank, binary or large.
    pub(super) fn value(&self, class: &CachedClass<'_>, record: &[u8]) -> Option<String> {
        let value = ColumnValue::of(class.schema().column_named(&self.column)?, record);
        let Some(member) = &self.member else { return value.text() };
        let member = value.object(Some(class))?.remove(member).filter(|it| !is_blank_member(Some(it)))?;
        Some(member.as_str().map_or_else(|| member.to_string(), str::to_owned))
    }

    /// The digest of its value in a record.
    pub(super) fn digest(&self, ids: &IdFunctions, class: &CachedClass<'_>, record: &[u8]) -> u64 {
        let Some(column) = class.schema().column_named(&self.column) else { return BLANK };
        let value = ColumnValue::of(column, record);
        match &self.member {
            Some(member) => member_digest(ids, value.object(Some(class)).unwrap_or_default().get(member)),
            None => value.digest(ids),
        }
    }
}

/// One column of one record.
#[derive(Clone, Copy)]
pub(super) struct ColumnValue<'a> {
    pub codec: Codec,
    pub cell: Option<Cell<'a>>,
}

impl<'a> ColumnValue<'a> {
    pub(super) fn of(column: &Column, record: &'a [u8]) -> Self {
        Self { codec: column.codec, cell: cells(record).find(|cell| cell.column == column.id) }
    }

    fn inline_text(self) -> Option<&'a [u8]> {
        let cell = self.cell?;
        match (cell.kind, self.codec) {
            (CellKind::Canonical, Codec::Dynamic) => match DynamicValue::decode(cell.bytes).ok()? {
                DynamicValue::Text(bytes) | DynamicValue::Blob(bytes) => Some(bytes),
                _ => None,
            },
            (CellKind::Canonical, Codec::Text | Codec::HexBytes) | (CellKind::Text, _) => Some(cell.bytes),
            _ => None,
        }
    }

    pub(super) fn is_blank(self) -> bool {
        self.cell.is_none() || matches!(self.inline_text(), Some(b"" | b"{}" | b"[]" | b"null" | b"\"\""))
    }

    /// Its text; `None` if it is blank, binary or large.
    pub(super) fn text(self) -> Option<String> {
        let cell = self.cell.filter(|cell| !self.is_blank() && matches!(cell.blob(), Ok(None)))?;
        text_of(cell_value(self.codec, &cell).ok()?)
    }

    /// The JSON object that it holds. A large value is read from `class`.
    pub(super) fn object(self, class: Option<&CachedClass<'_>>) -> Option<Object> {
        let cell = self.cell?;
        if let Some((blob, length)) = cell.blob().ok()? {
            let bytes = class.filter(|_| length <= JSON_BYTES_MAX)?.large_value(blob, length).ok()?;
            let cell = Cell { column: cell.column, kind: cell.kind.out_of_blob(), bytes: &bytes };
            return ColumnValue { codec: self.codec, cell: Some(cell) }.object(None);
        }
        let text = self.inline_text().filter(|it| it.starts_with(b"{") && cell.bytes.len() as u64 <= JSON_BYTES_MAX)?;
        serde_json::from_slice(text).ok()
    }

    /// A keyed digest, which is the same for a value inline and in a blob.
    pub(super) fn digest(self, ids: &IdFunctions) -> u64 {
        let Some(cell) = self.cell.filter(|_| !self.is_blank()) else { return BLANK };
        let blob = cell.blob().ok().flatten().map_or_else(|| ids.blob(cell.bytes), |(blob, _)| blob);
        digest(ids, &[blob.as_bytes()])
    }
}

/// A time in ISO 8601, or in seconds, milliseconds, microseconds or nanoseconds since 1970.
pub(super) fn time_of(text: &str) -> Option<WallTime> {
    let whole = text.split('.').next()?;
    match (whole.parse::<i64>(), whole.len()) {
        (Ok(seconds), 10) => Some(WallTime(seconds * 1_000_000)),
        (Ok(millis), 13) => Some(WallTime(millis * 1000)),
        (Ok(micros), 16) => Some(WallTime(micros)),
        (Ok(nanos), 19) => Some(WallTime(nanos / 1000)),
        (Ok(_), _) => None,
        (Err(_), _) => {
            Cell { column: ColumnId(1), kind: CellKind::Text, bytes: text.as_bytes() }.wall_time(Codec::Text)
        }
    }
}

/// The cells of a record that was verified when it was read.
pub(super) fn cells(record: &[u8]) -> impl Iterator<Item = Cell<'_>> {
    Cells::new(record).map_while(Result::ok)
}

pub(super) fn is_blank_member(member: Option<&Value>) -> bool {
    match member {
        None | Some(Value::Null) => true,
        Some(Value::String(text)) => text.is_empty(),
        Some(Value::Array(items)) => items.is_empty(),
        Some(Value::Object(members)) => members.is_empty(),
        Some(_) => false,
    }
}

pub(super) fn member_digest(ids: &IdFunctions, member: Option<&Value>) -> u64 {
    member.filter(|_| !is_blank_member(member)).map_or(BLANK, |value| digest(ids, &[value.to_string().as_bytes()]))
}

/// A short digest under the source's id key. No record starts with a zero byte, so it reveals no record's digest.
pub(super) fn digest(ids: &IdFunctions, parts: &[&[u8]]) -> u64 {
    let mut message = vec![0];
    for part in parts {
        strongroom_core::codec::put_bytes(&mut message, part);
    }
    u64::from_be_bytes(ids.record(&message).as_bytes().first_chunk().copied().unwrap_or_default())
}
