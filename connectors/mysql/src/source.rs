//! The `Source` for a MySQL or MariaDB database.

use std::collections::BTreeMap;
use std::sync::Mutex;

use strongroom_connector::source::{CaptureOptions, ConsistentView, Source, SourceClass, SourceError, SourceMetadata};
use strongroom_core::record::ClassSchema;

use crate::catalog::Table;
use crate::consistent_view::MysqlView;
use crate::endpoint::Endpoint;
use crate::open::{self, Purpose, Snapshots};
use crate::options::MysqlOptions;
use crate::privileges::Privileges;
use crate::{ENGINE, classes, definitions, marker, metadata, quote};

/// A MySQL or MariaDB database that is backed up.
pub struct MysqlSource {
    endpoint: Endpoint,
    options: MysqlOptions,
    /// For a database that a restore has just loaded: the schemas of the snapshot.
    restored: Option<Vec<ClassSchema>>,
}

impl MysqlSource {
    /// The database at a URL. Nothing is connected yet.
    pub fn new(url: &str, options: MysqlOptions) -> Result<Self, SourceError> {
        Ok(Self { endpoint: Endpoint::parse(url, options.password.as_ref())?, options, restored: None })
    }

    /// A database that a restore has just loaded and still marks.
    pub(crate) const fn under_restore(endpoint: Endpoint, options: MysqlOptions, schemas: Vec<ClassSchema>) -> Self {
        Self { endpoint, options, restored: Some(schemas) }
    }

    fn open_once(&self, options: &CaptureOptions) -> Result<MysqlView, SourceError> {
        let purpose = match &self.restored {
            Some(_) => Purpose::Verification,
            None if options.records_only => Purpose::Comparison,
            None => Purpose::Backup,
        };
        let mut snapshots = open::start(&self.endpoint, &self.options, options.readers, purpose)?;
        let mut facts = SourceMetadata {
            engine: ENGINE.to_owned(),
            engine_version: snapshots.first.server.version.clone(),
            database: self.endpoint.database.clone(),
            position: std::mem::take(&mut snapshots.position),
            findings: std::mem::take(&mut snapshots.findings),
            ..SourceMetadata::default()
        };
        let mut blobs = Vec::new();
        if self.restored.is_none() {
            let Snapshots { first, tables, .. } = &mut snapshots;
            marker::refuse(first, &self.endpoint)?;
            metadata::measure_clock(first, &mut facts.position)?;
            let (definitions, findings) = definitions::read(first, tables)?;
            facts.findings.extend(findings);
            facts.findings.extend(Privileges::read(first)?.hidden_objects(&facts.database));
            facts.findings.extend(metadata::table_findings(&facts.database, tables));
            facts.findings.extend(metadata::replication_lag(first, &self.endpoint, self.options.replica_lag_max)?);
            facts.settings.insert("collation".to_owned(), definitions.collation.clone());
            blobs = definitions.to_blobs()?;
        }
        let mut planned = BTreeMap::new();
        for table in snapshots.tables.iter().filter(|table| table.is_table() && table.name != marker::TABLE) {
            let part_bytes = if snapshots.others.is_empty() { u64::MAX } else { self.options.part_bytes };
            let parts = classes::parts(&mut snapshots.first, table, part_bytes)?;
            let class = SourceClass {
                schema: self.schema(table, &snapshots.tables, options),
                parts: parts.len(),
                records_estimate: table.rows_estimate,
                bytes_estimate: table.bytes_estimate,
                skipped: (!table.has_rows()).then(|| format!("the {} engine stores no rows of its own", table.engine)),
            };
            planned.insert(class.schema.name.clone(), (class, parts));
        }
        let (classes, parts) = planned.into_values().unzip();
        Ok(MysqlView {
            endpoint: self.endpoint.clone(),
            others_wait_max: self.options.others_wait_max,
            readers: std::iter::once(snapshots.first).chain(snapshots.others).map(Mutex::new).collect(),
            monitor: Mutex::new(None),
            facts,
            classes,
            parts,
            blobs,
        })
    }

    /// Restored rows are read by the snapshot's schema, because another server may name the same types differently, or
    /// store table names in lower case.
    fn schema(&self, table: &Table, tables: &[Table], options: &CaptureOptions) -> ClassSchema {
        let class = quote::class_of(&table.name);
        let is_folded = |schema: &&ClassSchema| {
            schema.name.to_lowercase() == class
                && tables.iter().all(|other| other.name != quote::table_of(&schema.name))
        };
        let restored = self.restored.as_deref().unwrap_or_default();
        let loaded = restored.iter().find(|schema| schema.name == class).or_else(|| restored.iter().find(is_folded));
        loaded.cloned().unwrap_or_else(|| classes::schema(table, options.earlier.get(&class)))
    }
}

impl Source for MysqlSource {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        Ok(Box::new(open::with_retries(|| self.open_once(options))?))
    }
}
