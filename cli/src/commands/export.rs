//! `export`: a snapshot in a form that other tools read.

use std::path::Path;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::read::export::csv::{self, CsvRequest};
use strongroom_operations::read::export::upload::{self, Template, UploadRequest};
use strongroom_operations::read::export::{self, ExportRequest};
use strongroom_operations::read::point::RecoveryPoint;
use strongroom_operations::read::reader::SelectedSnapshot;

use crate::app::App;
use crate::args::export::Upload;
use crate::args::{self, Export, ExportFormat};
use crate::exit::Exit;
use crate::render::json::{MessageType, Schema};
use crate::render::{stdout_sink, text};

/// Writes a snapshot.
pub(super) fn run(options: &Export, app: &App) -> Result<Exit, Failure> {
    let (class, masking) = (options.class.as_deref(), options.masking.request());
    let request = UploadRequest { class, masking, ..upload_request(&options.upload, Some(options.format))? };
    let app = &app.reading(&options.stored);
    let selected = SelectedSnapshot::open(app, &options.point.for_reading(app, &options.snapshot)?)?;
    write(app, selected, options.format, &request, options.output.as_deref())
}

/// The options of an upload. They are refused for any other format.
pub(super) fn upload_request(choice: &Upload, format: Option<ExportFormat>) -> Result<UploadRequest<'_>, Failure> {
    let allowed = Upload { verbatim: choice.verbatim && format == Some(ExportFormat::Csv), ..Upload::default() };
    if format != Some(ExportFormat::Axon) && *choice != allowed {
        let what =
            "--record, --against, --field and --template apply only to --format axon, and --verbatim also to csv";
        return Err(Failure::new(Code::Usage, what).advise("Leave them out; --class narrows any export."));
    }
    Ok(UploadRequest {
        records: &choice.records,
        against: choice.against.as_deref(),
        fields: &choice.fields,
        template: match choice.template {
            Some(args::export::Template::Create) => Template::Create,
            Some(args::export::Template::Update) | None => Template::Update,
        },
        is_verbatim: choice.verbatim,
        ..UploadRequest::default()
    })
}

/// Writes an open snapshot to a file, or to standard output.
pub(super) fn write(
    app: &App,
    selected: SelectedSnapshot,
    format: ExportFormat,
    request: &UploadRequest<'_>,
    path: Option<&Path>,
) -> Result<Exit, Failure> {
    super::point::note(&app.output, RecoveryPoint::of(&selected.snapshot).as_ref());
    let format = match format {
        ExportFormat::Sql => export::ExportFormat::Sql,
        ExportFormat::Jsonl => export::ExportFormat::Jsonl,
        ExportFormat::Atlas => export::ExportFormat::Atlas,
        ExportFormat::Csv => return write_csv(app, selected, request, path),
        ExportFormat::Axon => return write_upload(app, selected, request, path),
    };
    let request = ExportRequest { format, class: request.class, masking: request.masking };
    let Some(path) = path else {
        return export::to_stream(app, selected, request, stdout_sink()).map(|()| Exit::Done);
    };
    let mut report = export::to_file(app, selected, request, path)?;
    report.duration_ms = crate::stopwatch::elapsed_ms();
    app.output.result(summary(report.records, &report.output, report.bytes, report.duration_ms));
    app.output.message(Schema::Export, MessageType::Summary, &report);
    Ok(Exit::Done)
}

fn write_csv(
    app: &App,
    selected: SelectedSnapshot,
    request: &UploadRequest<'_>,
    path: Option<&Path>,
) -> Result<Exit, Failure> {
    let request = CsvRequest { class: request.class, masking: request.masking, is_verbatim: request.is_verbatim };
    let Some(path) = path else {
        return csv::to_stream(app, selected, request, stdout_sink()).map(|()| Exit::Done);
    };
    let mut report = csv::to_file(app, selected, request, path)?;
    report.duration_ms = crate::stopwatch::elapsed_ms();
    app.output.result(summary(report.records, &report.output, report.bytes, report.duration_ms));
    app.output.message(Schema::Export, MessageType::Summary, &report);
    Ok(Exit::Done)
}

fn write_upload(
    app: &App,
    selected: SelectedSnapshot,
    request: &UploadRequest<'_>,
    path: Option<&Path>,
) -> Result<Exit, Failure> {
    let Some(path) = path else {
        return upload::to_stream(app, selected, request, stdout_sink()).map(|()| Exit::Done);
    };
    let mut report = upload::to_file(app, selected, request, path)?;
    report.duration_ms = crate::stopwatch::elapsed_ms();
    app.output.result(summary(report.records, &report.output, report.bytes, report.duration_ms));
    app.output.say(&report.next);
    app.output.message(Schema::Export, MessageType::Summary, &report);
    Ok(Exit::Done)
}

fn summary(records: u64, file: &str, bytes: u64, duration_ms: u64) -> String {
    let (records, took) = (text::plural(records, "record", "records"), text::span(Duration::from_millis(duration_ms)));
    format!("Wrote {records} to {file}, {}, in {took}.", text::size(bytes))
}
