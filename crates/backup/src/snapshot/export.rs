//! Writes a snapshot as JSON Lines, or as SQL or an archive through its connector.

use std::cell::RefCell;
use std::io::Write;
use std::sync::atomic::Ordering;

use serde::Serialize;
use strongroom_connector::export::{ExportError, RecordVisitor, SqlDump, SqlWriter};
use strongroom_connector::source::SourceError;
use strongroom_connector::target::FeedRecord;
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::snapshot::masking::{Masker, RecordMasker};
use crate::snapshot::progress::Progress;
use crate::snapshot::view::{ClassView, Fields, ObjectStore, SnapshotView, ViewError, key_text};

/// The format of an export.
#[derive(Clone, Copy)]
pub enum Format {
    /// One JSON object per record.
    JsonLines,
    /// A script for the engine's own client.
    Sql(SqlWriter),
    /// An archive that the system imports.
    Archive(SqlWriter),
}

/// What is exported.
pub struct ExportJob<'a, S> {
    /// The snapshot.
    pub view: &'a SnapshotView<'a, S>,
    /// The full name of the only class to export; without it, all classes and definitions are exported.
    pub class: Option<&'a str>,
    /// The format.
    pub format: Format,
    /// Masks the records.
    pub masker: Option<&'a Masker>,
    /// Counts the records.
    pub progress: &'a Progress,
}

/// What an export contains.
#[derive(Clone, Copy, Debug, Default)]
pub struct Exported {
    /// The number of classes.
    pub classes: u64,
    /// The number of records.
    pub records: u64,
}

/// Why an export failed.
#[derive(Debug, thiserror::Error)]
pub enum ExportFailure {
    /// The snapshot can't be read.
    #[error(transparent)]
    View(#[from] ViewError),
    /// It can't be converted or written.
    #[error(transparent)]
    Export(#[from] ExportError),
}

impl From<SourceError> for ExportFailure {
    fn from(error: SourceError) -> Self {
        Self::Export(error.into())
    }
}

impl ExportFailure {
    /// The stable code.
    pub fn code(&self) -> Code {
        match self {
            Self::View(error) => error.code(),
            Self::Export(error) => error.code(),
        }
    }
}

#[derive(Serialize)]
struct Line<'a> {
    class: &'a str,
    key: Option<String>,
    fields: Fields,
}

/// Writes an export.
pub fn export<S: ObjectStore>(job: &ExportJob<'_, S>, out: &mut dyn Write) -> Result<Exported, ExportFailure>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let is_wanted = |class: &ClassView<'_, S>| job.class.is_none_or(|name| class.name() == name);
    let classes: Vec<_> = job.view.classes().filter(is_wanted).collect();
    job.progress.expected.store(classes.iter().map(|class| class.entry().records).sum(), Ordering::Relaxed);
    let before = job.progress.records.load(Ordering::Relaxed);
    match job.format {
        Format::JsonLines => classes.iter().try_for_each(|class| json_lines(job, class, out))?,
        Format::Sql(writer) => {
            sql_header(job, out).map_err(ExportError::Write)?;
            with_dump(job, |dump| writer(dump, out))?;
        }
        Format::Archive(writer) => {
            with_dump(job, |dump| writer(dump, out))?;
            // Its writer may read a class more than once.
            return Ok(Exported {
                classes: classes.len() as u64,
                records: job.progress.expected.load(Ordering::Relaxed),
            });
        }
    }
    Ok(Exported { classes: classes.len() as u64, records: job.progress.records.load(Ordering::Relaxed) - before })
}

fn json_lines<S: ObjectStore>(
    job: &ExportJob<'_, S>,
    class: &ClassView<'_, S>,
    out: &mut dyn Write,
) -> Result<(), ExportFailure>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    for_each_record(job, class, |&FeedRecord { record, large }| {
        let key = key_text(class.schema(), record).map_err(ViewError::from)?;
        let line = Line { class: class.name(), key, fields: Fields::new(class.schema(), record, large)? };
        let written = serde_json::to_writer(&mut *out, &line).map_err(std::io::Error::from);
        Ok(written.and_then(|()| out.write_all(b"\n")).map_err(ExportError::Write)?)
    })
}

fn sql_header<S: ObjectStore>(job: &ExportJob<'_, S>, out: &mut dyn Write) -> std::io::Result<()>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let body = job.view.body();
    let printable = |text: &str| text.replace(char::is_control, " ");
    let scope = if job.class.is_none() { "all" } else { "one class" };
    let (name, engine, version) =
        (printable(&body.source_name), printable(&body.engine), printable(&body.engine_version));
    writeln!(out, "-- Strongroom: {scope} of {name}\n-- Engine: {engine} {version}")
}

/// Gives a connector the job's classes and their records, whatever the job's format.
pub fn with_dump<S: ObjectStore, T>(
    job: &ExportJob<'_, S>,
    convert: impl FnOnce(&SqlDump<'_>) -> Result<T, ExportError>,
) -> Result<T, ExportFailure>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let body = job.view.body();
    let blobs = job.class.is_none().then(|| job.view.native_blobs()).transpose()?;
    let all: Vec<_> = job.view.classes().collect();
    // The connector does not know the errors of a view, so one is kept here while the writer unwinds.
    let unreadable = RefCell::new(None);
    let records = |schema: &ClassSchema, visit: &mut RecordVisitor<'_>| {
        let Some(class) = all.iter().find(|class| class.name() == schema.name) else { return Ok(()) };
        for_each_record(job, class, |record| Ok(visit(record)?)).map_err(|error| match error {
            ExportFailure::Export(error) => error,
            ExportFailure::View(error) => {
                unreadable.replace(Some(error));
                SourceError::Stopped.into()
            }
        })
    };
    let schemas: Vec<&ClassSchema> =
        all.iter().map(ClassView::schema).filter(|it| job.class.is_none_or(|name| it.name == name)).collect();
    let all_classes: Vec<&ClassSchema> = all.iter().map(ClassView::schema).collect();
    let dump = SqlDump {
        settings: &body.environment,
        classes: &schemas,
        all_classes: &all_classes,
        blobs: blobs.as_deref(),
        records: &records,
    };
    let written = convert(&dump);
    unreadable.take().map_or_else(|| Ok(written?), |error| Err(error.into()))
}

fn for_each_record<S: ObjectStore>(
    job: &ExportJob<'_, S>,
    class: &ClassView<'_, S>,
    mut visit: impl FnMut(&FeedRecord<'_>) -> Result<(), ExportFailure>,
) -> Result<(), ExportFailure>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let mut masker = RecordMasker::new(job.masker, job.view.ids(), class.schema());
    class.for_each_leaf(|leaf| {
        for at in 0..leaf.len() {
            let record = FeedRecord { record: leaf.record(at), large: &class.large_values(leaf.record(at))? };
            match &mut masker {
                Some(masker) => masker.feed(&record, &mut visit).map(drop)?,
                None => visit(&record)?,
            }
        }
        job.progress.records.fetch_add(leaf.len() as u64, Ordering::Relaxed);
        Ok(())
    })
}
