//! Builds `UPDATE` statements. For several rows, `CASE` expressions select each row's values and its turn.

use strongroom_connector::generated::is_generated;
use strongroom_connector::live::RowUpdate;
use strongroom_connector::row::key_columns;
use strongroom_connector::source::SourceError;
use strongroom_core::record::{ClassSchema, ColumnId};

use super::{condition, equation, literal, table_name};
use crate::catalog::{Table, TableColumn};
use crate::quote;

/// Rows in one statement. The server searches each `CASE` linearly for each row.
pub(super) const ROWS_MAX: usize = 50;

/// The size of a statement for several rows, well below any usual `max_allowed_packet`.
const BYTES_MAX: usize = 1_000_000;

const NULL: &[u8] = b"NULL";

/// The statement that updates the rows in order. `None` if there is nothing to set, or if several rows can't share one.
pub(super) fn statement(
    schema: &ClassSchema,
    table: Option<&Table>,
    columns: &[ColumnId],
    updates: &[RowUpdate<'_>],
) -> Result<Option<Vec<u8>>, SourceError> {
    let (keys, is_single) = (key_columns(schema), updates.len() == 1);
    let rows = updates.iter().map(|it| condition(schema, keys, &it.row.values(keys).unwrap_or_default()));
    let rows: Vec<Vec<u8>> = rows.collect::<Result<_, _>>()?;
    let (mut changed, mut kept) = (Vec::new(), Vec::new());
    for column in schema.columns.iter().filter(|column| !is_generated(column)) {
        if columns.contains(&column.id) {
            let values = updates.iter().map(|it| it.to.value(column.id));
            let literals = values.map(|value| value.map_or_else(|| Ok(NULL.to_vec()), |it| literal(column, &it)));
            let literals: Vec<Vec<u8>> = literals.collect::<Result<_, _>>()?;
            match literals.as_slice() {
                [only] => changed.push(equation(column, only)),
                // Later assignments would see a changed key.
                _ if keys.contains(&column.id) || !have_same_type(&literals) => return Ok(None),
                _ => changed.push(equation(column, &case(&rows, &literals))),
            }
        } else if table.and_then(|it| it.column(&column.name)).is_some_and(TableColumn::changes_on_update) {
            // Assigning a column to itself keeps ON UPDATE CURRENT_TIMESTAMP from changing it.
            kept.push(equation(column, quote::name(&column.name).as_bytes()));
        }
    }
    if changed.is_empty() {
        return Ok(None);
    }
    changed.append(&mut kept);
    let head = format!("UPDATE {} SET ", table_name(&schema.name));
    let mut sql = [head.as_bytes(), &changed.join(&b','), b" WHERE ", &rows.join(b" OR ".as_slice())].concat();
    if !is_single {
        let turns: Vec<_> = (0..rows.len()).map(|turn| turn.to_string().into_bytes()).collect();
        sql.extend_from_slice(b" ORDER BY ");
        sql.extend(case(&rows, &turns));
    }
    Ok((is_single || sql.len() <= BYTES_MAX).then_some(sql))
}

/// Whether the literals are all plain strings or all numbers. `CASE` would convert any others to a common type.
fn have_same_type(literals: &[Vec<u8>]) -> bool {
    let mut starts = literals.iter().filter(|it| it.as_slice() != NULL).filter_map(|it| it.first());
    starts.clone().all(|start| *start == b'\'') || starts.all(|start| start.is_ascii_digit() || *start == b'-')
}

fn case(conditions: &[Vec<u8>], results: &[Vec<u8>]) -> Vec<u8> {
    let mut out = b"CASE".to_vec();
    for (condition, result) in conditions.iter().zip(results) {
        out.extend([b" WHEN ".as_slice(), condition, b" THEN ", result].concat());
    }
    out.extend_from_slice(b" END");
    out
}
