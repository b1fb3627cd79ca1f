//! Writes a snapshot as SQL, JSON Lines or an archive of Apache Atlas.
//!
//! A file gets its name only when it is complete.

pub mod csv;
pub mod upload;

use std::error::Error as _;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;

use serde::Serialize;
use strongroom_backup::snapshot::export::{ExportFailure, ExportJob, Exported, Format, export};
use strongroom_backup::snapshot::masking::MaskCheck;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::ClassView;
use strongroom_connector::Connector;
use strongroom_connector::export::ExportError;
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;

use crate::Client;
use crate::installation::observer::Operation;
use crate::read::disclosure::{self, Details};
use crate::read::masking::{Masking, collect_values};
use crate::read::point::RecoveryPoint;
use crate::read::reader::{SelectedSnapshot, note_omitted_columns};
use crate::read::record_names::class_failure;

/// The size of the write buffer.
const BUFFER_BYTES: usize = 1 << 20;
/// The target that the audit log has for a stream.
const STREAM: &str = "standard output";

/// The format of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ExportFormat {
    /// A dump that the engine's own shell loads.
    Sql,
    /// One JSON object per record.
    Jsonl,
    /// An archive that Apache Atlas imports.
    Atlas,
}

impl ExportFormat {
    const fn word(self) -> &'static str {
        match self {
            Self::Sql => "sql",
            Self::Jsonl => "jsonl",
            Self::Atlas => "atlas",
        }
    }
}

/// What to export.
#[derive(Clone, Copy, Debug)]
pub struct ExportRequest<'a> {
    /// The format.
    pub format: ExportFormat,
    /// Export only this class.
    pub class: Option<&'a str>,
    /// How to mask the records, if at all.
    pub masking: Option<Masking<'a>>,
}

/// The result of an export to a file.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct ExportReport {
    pub snapshot: SnapshotId,
    /// The point in the journal; `snapshot` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<RecoveryPoint>,
    pub format: ExportFormat,
    pub output: String,
    pub classes: u64,
    pub records: u64,
    pub bytes: u64,
    pub duration_ms: u64,
}

/// Writes a snapshot to a stream. A reader that closes the stream early is not an error.
pub fn to_stream(
    client: &Client,
    mut selected: SelectedSnapshot,
    request: ExportRequest<'_>,
    out: impl Write,
) -> Result<(), Failure> {
    let (progress, _tracker) = begin(client, &mut selected.snapshot, Operation::Stream);
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
    let written = write(client, request, &selected, &progress, STREAM, &mut out);
    match written.and_then(|_| out.flush().map_err(|error| failed(ExportFailure::Export(error.into())))) {
        Err(failure) if is_broken_pipe(&failure) => Ok(()),
        result => result,
    }
}

fn is_broken_pipe(failure: &Failure) -> bool {
    let cause = failure.source().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(ExportFailure::Export(ExportError::Write(error))) if error.kind() == io::ErrorKind::BrokenPipe)
}

fn failed(error: ExportFailure) -> Failure {
    Failure::because(error.code(), "the export failed", error)
}

fn begin(
    client: &Client,
    snapshot: &mut OpenSnapshot,
    operation: Operation,
) -> (Arc<Progress>, Box<dyn crate::installation::observer::Tracker>) {
    if !snapshot.manifest.head().complete {
        client.warn("the snapshot is incomplete, so the export is incomplete too");
    }
    let progress = Arc::new(Progress::default());
    snapshot.heed(Arc::clone(&progress));
    let tracker = client.track(operation, format!("exporting {}", snapshot.body.source_name), &progress);
    (progress, tracker)
}

/// Writes a snapshot to a new file.
pub fn to_file(
    client: &Client,
    mut selected: SelectedSnapshot,
    request: ExportRequest<'_>,
    path: &Path,
) -> Result<ExportReport, Failure> {
    let began = client.clock.monotonic();
    let (progress, _tracker) = begin(client, &mut selected.snapshot, Operation::Export);
    let (written, bytes) =
        create_file(path, |out| write(client, request, &selected, &progress, &audited_path(path), out))?;
    let Exported { classes, records } = written;
    Ok(ExportReport {
        snapshot: selected.head().snapshot,
        point: RecoveryPoint::of(&selected.snapshot),
        format: request.format,
        output: path.display().to_string(),
        classes,
        records,
        bytes,
        duration_ms: text::ms(client.clock.monotonic().since(began)),
    })
}

/// Creates a file with what `produce` writes, and returns its size too.
fn create_file<T>(
    path: &Path,
    produce: impl FnOnce(&mut dyn Write) -> Result<T, Failure>,
) -> Result<(T, u64), Failure> {
    let what = || format!("can't write {}", path.display());
    if path.exists() {
        return Err(Failure::new(Code::Usage, format!("{} already exists", path.display()))
            .advise("Choose another name, or remove the file."));
    }
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(folder).attempt(what)?;
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, file.as_file_mut());
    let written = produce(&mut out)?;
    out.flush().attempt(what)?;
    drop(out);
    file.as_file().sync_all().attempt(what)?;
    let bytes = file.as_file().metadata().attempt(what)?.len();
    file.persist_noclobber(path).map_err(|error| error.error).attempt(what)?;
    Ok((written, bytes))
}

fn audited_path(path: &Path) -> String {
    std::path::absolute(path).as_deref().unwrap_or(path).display().to_string()
}

fn unsupported(format: &str, engine: &str) -> Failure {
    Failure::new(Code::Usage, format!("{format} export is not supported for {engine} snapshots"))
        .advise("Use --format jsonl.")
}

fn masker(
    client: &Client,
    masking: Option<Masking<'_>>,
    selected: &SelectedSnapshot,
) -> Result<Option<MaskCheck>, Failure> {
    let Some((mut check, findings)) = masking.map(|masking| masking.plan(&selected.snapshot)).transpose()? else {
        return Ok(None);
    };
    report(client, &findings);
    collect_values(&mut check, selected)?;
    Ok(Some(check))
}

fn report(client: &Client, findings: &[Finding]) {
    for finding in findings {
        if finding.severity > Severity::Info {
            client.warn(&finding.message);
        } else {
            client.observer.remark(&format!("{}: {}", finding.subject, finding.message));
        }
    }
}

fn write(
    client: &Client,
    options: ExportRequest<'_>,
    selected: &SelectedSnapshot,
    progress: &Progress,
    target: &str,
    out: &mut dyn Write,
) -> Result<Exported, Failure> {
    let snapshot = &selected.snapshot;
    let view = snapshot.view()?;
    let class = options.class.map(|name| class_failure(view.class(name))).transpose()?;
    let engine = &view.body().engine;
    let connector = client.connectors.for_engine(engine);
    let unsupported = |format: &str| unsupported(format, engine);
    let format = match options.format {
        ExportFormat::Jsonl => Format::JsonLines,
        ExportFormat::Sql => Format::Sql(connector.and_then(Connector::sql_writer).ok_or_else(|| unsupported("SQL"))?),
        ExportFormat::Atlas => {
            Format::Archive(connector.and_then(Connector::archive_writer).ok_or_else(|| unsupported("Atlas"))?)
        }
    };
    let check = masker(client, options.masking, selected)?;
    // The event comes first, because an export that is cut short has disclosed records too.
    let details = Details::of_snapshot(selected, options.class, target.to_owned());
    disclosure::export(client, selected, options.format.word(), options.masking, details)?;
    let (class, masker) = (class.as_ref().map(ClassView::name), check.as_ref().map(MaskCheck::masker));
    note_omitted_columns(client, snapshot, |name| class.is_none_or(|only| only == name));
    let exported = export(&ExportJob { view: &view, class, format, masker, progress }, out).map_err(failed)?;
    if let Some(check) = &check {
        if class.is_none() {
            report(client, &check.unused_rules());
        }
        report(client, &check.result(class.is_none() && options.format != ExportFormat::Jsonl));
    }
    Ok(exported)
}
