//! `drill run`, `drill ls`, `drill add` and `drill rm`.

use std::time::Duration;

use strongroom_drill::listing::{self, DrillListing};
use strongroom_drill::schedule::{self, When};
use strongroom_drill::{Drill, DrillPlan, DrillReport, Kind, Overrides, Verdict, junit};
use strongroom_model::failure::Failure;

use crate::app::App;
use crate::args::drill::{DrillAdd, DrillKind, DrillLs, DrillRm, DrillRun, DrillRunNow, DrillVerb};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

pub(super) fn run(verb: &DrillVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        DrillVerb::Run(options) => return rehearse(options, app),
        DrillVerb::Ls(options) => ls(options, &app.at(&options.cluster).with_agent(&options.keeper)),
        DrillVerb::Add(options) => add(options, app),
        DrillVerb::Rm(options) => rm(options, &app.at(&options.cluster).with_agent(&options.keeper)),
    }?;
    Ok(Exit::Done)
}

fn load(options: &DrillRun, app: &App) -> Result<(App, Drill), Failure> {
    let app = app.monitoring(&options.access).with_reader(&options.reader);
    let overrides = Overrides {
        name: options.name.clone(),
        kind: options.kind.map(|kind| match kind {
            DrillKind::Full => Kind::Full,
            DrillKind::Records => Kind::Records,
            DrillKind::RegionLoss => Kind::RegionLoss,
        }),
        snapshot: options.snapshot.clone(),
        records: options.records,
        region: options.region.clone(),
        directory: options.sandbox_dir.clone(),
        url: options.to.clone(),
        password_file: options.password_file.clone(),
    };
    let subject = options.subject.as_deref().or(options.set.as_deref()).unwrap_or_default();
    let drill = Drill::load(&app, subject, options.set.is_some(), overrides)?;
    Ok((app, if options.tiers { drill.by_tier()? } else { drill }))
}

fn rehearse(DrillRunNow { junit, drill: options }: &DrillRunNow, app: &App) -> Result<Exit, Failure> {
    if options.plan {
        let (app, drill) = load(options, app)?;
        let plan = strongroom_drill::plan(&app, &drill)?;
        print_plan(&plan, &app);
        app.output.document(Schema::DrillPlan, &plan);
        return Ok(Exit::Done);
    }
    let run = || load(options, app).and_then(|(app, drill)| strongroom_drill::run(&app, &drill));
    let mut report = junit::record(junit.as_deref(), "drill", run)?;
    report.duration_ms = crate::stopwatch::elapsed_ms();
    print_report(&report, app);
    app.output.document(Schema::Drill, &report);
    Ok(report.failure().map_or(Exit::Done, |failure| {
        app.output.found(&failure);
        Exit::Found(failure.code())
    }))
}

fn print_plan(plan: &DrillPlan, app: &App) {
    for it in &plan.sources {
        let (snapshot, kind) = (text::short(it.snapshot), plan.kind.word());
        app.output.result(format!(
            "The drill {} ({kind}) would restore {}@{snapshot} into {}.",
            plan.drill, it.source, it.sandbox
        ));
    }
    if !plan.checks.is_empty() {
        app.output.result(format!("It would then check: {}.", plan.checks.join(", ")));
    }
}

fn print_report(report: &DrillReport, app: &App) {
    for source in &report.sources {
        let place = source.sandbox.as_ref().map_or_default(|sandbox| format!(", in {sandbox}"));
        app.output.heading(&format!("{}{place}", source.source));
        let mut table = Table::new(&["check", "result", "details"]);
        for check in &source.checks {
            let result = match check.result {
                Verdict::Passed => "passed",
                Verdict::Warning => "warning",
                Verdict::Failed => "FAILED",
            };
            table.row([check.label().as_str(), result, &check.message]);
        }
        app.output.table(&table);
    }
    if report.passed && report.recorded {
        let took = text::span(Duration::from_millis(report.duration_ms));
        app.output.result(format!("The drill {} passed in {took}. Its result is in the audit log.", report.drill));
    }
}

fn ls(options: &DrillLs, app: &App) -> Result<(), Failure> {
    let listing = listing::list(app, options.source.as_deref(), options.history)?;
    let DrillListing { results, untested, scheduled } = &listing;
    let columns = ["source", "drill", "kind", "time", "result", "#RTO", "#RPO", "by", "#event"];
    let mut table = Table::new(if options.history { &columns } else { columns.get(..7).unwrap_or_default() });
    for line in results {
        let (it, length) = (&line.result, |ms: Option<u64>| ms.map_or_else(|| "-".to_owned(), text::length));
        let cells = [
            line.source.clone(),
            it.drill.clone(),
            it.kind.clone(),
            text::time(it.time),
            it.result(),
            length(it.rto_ms),
            length(it.rpo_ms),
        ];
        table.row(cells.into_iter().chain(line.operator.clone()).chain(line.event.map(|it| it.to_string())));
    }
    if !table.is_empty() {
        app.output.table(&table);
    }
    match untested.as_slice() {
        [] if results.is_empty() => app.output.say("There are no sources."),
        [] => {}
        [only] => app.output.say(format!("No drill is recorded for {only}. Run one: strongroom drill run {only}")),
        [first, ..] => {
            app.output.say(format!(
                "No drill is recorded for {} sources. Run one: strongroom drill run {first}",
                untested.len()
            ));
        }
    }
    if !scheduled.is_empty() {
        app.output.heading("Scheduled on this host");
        let mut table = Table::new(&["source", "drill", "kind", "schedule", "next"]);
        for it in scheduled {
            table.row([
                &it.subject,
                &it.drill,
                it.kind.word(),
                &it.schedule,
                &it.next_start.map_or_default(text::time),
            ]);
        }
        app.output.table(&table);
    }
    app.output.document(Schema::Drills, &listing);
    Ok(())
}

fn add(options: &DrillAdd, app: &App) -> Result<(), Failure> {
    let (app, drill) = load(&options.drill, app)?;
    let when =
        options.at.as_deref().map_or_else(|| When::Every(options.every.as_deref().unwrap_or_default()), When::At);
    let change = schedule::add(&app, drill, when, options.drill.plan)?;
    let (it, verb) = (&change.scheduled, if change.done { "runs" } else { "would run" });
    let first = it.next_start.map_or_default(text::time);
    app.output.result(format!(
        "The drill {} of {} {verb} on this host {}, first at {first}.",
        it.drill, it.subject, it.schedule
    ));
    if !app.installation().defaults.runs_drills {
        app.output.say("Scheduled drills run only while `strongroom up` or `strongroom agent run` is running here.");
    }
    app.output.document(Schema::DrillSchedule, &change);
    Ok(())
}

fn rm(options: &DrillRm, app: &App) -> Result<(), Failure> {
    let change = schedule::remove(app, &options.source, options.name.as_deref(), options.plan)?;
    let (it, verb) = (&change.scheduled, if change.done { "Removed" } else { "Would remove" });
    app.output.result(format!("{verb} the drill {} of {} from the schedule.", it.drill, it.subject));
    app.output.document(Schema::DrillSchedule, &change);
    Ok(())
}
