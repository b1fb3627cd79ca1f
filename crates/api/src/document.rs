//! Documents, the form in which these connectors handle records: texts by column name.

use std::collections::BTreeMap;

use strongroom_connector::row::key_columns;
use strongroom_connector::source::{RowWriter, SourceError};
use strongroom_connector::target::FeedRecord;
use strongroom_connector::value_text::{FieldValue, field_values};
use strongroom_core::record::{ClassSchema, Codec, Column, ColumnId, KeySpec};

use crate::Json;

/// The columns of a record that are not NULL.
pub type Document = BTreeMap<String, String>;

/// The values of a record's key columns.
pub type Key = Vec<String>;

/// The schema of a class with text columns, each given by name and type. Columns keep the ids that `earlier` gave them.
pub fn schema(
    name: &str,
    key: &[&str],
    columns: impl IntoIterator<Item = (String, String)>,
    earlier: Option<&ClassSchema>,
) -> ClassSchema {
    let column = |(id, (name, source_type)): (u32, (String, String))| Column {
        id: ColumnId(id),
        nullable: !key.contains(&name.as_str()),
        name,
        source_type,
        codec: Codec::Text,
        source_ordinal: 0,
    };
    let columns: Vec<Column> = (1..).zip(columns).map(column).collect();
    let key = key.iter().filter_map(|name| columns.iter().find(|column| column.name == *name)).map(|it| it.id);
    let key = KeySpec::Columns(key.collect());
    let mut schema = ClassSchema { name: name.to_owned(), columns, key, references: Vec::new(), dropped_id_max: 0 };
    // No earlier column has the ordinal 0, so a new field is never taken for a renamed one.
    if let Some(earlier) = earlier {
        schema.adopt_ids(earlier);
    }
    schema.columns.iter_mut().for_each(|column| column.source_ordinal = column.id.0);
    schema
}

/// Writes a document as a row, and returns its size. Fields that the schema lacks are left out.
pub fn write_row(rows: &mut RowWriter<'_>, schema: &ClassSchema, document: &Document) -> Result<u64, SourceError> {
    let mut bytes = 0;
    rows.begin();
    for (index, column) in schema.columns.iter().enumerate() {
        if let Some(text) = document.get(&column.name) {
            rows.text(index, text.as_bytes());
            bytes += text.len() as u64;
        }
    }
    rows.end().map(|()| bytes)
}

/// The document of a record.
pub fn from_record(schema: &ClassSchema, record: &FeedRecord<'_>) -> Result<Document, SourceError> {
    let fields = field_values(schema, record.record, record.large).map_err(|error| SourceError::Key(error.into()))?;
    let text = |(name, value): (&str, FieldValue)| match value {
        FieldValue::Text(text) => Some((name.to_owned(), text)),
        _ => None,
    };
    Ok(fields.into_iter().filter_map(text).collect())
}

/// The text of a column; empty for NULL.
pub fn field<'d>(document: &'d Document, column: &str) -> &'d str {
    document.get(column).map_or("", String::as_str)
}

/// A document's key.
pub fn key_of(schema: &ClassSchema, document: &Document) -> Key {
    let columns = key_columns(schema).iter().filter_map(|id| schema.column(*id));
    columns.map(|column| field(document, &column.name).to_owned()).collect()
}

/// Moves the members of an object into the columns that `has_column` accepts. The others become an object in `rest`.
pub fn spread(document: &mut Document, object: Json, has_column: impl Fn(&str) -> bool, rest: &str) {
    let (own, others): (BTreeMap<_, _>, BTreeMap<_, _>) =
        object.into_members().into_iter().partition(|(name, _)| has_column(name));
    document.extend(own.into_iter().map(|(name, value)| (name, value.into_cell())));
    if !others.is_empty() {
        document.insert(rest.to_owned(), Json::Object(others).to_string());
    }
}

/// The inverse of [`spread`]. `is_member` tells its columns from the document's others.
pub fn collect(document: &Document, is_member: impl Fn(&str) -> bool, rest: &str) -> Json {
    let mut members = Json::from_cell(field(document, rest)).into_members();
    let own = document.iter().filter(|(name, _)| is_member(name));
    members.extend(own.map(|(name, text)| (name.clone(), Json::from_cell(text))));
    Json::Object(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_that_replaces_another_gets_a_new_id() {
        let columns = |last: &str| ["id", last].map(|name| (name.to_owned(), "json".to_owned()));
        let before = schema("item", &["id"], columns("colour"), None);
        let after = schema("item", &["id"], columns("size"), Some(&before));
        assert_eq!(after.column_named("size").unwrap().id, ColumnId(3));
    }
}
