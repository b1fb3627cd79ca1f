//! Captures the CMDB and the tables that it refers to.
//!
//! Rows are read at different times. One that has not changed since the capture began existed throughout, so a class is
//! complete if it has at least as many of those as the instance counts afterwards.

mod selection;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use selection::{Selection, Table};
use strongroom_api::Side;
use strongroom_api::document::{Document, field, write_row};
use strongroom_api::store::DocumentVisitor;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, PartRead, PreviousClass, RowWriter, Source, SourceClass,
    SourceError, SourceMetadata,
};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;

use crate::ENGINE;
use crate::increment::{Changes, STARTED, changed_since, unchanged_since};
use crate::instance::{Endpoint, Instance, Query, UPDATED, and, timestamp};

impl Source for Endpoint {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let instance = Instance::connect(self, Side::Source)?;
        let started = instance.now()?;
        let Selection { classes, tables, findings } = Selection::read(&instance, self, &options.earlier)?;
        let facts = SourceMetadata {
            engine: ENGINE.to_owned(),
            engine_version: "Table API".to_owned(),
            database: self.http.place(),
            position: BTreeMap::from([(STARTED.to_owned(), started.to_rfc3339())]),
            findings,
            is_spread: true,
            ..SourceMetadata::default()
        };
        let (changes, notes) = Default::default();
        Ok(Box::new(View { instance, started, full_scan: self.full_scan, facts, classes, tables, changes, notes }))
    }
}

/// What the reading of classes has noticed.
#[derive(Default)]
struct Notes {
    findings: Vec<Finding>,
    /// Classes that were read as increments.
    increments: usize,
}

struct View {
    instance: Instance,
    /// On the instance's clock.
    started: WallTime,
    full_scan: Duration,
    facts: SourceMetadata,
    classes: Vec<SourceClass>,
    /// Where the rows of each class are.
    tables: Vec<Table>,
    /// By family; `None` if they can't be used.
    changes: Mutex<BTreeMap<String, Option<Arc<Changes>>>>,
    notes: Mutex<Notes>,
}

impl View {
    /// Writes the rows that `produce` yields, and checks their number.
    fn write(
        &self,
        (class, table): (&SourceClass, &Table),
        rows: &mut RowWriter<'_>,
        produce: impl FnOnce(&mut DocumentVisitor<'_>) -> Result<(), SourceError>,
    ) -> Result<PartRead, SourceError> {
        let (schema, started) = (&class.schema, timestamp(self.started));
        let (mut bytes, mut unchanged) = (0, 0);
        produce(&mut |mut row: Document| {
            unchanged += u64::from(field(&row, UPDATED) < started.as_str());
            row.retain(|_, value| !value.is_empty());
            write_row(rows, schema, &row).map(|size| bytes += size)
        })
        .map_err(|error| if error.code() == Code::SourcePrivilege { error.class_only() } else { error })?;
        let counted = if schema.column_named(UPDATED).is_some() {
            self.instance.count(&table.name, &and(&table.filter, &unchanged_since(&started)))?
        } else {
            self.instance.count(&table.name, &table.filter)?.min(class.records_estimate)
        };
        if unchanged < counted {
            let message = format!(
                "the instance counts {} rows that it did not return. ACLs or domain separation hide them from this login",
                counted - unchanged
            );
            self.note(|notes| notes.findings.push(Finding::incomplete(&schema.name, message)));
        }
        Ok(PartRead { captured: rows.rows(), expected: None, bytes })
    }

    fn note(&self, change: impl FnOnce(&mut Notes)) {
        change(&mut self.notes.lock().unwrap_or_else(PoisonError::into_inner));
    }

    fn changes(&self, family: &str, since: &str) -> Result<Option<Arc<Changes>>, SourceError> {
        let mut all = self.changes.lock().unwrap_or_else(PoisonError::into_inner);
        if !all.contains_key(family) {
            let members = self.classes.iter().zip(&self.tables).filter(|(_, table)| table.family == family);
            let members: Vec<&str> = members.map(|(class, _)| class.schema.name.as_str()).collect();
            let changes = Changes::read(&self.instance, family, &members, since)?;
            all.insert(family.to_owned(), changes.map(Into::into));
        }
        Ok(all.get(family).cloned().flatten())
    }
}

impl ConsistentView for View {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        &self.classes
    }

    fn read(&self, _: usize, class: usize, _: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        let Some((class, table)) = self.classes.get(class).zip(self.tables.get(class)) else {
            return Ok(PartRead::default());
        };
        let mut hidden = BTreeSet::new();
        let read = self.write((class, table), rows, |write| {
            self.instance.scan(table.query(), &mut |row| {
                hidden.extend(
                    class.schema.columns.iter().map(|it| it.name.as_str()).filter(|name| !row.contains_key(*name)),
                );
                write(row)
            })
        })?;
        if !hidden.is_empty() {
            let message = format!("ACLs hide these fields in some rows: {}", Vec::from_iter(hidden).join(", "));
            self.note(|notes| notes.findings.push(Finding::incomplete(&class.schema.name, message)));
        }
        Ok(read)
    }

    fn is_incremental(&self) -> bool {
        !self.full_scan.is_zero()
    }

    fn read_since(
        &self,
        class: usize,
        previous: &PreviousClass<'_>,
        rows: &mut RowWriter<'_>,
    ) -> Result<Option<PartRead>, SourceError> {
        let Some((class, table)) = self.classes.get(class).zip(self.tables.get(class)) else { return Ok(None) };
        let since = changed_since(previous.position, self.started, self.full_scan);
        let Some(since) = since.filter(|_| class.schema.column_named(UPDATED).is_some()) else { return Ok(None) };
        let Some(changes) = self.changes(&table.family, &since)? else { return Ok(None) };
        let increment = changes.of_class(&class.schema, table.query(), previous);
        if !increment.adds_up(&self.instance, &since)? {
            return Ok(None);
        }
        self.note(|notes| notes.increments += 1);
        self.write((class, table), rows, |write| increment.for_each(&self.instance, write)).map(Some)
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(Vec::new())
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        let Notes { mut findings, increments } =
            std::mem::take(&mut *self.notes.lock().unwrap_or_else(PoisonError::into_inner));
        let message = format!("only changed rows were read for {increments} of {} classes", self.classes.len());
        findings.extend((increments > 0).then(|| Finding::note(&self.facts.database, message)));
        Ok(findings)
    }
}

impl Table {
    fn query(&self) -> Query<'_> {
        Query { table: &self.name, filter: &self.filter, fields: &[] }
    }
}
