//! Writes one class of a snapshot as CSV.

use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::atomic::Ordering;

use serde::Serialize;
use serde_json::Value;
use strongroom_backup::snapshot::export::{ExportJob, Format, with_dump};
use strongroom_backup::snapshot::masking::MaskCheck;
use strongroom_connector::export::{ExportError, SqlDump};
use strongroom_connector::value_text::field_values;
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::record::ClassSchema;
use strongroom_model::failure::Failure;
use strongroom_model::{csv, text};

use crate::Client;
use crate::installation::observer::Operation;
use crate::read::disclosure::{self, Details};
use crate::read::masking::Masking;
use crate::read::point::RecoveryPoint;
use crate::read::reader::{SelectedSnapshot, note_omitted_columns};
use crate::read::record_names::class_failure;

const FORMAT: &str = "csv";

/// What to export.
#[derive(Clone, Copy, Debug)]
pub struct CsvRequest<'a> {
    /// The class, which is required.
    pub class: Option<&'a str>,
    /// How to mask the records, if at all.
    pub masking: Option<Masking<'a>>,
    /// Put no apostrophe before texts that a spreadsheet would evaluate.
    pub is_verbatim: bool,
}

/// The result of an export as CSV.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct CsvReport {
    pub snapshot: SnapshotId,
    /// The point in the journal; `snapshot` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<RecoveryPoint>,
    #[schemars(extend("const" = "csv"))]
    pub format: &'static str,
    pub output: String,
    pub classes: u64,
    pub records: u64,
    pub bytes: u64,
    pub duration_ms: u64,
}

/// Writes the records to a stream. A reader that closes the stream early is not an error.
pub fn to_stream(
    client: &Client,
    selected: SelectedSnapshot,
    request: CsvRequest<'_>,
    out: impl Write,
) -> Result<(), Failure> {
    match write(client, selected, request, None, &mut BufWriter::with_capacity(super::BUFFER_BYTES, out)) {
        Err(failure) if super::is_broken_pipe(&failure) => Ok(()),
        written => written.map(drop),
    }
}

/// Writes the records to a new file.
pub fn to_file(
    client: &Client,
    selected: SelectedSnapshot,
    request: CsvRequest<'_>,
    path: &Path,
) -> Result<CsvReport, Failure> {
    let (began, snapshot, point) =
        (client.clock.monotonic(), selected.head().snapshot, RecoveryPoint::of(&selected.snapshot));
    let (records, bytes) = super::create_file(path, |out| write(client, selected, request, Some(path), out))?;
    let (output, duration_ms) = (path.display().to_string(), text::ms(client.clock.monotonic().since(began)));
    Ok(CsvReport { snapshot, point, format: FORMAT, output, classes: 1, records, bytes, duration_ms })
}

/// Returns the number of records.
fn write(
    client: &Client,
    mut selected: SelectedSnapshot,
    request: CsvRequest<'_>,
    path: Option<&Path>,
    out: &mut dyn Write,
) -> Result<u64, Failure> {
    let name = request.class.ok_or_else(|| {
        let next =
            format!("Add --class CLASS. List the classes: strongroom ls {}", text::short(selected.head().snapshot));
        Failure::new(Code::Usage, "a CSV file holds one class, and none was given").advise(next)
    })?;
    let operation = if path.is_some() { Operation::Export } else { Operation::Stream };
    let (progress, _tracker) = super::begin(client, &mut selected.snapshot, operation);
    let view = selected.snapshot.view()?;
    let class = class_failure(view.class(name))?;
    progress.expected.store(class.entry().records, Ordering::Relaxed);
    let check = super::masker(client, request.masking, &selected)?;
    let target = path.map_or_else(|| super::STREAM.to_owned(), super::audited_path);
    disclosure::export(
        client,
        &selected,
        FORMAT,
        request.masking,
        Details::of_snapshot(&selected, Some(name), target),
    )?;
    note_omitted_columns(client, &selected.snapshot, |it| it == class.name());
    let (only, masker) = (Some(class.name()), check.as_ref().map(MaskCheck::masker));
    let job = ExportJob { view: &view, class: only, format: Format::JsonLines, masker, progress: &progress };
    let (records, guarded) =
        with_dump(&job, |dump| lines(dump, class.schema(), request.is_verbatim, out)).map_err(super::failed)?;
    super::report(client, &check.map_or_default(|it| it.result(false)));
    if guarded > 0 {
        let values = text::plural(guarded, "value", "values");
        client.warn(format!(
            "an apostrophe was put before {values} that a spreadsheet would evaluate; --verbatim omits it"
        ));
    }
    Ok(records)
}

/// Returns the numbers of records, and of values that got an apostrophe.
fn lines(
    dump: &SqlDump<'_>,
    schema: &ClassSchema,
    is_verbatim: bool,
    out: &mut dyn Write,
) -> Result<(u64, u64), ExportError> {
    let (mut records, mut guarded) = (0, 0);
    let mut field = |text: Option<&str>| {
        let field = csv::value(text, is_verbatim);
        guarded += u64::from(text.is_some_and(csv::is_formula) && field != csv::value(text, true));
        field
    };
    out.write_all(csv::joined(schema.columns.iter().map(|it| field(Some(&it.name)))).as_bytes())?;
    (dump.records)(schema, &mut |record| {
        let values =
            field_values(schema, record.record, record.large)?.into_iter().map(|(_, value)| match value.to_json() {
                Value::Null => field(None),
                Value::String(text) => field(Some(&text)),
                number => number.to_string(),
            });
        records += 1;
        Ok(out.write_all(csv::joined(values).as_bytes())?)
    })?;
    out.flush()?;
    Ok((records, guarded))
}
