//! `restore --delta`: writes only the records in which a database differs from the snapshot.

use std::cell::Cell;

use strongroom_backup::repair::partial::Plan;
use strongroom_connector::caveat::Caveat;
use strongroom_model::failure::Failure;
use strongroom_operations::restore::delta::{self, DeltaRestore};
use strongroom_operations::restore::freeze::Freeze;
use strongroom_operations::restore::{Subject, require_possible};

use super::partial;
use crate::app::App;
use crate::args::Restore;
use crate::exit::Exit;

pub(super) fn run(options: &Restore, app: &App) -> Result<Exit, Failure> {
    let (to, refusal, freeze) = (super::destination(options, options.target()), Cell::new(None), Cell::new(None));
    let stop_application = |source: &str| {
        let mut hooks = options.freeze.then(|| Freeze::prepare(app, &[source])).transpose()?;
        hooks.as_mut().filter(|_| !options.plan).map(Freeze::start).transpose()?;
        freeze.set(hooks);
        Ok(())
    };
    let approve = |subject: &Subject, plan: &Plan| {
        refusal.set(require_possible(plan).err());
        partial::approve(options, app, subject, plan)
    };
    let request = DeltaRestore {
        snapshot: &super::selector(options, app)?,
        to,
        readers: options.loaders,
        options: options.choices.options(),
        is_plan_only: options.plan,
        is_consented: options.yes,
    };
    let Some(report) = request.run(app, &stop_application, &approve)? else {
        let refusal = refusal.take().inspect(|failure| app.output.found(failure));
        return Ok(refusal.map_or(Exit::Done, |failure| Exit::Found(failure.code())));
    };
    let exit = partial::conclude(app, &to, &report, freeze.take(), None)?;
    if let Some(failure) = delta::failure(&report) {
        app.output.found(&failure);
        return Ok(Exit::Found(failure.code()));
    }
    let has_caveats = report.carried.plan.findings.iter().any(|it| Caveat::of(&it.message).is_some());
    let exception = if has_caveats { ", except for what is listed above" } else { "" };
    app.output.say(format!("Verified: the records and definitions equal the snapshot's{exception}."));
    Ok(exit)
}
