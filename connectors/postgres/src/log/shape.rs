//! The *shape* of a database: the part of its catalog that decides whether streamed rows fit a snapshot's tables.
//!
//! A *writer* is the `xmin` of a catalog row: the transaction or subtransaction that last wrote it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_connector::row::key_columns;
use strongroom_connector::source::SourceError;
use strongroom_core::record::ClassSchema;

use super::sequences::Sequences;
use crate::names::class_name;
use crate::session::Session;

/// Every relation that the stream can name. The rows of system columns are written only when their table is created.
const RELATIONS: &str = "SELECT n.nspname, c.relname, c.oid,
        convert_to(format('%I.%I', n.nspname, c.relname), getdatabaseencoding()),
        coalesce(a.names, '{}'), coalesce(a.printed, '{}'), coalesce(a.types, '{}'),
        CASE WHEN c.relreplident <> 'f' THEN ARRAY(SELECT k.attname::text FROM pg_index i
            JOIN pg_attribute k ON k.attrelid = c.oid AND k.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
            WHERE i.indrelid = c.oid AND i.indisvalid AND i.indimmediate
                AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END) END,
        CASE WHEN c.relpersistence = 'u' THEN 'unlogged table'
            WHEN m.amhandler <> 'heap_tableam_handler'::regproc THEN 'access method ' || m.amname
            WHEN EXISTS (SELECT FROM pg_extension e WHERE e.extcondition[array_position(e.extconfig, c.oid)] <> '')
                THEN 'rows selected by an extension' END,
        c.relkind = 'm', c.relowner, c.relfilenode, c.reltoastrelid,
        c.xmin::text::oid, t.xmin::text::oid, n.xmin::text::oid,
        (SELECT xmin::text::oid FROM pg_attribute WHERE attrelid = c.oid AND attnum = -1),
        (SELECT xmin::text::oid FROM pg_attribute WHERE attrelid = c.reltoastrelid AND attnum = -1)
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_type t ON t.oid = c.reltype
        LEFT JOIN pg_am m ON m.oid = c.relam,
        LATERAL (SELECT array_agg(attname::text ORDER BY attnum),
                array_agg(convert_to(quote_ident(attname), getdatabaseencoding()) ORDER BY attnum),
                array_agg(convert_to(format('[%s]', format_type(atttypid, NULL)), getdatabaseencoding()) ORDER BY attnum)
            FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) AS a (names, printed, types)
    WHERE c.relkind IN ('r', 'p', 'm') AND c.relpersistence <> 't' AND n.nspname <> 'pg_catalog'";

/// The table or type of each fact, its key, and the fields of [`Fact`]. Constraints are keyed by their content, so that one
/// which is renamed or rebuilt stays the same.
const FACTS: &str = "WITH schemas AS (SELECT oid FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'),
    tables AS (SELECT oid, CASE relkind WHEN 'c' THEN reltype ELSE oid END AS owner, relpartbound, xmin AS writer
        FROM pg_class WHERE relkind IN ('r', 'm', 'c') AND relnamespace IN (TABLE schemas))
    SELECT t.owner, f.key, f.is_limit, f.hash, a.xmin::text::oid FROM tables t JOIN pg_attribute a ON a.attrelid = t.oid,
        LATERAL (VALUES ('column ' || a.attnum, false,
                hashtextextended((a.attname, a.atttypid, a.atttypmod, a.attisdropped, a.attgenerated)::text, 0)),
            ('not null ' || a.attnum, true, a.attnotnull::int)) AS f (key, is_limit, hash)
        WHERE a.attnum > 0
    UNION ALL SELECT owner, 'bound', true, coalesce(hashtextextended(relpartbound::text, 0), 0), writer::text::oid FROM tables
    UNION ALL SELECT greatest(conrelid, contypid),
            'constraint ' || hashtextextended((contype, conkey, confrelid, confkey, conbin, conexclop)::text, 0),
            true, 1, xmin::text::oid
        FROM pg_constraint WHERE contype IN ('c', 'f', 'p', 'u', 'x') AND connamespace IN (TABLE schemas)
    UNION ALL SELECT indrelid, 'unique ' || hashtextextended((indkey, indexprs IS NULL, indpred IS NULL)::text, 0),
            true, 1, xmin::text::oid
        FROM pg_index WHERE indisunique AND indisvalid AND indrelid IN (SELECT oid FROM tables)
    UNION ALL SELECT oid, 'type', true, typnotnull::int, xmin::text::oid FROM pg_type
        WHERE typnamespace IN (TABLE schemas) AND (typtype IN ('d', 'e') OR oid IN (SELECT owner FROM tables))
    UNION ALL SELECT enumtypid, 'label ' || oid, false, hashtextextended(enumlabel, 0), xmin::text::oid FROM pg_enum";

/// The key of the fact that every type has.
pub(super) const TYPE: &str = "type";

/// The stamp does not show that a table without a TOAST table was rewritten.
const FILES: &str = "SELECT coalesce(sum(relfilenode::int8), 0)::int8 FROM pg_class
    WHERE relkind = 'r' AND relpersistence = 'p' AND reltoastrelid = 0 AND oid >= 16384";

/// A table or materialised view.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Relation {
    pub(super) oid: u32,
    /// The qualified name as the plugin prints it.
    pub(super) printed: Vec<u8>,
    pub(super) columns: Vec<String>,
    pub(super) printed_columns: Vec<Vec<u8>>,
    /// Each in brackets.
    pub(super) printed_types: Vec<Vec<u8>>,
    /// The columns of the replica identity. `None` if it is `FULL`.
    identity: Option<Vec<String>>,
    /// Why the log does not describe the class's rows, if so.
    pub(super) uncovered: Option<String>,
    pub(super) is_view: bool,
    pub(super) storage: Storage,
}

/// What harmless statements change too. It is therefore compared with the last look at the catalog, not with the snapshot.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Storage {
    pub(super) owner: u32,
    pub(super) file: u32,
    /// The OID of its TOAST table, or 0.
    pub(super) toast: u32,
    /// The writer of its row in `pg_class`.
    pub(super) altered_by: u32,
    /// The writer of its row type, which follows its name, schema and owner.
    pub(super) renamed_by: u32,
    pub(super) schema_renamed_by: u32,
    pub(super) created_by: u32,
    pub(super) toast_created_by: Option<u32>,
}

impl Relation {
    /// All relations by class name.
    pub(super) fn list(session: &mut Session) -> Result<BTreeMap<String, Self>, SourceError> {
        let mut relations = BTreeMap::new();
        for row in session.rows(RELATIONS, &[])? {
            let relation = Self {
                oid: session.cell(&row, 2)?,
                printed: session.cell(&row, 3)?,
                columns: session.cell(&row, 4)?,
                printed_columns: session.cell(&row, 5)?,
                printed_types: session.cell(&row, 6)?,
                identity: session.cell(&row, 7)?,
                uncovered: session.cell(&row, 8)?,
                is_view: session.cell(&row, 9)?,
                storage: Storage {
                    owner: session.cell(&row, 10)?,
                    file: session.cell(&row, 11)?,
                    toast: session.cell(&row, 12)?,
                    altered_by: session.cell(&row, 13)?,
                    renamed_by: session.cell(&row, 14)?,
                    schema_renamed_by: session.cell(&row, 15)?,
                    created_by: session.cell(&row, 16)?,
                    toast_created_by: session.cell(&row, 17)?,
                },
            };
            relations.insert(class_name(session.cell(&row, 0)?, session.cell(&row, 1)?), relation);
        }
        Ok(relations)
    }

    /// Whether updates and deletions say which record they change.
    pub(super) fn identifies(&self, schema: &ClassSchema) -> bool {
        let Some(identity) = &self.identity else { return true };
        let key = key_columns(schema);
        !key.is_empty() && key.iter().all(|id| schema.column(*id).is_some_and(|it| identity.contains(&it.name)))
    }
}

/// A property of a table or type on which its rows depend.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Fact {
    /// Whether it only restricts rows, so that they still fit once it is added. The hash 0 then means that it is absent.
    pub(super) is_limit: bool,
    pub(super) hash: i64,
    pub(super) writer: u32,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Shape {
    /// By class name.
    pub(super) relations: BTreeMap<String, Relation>,
    /// By the OID of their table or type, and by their key.
    pub(super) facts: BTreeMap<u32, BTreeMap<String, Fact>>,
    /// See [`files`].
    pub(super) files: i64,
    pub(super) sequences: Sequences,
}

impl Shape {
    /// Reads it in the session's view, without sequences. It locks no table.
    pub(super) fn read(session: &mut Session) -> Result<Self, SourceError> {
        let mut facts: BTreeMap<u32, BTreeMap<String, Fact>> = BTreeMap::new();
        for row in session.rows(FACTS, &[])? {
            let fact =
                Fact { is_limit: session.cell(&row, 2)?, hash: session.cell(&row, 3)?, writer: session.cell(&row, 4)? };
            facts.entry(session.cell(&row, 0)?).or_default().insert(session.cell(&row, 1)?, fact);
        }
        Ok(Self { relations: Relation::list(session)?, facts, files: files(session)?, sequences: Sequences::default() })
    }

    pub(super) fn read_with_sequences(session: &mut Session) -> Result<Self, SourceError> {
        Ok(Self { sequences: Sequences::read(session)?, ..Self::read(session)? })
    }

    /// Takes over the storage of a later shape that has only harmless changes.
    pub(super) fn accept(&mut self, later: &Self) {
        self.files = later.files;
        for (class, relation) in &mut self.relations {
            relation.storage = later.relations.get(class).map_or(relation.storage, |it| it.storage);
        }
    }
}

/// A number that changes when a table without a TOAST table gets a new file.
pub(super) fn files(session: &mut Session) -> Result<i64, SourceError> {
    let row = session.one(FILES, &[])?;
    session.cell(&row, 0)
}
