//! Loads the rows of one class.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::RecordFeed;
use strongroom_core::error::Code;
use strongroom_core::record::{Cells, ClassSchema, Column};

use super::plan::RestorePlan;
use crate::catalog::Table;
use crate::definitions::{Kind, TablePart, members, table_parts};
use crate::failure::{Failure, LARGER_PACKETS, number};
use crate::lexer::tokens;
use crate::rows::{Inserter, malformed};
use crate::values::Bytes;
use crate::{quote, row_order};

/// Runs a statement on a loader's connection.
pub(super) type Execute<'a> = dyn Fn(&[u8]) -> Result<(), Failure> + 'a;

/// A class on its way into a table. Errors are marked as `class_only` if the server has rejected its rows.
pub(super) struct Insertion<'a> {
    pub(super) plan: &'a RestorePlan,
    pub(super) class: &'a ClassSchema,
    pub(super) table: &'a Table,
    pub(super) packet_bytes_max: usize,
    pub(super) execute: &'a Execute<'a>,
}

impl Insertion<'_> {
    /// Returns the number of rows.
    pub(super) fn run(&self, feed: &mut RecordFeed<'_>) -> Result<(u64, Vec<Finding>), SourceError> {
        if let Some(column) = self.class.columns.iter().find(|column| self.table.column(&column.name).is_none()) {
            return Err(self.rejection(format!("its column {} could not be created", column.name)));
        }
        let (name, mut findings) = (quote::table_of(&self.class.name), Vec::new());
        let defined = self.plan.definitions.objects.iter().filter(|it| it.kind == Kind::Table && it.name == name);
        for part in
            defined.flat_map(|it| table_parts(&name, &it.sql)).filter(|it| !members::doubtful(&it.sql).is_empty())
        {
            let Some(column) = self.class.column_named(&part.own_name) else { continue };
            findings.extend(self.complete_members(&part, column, feed)?);
        }
        let mut inserter =
            Inserter::new(self.class, Some(self.table), Bytes::Escaped).limited_to(self.packet_bytes_max);
        let mut send = |statement: &[u8]| self.send(statement);
        let records;
        if let Some(order) = self.plan.definitions.row_orders.get(&name) {
            let mut tuples = Vec::new();
            records = feed(&mut |record| inserter.tuple(record).map(|tuple| tuples.push(tuple)))?;
            row_order::arrange(tuples, order).try_for_each(|tuple| inserter.push_tuple(tuple, &mut send))?;
        } else {
            records = feed(&mut |record| inserter.push(record, &mut send))?;
            let message = "has no key, and the snapshot does not record the order of its rows";
            findings.extend((self.class.is_keyless() && records > 1).then(|| Finding::note(&self.class.name, message)));
        }
        inserter.flush(&mut send).map(|()| (records, findings))
    }

    /// Snapshots of earlier releases have `?` for an emoji in an `ENUM` or `SET` member, but their rows have the member.
    fn complete_members(
        &self,
        part: &TablePart,
        column: &Column,
        feed: &mut RecordFeed<'_>,
    ) -> Result<Option<Finding>, SourceError> {
        let (is_set, mut used) = (column.source_type.starts_with("set"), BTreeSet::new());
        feed(&mut |record| {
            for cell in Cells::new(record.record) {
                let cell = cell.map_err(malformed)?;
                if cell.column == column.id {
                    used.extend(String::from_utf8_lossy(cell.bytes).split(|it| is_set && it == ',').map(str::to_owned));
                }
            }
            Ok(())
        })?;
        for known in tokens(&part.sql).iter().filter(|token| !token.bytes.contains(&b'?')) {
            used.remove(&known.text());
        }
        let mut found = BTreeMap::new();
        for (at, member) in members::doubtful(&part.sql) {
            let value = used.iter().find(|value| members::as_printed(value) == member.text()).cloned();
            found.extend(value.filter(|value| used.remove(value) && *value != member.text()).map(|value| (at, value)));
        }
        if found.is_empty() {
            return Ok(None);
        }
        let sql = members::with_members(&part.sql, &found);
        self.send(&[format!("ALTER TABLE {} MODIFY ", quote::name(&self.table.name)).as_bytes(), &sql].concat())?;
        let message =
            format!("it is {}, with the members that its rows have in place of ?", String::from_utf8_lossy(&sql));
        Ok(Some(Caveat::Adapted.finding(part.label(), message)))
    }

    fn send(&self, statement: &[u8]) -> Result<(), SourceError> {
        // The server would drop the connection, often before its error arrives.
        if statement.len() + 1 >= self.packet_bytes_max {
            let (needed, limit) = (statement.len(), self.packet_bytes_max);
            return Err(self.rejection(format!(
                "a row needs {needed} bytes, and the target's max_allowed_packet is {limit}. {LARGER_PACKETS}"
            )));
        }
        let Err(failure) = (self.execute)(statement) else { return Ok(()) };
        let next = if failure.is(&[number::DUPLICATE_KEY]) {
            ". The target treats two keys as equal. Restore into the product and version that the snapshot is of."
        } else {
            ""
        };
        Err(self.rejection(format!("{}{next}", failure.about(&self.class.name).object_fault()?)))
    }

    fn rejection(&self, reason: String) -> SourceError {
        SourceError::engine(Code::TargetFailed, &self.class.name, self.plan.names.in_message(reason)).class_only()
    }
}
