//! Marks a database that is being restored, so that it is not mistaken for a complete one.
//!
//! The marker is a schema with a reserved name, created first and dropped last. It is visible in listings, captures
//! refuse a marked database, and restores recognise one. A login that may not create schemas uses a function of the
//! same name.

use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use tokio_postgres::types::Type;

use super::endpoint::Endpoint;
use super::names::literal;
use super::session::Session;

/// The schema that marks a database under restore.
pub(crate) const SCHEMA: &str = "strongroom_restore_in_progress";

/// The remark of the mark, if the database has it: whose restore it is.
pub(crate) fn read(session: &mut Session) -> Result<Option<String>, SourceError> {
    let sql = "SELECT coalesce(obj_description(oid, 'pg_namespace'), '') FROM pg_namespace WHERE nspname = $1
        UNION ALL SELECT coalesce(obj_description(oid, 'pg_proc'), '') FROM pg_proc WHERE proname = $1";
    let rows = session.rows(sql, &[(&SCHEMA, Type::TEXT)])?;
    rows.first().map(|row| session.cell(row, 0)).transpose()
}

/// The mark that this login can create, as an object of `COMMENT ON` and `DROP`; nothing if it may create nothing.
pub(crate) fn possible(session: &mut Session) -> Result<Option<String>, SourceError> {
    let sql = format!(
        "SELECT 'SCHEMA {SCHEMA}', 1 WHERE has_database_privilege(current_database(), 'CREATE')
        UNION ALL SELECT format('FUNCTION %I.{SCHEMA}()', nspname), 2 FROM pg_namespace
            WHERE nspname !~ '^pg_' AND has_schema_privilege(oid, 'CREATE') AND has_schema_privilege(oid, 'USAGE')
        ORDER BY 2, 1 LIMIT 1"
    );
    Ok(session.texts(&sql)?.pop())
}

/// The statements that create a mark that [`possible`] returned.
pub(crate) fn create_statement(mark: &str, remark: &str) -> String {
    let body = if mark.starts_with("FUNCTION") { " RETURNS void LANGUAGE sql AS ''" } else { "" };
    format!("CREATE {mark}{body}; COMMENT ON {mark} IS {}", literal(remark))
}

/// Refuses to capture a marked database.
pub(crate) fn refuse(session: &mut Session, endpoint: &Endpoint) -> Result<(), SourceError> {
    let Some(remark) = read(session)? else { return Ok(()) };
    let message = format!(
        "the database is incomplete: it is being restored, or its restore was interrupted ({remark}). If no restore \
         is running, restore it again, or drop the schema or function {SCHEMA} to accept it as it is"
    );
    Err(SourceError::engine(Code::Busy, endpoint.to_string(), message))
}
