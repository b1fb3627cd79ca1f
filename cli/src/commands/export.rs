//! `export`: a snapshot in a form that other tools read.

use std::path::Path;
use std::time::Duration;

use strongroom_model::failure::Failure;
use strongroom_operations::export::{self, ExportRequest};
use strongroom_operations::reader::SelectedSnapshot;

use crate::app::App;
use crate::args::{Export, ExportFormat};
use crate::exit::Exit;
use crate::render::json::{MessageType, Schema};
use crate::render::{stdout_sink, text};

impl From<ExportFormat> for export::ExportFormat {
    fn from(format: ExportFormat) -> Self {
        match format {
            ExportFormat::Sql => Self::Sql,
            ExportFormat::Jsonl => Self::Jsonl,
            ExportFormat::Atlas => Self::Atlas,
        }
    }
}

/// Writes a snapshot.
pub(super) fn run(options: &Export, app: &App) -> Result<Exit, Failure> {
    let selected = SelectedSnapshot::open(&app.reading(&options.stored), &options.snapshot)?;
    let request = ExportRequest {
        format: options.format.into(),
        class: options.class.as_deref(),
        masking: options.masking.request(),
    };
    write(app, selected, request, options.output.as_deref())
}

/// Writes an open snapshot to a file, or to standard output.
pub(super) fn write(
    app: &App,
    selected: SelectedSnapshot,
    request: ExportRequest<'_>,
    path: Option<&Path>,
) -> Result<Exit, Failure> {
    let Some(path) = path else {
        return export::to_stream(app, selected, request, stdout_sink()).map(|()| Exit::Done);
    };
    let report = export::to_file(app, selected, request, path)?;
    let records = text::plural(report.records, "record", "records");
    let (size, took) = (text::size(report.bytes), text::span(Duration::from_millis(report.duration_ms)));
    app.output.result(format!("Wrote {records} to {}, {size}, in {took}.", report.output));
    app.output.message(Schema::Export, MessageType::Summary, &report);
    Ok(Exit::Done)
}
