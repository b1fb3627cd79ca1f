//! Detects DDL, which logical decoding does not report.
//!
//! The *catalog stamp* is a sum of hashes over the row versions of the system catalogs, without temporary objects.

use std::collections::BTreeMap;

use strongroom_connector::log::CATALOG_KEY;
use strongroom_connector::source::SourceError;
use tokio_postgres::error::SqlState;

use super::shape::Shape;
use super::slot::IS_OURS;
use crate::place::Place;
use crate::session::Session;

/// The key of the catalog stamp in a snapshot's position.
pub(super) const CATALOG: &str = "catalog_stamp";

const PERMANENT: &str = "WITH schemas AS MATERIALIZED (
        SELECT oid FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
    ), relations AS MATERIALIZED (SELECT xmin AS writer, * FROM pg_class WHERE relnamespace IN (TABLE schemas))";

/// `pg_class` enters by content, because `TRUNCATE`, `REINDEX` and `REFRESH MATERIALIZED VIEW` write new versions of its
/// rows. A table gets a new TOAST table when `ALTER TABLE` rewrites it, and a sequence a new file when it is restarted.
const RELATIONS: &str = "SELECT to_hex((sum(hash) % 9223372036854775807)::int8) FROM (
        SELECT hashtextextended((oid, relname, relnamespace, relowner, relam, reltablespace, relpersistence, reloftype,
            relrowsecurity, relforcerowsecurity, relispopulated, relreplident, relacl, reloptions,
            CASE relkind WHEN 'r' THEN reltoastrelid WHEN 'S' THEN relfilenode END)::text, 0) AS hash FROM relations";

/// The other catalogs: name, a column that locates a row's object, and the values for which the object is permanent.
const CATALOGS: [(&str, &str, &str); 32] = [
    ("pg_attribute", "attrelid", IN_RELATION),
    ("pg_attrdef", "adrelid", IN_RELATION),
    ("pg_foreign_table", "ftrelid", IN_RELATION),
    ("pg_index", "indexrelid", IN_RELATION),
    ("pg_inherits", "inhrelid", IN_RELATION),
    ("pg_policy", "polrelid", IN_RELATION),
    ("pg_publication_rel", "prrelid", IN_RELATION),
    ("pg_rewrite", "ev_class", IN_RELATION),
    ("pg_sequence", "seqrelid", IN_RELATION),
    ("pg_statistic_ext", "stxrelid", IN_RELATION),
    ("pg_trigger", "tgrelid", IN_RELATION),
    ("pg_namespace", "oid", IN_SCHEMA),
    ("pg_collation", "collnamespace", IN_SCHEMA),
    ("pg_constraint", "connamespace", IN_SCHEMA),
    ("pg_conversion", "connamespace", IN_SCHEMA),
    ("pg_opclass", "opcnamespace", IN_SCHEMA),
    ("pg_operator", "oprnamespace", IN_SCHEMA),
    ("pg_opfamily", "opfnamespace", IN_SCHEMA),
    ("pg_proc", "pronamespace", IN_SCHEMA),
    ("pg_ts_config", "cfgnamespace", IN_SCHEMA),
    ("pg_ts_dict", "dictnamespace", IN_SCHEMA),
    ("pg_type", "typnamespace", IN_SCHEMA),
    ("pg_cast", "oid", USER_DEFINED),
    ("pg_default_acl", "oid", USER_DEFINED),
    ("pg_event_trigger", "oid", USER_DEFINED),
    ("pg_extension", "oid", USER_DEFINED),
    ("pg_foreign_data_wrapper", "oid", USER_DEFINED),
    ("pg_foreign_server", "oid", USER_DEFINED),
    ("pg_publication", "oid", USER_DEFINED),
    ("pg_ts_config_map", "mapcfg", USER_DEFINED),
    ("pg_enum", "enumtypid", "IN (SELECT oid FROM pg_type WHERE typnamespace IN (TABLE schemas))"),
    ("pg_description", "objoid", IN_RELATION),
];
const IN_RELATION: &str = "IN (SELECT oid FROM relations)";
const IN_SCHEMA: &str = "IN (TABLE schemas)";
const USER_DEFINED: &str = ">= 16384";

/// Reads the catalog stamp in the session's view. It locks no table.
pub(super) fn read(session: &mut Session) -> Result<String, SourceError> {
    let versions = CATALOGS.map(|(catalog, column, permanent)| {
        format!("SELECT hashtextextended(xmin::text, {column}::int8) FROM {catalog} WHERE {column} {permanent}")
    });
    let sql = format!("{PERMANENT} {RELATIONS} UNION ALL {}) AS hashes", versions.join(" UNION ALL "));
    let row = session.one(&sql, &[])?;
    session.text(&row, 0)
}

/// The transactions and subtransactions that have written the present rows of those catalogs.
pub(super) fn writers(session: &mut Session) -> Result<Vec<u32>, SourceError> {
    let writers = CATALOGS.map(|(catalog, column, permanent)| {
        format!("SELECT xmin::text::oid FROM {catalog} WHERE {column} {permanent}")
    });
    let sql = format!("{PERMANENT} SELECT writer::text::oid FROM relations UNION {}", writers.join(" UNION "));
    session.rows(&sql, &[])?.iter().map(|row| session.cell(row, 0)).collect()
}

/// Adds what a log reader checks to a view's position, if the database has a slot. Must run in the view's transaction.
pub(crate) fn record(session: &mut Session, position: &mut BTreeMap<String, String>) -> Result<(), SourceError> {
    session.batch("SAVEPOINT stamp")?;
    match try_record(session, position) {
        // A snapshot must not fail for want of a grant that only the journal needs.
        Err(_) if session.take_last_error() == Some(SqlState::INSUFFICIENT_PRIVILEGE) => {
            session.batch("ROLLBACK TO stamp")?;
        }
        recorded => recorded?,
    }
    session.batch("RELEASE stamp")
}

/// As [`record`], but a missing privilege is an error.
fn try_record(session: &mut Session, position: &mut BTreeMap<String, String>) -> Result<(), SourceError> {
    let sql = format!(
        "SELECT FROM pg_replication_slots WHERE {IS_OURS} AND database = current_database() AND NOT pg_is_in_recovery()"
    );
    if !session.rows(&sql, &[])?.is_empty() {
        position.insert(CATALOG.into(), read(session)?);
        position.extend(Place::read(session)?.entries());
        // Without the shape, a reader can start only while the catalog is unchanged. The rollback releases the sequences.
        session.batch("SAVEPOINT shape")?;
        let shape = Shape::read_with_sequences(session).ok().and_then(|shape| serde_json::to_string(&shape).ok());
        session.batch("ROLLBACK TO shape; RELEASE shape")?;
        position.extend(shape.map(|shape| (CATALOG_KEY.to_owned(), shape)));
    }
    Ok(())
}
