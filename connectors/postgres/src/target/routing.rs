//! Partitions whose rows must be loaded through their root table, and the verification of such rows.
//!
//! The hash of an enum value depends on its object id, and the order of text on the locale. Where a partition key uses
//! either, rows belong in other partitions than in the source, so the roots of the classes can't match. The rows of all
//! partitions together are compared instead, by a sum of their hashes.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::{Mutex, PoisonError};

use strongroom_connector::source::SourceError;
use strongroom_connector::target::RecordFeed;
use strongroom_core::record::ClassSchema;
use tokio_postgres::types::Type;

use super::table::{column_list, table_name};
use crate::copy::{RowParser, RowSink};
use crate::copy_options;
use crate::names::class_name;
use crate::session::Session;
use crate::text_format::RowFormat;

/// Leaves and roots of the partitioned tables that have such a key at any level. `$1`: whether text sorts differently.
const ROUTED: &str = "SELECT n.nspname, c.relname, r.oid::regclass::text
    FROM pg_class r, pg_partition_tree(r.oid) t JOIN pg_class c ON c.oid = t.relid JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE r.relkind = 'p' AND NOT r.relispartition AND c.relkind = 'r' AND EXISTS (
        SELECT FROM pg_partition_tree(r.oid) l JOIN pg_partitioned_table p ON p.partrelid = l.relid
        WHERE p.partstrat = 'h' AND EXISTS (SELECT FROM pg_opclass o WHERE o.oid = ANY (p.partclass::oid[])
                AND o.opcintype::regtype::text IN ('anyenum', 'anyarray', 'anyrange', 'record'))
            OR $1 AND p.partstrat <> 'l' AND 0 <> ANY (p.partcollation::oid[]))";

/// The number of some rows and the sum of their hashes, which depend on the order of neither rows nor columns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Checksum {
    rows: u64,
    sum: u64,
}

struct Summer<'a> {
    class: &'a ClassSchema,
    row: u64,
    total: Checksum,
}

impl RowSink for Summer<'_> {
    fn begin(&mut self) {
        self.row = 0;
    }

    fn text(&mut self, column: usize, text: &[u8]) {
        self.row = self.row.wrapping_add(hash((self.class.columns.get(column).map(|column| &column.name), text)));
    }

    fn end(&mut self) -> Result<(), SourceError> {
        self.total = Checksum { rows: self.total.rows + 1, sum: self.total.sum.wrapping_add(hash(self.row)) };
        Ok(())
    }
}

fn hash(value: impl std::hash::Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// The classes that are loaded through a root table.
pub(super) struct Routing {
    roots: BTreeMap<String, String>,
    /// What was sent, by root.
    sent: Mutex<BTreeMap<String, Checksum>>,
}

impl Routing {
    pub(super) fn find(session: &mut Session, sorts_differently: bool) -> Result<Self, SourceError> {
        let mut roots = BTreeMap::new();
        for row in session.rows(ROUTED, &[(&sorts_differently, Type::BOOL)])? {
            roots.insert(class_name(&session.text(&row, 0)?, &session.text(&row, 1)?), session.text(&row, 2)?);
        }
        Ok(Self { roots, sent: Mutex::default() })
    }

    pub(super) fn root_of(&self, class: &str) -> Option<&str> {
        self.roots.get(class).map(String::as_str)
    }

    /// Calls `load` with a feed that also sums up the records.
    pub(super) fn summing(
        &self,
        class: &ClassSchema,
        feed: &mut RecordFeed<'_>,
        load: impl FnOnce(&mut RecordFeed<'_>) -> Result<u64, SourceError>,
    ) -> Result<u64, SourceError> {
        let Some(root) = self.roots.get(&class.name) else { return load(feed) };
        let mut sent = self.sent.lock().unwrap_or_else(PoisonError::into_inner);
        let total = sent.entry(root.clone()).or_default();
        let mut summer = Summer { class, row: 0, total: *total };
        let (mut format, mut parser) = (RowFormat::new(class), RowParser::new(&class.name, class.columns.len()));
        let mut line = Vec::new();
        let loaded = load(&mut |take| {
            feed(&mut |record| {
                line.clear();
                format.put(record, &mut line).map_err(|error| SourceError::Key(error.into()))?;
                parser.feed(&line, &mut summer)?;
                take(record)
            })
        })?;
        *total = summer.total;
        Ok(loaded)
    }

    /// The routed classes whose root table holds exactly the rows that were sent to it.
    pub(super) fn verified(&self, session: &mut Session, classes: &[ClassSchema]) -> Result<Vec<String>, SourceError> {
        let mut verified = Vec::new();
        for (root, sent) in self.sent.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            let leaves: Vec<&ClassSchema> =
                classes.iter().filter(|class| self.root_of(&class.name) == Some(root)).collect();
            let mut total = Checksum::default();
            for class in &leaves {
                let mut summer = Summer { class, row: 0, total };
                let mut parser = RowParser::new(&class.name, class.columns.len());
                let sql = format!("COPY {}{} TO STDOUT{}", table_name(class), column_list(class), copy_options(class));
                session.copy_out(&sql, &mut |bytes| parser.feed(bytes, &mut summer))?;
                total = summer.total;
            }
            verified.extend(leaves.iter().filter(|_| total == *sent).map(|class| class.name.clone()));
        }
        Ok(verified)
    }
}
