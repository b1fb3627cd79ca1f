//! `restore --set`: shows the plan and the result of each member.

use std::collections::VecDeque;

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::restore::freeze::Freeze;
use strongroom_operations::restore::set::{MemberRequest, SetRestore};
use strongroom_operations::sources::recovery_sets::{self, SetSnapshotMember};

use super::{hooks, whole};
use crate::app::App;
use crate::args::Restore;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::text;

/// A heading, and the name and the selector of each member.
fn select(options: &Restore, app: &App, name: &str) -> Result<(String, Vec<(String, String)>), Failure> {
    if let Some(wanted) = options.point.given() {
        if options.snapshot.is_some() {
            return Err(Failure::new(Code::Usage, "both a snapshot of the set and a point were given")
                .advise("Leave out one of the two."));
        }
        let point = recovery_sets::select_point(app, name, &wanted)?;
        return Ok((format!("The recovery set {name} at {}.", text::fine_time(point.time)), point.members));
    }
    let snapshot = recovery_sets::select(app, name, options.snapshot.as_deref().unwrap_or("latest"))?;
    let (id, taken, window) =
        (text::short(snapshot.id), text::time(snapshot.taken), crate::commands::set::window(&snapshot));
    let member = |it: SetSnapshotMember| (it.source, it.snapshot.map_or_default(|id| id.to_string()));
    let members = snapshot.members.into_iter().map(member).collect();
    Ok((format!("Snapshot {id} of the recovery set {name}, taken {taken} within {window}."), members))
}

/// Restores a snapshot of a recovery set, or its members at one time.
pub(super) fn run(options: &Restore, app: &App, name: &str) -> Result<Exit, Failure> {
    let (heading, members) = select(options, app, name)?;
    let names: Vec<&str> = members.iter().map(|(name, _)| name.as_str()).collect();
    let (targets, output) = (recovery_sets::targets_of(&names, &options.to)?, &app.output);
    let mut freeze = options.freeze.then(|| Freeze::prepare(app, &names)).transpose()?;
    let requests = members.iter().zip(&targets);
    let requests: Vec<_> =
        requests.map(|((_, selector), to)| MemberRequest { selector, request: whole::request(options, to) }).collect();
    output.say(heading);
    if options.plan {
        let plans = SetRestore::preview(app, &requests)?;
        for plan in &plans {
            whole::show_plan(output, plan);
        }
        output.documents(Schema::RestorePlan, &plans);
        return Ok(Exit::Done);
    }
    let restore = SetRestore::prepare(app, &requests)?;
    let mut shown = VecDeque::new();
    for plan in restore.plans() {
        whole::show_plan(output, plan);
        shown.push_back(whole::planned(plan));
    }
    if options.over && !options.yes {
        super::confirm(
            &format!("Replace the contents of these {} targets?", shown.len()),
            "the restore would replace data",
        )?;
    }
    let (mut exit, mut due) = (Exit::Done, Vec::new());
    let ran = restore.run(freeze.as_mut(), |restored, hook| {
        if let Some(planned) = shown.pop_front() {
            exit = whole::conclude(output, &planned, restored, hook, &mut due);
        }
    });
    let finished = hooks::finish(app, freeze, &due);
    if let (Err(_), Err(failure)) = (&ran, &finished) {
        output.found(failure);
    }
    ran?;
    Ok(exit.and(finished?))
}
