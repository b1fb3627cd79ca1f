//! Asks for a login that may write into a source that has none.

use strongroom_model::failure::Failure;
use strongroom_operations::installation::write_login;
use strongroom_operations::restore::Destination;

use crate::app::App;
use crate::commands::confirm::answer;
use crate::exit::Exit;
use crate::passphrase::{ask, can_ask};

/// Runs a command that writes into a target. A terminal asks for a missing login first; elsewhere the failure says how
/// to store one.
pub(super) fn with_login(
    app: &App,
    to: &Destination<'_>,
    run: impl FnOnce() -> Result<Exit, Failure>,
) -> Result<Exit, Failure> {
    let Some(name) = to.source_name(app) else { return run() };
    if can_ask() && write_login::is_missing(app, name) {
        app.output.note(format!("The login of {name} may only read. Give one that may write; it is not stored."));
        let user = answer("User name:")?;
        write_login::use_typed(app, name, &user, ask("Password: ")?)?;
    }
    run().map_err(|failure| write_login::advise(app, name, failure))
}
