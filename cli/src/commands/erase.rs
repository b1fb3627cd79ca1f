//! `source erase`: deletes a removed source from every depot and from its agents.

use strongroom_model::failure::Failure;
use strongroom_operations::govern::retention::erase::Erasure;

use super::confirm::confirm;
use crate::app::App;
use crate::args::retention::SourceErase;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

pub(super) fn run(options: &SourceErase, app: &App) -> Result<Exit, Failure> {
    let (app, asked) = (&app.at(&options.confirmed.asked.cluster), &options.confirmed.asked);
    let (mut erasure, output) = (Erasure::plan(app, &options.name)?, &app.output);
    let snapshots = text::plural(erasure.snapshots, "snapshot", "snapshots");
    let what = format!(
        "delete {snapshots} of {} ({}) from every depot and its agent, for good",
        erasure.source,
        text::size(erasure.bytes)
    );
    if asked.plan && !erasure.ordered {
        output.result(format!("Would {what}."));
    } else if !asked.plan {
        if !options.confirmed.yes && !erasure.ordered {
            confirm(&format!("Really {what}?"), &format!("this would {what}"), "nothing was erased")?;
        }
        erasure.apply(app)?;
    }
    let report = erasure.report(app)?;
    let erasure = &report.erasure;
    let mut table = Table::new(&["depot", "erasure"]);
    for it in &erasure.depots {
        let states = [("confirmed at", &it.confirmed), ("locked until", &it.locked_until), ("failed with", &it.error)];
        let state = states.into_iter().find_map(|(words, value)| Some(format!("{words} {}", value.as_ref()?)));
        table.row([it.depot.as_str(), state.as_deref().unwrap_or("no answer yet")]);
    }
    if !table.is_empty() {
        output.table(&table);
    }
    if erasure.depots.iter().any(|it| it.locked_until.is_some()) {
        output.say("A locked copy is in a depot with a deletion delay, under Object Lock, or soft-deleted on Azure or Google Cloud Storage.");
    }
    if erasure.done {
        output.result(format!("{} is erased in every depot.", erasure.source));
        if report.revoked_agents.is_empty() {
            output.result("Its agent has deleted its cache and spool.");
        }
        output.say("Not covered: exports, bundles and safety copies of restores.");
    }
    for agent in &report.pending_agents {
        output.result(format!("The agent {agent} may still have its cache and spool."));
    }
    for agent in &report.revoked_agents {
        output.warn(format!(
            "the revoked agent {agent} may still have its cache and spool: delete that agent's directory"
        ));
    }
    output.document(Schema::SourceErasure, &report);
    let pending = report.pending().filter(|_| !asked.plan);
    Ok(pending.inspect(|failure| output.found(failure)).map_or(Exit::Done, |failure| Exit::Found(failure.code())))
}
