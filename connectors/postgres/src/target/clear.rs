//! Removes what a failed restore created in a database that existed before it, and nothing else.
//!
//! The existing objects are listed before the load begins. The marker is dropped last, so a database that could not be
//! cleared stays marked.

use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use tokio_postgres::types::Type;

use crate::endpoint::Endpoint;
use crate::marker;
use crate::session::Session;

/// Catalogs of the objects that can exist on their own, in an order that keeps each `DROP … CASCADE` small.
const CATALOGS: [&str; 20] = [
    "pg_publication",
    "pg_class",
    "pg_extension",
    "pg_proc",
    "pg_type",
    "pg_operator",
    "pg_opfamily",
    "pg_cast",
    "pg_transform",
    "pg_collation",
    "pg_conversion",
    "pg_ts_config",
    "pg_ts_dict",
    "pg_ts_parser",
    "pg_ts_template",
    "pg_am",
    "pg_language",
    "pg_foreign_server",
    "pg_foreign_data_wrapper",
    "pg_namespace",
];

/// What a database held before a restore began.
#[derive(Clone, Debug, Default)]
pub(super) struct Inventory {
    objects: Vec<u32>,
    /// Statements that remove the rows which the restore loads into tables of extensions that were there.
    pub(super) deletions: Vec<String>,
}

/// A query for `(place, class, oid)` of the objects that `initdb` did not create.
fn objects() -> String {
    let branch =
        |(place, catalog)| format!("SELECT {place} AS place, tableoid AS class, oid FROM {catalog} WHERE oid >= 16384");
    CATALOGS.iter().enumerate().map(branch).collect::<Vec<_>>().join(" UNION ALL ")
}

impl Inventory {
    pub(super) fn take(session: &mut Session) -> Result<Self, SourceError> {
        let rows = session.rows(&objects(), &[])?;
        let objects = rows.iter().map(|row| session.cell(row, 2)).collect::<Result<_, _>>()?;
        Ok(Self { objects, deletions: Vec::new() })
    }

    pub(super) fn has(&self, oid: u32) -> bool {
        self.objects.contains(&oid)
    }

    /// Drops everything that is not in the inventory, but for the mark.
    pub(super) fn restore(&self, session: &mut Session, target: &Endpoint) -> Result<(), SourceError> {
        if marker::read(session)?.is_none() {
            let message = "the database is not marked as a restore in progress: nothing was dropped";
            return Err(SourceError::engine(Code::TargetFailed, target.to_string(), message));
        }
        let drops = format!(
            "SELECT format('DROP %s IF EXISTS %s CASCADE', replace(i.type, '-', ' '), replace(i.identity, ' on language ', ' language '))
            FROM ({}) AS o, pg_identify_object(o.class, o.oid, 0) AS i
            WHERE o.oid <> ALL ($1) AND i.type NOT LIKE '%index' AND i.identity !~ '^pg_(temp|toast)' AND i.identity !~ '{}'
                AND NOT EXISTS (SELECT FROM pg_depend x WHERE x.classid = o.class AND x.objid = o.oid AND x.objsubid = 0
                    AND x.deptype IN ('e', 'i'))
            ORDER BY o.place, o.oid DESC",
            objects(),
            marker::SCHEMA
        );
        let rows = session.rows(&drops, &[(&self.objects, Type::OID_ARRAY)])?;
        let drops = rows.iter().map(|row| session.text(row, 0)).collect::<Result<Vec<_>, _>>()?;
        session.batch("SELECT lo_unlink(oid) FROM pg_largeobject_metadata")?;
        drops.iter().chain(&self.deletions).try_for_each(|sql| session.batch(sql))
    }
}
