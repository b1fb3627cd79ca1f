//! `apply` and `config show`: an installation as a TOML file.

use strongroom_apply::Plan;
use strongroom_apply::show::show as read;
use strongroom_model::failure::Failure;

use super::confirm::confirm;
use crate::app::App;
use crate::args::apply::Apply;
use crate::args::source::SourceLs;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::{Output, text};

/// Applies a file.
pub(super) fn run(options: &Apply, app: &App) -> Result<Exit, Failure> {
    let app = app.at(&options.asked.cluster).with_agent(&options.keeper).with_policy_key(&options.signing);
    let (output, mut plan) = (&app.output, Plan::new(&app, &options.file, options.prune)?);
    show_plan(output, &plan, options.prune);
    super::policy::approve(output, &plan.residency, options.yes || options.asked.plan)?;
    super::confirm::retention(output, &plan.retention, options.yes || options.asked.plan)?;
    let changes = text::plural(plan.changes.len() as u64, "change", "changes");
    if !options.asked.plan {
        if plan.has_removals() && !options.yes {
            confirm("Remove them?", "the file would remove something", "nothing was changed")?;
        }
        plan.apply(&app)?;
    }
    output.result(match (plan.changes.is_empty(), plan.done) {
        (true, _) => "No changes.".to_owned(),
        (false, true) => format!("Applied {changes}."),
        (false, false) => format!("Would apply {changes}."),
    });
    if plan.host_only {
        output.say("This host has no operator identity, so sites and policies were not compared.");
    } else if !plan.changes.is_empty() {
        app.note_if_stopped("Scheduled backups run");
    }
    output.document(Schema::Apply, &plan);
    Ok(Exit::Done)
}

fn show_plan(output: &Output, plan: &Plan, prune: bool) {
    for change in &plan.changes {
        output.result(format!("{} {}", change.action, text::shown(&change.object)));
        for it in &change.settings {
            let value =
                if change.action == "create" { it.after.clone() } else { format!("{} → {}", it.before, it.after) };
            output.result(format!("    {}: {}", it.key, text::shown(&value)));
        }
    }
    for waiting in &plan.waiting {
        output.result(format!("pending {}", text::shown(waiting)));
    }
    if !plan.kept.is_empty() {
        let hint = if prune { "" } else { " --prune removes what is not in use." };
        output.say(format!("Not in the file, and kept: {}.{hint}", text::shown(&plan.kept.join("; "))));
    }
}

/// Prints the installation.
pub(super) fn show(options: &SourceLs, app: &App) -> Result<Exit, Failure> {
    let document = read(&app.at(&options.cluster).with_agent(&options.keeper))?;
    app.output.result(document.toml.trim_end());
    app.output.document(Schema::Config, &document);
    Ok(Exit::Done)
}
