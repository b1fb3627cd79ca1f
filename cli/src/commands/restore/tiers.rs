//! `restore --after-tier`: adds the classes that `restore --tier` left empty.

use std::cell::Cell;

use strongroom_backup::repair::partial::Plan;
use strongroom_core::profile::Tier;
use strongroom_model::failure::Failure;
use strongroom_operations::restore::freeze::Freeze;
use strongroom_operations::restore::tiers::{LaterTiers, Remaining};
use strongroom_operations::restore::{Subject, require_possible};

use super::partial;
use crate::app::App;
use crate::args::Restore;
use crate::exit::Exit;
use crate::render::{Output, text};

pub(super) fn add(options: &Restore, app: &App, after: Tier) -> Result<Exit, Failure> {
    let (to, until) = (super::destination(options, options.target()), options.tier.unwrap_or(Tier::Third));
    let (refusal, freeze, mut exit) = (Cell::new(None), Cell::new(None), Exit::Done);
    let approve = |subject: &Subject, plan: &Plan| {
        refusal.set(require_possible(plan).err());
        let mut hooks = options.freeze.then(|| Freeze::prepare(app, &[&subject.source])).transpose()?;
        let is_approved = partial::approve(options, app, subject, plan)?;
        hooks.as_mut().filter(|_| is_approved).map(Freeze::start).transpose()?;
        freeze.set(hooks);
        Ok(is_approved)
    };
    let request =
        LaterTiers { snapshot: &super::selector(options, app)?, after, until, to, is_plan_only: options.plan };
    let added = request.add(app, &approve, &mut |report| {
        exit = exit.and(partial::conclude(app, &to, report, freeze.take(), None)?);
        Ok(())
    })?;
    let records = text::plural(added.records, "record", "records");
    if options.plan {
        app.output.say(format!("These tiers have {records} in all. The plan covers the first transaction."));
    } else {
        app.output.result(format!("Added {} of the {records} in these tiers.", text::count(added.created)));
        show_remaining(&app.output, added.remaining.as_ref());
    }
    let failure = refusal.take().or_else(|| added.failure()).inspect(|failure| app.output.found(failure));
    Ok(failure.map_or(exit, |failure| Exit::Found(failure.code())))
}

pub(super) fn show_remaining(output: &Output, remaining: Option<&Remaining>) {
    if let Some(Remaining { records, command, .. }) = remaining {
        output.result(format!("To add the remaining {}: {command}", text::plural(*records, "record", "records")));
    }
}
