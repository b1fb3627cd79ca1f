//! `coordinator backup`: a copy of the coordinator's whole state, in a file or a depot.

use strongroom_model::failure::Failure;
use strongroom_node::recovery::state_backup;

use crate::app::App;
use crate::args::recovery::BackupState;
use crate::exit::Exit;
use crate::render::json::Schema;

/// Stores a copy of the state.
pub(super) fn run(options: &BackupState, app: &App) -> Result<Exit, Failure> {
    let stored = state_backup::run(&app.at(&options.cluster), options.out.as_deref(), options.depot.as_deref())?;
    let state = || format!("State {}", stored.state.as_deref().unwrap_or_default());
    let shown = stored.file.as_ref().map_or_else(state, |file| file.display().to_string());
    app.output.result(format!(
        "Wrote and verified {shown}: the cluster state as of entry {}, taken at {} ({} bytes).",
        stored.index, stored.taken, stored.bytes
    ));
    app.output.document(Schema::StateBackup, &stored);
    Ok(Exit::Done)
}
