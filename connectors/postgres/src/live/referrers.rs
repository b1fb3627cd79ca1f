//! Reads the foreign keys that lead to a table, and finds the referring rows that a plain lookup can't.

use strongroom_connector::live::{ChangedRow, Dependent, LiveClass, LiveSession as _, Referrer};
use strongroom_connector::row::{Row, key_columns};
use strongroom_connector::source::SourceError;
use strongroom_core::digest::IdFunctions;
use strongroom_core::record::{ClassSchema, KeyPlan};
use tokio_postgres::types::Type;

use super::{PostgresSession, malformed, statement, table_of};
use crate::names::{class_name, parse_class_name, quoted};
use crate::session::Session;

/// The key of a partitioned table is listed for each partition. Only a temporal key refers to an exclusion index.
const INCOMING: &str = "SELECT DISTINCT k.confrelid, n.nspname, c.relname,
        ARRAY(SELECT a.attname::text FROM unnest(k.conkey) WITH ORDINALITY AS f (num, place)
            JOIN pg_attribute a ON a.attrelid = k.conrelid AND a.attnum = f.num ORDER BY f.place),
        ARRAY(SELECT a.attname::text FROM unnest(k.confkey) WITH ORDINALITY AS f (num, place)
            JOIN pg_attribute a ON a.attrelid = k.confrelid AND a.attnum = f.num ORDER BY f.place),
        k.confdeltype = 'c', k.confupdtype NOT IN ('a', 'r'),
        has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(n.oid, 'USAGE') AND NOT row_security_active(c.oid),
        EXISTS (SELECT FROM pg_index i WHERE i.indexrelid = k.conindid AND i.indisexclusion),
        EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = k.conrelid AND a.attnum = ANY (k.conkey) AND a.attgenerated <> '')
            OR EXISTS (SELECT FROM pg_depend d JOIN pg_extension e ON e.oid = d.refobjid
                WHERE d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e'
                    AND (c.oid = ANY (e.extconfig)) IS NOT TRUE)
    FROM pg_constraint k
    JOIN pg_class r ON r.oid = k.conrelid
    JOIN LATERAL (SELECT r.oid WHERE r.relkind <> 'p'
        UNION ALL SELECT t.relid::oid FROM pg_partition_tree(r.oid) t WHERE r.relkind = 'p' AND t.isleaf) l ON true
    JOIN pg_class c ON c.oid = l.oid
    JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE k.contype = 'f' AND k.confrelid = ANY ($1)
    ORDER BY 2, 3, 4, 5";

const TABLE_OID: &str = "SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname = $1 AND c.relname = $2";

/// How the referring rows can be found.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Lookup,
    /// By a join, because the table or a column is not captured.
    Join,
    /// By a join in which the last columns overlap.
    Period,
    Denied,
}

/// A foreign key, seen from the referenced table.
pub(super) struct IncomingKey {
    pub(super) referenced: u32,
    class: String,
    columns: Vec<String>,
    target_columns: Vec<String>,
    pub(super) cascades: bool,
    acts_on_update: bool,
    access: Access,
}

impl IncomingKey {
    /// The keys that lead to some tables.
    pub(super) fn read(session: &mut Session, oids: &[u32]) -> Result<Vec<Self>, SourceError> {
        let mut keys = Vec::new();
        for row in session.rows(INCOMING, &[(&oids, Type::OID_ARRAY)])? {
            let flag = |at| session.cell::<bool>(&row, at);
            keys.push(Self {
                referenced: session.cell(&row, 0)?,
                class: class_name(session.cell(&row, 1)?, session.cell(&row, 2)?),
                columns: session.cell(&row, 3)?,
                target_columns: session.cell(&row, 4)?,
                cascades: flag(5)?,
                acts_on_update: flag(6)?,
                access: match (flag(7)?, flag(8)?, flag(9)?) {
                    (false, _, _) => Access::Denied,
                    (_, true, _) => Access::Period,
                    (_, _, true) => Access::Join,
                    _ => Access::Lookup,
                },
            });
        }
        Ok(keys)
    }

    /// The keys that lead to a class.
    pub(super) fn of_class(session: &mut Session, class: &LiveClass) -> Result<Vec<Self>, SourceError> {
        let (schema, table) = parse_class_name(&class.schema.name).unwrap_or_default();
        let row = session.one(TABLE_OID, &[(&schema, Type::TEXT), (&table, Type::TEXT)])?;
        let oid = session.cell(&row, 0)?;
        Self::read(session, &[oid])
    }

    /// The key as a referrer, if a lookup can follow it.
    pub(super) fn referrer(&self, referenced: &ClassSchema) -> Option<Referrer> {
        let ids = self.target_columns.iter().map(|name| Some(referenced.column_named(name)?.id));
        let target_columns = ids.collect::<Option<Vec<_>>>().filter(|_| self.access == Access::Lookup)?;
        Some(Referrer { class: self.class.clone(), columns: self.columns.clone(), target_columns })
    }

    /// The `FROM` and `WHERE` clauses for the rows that refer to one row.
    fn clauses(&self, schema: &ClassSchema, row: &Row) -> Result<String, SourceError> {
        let keys = key_columns(schema);
        let mut conditions = vec![statement::condition(schema, keys, row.values(keys).as_slice())?];
        for (at, (from, to)) in self.columns.iter().zip(&self.target_columns).enumerate() {
            let operator = if self.access == Access::Period && at + 1 == self.columns.len() { "&&" } else { "=" };
            conditions.push(format!("p.{} {operator} c.{}", quoted(to), quoted(from)));
        }
        let (child, parent, conditions) = (table_of(&self.class), table_of(&schema.name), conditions.join(" AND "));
        Ok(format!("FROM ONLY {child} c WHERE EXISTS (SELECT FROM ONLY {parent} p WHERE {conditions})"))
    }
}

/// The rows that refer to changed rows by keys that are not among the class's referrers.
pub(super) fn dependents(
    live: &mut PostgresSession,
    class: &LiveClass,
    changed: &[ChangedRow<'_>],
    ids: &IdFunctions,
) -> Result<Vec<Dependent>, SourceError> {
    let (schema, mut found) = (&class.schema, Vec::new());
    for incoming in IncomingKey::of_class(&mut live.session, class)?.iter().filter(|it| it.referrer(schema).is_none()) {
        let child = live.describe(&[(incoming.class.as_str(), None)])?.pop().flatten();
        let child = child.and_then(|child| Some((KeyPlan::new(&child.schema)?, child)));
        for (of, change) in changed.iter().enumerate() {
            if !change.affects(schema, &incoming.target_columns, incoming.acts_on_update) {
                continue;
            }
            let mut add = |key, key_text| {
                let (class, columns) = (incoming.class.clone(), incoming.columns.clone());
                found.push(Dependent { of, class, columns, key, key_text });
            };
            let clauses = incoming.clauses(schema, change.row)?;
            if incoming.access == Access::Denied {
                add(Vec::new(), Dependent::UNREADABLE.to_owned());
            } else if let Some((plan, child)) = &child {
                let sql = format!("COPY (SELECT {} {clauses}) TO STDOUT", statement::column_list(&child.schema));
                live.read(child, &sql, ids, &mut |encoded| {
                    let row = Row::of_encoded(encoded).map_err(malformed)?;
                    add(row.key(plan)?, row.key_text(&child.schema));
                    Ok(())
                })?;
            } else if let Some(position) =
                live.session.texts(&format!("SELECT c.ctid::text {clauses} ORDER BY 1 LIMIT 1"))?.pop()
            {
                add(Vec::new(), format!("ctid={position}"));
            }
        }
    }
    Ok(found)
}
