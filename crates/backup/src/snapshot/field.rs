//! A field of a profile's rule: a column, or a member of the JSON document in a column.

use serde_json::Value;
use strongroom_connector::row::Row;
use strongroom_core::profile::SoftDeletion;
use strongroom_core::record::{Cells, ClassSchema, Column};

use crate::snapshot::values::column_text;
use crate::snapshot::view::{ClassView, ObjectStore, ViewError};

/// A field of one class.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    pub(crate) column: Column,
    path: Vec<String>,
}

impl Field {
    /// Resolves `column` or `column.member.member`; `None` if the class lacks the column.
    pub(crate) fn new(schema: &ClassSchema, text: &str) -> Option<Self> {
        let mut steps = text.split('.');
        let column = schema.column_ignoring_case(steps.next()?)?.clone();
        Some(Self { column, path: steps.map(str::to_owned).collect() })
    }

    /// Its text in a record; `None` if it is missing, null or empty.
    pub(crate) fn text<S: ObjectStore>(
        &self,
        class: &ClassView<'_, S>,
        record: &[u8],
    ) -> Result<Option<String>, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let Some(cell) = Cells::new(record).flatten().find(|cell| cell.column == self.column.id) else {
            return Ok(None);
        };
        let text = match cell.blob()? {
            Some((blob, length)) => String::from_utf8(class.large_value(blob, length)?).ok(),
            None => column_text(&self.column, record),
        };
        Ok(self.member(text))
    }

    /// The same for a record whose large values are inline.
    pub(crate) fn inline_text(&self, record: &[u8]) -> Option<String> {
        self.member(column_text(&self.column, record))
    }

    fn member(&self, text: Option<String>) -> Option<String> {
        if self.path.is_empty() {
            return text;
        }
        let document: Value = serde_json::from_str(&text?).ok()?;
        match self.path.iter().try_fold(&document, |value, name| value.get(name))? {
            Value::Null => None,
            Value::String(text) => Some(text.clone()).filter(|text| !text.is_empty()),
            other => Some(other.to_string()),
        }
    }
}

/// Whether a row is marked as deleted.
pub(crate) fn is_soft_deleted(rule: Option<&SoftDeletion>, schema: &ClassSchema, row: &Row) -> bool {
    rule.is_some_and(|rule| rule.is_set(|field| Field::new(schema, field)?.inline_text(row.as_bytes())))
}
