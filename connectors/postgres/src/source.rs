//! The `Source` for a PostgreSQL database: inspects it and opens a consistent view.

use std::sync::Mutex;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, Inspection, Severity, Source, SourceError, SourceMetadata,
};

use super::catalog::{Table, table_facts};
use super::classes::{ClassReader, PlannedClass, plan_table, plan_with_schema};
use super::consistent_view::PostgresView;
use super::endpoint::Endpoint;
use super::names::class_name;
use super::open::{Opened, join_snapshot, open_snapshot};
use super::options::{OpenStep, PostgresOptions};
use super::row_versions::RowVersions;
use super::{encoding, health, large_objects, log, metadata, obstacles, table_scan};

/// A PostgreSQL database that is protected.
#[derive(Clone, Debug)]
pub struct PostgresSource {
    endpoint: Endpoint,
    options: PostgresOptions,
    /// For a database that a restore has just loaded: the classes that were loaded.
    restored: Option<Vec<String>>,
}

impl PostgresSource {
    /// The database behind a URL. Nothing is connected yet.
    pub fn new(url: &str, options: PostgresOptions) -> Result<Self, SourceError> {
        Ok(Self { endpoint: options.endpoint(url)?, options, restored: None })
    }

    /// The database that a restore has just loaded and still marks.
    pub(crate) const fn under_restore(endpoint: Endpoint, options: PostgresOptions, classes: Vec<String>) -> Self {
        Self { endpoint, options, restored: Some(classes) }
    }

    /// Where the database is.
    pub const fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The options.
    pub const fn options(&self) -> &PostgresOptions {
        &self.options
    }
}

impl Source for PostgresSource {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let mut opened = open_snapshot(&self.endpoint, &self.options, self.restored.as_deref())?;
        let way = self.endpoint.along(opened.leader.route());
        let mut lanes = Vec::new();
        // One connection is left for `pg_dump`.
        let spare = opened.leader.spare_connections()?.saturating_sub(usize::from(self.restored.is_none()));
        for _ in 0..options.readers.min(spare).max(1) {
            lanes.push(join_snapshot(&way, &opened.snapshot, self.options.others_wait_max)?);
        }
        if let Some(observer) = &self.options.observer {
            observer(OpenStep::Joined);
        }
        let mut facts = self.facts(&mut opened)?;
        if self.restored.is_none() {
            facts.findings.extend(encoding::mark_raw_tables(&mut opened.leader, &mut opened.tables)?);
            table_scan::mark_plannable(&mut opened.leader, &mut opened.tables)?;
            log::stamp::record(&mut opened.leader, &mut facts.position)?;
        }
        let planned = self.plan(&mut opened, options)?;
        let (classes, readers): (Vec<_>, Vec<_>) = planned.into_iter().map(|it| (it.class, it.reader)).unzip();
        let scans: Vec<_> = readers.iter().filter_map(ClassReader::scan).collect();
        let row_versions =
            self.restored.is_none().then(|| RowVersions::open(&mut opened.leader, &scans)).transpose()?;
        let pids = lanes.iter().chain([&opened.leader]).map(super::session::Session::pid).collect();
        Ok(Box::new(PostgresView {
            endpoint: self.endpoint.clone(),
            subject: self.endpoint.to_string(),
            options: self.options.clone(),
            leader: Mutex::new(opened.leader),
            lanes: lanes.into_iter().map(Mutex::new).collect(),
            pids,
            snapshot: opened.snapshot,
            facts,
            classes,
            readers,
            row_versions,
            records_only: options.records_only,
            under_restore: self.restored.is_some(),
        }))
    }

    fn inspect(&self) -> Result<Inspection, SourceError> {
        self.look()
    }
}

impl PostgresSource {
    fn plan(&self, opened: &mut Opened, options: &CaptureOptions) -> Result<Vec<PlannedClass>, SourceError> {
        let facts = table_facts(&mut opened.leader, &opened.tables)?;
        let version = opened.leader.version();
        let mut planned = Vec::new();
        for table in &opened.tables {
            let known = facts.get(&table.oid).cloned().unwrap_or_default();
            let estimate = opened.estimates.get(&table.oid).copied().unwrap_or_default();
            let part_bytes = self.options.part_bytes;
            // Restored rows are read by the snapshot's schema: column order, keys and references may differ here.
            let restored = self.restored.as_ref().and(options.earlier.get(&class_name(&table.schema, &table.name)));
            planned.push(match restored {
                Some(schema) => plan_with_schema(table, &known, estimate, part_bytes, version, schema.clone()),
                None => plan_table(table, &known, estimate, part_bytes, version, options),
            });
        }
        // What is compared has the shape of what it is compared with.
        let keeps_shape = options.records_only || self.restored.is_some();
        let part_bytes = self.options.part_bytes;
        planned.extend(large_objects::plan(&mut opened.leader, &self.endpoint, part_bytes, options, keeps_shape)?);
        planned.sort_by(|a, b| a.class.schema.name.cmp(&b.class.schema.name));
        Ok(planned)
    }

    pub(super) fn facts(&self, opened: &mut Opened) -> Result<SourceMetadata, SourceError> {
        let mut facts = metadata::read(&mut opened.leader, &self.endpoint)?;
        if let Some(established) = opened.established {
            strongroom_connector::view_time::record(&mut facts.position, established);
        }
        facts.findings.extend(opened.waited.take());
        facts.findings.extend(opened.tables.iter().flat_map(table_findings));
        if self.restored.is_none() {
            facts.findings.extend(obstacles::findings(&mut opened.leader, &opened.tables)?);
            facts.findings.extend(opened.leader.route().finding(&self.endpoint.to_string()));
            facts.findings.extend(health::findings(&mut opened.leader, self.options.long_transaction)?);
        }
        Ok(facts)
    }
}

fn table_findings(table: &Table) -> Vec<Finding> {
    let note =
        |severity, message: String| Finding { severity, subject: class_name(&table.schema, &table.name), message };
    let mut findings = Vec::new();
    if table.is_foreign {
        findings.push(note(
            Severity::Info,
            "is a foreign table: its rows are in another system and are not captured".into(),
        ));
    } else if let (Some(extension), None) = (&table.extension, &table.filter) {
        findings.push(note(Severity::Info, format!("belongs to the extension {extension}: its rows are not captured")));
    }
    if let Some(reason) = table.unavailable {
        let message = format!(
            "that it has no rows. It is {reason}, and will be restored empty. Back up the primary, or give it the role \
             `transient` in the source's profile"
        );
        findings.push(Caveat::NotConfirmed.finding(class_name(&table.schema, &table.name), message));
    } else if table.is_unlogged {
        findings.push(note(
            Severity::Info,
            "is unlogged: its rows are captured, but a crash of the server empties it".into(),
        ));
    }
    findings
}
