//! The `Source` for a MySQL or MariaDB database.

use std::collections::BTreeMap;
use std::sync::Mutex;

use strongroom_connector::caveat::UNREADABLE;
use strongroom_connector::source::{CaptureOptions, ConsistentView, Source, SourceClass, SourceError, SourceMetadata};
use strongroom_core::record::ClassSchema;

use crate::binlog::Gap;
use crate::catalog::Table;
use crate::changes::Tracker;
use crate::computed::Computed;
use crate::consistent_view::{MysqlView, Reading};
use crate::definitions::{Definitions, members};
use crate::endpoint::Endpoint;
use crate::log::base::Base;
use crate::log::catalog::Catalog;
use crate::monitor::Monitor;
use crate::open::{self, Purpose, Snapshots};
use crate::options::MysqlOptions;
use crate::privileges::Privileges;
use crate::staged::Names;
use crate::{ENGINE, classes, definitions, history, indirect_grants, marker, metadata, quote, rows};

/// A MySQL or MariaDB database that is backed up.
pub struct MysqlSource {
    endpoint: Endpoint,
    options: MysqlOptions,
    /// For a database that a restore has just loaded: the schemas of the snapshot.
    restored: Option<Vec<ClassSchema>>,
    names: Names,
}

impl MysqlSource {
    /// The database at a URL. Nothing is connected yet.
    pub fn new(url: &str, options: MysqlOptions) -> Result<Self, SourceError> {
        Ok(Self {
            endpoint: Endpoint::parse(url, options.password.as_ref())?,
            options,
            restored: None,
            names: Names::default(),
        })
    }

    /// A database that a restore has just loaded and still marks.
    pub(crate) const fn under_restore(
        endpoint: Endpoint,
        options: MysqlOptions,
        schemas: Vec<ClassSchema>,
        names: Names,
    ) -> Self {
        Self { endpoint, options, restored: Some(schemas), names }
    }

    fn open_once(&self, options: &CaptureOptions) -> Result<MysqlView, SourceError> {
        let purpose = match &self.restored {
            Some(_) => Purpose::Verification,
            None if options.records_only => Purpose::Comparison,
            None => Purpose::Backup,
        };
        let mut snapshots = open::start(&self.endpoint, &self.options, options.readers, purpose, &self.names)?;
        let mut facts = SourceMetadata {
            engine: ENGINE.to_owned(),
            engine_version: snapshots.first.server.version.clone(),
            database: self.endpoint.database.clone(),
            position: snapshots.position.clone(),
            findings: std::mem::take(&mut snapshots.findings),
            ..SourceMetadata::default()
        };
        let (mut blobs, mut versions, mut definitions) = (Vec::new(), Vec::new(), Definitions::default());
        let mut catalog = None;
        if self.restored.is_none() {
            let described = self.describe(&mut snapshots, options, &mut facts)?;
            (definitions, catalog) = (described.0, Some(described.1));
            versions = history::capture(&snapshots.tables, &mut definitions, &mut facts.findings);
            if purpose == Purpose::Backup {
                crate::query::record_settings(&mut snapshots.first, &mut facts)?;
                read_row_metadata(&mut snapshots, &mut definitions)?;
            }
            blobs = definitions.to_blobs()?;
        }
        let mut planned = BTreeMap::new();
        let part_bytes = if snapshots.others.is_empty() { u64::MAX } else { self.options.part_bytes };
        let tables = snapshots.tables.iter().filter(|table| table.is_table() && table.name != marker::TABLE);
        let tables = tables.map(|table| (table, quote::name(&table.name), part_bytes));
        for (table, relation, part_bytes) in
            tables.chain(versions.iter().map(|(it, from)| (it, from.clone(), u64::MAX)))
        {
            let parts = classes::parts(&mut snapshots.first, table, part_bytes)?;
            let rowless =
                || (!table.has_rows()).then(|| format!("the {} engine stores no rows of its own", table.engine));
            let class = SourceClass {
                schema: self.schema(table, &snapshots.tables, options),
                parts: parts.len(),
                records_estimate: table.rows_estimate,
                bytes_estimate: table.bytes_estimate,
                skipped: table.fault.as_ref().map(|fault| format!("{UNREADABLE}: {fault}")).or_else(rowless),
            };
            let is_counted = purpose == Purpose::Backup && table.is_transactional();
            planned.insert(class.schema.name.clone(), (class, Reading { relation, parts, is_counted }));
        }
        let (classes, readings): (Vec<_>, _) = planned.into_values().unzip();
        let tracker = if purpose == Purpose::Backup {
            Tracker::new(&self.endpoint, &mut snapshots, &definitions, &classes)
        } else {
            Err(Gap::new("the view is not for a backup"))
        };
        if let Some(catalog) = catalog.filter(|_| tracker.is_ok()) {
            Base::record(&mut snapshots.first, &snapshots.place.identity, &catalog, &mut facts.position)?;
        }
        Ok(MysqlView {
            endpoint: self.endpoint.clone(),
            monitor: Mutex::new(Monitor::new(&snapshots.tables, self.options.others_wait_max)),
            readers: std::iter::once(snapshots.first).chain(snapshots.others).map(Mutex::new).collect(),
            facts,
            classes,
            readings,
            blobs,
            tracker,
            findings: Mutex::default(),
        })
    }

    /// Reads the definitions, and reports what the login can't see or check. Also returns the tables as the server
    /// prints them.
    fn describe(
        &self,
        snapshots: &mut Snapshots,
        options: &CaptureOptions,
        facts: &mut SourceMetadata,
    ) -> Result<(Definitions, Catalog), SourceError> {
        let (Snapshots { first, tables, place, .. }, database) = (snapshots, &self.endpoint.database);
        marker::refuse(first, &self.endpoint)?;
        metadata::measure_clock(first, &mut facts.position)?;
        let (mut definitions, findings) = definitions::read(first, tables, |name| self.names.covers(name))?;
        let catalog = Catalog::new(tables, &definitions);
        definitions.indirect_grants = indirect_grants::read(first, database, &definitions.grants)?;
        facts.findings.extend(findings);
        facts.findings.extend(members::recover(first, tables, &mut definitions)?);
        let privileges = Privileges::read(first)?;
        facts.findings.extend(privileges.hidden_objects(database));
        if options.records_only && !options.is_comparison {
            facts.findings.extend(privileges.recommendation(database, &first.server));
        }
        facts.findings.extend(metadata::table_findings(database, tables));
        facts.findings.extend(place.galera.iter().flat_map(|galera| galera.source_findings(tables)));
        for table in tables.iter_mut().filter(|table| table.has_rows()) {
            let is_defined = definitions.objects.iter().any(|it| it.kind.holds_data() && it.name == table.name);
            table.fault = (!is_defined).then(|| "its definition can't be read".to_owned());
        }
        facts.settings.insert("collation".to_owned(), definitions.collation.clone());
        Ok((definitions, catalog))
    }

    /// Restored rows are read by the snapshot's schema, because another server may name the same types differently, or
    /// store table names in lower case.
    fn schema(&self, table: &Table, tables: &[Table], options: &CaptureOptions) -> ClassSchema {
        let class = quote::class_of(self.names.original(&table.name));
        let is_folded = |schema: &&ClassSchema| {
            schema.name.to_lowercase() == class
                && tables.iter().all(|other| other.name != quote::table_of(&schema.name))
        };
        let restored = self.restored.as_deref().unwrap_or_default();
        let loaded = restored.iter().find(|schema| schema.name == class).or_else(|| restored.iter().find(is_folded));
        loaded.cloned().unwrap_or_else(|| ClassSchema {
            name: class.clone(),
            ..classes::schema(table, options.earlier.get(&class))
        })
    }
}

/// Reads what a restore needs to know about the rows, beside their records.
fn read_row_metadata(snapshots: &mut Snapshots, definitions: &mut Definitions) -> Result<(), SourceError> {
    let Snapshots { first, tables, .. } = snapshots;
    definitions.computed = Computed::read(first, tables)?;
    for table in tables.iter().filter(|table| table.has_rows()) {
        let schema = classes::schema(table, None);
        if schema.is_keyless() {
            // The capture of a damaged table reports it.
            let order =
                rows::read_order(first, &schema, table).or_else(|failure| failure.object_fault().map(|_| None))?;
            definitions.row_orders.extend(order.map(|order| (table.name.clone(), order)));
        }
    }
    Ok(())
}

impl Source for MysqlSource {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        Ok(Box::new(open::with_retries(|| self.open_once(options))?))
    }
}
