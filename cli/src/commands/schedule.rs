//! `schedule …`: the backup policies of sources, and their runs.

pub(crate) mod show;

use serde::Serialize;
use strongroom_model::failure::Failure;
use strongroom_operations::govern::policy;
use strongroom_operations::govern::residency_plan::ResidencyPlan;
use strongroom_operations::govern::retention::impact::RetentionImpact;
use strongroom_operations::installation::client::new_run;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::schedule::Schedule;
use strongroom_operations::installation::stored_policy::KeyChange;

use super::policy::approve;
use crate::app::App;
use crate::args::operator::Asked;
use crate::args::schedule::{ScheduleCap, ScheduleOne, ScheduleRun, ScheduleSet, ScheduleStop, ScheduleVerb};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::values;

/// What was done, for programs.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct ChangeDocument<'a> {
    #[schemars(extend("enum" = ["set", "run", "stop", "pause", "resume", "cap"]))]
    action: &'static str,
    #[schemars(pattern("^[0-9a-f]+$"))]
    source: &'a str,
    name: &'a str,
    /// The run that was requested or cancelled.
    #[serde(skip_serializing_if = "Option::is_none")]
    run: Option<String>,
    /// The policy settings that differ.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    changes: Vec<KeyChange>,
    /// What they mean for residency, if those rules change.
    #[serde(skip_serializing_if = "Option::is_none")]
    residency: Option<ResidencyPlan>,
    /// Whether the change was made; false for a plan.
    done: bool,
}

/// Runs a verb.
pub(super) fn run(verb: &ScheduleVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        ScheduleVerb::Set(options) => set(options, app),
        ScheduleVerb::Show(options) => show::one(options, app),
        ScheduleVerb::Ls(cluster) => show::all(cluster, app),
        ScheduleVerb::Next(cluster) => show::next(cluster, app),
        ScheduleVerb::Run(options) => by_hand(options, app),
        ScheduleVerb::Stop(options) => stop(options, app),
        ScheduleVerb::Pause(options) => pause(options, true, app),
        ScheduleVerb::Resume(options) => pause(options, false, app),
        ScheduleVerb::Cap(options) => cap(options, app),
    }
}

fn open(source: &str, asked: &Asked, app: &App) -> Result<Schedule, Failure> {
    Schedule::read(Coordinator::open(&app.at(&asked.cluster))?, source)
}

impl<'a> ChangeDocument<'a> {
    fn new(action: &'static str, schedule: &'a Schedule, asked: &Asked) -> Self {
        let (source, name) = (&schedule.row.source, schedule.name());
        Self { action, source, name, run: None, changes: Vec::new(), residency: None, done: !asked.plan }
    }

    fn show(&self, app: &App) -> Exit {
        if self.done {
            app.output.result(format!("Done: {} {}.", self.action, self.name));
        }
        app.output.document(Schema::ScheduleChange, self);
        Exit::Done
    }
}

fn set(options: &ScheduleSet, app: &App) -> Result<Exit, Failure> {
    let app = &app.at(&options.asked.cluster).with_policy_key(&options.signing);
    let from_file = options.file.as_deref().map(policy::of_file).transpose()?;
    let mut schedule = open(&options.source, &options.asked, app)?;
    let change = schedule.plan_policy(app, from_file, &(&options.terms).into())?;
    if change.changes.is_empty() {
        app.output.say(format!("The backup policy of {} already has these settings.", schedule.name()));
    } else {
        app.output.table(&values::changes(&change.settings));
        for step in &change.steps {
            app.output.say(format!("New: {step}."));
        }
        approve(&app.output, change.residency.as_slice(), options.yes || options.asked.plan)?;
        let impact = RetentionImpact::of_change(&mut schedule, &change)?;
        super::confirm::retention(&app.output, impact.as_slice(), options.yes || options.asked.plan)?;
        if !options.asked.plan {
            schedule.set_policy(app, &change)?;
        }
        app.note_if_stopped("Scheduled backups run");
    }
    Ok(ChangeDocument {
        changes: change.changes,
        residency: change.residency,
        ..ChangeDocument::new("set", &schedule, &options.asked)
    }
    .show(app))
}

fn by_hand(options: &ScheduleRun, app: &App) -> Result<Exit, Failure> {
    let mut schedule = open(&options.source, &options.asked, app)?;
    if !schedule.coordinator.has_scheduler() {
        return run_here(schedule, options, app);
    }
    schedule.require_live("start a run")?;
    let past = if options.force { ", ignoring blackouts and concurrency limits" } else { "" };
    let run = (!options.asked.plan).then(|| new_run(app)).transpose()?;
    if let Some(run) = run {
        schedule.request_run(run, options.force)?;
    }
    app.output.say(format!("A run of {} will start as soon as its agent accepts it{past}.", schedule.name()));
    let run = run.map(|run| run.to_string());
    Ok(ChangeDocument { run, ..ChangeDocument::new("run", &schedule, &options.asked) }.show(app))
}

fn run_here(schedule: Schedule, options: &ScheduleRun, app: &App) -> Result<Exit, Failure> {
    schedule.check_run(app, options.force)?;
    app.output.say(format!("The room is not `up`, so this command takes the run of {} itself.", schedule.name()));
    let (source, name) = (&schedule.row.source.clone(), &schedule.name().to_owned());
    let document = ChangeDocument {
        action: "run",
        source,
        name,
        run: None,
        changes: Vec::new(),
        residency: None,
        done: !options.asked.plan,
    };
    if options.asked.plan {
        return Ok(document.show(app));
    }
    let run = new_run(app)?;
    let mut report = schedule.run_here(app, run)?;
    report.duration_ms = crate::stopwatch::elapsed_ms();
    let exit = super::backup::summarise(&app.output, &report);
    ChangeDocument { run: Some(run.to_string()), ..document }.show(app);
    Ok(exit)
}

fn stop(options: &ScheduleStop, app: &App) -> Result<Exit, Failure> {
    let mut schedule = open(&options.source, &options.asked, app)?;
    let run = schedule.current_run()?;
    if !options.asked.plan {
        schedule.cancel_run(&run)?;
    }
    app.output.say(format!("Run {run} of {} will be cancelled.", schedule.name()));
    Ok(ChangeDocument { run: Some(run), ..ChangeDocument::new("stop", &schedule, &options.asked) }.show(app))
}

fn pause(options: &ScheduleOne, is_paused: bool, app: &App) -> Result<Exit, Failure> {
    let app = &app.at(&options.asked.cluster);
    let schedule = open(&options.source, &options.asked, app)?;
    schedule.require_live("pause or resume runs")?;
    let (action, says) =
        if is_paused { ("pause", "only on request") } else { ("resume", "according to its backup policy") };
    let stops_journal =
        is_paused && strongroom_operations::installation::coordinator::rows::is_continuous(&schedule.row);
    let (source, name) = (&schedule.row.source.clone(), &schedule.name().to_owned());
    if !options.asked.plan {
        strongroom_operations::sources::continuous::set_paused(app, schedule, is_paused)?;
    }
    app.output.say(format!("{name} will run {says} from now on."));
    if stops_journal {
        app.output.warn("its journal stops too, so the pause will be a gap and will breach the RPO");
    }
    let done = !options.asked.plan;
    Ok(ChangeDocument { action, source, name, run: None, changes: Vec::new(), residency: None, done }.show(app))
}

fn cap(options: &ScheduleCap, app: &App) -> Result<Exit, Failure> {
    let mut schedule = open(&options.source, &options.asked, app)?;
    let cap = u32::from(options.cap);
    if !options.asked.plan {
        schedule.set_cap(cap)?;
    }
    let name = schedule.name();
    app.output
        .say(format!("The hosts of {name}, which other sources may share, will have a concurrency limit of {cap}."));
    Ok(ChangeDocument::new("cap", &schedule, &options.asked).show(app))
}
