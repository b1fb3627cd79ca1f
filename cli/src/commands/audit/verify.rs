//! `audit verify`: checks an export or a proof offline.

use strongroom_model::failure::Failure;
use strongroom_operations::govern::audit::verify;

use crate::app::App;
use crate::args::audit::AuditVerify;
use crate::commands::placement::{show_past, time};
use crate::exit::Exit;
use crate::render::json::Schema;

/// Checks a document.
pub(super) fn run(options: &AuditVerify, app: &App) -> Result<Exit, Failure> {
    let document = verify(&options.file, &options.key, options.earlier.as_deref())?;
    let sentence = match document.leaf {
        Some(leaf) => format!("Event {leaf} is in the log of {}, of {} events.", document.origin, document.events),
        None => format!(
            "The audit log of {} is valid: {} events match their signed checkpoints.",
            document.origin, document.events
        ),
    };
    app.output.result(sentence);
    if let Some(placement) = &document.placement {
        app.output.result("This placement follows from it:");
        show_past(&app.output, placement);
        let until = document.log_until.as_deref().map_or_default(time);
        app.output.result(format!("The log ends at {until}. The evidence says nothing about later changes."));
    }
    app.output.document(Schema::AuditVerified, &document);
    Ok(Exit::Done)
}
