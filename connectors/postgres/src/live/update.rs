//! Updates many rows with one request: as one statement if their order can't matter, and otherwise as one for each row.

use strongroom_connector::live::RowUpdate;
use strongroom_connector::source::SourceError;
use strongroom_core::record::{ClassSchema, ColumnId};
use tokio_postgres::types::Type;

use super::{statement, table_of};
use crate::session::Session;

/// For fewer rows, separate statements cost less than the catalog query.
const JOINED_ROWS_MIN: usize = 16;

/// Finds what could make the order of updates matter, for a table and the names of the updated columns: an index that
/// checks each row against the others, a trigger that fires, a rule or a row security policy.
const ORDER_DEPENDENCIES: &str = "SELECT FROM pg_catalog.pg_class c WHERE c.oid = $1::pg_catalog.regclass AND (
    c.relhasrules OR c.relrowsecurity
    OR EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal AND tgenabled::text IN
        ('A', CASE pg_catalog.current_setting('session_replication_role') WHEN 'replica' THEN 'R' ELSE 'O' END))
    OR EXISTS (SELECT FROM pg_catalog.pg_index JOIN pg_catalog.pg_attribute ON attrelid = indrelid
        WHERE indrelid = c.oid AND (indisunique OR indisexclusion) AND (indexprs IS NOT NULL OR indpred IS NOT NULL
            OR attnum = ANY (indkey) AND (attname::text = ANY ($2) OR attgenerated <> ''))))";

pub(super) fn update_many(
    session: &mut Session,
    schema: &ClassSchema,
    columns: &[ColumnId],
    updates: &[RowUpdate<'_>],
) -> Result<(), SourceError> {
    if columns.is_empty() {
        return Ok(());
    }
    let names: Vec<&str> = columns.iter().filter_map(|id| schema.column(*id)).map(|it| it.name.as_str()).collect();
    let table = table_of(&schema.name);
    if updates.len() >= JOINED_ROWS_MIN
        && session.rows(ORDER_DEPENDENCIES, &[(&table, Type::TEXT), (&names, Type::TEXT_ARRAY)])?.is_empty()
    {
        return session.batch(&statement::joined_update(schema, columns, updates)?);
    }
    let statements = updates.iter().filter_map(|it| statement::update(schema, it.row, columns, it.to).transpose());
    session.batch(&statements.collect::<Result<Vec<_>, _>>()?.join(";"))
}
