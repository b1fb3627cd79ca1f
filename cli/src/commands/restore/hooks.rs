//! Ends a restore whose result is printed: thaws the applications, then runs the `after_restore` hooks.

use strongroom_backup::snapshot::profile::Recovery;
use strongroom_model::failure::Failure;
use strongroom_operations::restore::after_restore::AfterRestore;
use strongroom_operations::restore::freeze::Freeze;

use crate::app::App;
use crate::commands::recovery;
use crate::exit::Exit;

/// A hook, and the manual steps that it replaces.
pub(super) type DueHook = (AfterRestore, Recovery);

/// Thaws, and runs the hooks. A failed hook does not stop the others.
pub(super) fn finish(app: &App, mut freeze: Option<Freeze<'_>>, hooks: &[DueHook]) -> Result<Exit, Failure> {
    if let Some(Err(failure)) = freeze.as_mut().map(Freeze::finish) {
        hooks.iter().try_for_each(|(hook, _)| hook.postpone(app))?;
        return Err(failure);
    }
    let mut exit = Exit::Done;
    for (hook, steps) in hooks {
        app.output.say(format!("Running the after_restore hook of {}.", hook.source()));
        if let Err(failure) = hook.run() {
            recovery::show_steps(&app.output, steps);
            app.output.found(&failure);
            exit = Exit::Found(failure.code());
        } else {
            app.output.say("The after_restore hook ran successfully.");
        }
    }
    Ok(exit)
}
