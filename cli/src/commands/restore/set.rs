//! `restore --set`: plans every member first, then restores them in order and stops at the first that fails.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::reader::SelectedSnapshot;
use strongroom_operations::restore::freeze::Freeze;
use strongroom_operations::restore::full::{FullPlan, FullRestore};
use strongroom_operations::set::{self, SetSnapshotMember};

use super::{hooks, whole};
use crate::app::App;
use crate::args::Restore;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::text;

/// A member between its plan and its restore.
enum Planned<'a> {
    /// A snapshot is closed meanwhile, to save memory.
    Snapshot(Box<FullPlan>),
    /// A point stays open, so that its journal is replayed once, and before any application is frozen.
    Point(Box<FullRestore<'a>>),
}

impl<'a> Planned<'a> {
    fn new(restore: FullRestore<'a>) -> Self {
        if restore.plan().point.is_some() {
            Self::Point(Box::new(restore))
        } else {
            Self::Snapshot(Box::new(restore.into_plan()))
        }
    }

    fn plan(&self) -> &FullPlan {
        match self {
            Self::Snapshot(plan) => plan,
            Self::Point(restore) => restore.plan(),
        }
    }
}

/// A heading, and the name and the selector of each member.
fn select(options: &Restore, app: &App, name: &str) -> Result<(String, Vec<(String, String)>), Failure> {
    if let Some(wanted) = options.point.given() {
        if options.snapshot.is_some() {
            return Err(Failure::new(Code::Usage, "both a snapshot of the set and a point were given")
                .advise("Leave out one of the two."));
        }
        let point = set::select_point(app, name, &wanted)?;
        return Ok((format!("The recovery set {name} at {}.", text::fine_time(point.time)), point.members));
    }
    let snapshot = set::select(app, name, options.snapshot.as_deref().unwrap_or("latest"))?;
    let (id, taken, window) =
        (text::short(snapshot.id), text::time(snapshot.taken), crate::commands::set::window(&snapshot));
    let member = |it: SetSnapshotMember| (it.source, it.snapshot.map(|id| id.to_string()).unwrap_or_default());
    let members = snapshot.members.into_iter().map(member).collect();
    Ok((format!("Snapshot {id} of the recovery set {name}, taken {taken} within {window}."), members))
}

/// Restores a snapshot of a recovery set, or its members at one time.
pub(super) fn run(options: &Restore, app: &App, name: &str) -> Result<Exit, Failure> {
    let (heading, members) = select(options, app, name)?;
    let names: Vec<&str> = members.iter().map(|(name, _)| name.as_str()).collect();
    let (targets, output) = (set::targets_of(&names, &options.to)?, &app.output);
    let mut freeze = options.freeze.then(|| Freeze::prepare(app, &names)).transpose()?;
    let prepare = |(_, selector): &(String, String), target| {
        whole::prepare(options, app, SelectedSnapshot::open(app, selector)?, target)
    };
    output.say(heading);
    let mut plans = Vec::new();
    for (member, target) in members.iter().zip(&targets) {
        plans.push(Planned::new(prepare(member, target)?));
    }
    for plan in plans.iter().map(Planned::plan) {
        whole::show_plan(output, plan);
    }
    if options.plan {
        output.documents(Schema::RestorePlan, &plans.iter().map(Planned::plan).collect::<Vec<_>>());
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
    for ((member, target), plan) in members.iter().zip(&targets).zip(&plans).filter(|_| options.over) {
        pending.extend(match plan {
            Planned::Snapshot(_) => prepare(member, target)?.request_approval().err(),
            Planned::Point(restore) => restore.request_approval().err(),
        });
    }
    if let Some(last) = pending.pop() {
        for other in pending {
            output.warn(other.to_string());
        }
        return Err(last);
    }
    freeze.as_mut().map(Freeze::start).transpose()?;
    let (mut exit, mut due) = (Ok(Exit::Done), Vec::new());
    for (at, ((member, target), plan)) in members.iter().zip(&targets).zip(plans).enumerate() {
        let restore = match plan {
            Planned::Snapshot(plan) => prepare(member, target).map(|restore| restore.under(*plan)),
            Planned::Point(restore) => Ok(*restore),
        };
        exit = restore.and_then(|restore| whole::execute(output, restore, &mut due));
        if !matches!(exit, Ok(Exit::Done)) {
            for (source, selector) in members.iter().skip(at + 1) {
                let snapshot = if selector.contains('@') { selector.clone() } else { text::short(selector) };
                output.warn(format!("{source} was not restored; its snapshot in this set is {snapshot}"));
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
