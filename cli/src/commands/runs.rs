//! `runs`: recent runs, with the reasons for failures.

use std::time::Duration;

use strongroom_model::failure::Failure;
use strongroom_operations::protect::runs::{RunLine, list};
use strongroom_operations::read::suspect::Assessment;

use crate::app::App;
use crate::args::status::Runs;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

/// Lists the runs.
pub(super) fn run(options: &Runs, app: &App) -> Result<Exit, Failure> {
    let app = app.monitoring(&options.access);
    let document = list(&app, options.source.as_deref(), options.failed, options.limit)?;
    let mut table = Table::new(&["source", "ended", "#took", "cause", "result", "snapshot", "code", "reason"]);
    for run in &document.runs {
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let suspect = run.comparison.filter(|it| it.has_suspect_change()).map(Assessment::text);
        table.row([
            run.source.as_str(),
            &or_dash(run.ended.map(text::time)),
            &or_dash(run.duration_ms.map(|ms| text::span(Duration::from_millis(ms)))),
            run.cause_text(),
            run.state_text(),
            &run.snapshot.as_ref().map_or_default(text::short),
            run.code.as_deref().unwrap_or_default(),
            run.reason.as_deref().or(suspect).unwrap_or_default(),
        ]);
    }
    if table.is_empty() {
        app.output.say(if options.failed {
            "No failed runs."
        } else {
            "No runs yet. Start one: strongroom backup NAME"
        });
    } else {
        app.output.table(&table);
    }
    let by_source = document.runs.chunk_by(|one, other| one.source == other.source);
    for run in by_source.filter_map(|runs| runs.iter().find(|run| run.is_finished())).filter(|_| !options.failed) {
        if let Some(next) = &run.next {
            app.output.say(format!("Next, for {}: {}", run.source, text::shown(next)));
        }
    }
    if app.has_scheduler() && document.runs.iter().any(|run: &RunLine| run.code.is_some() && !run.detailed) {
        app.output.say("The full reasons come from the agent, which must be connected; elsewhere than on its host, give --key FILE.");
    }
    app.output.document(Schema::Runs, &document);
    Ok(Exit::Done)
}
