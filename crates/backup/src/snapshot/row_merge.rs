//! A three-way merge of rows, field by field. Pure.

mod json;

use strongroom_connector::row::Row;
use strongroom_core::record::{ClassSchema, ColumnId};

use crate::snapshot::values::{is_equivalent, parse, text, with_fields};
use json::Decide;

/// Applies the difference from `expected` to `wanted` to the live row. A field that already has the wanted value is
/// passed over. `decide` gets each other one, and whether its live value differs from the expected one.
pub(crate) fn merge(schema: &ClassSchema, wanted: &Row, expected: &Row, live: &Row, decide: &mut Decide<'_>) -> Row {
    let all: Vec<ColumnId> = schema.columns.iter().map(|column| column.id).collect();
    let changed = wanted.differing(expected, &all);
    let (mut fields, mut adopted) = (Vec::new(), 0);
    for column in changed.iter().filter_map(|id| schema.column(*id)) {
        let value = wanted.value(column.id);
        if value == live.value(column.id) {
            continue;
        }
        let texts = [wanted, expected, live].map(|row| text(column, row));
        let states @ [to, from, now] = texts.each_ref().map(Option::as_deref);
        let is_untouched = expected.value(column.id) == live.value(column.id);
        let is_same_document = |one: Option<&str>, other| one.is_some() && json::is_equal(one, other, 0);
        let is_written = if is_same_document(to, from) {
            // Only the notation has changed, which no later edit conflicts with.
            is_untouched && decide(&column.name, false)
        } else if let Some(merged) = json::merge(&column.name, states, 0, decide) {
            if ![to, now].contains(&Some(merged.as_str())) {
                fields.push((column.id, Some(parse(column, &merged))));
            }
            to == Some(merged.as_str())
        } else {
            let is_edited = !is_equivalent(column, expected, live) && !is_same_document(from, now);
            (is_untouched || !is_equivalent(column, wanted, live)) && decide(&column.name, is_edited)
        };
        if is_written {
            fields.push((column.id, value));
            adopted += 1;
        }
    }
    // Sharing the row's bytes halves the memory of a large revert.
    if adopted == changed.len() && live == expected { wanted.clone() } else { with_fields(live, fields) }
}

/// A copy of a row with another row's values in some fields.
pub(crate) fn with_selected(schema: &ClassSchema, row: &Row, other: &Row, is_selected: &dyn Fn(&str) -> bool) -> Row {
    merge(schema, other, row, row, &mut |field, _| is_selected(field))
}

/// The fields in which two rows of one schema differ.
pub fn changed_fields(schema: &ClassSchema, before: &Row, after: &Row) -> Vec<String> {
    let mut fields = Vec::new();
    merge(schema, before, after, after, &mut |field, _| {
        fields.push(field.to_owned());
        false
    });
    fields.sort();
    fields.dedup();
    fields
}
