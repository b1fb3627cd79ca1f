//! Reads what a row's content depends on besides its version: the server, the table's file, its columns and their types.
//!
//! A table's stamp covers only the catalog rows that affect its values, so `VACUUM`, `ANALYZE`, temporary tables and DDL
//! on other objects leave it alone. It includes their `xmin`, so a change that was reverted still shows.

use std::collections::BTreeMap;

use strongroom_connector::changes::Stamp;
use strongroom_connector::source::SourceError;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::session::Session;

/// A table's stamp, or why its row versions can't be used.
pub(super) type TableStamp = Result<Stamp, String>;

/// The fields of a stamp in the order of [`STAMPS`], and what a difference in each means.
///
/// When one backend crashes, the server recovers without a new start time. It may lose commits and assign their
/// transaction ids again. Recovery also resets the statistics, which every login can see.
pub(super) const FIELDS: [(&str, &str); 6] = [
    ("started", "the server was restarted, or another server answered"),
    ("recovered", "the server recovered from a crash, or its statistics were reset"),
    ("database", "the database was replaced"),
    ("file", "the table was rewritten, truncated or replaced"),
    ("columns", "a column was altered"),
    ("types", "the definition of a column's type changed"),
];

/// `reachable` has every type inside a column's type, through domains, arrays, composites, ranges and multiranges.
/// PostgreSQL 13 has no `rngmultitypid`, hence the JSON. Built-in objects have OIDs below 16384.
const STAMPS: &str = "WITH RECURSIVE ranges AS MATERIALIZED (
        SELECT r.rngtypid, (to_jsonb(r) ->> 'rngmultitypid')::oid AS multirange, r.rngsubtype FROM pg_range r
    ), reachable (root, member) AS (
        SELECT atttypid, atttypid FROM pg_attribute WHERE attrelid = ANY ($1) AND attnum > 0
        UNION SELECT r.root, inside.oid FROM reachable r JOIN pg_type t ON t.oid = r.member, LATERAL (
            VALUES (t.typbasetype), (t.typelem)
            UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0
            UNION ALL SELECT rngsubtype FROM ranges WHERE t.oid IN (rngtypid, multirange)) AS inside (oid)
    ), types AS MATERIALIZED (
        SELECT r.root, sha256(textsend(string_agg(concat_ws(' ', t.oid, t.xmin, p.xmin,
                ARRAY(SELECT (e.oid, e.xmin) FROM pg_enum e WHERE e.enumtypid = t.oid ORDER BY e.oid),
                ARRAY(SELECT a.xmin FROM pg_attribute a WHERE a.attrelid = t.typrelid ORDER BY a.attnum),
                ARRAY(SELECT x.xmin FROM pg_depend d JOIN pg_extension x ON x.oid = d.refobjid
                    WHERE d.classid = 'pg_type'::regclass AND d.objid = t.oid AND d.deptype = 'e')),
                ';' ORDER BY t.oid))) AS stamp,
            min(t.typname::text) FILTER (WHERE t.typtype = 'b' AND CASE WHEN p.oid < 16384
                THEN p.proname ~ '^(reg.*|aclitem)out$' ELSE p.provolatile <> 'i' END) AS unstable
        FROM reachable r JOIN pg_type t ON t.oid = r.member JOIN pg_proc p ON p.oid = t.typoutput
        GROUP BY r.root
    )
    SELECT pg_postmaster_start_time()::text, (SELECT stats_reset::text FROM pg_stat_archiver),
        (SELECT oid::text FROM pg_database WHERE datname = current_database()),
        concat_ws(' ', c.oid, c.reltablespace, c.relfilenode),
        encode(sha256(string_agg(xidsend(a.xmin), NULL ORDER BY a.attnum)), 'base64'),
        encode(sha256(string_agg(t.stamp, NULL ORDER BY a.attnum)), 'base64'),
        c.oid, (SELECT amname::text FROM pg_am WHERE oid = c.relam), min(t.unstable)
    FROM pg_class c
    LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0
    LEFT JOIN types t ON t.root = a.atttypid
    WHERE c.oid = ANY ($1) GROUP BY c.oid, c.reltablespace, c.relfilenode, c.relam";

/// The stamps of tables, by OID. Must be called inside the snapshot's transaction.
pub(super) fn read(leader: &mut Session, oids: &[u32]) -> Result<BTreeMap<u32, TableStamp>, SourceError> {
    leader.batch("SAVEPOINT stamps")?;
    let rows = match leader.rows(STAMPS, &[(&oids, Type::OID_ARRAY)]) {
        Ok(rows) => rows,
        Err(_) if leader.take_last_error() == Some(SqlState::INSUFFICIENT_PRIVILEGE) => {
            leader.batch("ROLLBACK TO stamps; RELEASE stamps")?;
            let reason = "the login may not read pg_stat_archiver, pg_postmaster_start_time() or a system catalog";
            return Ok(oids.iter().map(|oid| (*oid, Err(reason.to_owned()))).collect());
        }
        Err(error) => return Err(error),
    };
    leader.batch("RELEASE stamps")?;
    let mut tables = BTreeMap::new();
    for row in rows {
        let mut stamp = Stamp::new();
        for (at, (name, _)) in FIELDS.into_iter().enumerate() {
            stamp.insert(name.to_owned(), leader.text(&row, at)?);
        }
        let (method, unstable) = (leader.text(&row, 7)?, leader.text(&row, 8)?);
        let usable = match (method.as_str(), unstable.as_str()) {
            ("heap", "") => Ok(stamp),
            ("heap", _) => Err(format!("values of type {unstable} can change without an update of their row")),
            _ => Err(format!("the table's access method is {method}, not heap")),
        };
        tables.insert(leader.cell(&row, 6)?, usable);
    }
    Ok(tables)
}
