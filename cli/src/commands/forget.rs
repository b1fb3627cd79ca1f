//! `forget`: applies retention, forgets one snapshot, or brings snapshots back.

use serde::Serialize;
use strongroom_model::failure::Failure;
use strongroom_model::text::rough;
use strongroom_operations::govern::policy::format::retention;
use strongroom_operations::govern::retention::PRESETS;
use strongroom_operations::govern::retention::forget::{ForgetPlan, SourcePlan};
use strongroom_operations::govern::retention::undo::UndoPlan;

use super::confirm::confirm;
use crate::app::App;
use crate::args::retention::Forget;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

/// A retention preset.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct PresetDocument {
    /// Its name.
    preset: &'static str,
    /// Its rules, as for `--keep`.
    keep: String,
    /// Where its periods come from.
    origin: &'static str,
}

pub(super) fn run(options: &Forget, app: &App) -> Result<Exit, Failure> {
    let (app, asked) = (&app.at(&options.confirmed.asked.cluster), &options.confirmed.asked);
    if options.presets {
        return Ok(presets(&app.output));
    }
    if let Some(target) = options.target.as_deref().filter(|_| options.undo) {
        return undo(target, asked.plan, app);
    }
    let (target, output) = (options.target.as_deref(), &app.output);
    let mut plan =
        if options.damaged { ForgetPlan::damaged(app, target)? } else { ForgetPlan::new(app, target, options.resume)? };
    for source in &plan.sources {
        show(source, output);
    }
    let snapshots = text::plural(plan.forgotten(), "snapshot", "snapshots");
    let activated: Vec<&str> = plan.sources.iter().filter(|it| it.activates).map(|it| it.source.as_str()).collect();
    let activated = Some(activated.join(", ")).filter(|names| !names.is_empty());
    let and_activate = activated.as_ref().map(|names| format!(", and apply the retention of {names} on a schedule"));
    let what = format!("forget {snapshots}{}", and_activate.unwrap_or_default());
    if !plan.has_changes() {
        output.result("Nothing to forget.");
    } else if asked.plan {
        output.result(format!("Would {what}."));
    } else {
        if !options.confirmed.yes {
            confirm(&format!("Really {what}?"), &format!("this would {what}"), "nothing was forgotten")?;
        }
        plan.apply(app)?;
        output.result(format!("Forgot {snapshots}."));
        if plan.forgotten() > 0 {
            output.say(format!(
                "  For {}, `strongroom forget --undo SOURCE` brings the trash back.",
                rough(plan.trash_ms)
            ));
        }
        if let Some(names) = activated {
            output.say(format!("  The retention of {names} is applied on a schedule from now on."));
        }
    }
    output.document(Schema::Forget, &plan);
    let paused = plan.paused().filter(|_| !asked.plan);
    Ok(paused.inspect(|failure| output.found(failure)).map_or(Exit::Done, |failure| Exit::Found(failure.code())))
}

fn show(source: &SourcePlan, output: &Output) {
    let keep = source.keep.as_deref().unwrap_or("everything, because its policy is not known");
    output.say(format!("{}: keep {keep}", text::shown(&source.source)));
    if let Some(why) = &source.paused {
        output.say(format!("Deletion is paused: {why}."));
    }
    if let Some(snapshot) = source.accepts {
        output.say(format!("Resuming accepts the suspect change in snapshot {}.", text::short(snapshot)));
    }
    let mut table = Table::new(&["snapshot", "taken", "decision", "reason"]);
    for it in &source.trash {
        let backups = match it.remaining_backups {
            0 => String::new(),
            count => format!(" and {}", text::plural(count, "backup", "backups")),
        };
        let expires = format!("expires after {}{backups}", rough(it.remaining_ms));
        table.row([text::short(it.snapshot), text::time(it.taken), "in the trash".to_owned(), expires]);
    }
    for it in &source.snapshots {
        let decision = match (it.keep, it.goes_tomorrow) {
            (false, _) => "forget",
            (true, true) => "keep until tomorrow's backup",
            (true, false) => "keep",
        };
        let reason = it.reason.map_or("selected", |reason| reason.text());
        let reason = if it.complete { reason.to_owned() } else { format!("{reason}; incomplete") };
        table.row([text::short(it.snapshot), text::time(it.taken), decision.to_owned(), reason]);
    }
    if !table.is_empty() && !output.is_quiet() {
        output.table(&table);
    }
    output.say("");
}

fn undo(target: &str, is_plan: bool, app: &App) -> Result<Exit, Failure> {
    let (mut plan, output) = (UndoPlan::new(app, target)?, &app.output);
    if !is_plan {
        plan.apply(app)?;
    }
    let snapshots = text::plural(plan.snapshots.len() as u64, "snapshot", "snapshots");
    output.result(format!("{} back {snapshots} of {}.", if is_plan { "Would bring" } else { "Brought" }, plan.source));
    if plan.forgotten_again {
        output.say("  Retention will forget again what its rules do not keep: add a hold, or change --keep.");
    }
    output.document(Schema::ForgetUndo, &plan);
    Ok(Exit::Done)
}

fn presets(output: &Output) -> Exit {
    let all = PRESETS.map(|it| PresetDocument { preset: it.name, keep: retention(&it.retention), origin: it.origin });
    for it in &all {
        output.result(format!("{}: {}\n  {}\n", it.preset, it.keep, it.origin));
    }
    output.say("A preset is a starting point, not legal advice. Use one with changes: --keep sox,daily=14");
    output.documents(Schema::Preset, &all);
    Exit::Done
}
