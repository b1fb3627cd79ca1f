//! Revokes the right to create objects in schema `public` where the source did not grant it.
//!
//! Before version 15, a new database grants that right to everyone. A newer `pg_dump` assumes that it does not, and so
//! omits the statement that revokes it. The snapshot's fingerprint has the actual grants.

use serde_json::Value;
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::source::NativeBlob;

use super::statement::Statement;
use crate::blobs;

/// The first server version whose new databases do not grant the right.
pub(super) const CLOSED_BY_DEFAULT_SINCE: i32 = 15;

/// The statement, if the source has the schema without that right.
pub(super) fn revocation(native: &[NativeBlob]) -> Option<Statement> {
    let fingerprint: Fingerprint = blobs::parse(native, "fingerprint").ok()?;
    let schema: Value = serde_json::from_str(fingerprint.objects.get("schema public")?).ok()?;
    let mut grants = schema.get("grants")?.as_array().into_iter().flatten().filter_map(Value::as_str);
    let statement = Statement::new("privileges on schema public", "REVOKE CREATE ON SCHEMA public FROM PUBLIC;");
    (!grants.any(|grant| grant.starts_with("PUBLIC CREATE"))).then_some(Statement { is_optional: true, ..statement })
}

/// The same for a script, which may be loaded into a server of any version.
pub(super) fn conditional_revocation(native: &[NativeBlob]) -> Option<Statement> {
    let statement = revocation(native)?;
    let is_older = format!("pg_catalog.current_setting('server_version_num')::int < {CLOSED_BY_DEFAULT_SINCE}0000");
    Some(statement.with_sql(format!("DO $$BEGIN IF {is_older} THEN {} END IF; END$$;", statement.sql)))
}
