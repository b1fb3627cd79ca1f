//! Gathers planner statistics, so that the restored database plans well from the first query.
//!
//! A large table gets a small sample if autovacuum will take a full one afterwards. `ANALYZE` with a column list does not
//! reset the table's count of changed rows, so the loaded rows still trigger autovacuum.

use strongroom_connector::source::SourceError;
use strongroom_core::record::ClassSchema;

use super::pool::Task;
use super::statement::{Fallback, Statement};
use super::table::{column_list, table_name};
use crate::names::{literal, parse_class_name, qualified};
use crate::session::Session;

/// Samples 3,000 rows, a tenth of the default.
const SMALL_SAMPLE: &str = "SET LOCAL default_statistics_target TO 10;";

/// With fewer rows, the small sample saves little.
const LARGE_TABLE_ROWS: u64 = 10_000;

/// Whether a table with so many new rows reaches autovacuum's threshold. A table with its own settings counts as not.
fn reaches_autovacuum(session: &mut Session, table: &str, rows: u64) -> Result<bool, SourceError> {
    let query = format!(
        "SELECT FROM pg_class c WHERE c.oid = {}::regclass
            AND current_setting('autovacuum')::bool AND current_setting('track_counts')::bool
            AND {rows} * (1 - current_setting('autovacuum_analyze_scale_factor')::float8)
                > current_setting('autovacuum_analyze_threshold')::int
            AND NOT EXISTS (SELECT FROM unnest(c.reloptions) o WHERE o LIKE 'autovacuum%')",
        literal(table)
    );
    Ok(!session.rows(&query, &[])?.is_empty())
}

/// Gathers a table's statistics from a full sample, including those of its expression indexes.
pub(super) fn analyze(class: &str) -> Task {
    let (schema, table) = parse_class_name(class).unwrap_or_default();
    let statement =
        Statement::new(format!("statistics of {class}"), format!("ANALYZE {};", qualified(&schema, &table)));
    Task { table: class.to_owned(), is_shared: false, statement: Statement { is_optional: true, ..statement } }
}

/// Gathers the statistics of a table that has just been loaded with so many rows.
pub(super) fn analyze_loaded(session: &mut Session, class: &ClassSchema, rows: u64) -> Result<Task, SourceError> {
    let (mut task, table) = (analyze(&class.name), table_name(class));
    if rows >= LARGE_TABLE_ROWS && reaches_autovacuum(session, &table, rows)? {
        let quick = format!("{SMALL_SAMPLE} ANALYZE {table}{};", column_list(class));
        task.statement.fallback = Some(Fallback::Equivalent(std::mem::replace(&mut task.statement.sql, quick)));
    }
    Ok(task)
}
