//! Captures the CMDB, what belongs to its CIs, and the tables that it refers to.
//!
//! Rows are read at different times. One that has not changed since the capture began existed throughout, so a class is
//! complete if it has at least as many of those as the instance counts afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use strongroom_api::Side;
use strongroom_api::document::{Document, field, write_row};
use strongroom_api::store::DocumentVisitor;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, PartRead, PreviousClass, RowWriter, Source, SourceClass,
    SourceError, SourceMetadata,
};
use strongroom_core::time::WallTime;

use crate::ENGINE;
use crate::amounts::{missing_codes, with_currencies};
use crate::attached::{Attached, Owners, Reader};
use crate::endpoint::Endpoint;
use crate::file_fields::with_files;
use crate::increment::{Changes, STARTED, changed_since, unchanged_since};
use crate::instance::{Instance, Query, UPDATED, and, timestamp};
use crate::selection::{Selection, Table, hidden_fields_advice};

impl Source for Endpoint {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let instance = Instance::connect(self, Side::Source)?;
        let started = instance.now()?;
        let Selection { classes, tables, owners, findings } = Selection::read(&instance, self, options)?;
        let mut position = BTreeMap::from([(STARTED.to_owned(), started.to_rfc3339())]);
        instance.http.record_clock(&mut position);
        let facts = SourceMetadata {
            engine: ENGINE.to_owned(),
            engine_version: "Table API".to_owned(),
            database: self.http.place(),
            position,
            findings,
            is_spread: true,
            ..SourceMetadata::default()
        };
        let (changes, notes) = Default::default();
        Ok(Box::new(View {
            instance,
            started,
            full_scan: self.full_scan,
            facts,
            classes,
            tables,
            owners,
            changes,
            notes,
        }))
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
    owners: Owners,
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
        let (mut bytes, mut unchanged, mut converted) = (0, 0, 0);
        let before = if table.has_time_ranges { None } else { self.instance.count(&table.name, &table.filter)? };
        with_currencies(&self.instance, schema, produce, &mut |mut row: Document| {
            unchanged += u64::from(!table.has_time_ranges || field(&row, UPDATED) < started.as_str());
            converted += missing_codes(schema, &row).count();
            row.retain(|_, value| !value.is_empty());
            write_row(rows, schema, &row).map(|size| bytes += size)
        })?;
        if converted > 0 {
            let message = format!(
                "the currency of {converted} amounts, for which the login sees no row in fx_currency_instance or fx_price. \
                 Let it read those rows, or save the amounts again. To accept converted amounts, add these tables to exclude in the URL"
            );
            self.note(|notes| notes.findings.push(Caveat::NotConfirmed.finding(&schema.name, message)));
        }
        let counted = if table.has_time_ranges {
            self.instance.count(&table.name, &and(&table.filter, &unchanged_since(&started)))?
        } else {
            self.instance.count(&table.name, &table.filter)?.zip(before).map(|(after, before)| after.min(before))
        };
        self.check_count(&schema.name, unchanged, counted);
        Ok(PartRead { captured: rows.rows(), expected: None, bytes })
    }

    /// Writes journal entries or attachments. Those that `previous` has are not downloaded again.
    fn write_attached(
        &self,
        kind: Attached,
        class: &SourceClass,
        previous: Option<&PreviousClass<'_>>,
        rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        let (mut reader, mut bytes) = (Reader::new(&self.instance, kind), 0);
        let before = reader.count(&self.owners)?;
        let listed = reader.list_tables(&self.owners)?;
        let counted = reader.count(&self.owners)?.zip(before).map(|(after, before)| after.min(before));
        self.check_count(kind.table(), listed.len() as u64, counted);
        let mut entries = reader.owned(listed, &self.owners)?;
        let mut write = |row: Document| write_row(rows, &class.schema, &row).map(|size| bytes += size);
        if let Some(previous) = previous {
            reader.reuse(&mut entries, &class.schema, previous, &mut write)?;
        }
        reader.read(&entries, &mut write)?;
        self.note(|notes| notes.findings.extend(reader.findings));
        Ok(PartRead { captured: rows.rows(), expected: None, bytes })
    }

    fn check_count(&self, class: &str, read: u64, counted: Option<u64>) {
        let finding = match counted.map(|counted| counted.saturating_sub(read)) {
            Some(0) => return,
            Some(missing) => Finding::incomplete(
                class,
                format!(
                    "the instance counts {missing} rows that it did not return. ACLs or domain separation hide them from this login"
                ),
            ),
            None => Caveat::NotConfirmed.finding(
                class,
                "the instance cancelled every count of its rows. Raise its quota rule for the REST Table API",
            ),
        };
        self.note(|notes| notes.findings.push(finding));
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
        if let Some(kind) = Attached::of(&class.schema) {
            return self.write_attached(kind, class, None, rows);
        }
        let mut hidden = BTreeSet::new();
        let read = self.write((class, table), rows, |write| {
            let unread =
                with_files(&self.instance, &class.schema, |it| self.instance.scan(table.query(), it), &mut |row| {
                    hidden.extend(
                        class.schema.columns.iter().map(|it| it.name.as_str()).filter(|name| !row.contains_key(*name)),
                    );
                    write(row)
                });
            unread.map(|unread| self.note(|notes| notes.findings.extend(unread)))
        })?;
        if !hidden.is_empty() {
            let hidden = Vec::from_iter(hidden);
            let next = hidden_fields_advice(&class.schema.name, &hidden);
            let message = format!("ACLs hide these fields in some rows: {}. {next}", hidden.join(", "));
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
        if let Some(kind) = Attached::of(&class.schema).filter(|_| since.is_some()) {
            self.note(|notes| notes.increments += 1);
            return self.write_attached(kind, class, Some(previous), rows).map(Some);
        }
        let Some(since) = since.filter(|_| table.has_time_ranges) else { return Ok(None) };
        let Some(changes) = self.changes(&table.family, &since)? else { return Ok(None) };
        let increment = changes.of_class(&class.schema, table.query(), previous);
        if !increment.adds_up(&self.instance, &since)? {
            return Ok(None);
        }
        self.note(|notes| notes.increments += 1);
        let report = |unread: Vec<Finding>| self.note(|notes| notes.findings.extend(unread));
        self.write((class, table), rows, |write| increment.for_each(&self.instance, write).map(report)).map(Some)
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(Vec::new())
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        let Notes { mut findings, increments } =
            std::mem::take(&mut *self.notes.lock().unwrap_or_else(PoisonError::into_inner));
        let message = format!("only changed rows were read for {increments} of {} classes", self.classes.len());
        findings.extend((increments > 0).then(|| Finding::note(&self.facts.database, message)));
        let tables = Vec::from_iter(self.instance.paged_by_offset()).join(", ");
        if !tables.is_empty() {
            let message = format!(
                "{tables} had to be paged by offset, which can miss a row while others are deleted. Give the login the ACL \
                 query_range on sys_id"
            );
            findings.push(Caveat::NotConfirmed.finding(&self.facts.database, message));
        }
        Ok(findings)
    }
}

impl Table {
    fn query(&self) -> Query<'_> {
        Query { table: &self.name, filter: &self.filter, fields: &[] }
    }
}
