//! `audit show`.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::govern::events;

use crate::app::App;
use crate::args::audit::AuditShow;
use crate::exit::Exit;
use crate::render::json::Schema;

pub(super) fn run(options: &AuditShow, app: &App) -> Result<Exit, Failure> {
    let app = app.at(&options.cluster).with_key(options.key.as_ref()).with_reader(&options.reader);
    let event = events::show(&app, options.event)?;
    let records = event.details.iter().flat_map(|it| &it.records).map(|record| ("Record", record.clone()));
    for (label, value) in event.fields().into_iter().chain(records) {
        app.output.result(format!("{label:<15}{}", text::shown(&value)));
    }
    app.output.document(Schema::AuditEvent, &event);
    Ok(if event.details_error.is_some() { Exit::Found(Code::Incomplete) } else { Exit::Done })
}
