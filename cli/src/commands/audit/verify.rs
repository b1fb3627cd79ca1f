//! `audit verify`: checks an export or a proof offline.

use strongroom_client::coordinator::audit::verify::verify;
use strongroom_client::failure::Failure;

use crate::app::App;
use crate::args::audit::AuditVerify;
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
    app.output.document(Schema::AuditVerified, &document);
    Ok(Exit::Done)
}
