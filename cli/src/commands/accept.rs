//! `accept`: confirms that a suspect change was intended.

use std::io::IsTerminal as _;

use strongroom_model::failure::Failure;
use strongroom_operations::govern::retention::accept::AcceptPlan;
use strongroom_operations::read::suspect::describe_totals;

use super::confirm::confirm;
use crate::app::App;
use crate::args::accept::Accept;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::text;

pub(super) fn run(options: &Accept, app: &App) -> Result<Exit, Failure> {
    let (app, output) = (&app.at(&options.asked.cluster), &app.output);
    let mut plan = AcceptPlan::new(app, &options.snapshot, options.with_earlier)?;
    for it in &plan.snapshots {
        let (id, taken) = (text::short(it.snapshot), text::time(it.taken));
        output.say(format!("Snapshot {id}, taken {taken}: {}.", describe_totals(it.totals)));
    }
    let count = text::plural(plan.snapshots.len() as u64, "suspect snapshot", "suspect snapshots");
    let what = format!("{count} of {}", plan.source);
    if plan.snapshots.is_empty() {
        output.result("Nothing to accept: no finding is open for that snapshot.");
    } else if options.asked.plan {
        output.result(format!("Would accept {what}."));
    } else {
        // It deletes nothing, so a script needs no --yes.
        if !options.yes && std::io::stdin().is_terminal() {
            confirm(&format!("Accept {what}?"), &format!("this would accept {what}"), "nothing was accepted")?;
        }
        plan.apply(app)?;
        output.result(format!("Accepted {what}."));
    }
    if !plan.snapshots.is_empty() {
        let resumes = if plan.resumes_deletion { ", and ends the pause of deletions" } else { "" };
        output.say(format!("  That lets retention forget the snapshots on both sides{resumes}."));
    }
    if plan.still_open > 0 {
        let count = text::plural(plan.still_open, "other snapshot stays", "other snapshots stay");
        output.say(format!("  {count} suspect: see `strongroom status`."));
    }
    output.document(Schema::Accept, &plan);
    Ok(Exit::Done)
}
