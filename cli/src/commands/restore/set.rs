//! `restore --set`: plans every member first, then restores them in order and stops at the first that fails.

use strongroom_model::failure::Failure;
use strongroom_operations::reader::SelectedSnapshot;
use strongroom_operations::restore::freeze::Freeze;
use strongroom_operations::set::{self, SetSnapshotMember};

use super::{hooks, whole};
use crate::app::App;
use crate::args::Restore;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::text;

/// Restores a snapshot of a recovery set.
pub(super) fn run(options: &Restore, app: &App, name: &str) -> Result<Exit, Failure> {
    let snapshot = set::select(app, name, options.snapshot.as_deref().unwrap_or("latest"))?;
    let (targets, output) = (set::targets(&snapshot, &options.to)?, &app.output);
    let names: Vec<&str> = snapshot.members.iter().map(|member| member.source.as_str()).collect();
    let mut freeze = options.freeze.then(|| Freeze::prepare(app, &names)).transpose()?;
    let prepare = |member: &SetSnapshotMember, target| {
        let selector = member.snapshot.map(|id| id.to_string()).unwrap_or_default();
        whole::prepare(options, app, SelectedSnapshot::open(app, &selector)?, target)
    };
    let (id, taken, window) =
        (text::short(snapshot.id), text::time(snapshot.taken), crate::commands::set::window(&snapshot));
    output.say(format!("Snapshot {id} of the recovery set {name}, taken {taken} within {window}."));
    let mut plans = Vec::new();
    for (member, target) in snapshot.members.iter().zip(&targets) {
        plans.push(prepare(member, target)?.into_plan());
    }
    for plan in &plans {
        whole::show_plan(output, plan);
    }
    if options.plan {
        output.documents(Schema::RestorePlan, &plans);
        return Ok(Exit::Done);
    }
    if options.over && !options.yes {
        super::confirm(
            &format!("Replace the contents of these {} targets?", plans.len()),
            "the restore would replace data",
        )?;
    }
    // All requests are filed at once, so that they can be approved together.
    let mut pending = Vec::new();
    for (member, target) in snapshot.members.iter().zip(&targets).filter(|_| options.over) {
        pending.extend(prepare(member, target)?.request_approval().err());
    }
    if let Some(last) = pending.pop() {
        for other in pending {
            output.warn(other.to_string());
        }
        return Err(last);
    }
    freeze.as_mut().map(Freeze::start).transpose()?;
    let (mut exit, mut due) = (Ok(Exit::Done), Vec::new());
    for (at, ((member, target), plan)) in snapshot.members.iter().zip(&targets).zip(plans).enumerate() {
        exit = prepare(member, target).and_then(|restore| whole::execute(output, restore.under(plan), &mut due));
        if !matches!(exit, Ok(Exit::Done)) {
            for rest in snapshot.members.iter().skip(at + 1) {
                let snapshot = rest.snapshot.map(text::short).unwrap_or_default();
                output.warn(format!("{} was not restored; its snapshot in this set is {snapshot}", rest.source));
            }
            break;
        }
    }
    let finished = hooks::finish(app, freeze, &due);
    if let (Err(_), Err(failure)) = (&exit, &finished) {
        output.found(failure);
    }
    Ok(exit?.and(finished?))
}
