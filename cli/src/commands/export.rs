//! `export`: a snapshot in a form that other tools read.
//!
//! A file is written beside its place and gets its name at the end, so that nothing half-written is taken for whole.

use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;

use serde::Serialize;
use strongroom_backup::capture::Progress;
use strongroom_backup::export::{ExportFailure, ExportJob, Exported, Format, export};
use strongroom_backup::view::ClassView;
use strongroom_connector::export::ExportError;
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;

use super::find::class_failure;
use crate::app::App;
use crate::archive::Archive;
use crate::args::{Export, ExportFormat};
use crate::failure::{Attempt as _, Exit, Failure};
use crate::render::json::{MessageType, Schema};
use crate::render::progress::{Watch, Watched};
use crate::render::{Output, stdout_is_file, stdout_sink, text};
use crate::room::custodian::OpenSnapshot;

/// Bytes that are gathered before they are written.
const BUFFER_BYTES: usize = 1 << 20;

#[derive(Serialize)]
struct Summary {
    snapshot: SnapshotId,
    format: &'static str,
    output: String,
    classes: u64,
    records: u64,
    bytes: u64,
    duration_ms: u64,
}

/// Writes a snapshot.
pub(super) fn run(options: &Export, app: &App) -> Result<Exit, Failure> {
    let archive = Archive::open(&options.stored, &options.snapshot, app)?;
    let manifests = archive.manifests();
    let snapshot = archive.custodian().snapshot(manifests, manifests.select(&options.snapshot)?)?;
    out_of(options, app, snapshot)
}

/// Writes an opened snapshot, whatever opened it.
pub(super) fn out_of(options: &Export, app: &App, mut snapshot: OpenSnapshot) -> Result<Exit, Failure> {
    let began = app.clock.monotonic();
    if !snapshot.manifest.head().complete {
        app.output.warn("the snapshot is incomplete: the export lacks what it lacks");
    }
    let progress = Arc::new(Progress::default());
    snapshot.heed(Arc::clone(&progress));
    let watch = |output: &Output| {
        let doing = format!("exporting {}", snapshot.body.source_name);
        Watch::start(output, &app.clock, Watched { doing, schema: Schema::Export, progress: Arc::clone(&progress) })
    };
    let Some(path) = &options.output else {
        // Who reads the export from a pipe sees how far it is. Programs read nothing else from where it goes.
        let watch = stdout_is_file().then(|| watch(&app.output.within()));
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, stdout_sink());
        let written = write(options, &snapshot, &progress, &mut out);
        drop(watch);
        return match written.and_then(|_| Ok(out.flush().map_err(|error| ExportFailure::Export(error.into()))?)) {
            // Whoever read the export has seen enough.
            Err(Problem::Export(ExportFailure::Export(ExportError::Write(error))))
                if error.kind() == io::ErrorKind::BrokenPipe =>
            {
                Ok(Exit::Done)
            }
            Err(problem) => Err(problem.into()),
            Ok(()) => Ok(Exit::Done),
        };
    };
    let watch = watch(&app.output);
    let written = write_file(options, &snapshot, &progress, path);
    drop(watch);
    let (written, bytes) = written?;
    let took = app.clock.monotonic().since(began);
    let records = text::plural(written.records, "record", "records");
    app.output.result(format!(
        "Wrote {records} to {}, {}, in {}.",
        path.display(),
        text::size(bytes),
        text::span(took)
    ));
    app.output.message(
        Schema::Export,
        MessageType::Summary,
        &Summary {
            snapshot: snapshot.manifest.head().snapshot,
            format: match options.format {
                ExportFormat::Sql => "sql",
                ExportFormat::Jsonl => "jsonl",
            },
            output: path.display().to_string(),
            classes: written.classes,
            records: written.records,
            bytes,
            duration_ms: text::ms(took),
        },
    );
    Ok(Exit::Done)
}

enum Problem {
    Failure(Failure),
    Export(ExportFailure),
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

impl From<ExportFailure> for Problem {
    fn from(error: ExportFailure) -> Self {
        Self::Export(error)
    }
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        match problem {
            Problem::Failure(failure) => failure,
            Problem::Export(error) => Self::because(error.code(), "the export failed", error),
        }
    }
}

fn write_file(
    options: &Export,
    snapshot: &OpenSnapshot,
    progress: &Progress,
    path: &Path,
) -> Result<(Exported, u64), Failure> {
    let what = || format!("can't write {}", path.display());
    if path.exists() {
        return Err(Failure::new(Code::Usage, format!("{} is there already", path.display()))
            .advise("Choose another name, or remove the file."));
    }
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(folder).attempt(what)?;
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, file.as_file_mut());
    let written = write(options, snapshot, progress, &mut out)?;
    out.flush().attempt(what)?;
    drop(out);
    file.as_file().sync_all().attempt(what)?;
    let bytes = file.as_file().metadata().attempt(what)?.len();
    file.persist_noclobber(path).map_err(|error| error.error).attempt(what)?;
    Ok((written, bytes))
}

fn write(
    options: &Export,
    snapshot: &OpenSnapshot,
    progress: &Progress,
    out: &mut dyn Write,
) -> Result<Exported, Problem> {
    let view = snapshot.view()?;
    let class = options.class.as_deref().map(|name| class_failure(view.class(name))).transpose()?;
    let engine = &view.body().engine;
    let format = match options.format {
        ExportFormat::Jsonl => Format::JsonLines,
        ExportFormat::Sql => Format::Sql(
            strongroom_connectors::builtin()
                .for_engine(engine)
                .and_then(strongroom_connector::Connector::sql_writer)
                .ok_or_else(|| Failure::new(Code::Usage, format!("there is no SQL for a snapshot of {engine}")))?,
        ),
    };
    Ok(export(&ExportJob { view: &view, class: class.as_ref().map(ClassView::name), format, progress }, out)?)
}
