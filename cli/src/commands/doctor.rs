//! `doctor`: checks of the room, its surroundings and the way to the sources, each with what to do about it.

use strongroom_node::doctor::{self, State};

use crate::app::App;
use crate::args::access::Doctor;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::text;

/// Runs all checks.
pub(super) fn run(options: &Doctor, app: &App) -> Exit {
    let report = doctor::run(&app.through(&options.access).with_tools(&options.tools));
    for check in &report.checks {
        let word = match check.state {
            State::Ok => "ok",
            State::Warning => "warning",
            State::Failed => "FAILED",
        };
        app.output.result(format!("{word:<8} {:<20} {}", check.name, text::shown(&check.message)));
        if let Some(remedy) = &check.remedy {
            app.output.result(format!("{:<29} → {}", "", text::shown(remedy)));
        }
    }
    app.output.document(Schema::Doctor, &report);
    report.code().map_or(Exit::Done, Exit::Found)
}
