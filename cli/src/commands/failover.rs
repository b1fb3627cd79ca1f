//! `failover …` and `source move`.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::protect::failover::plan::{RegionPlan, plan};
use strongroom_operations::protect::failover::run::{self, MoveRequest, RunReport};
use strongroom_operations::protect::failover::settings::SettingsUpdate;
use strongroom_operations::protect::failover::target::RestoreLogin;
use strongroom_operations::protect::failover::unsent::Discard;
use strongroom_operations::protect::failover::{MoveReport, Outcome, SourcePlan, stop};

use super::confirm::confirm;
use crate::app::App;
use crate::args::failover::{FailoverDiscard, FailoverSet, FailoverStop, FailoverVerb, SourceMove, Takeover};
use crate::exit::Exit;
use crate::render::json::{MessageType, Schema};
use crate::render::table::Table;
use crate::render::text::{self, rough};
use crate::render::{Output, values};

pub(super) fn run(verb: &FailoverVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        FailoverVerb::Plan(options) => {
            let plan = plan(&app.at(&options.cluster), &options.region)?;
            show_plan(&app.output, &plan);
            app.output.document(Schema::FailoverPlan, &plan);
            Ok(Exit::Done)
        }
        FailoverVerb::Run(options) => {
            let (takeover, app) = (&options.takeover, app.monitoring(&options.takeover.access));
            let approve = |plan: &RunReport| approve(&app.output, takeover, plan);
            Ok(show_result(&app.output, &run::fail_over(&app, &options.region, takeover.options(), &approve)?))
        }
        FailoverVerb::Stop(options) => stop(options, app),
        FailoverVerb::Set(options) => set(options, app),
        FailoverVerb::Discard(options) => discard(options, app),
    }
}

pub(super) fn move_source(options: &SourceMove, app: &App) -> Result<Exit, Failure> {
    let (takeover, app) = (&options.takeover, app.monitoring(&options.takeover.access));
    let request = MoveRequest {
        source: &options.name,
        url: options.url.as_deref(),
        password_file: options.password_file.as_deref(),
        restores: !options.no_restore,
        options: takeover.options(),
    };
    let approve = |plan: &RunReport| approve(&app.output, takeover, plan);
    let password_file = options.restore_password_file.as_deref();
    let login = options.restore_url.as_deref().map(|url| RestoreLogin { url, password_file });
    Ok(show_result(&app.output, &run::move_source(&app, &request, login, &approve)?))
}

/// A duration against its objective.
pub(super) fn against(ms: Option<u64>, objective_ms: u64, objective: &str) -> String {
    match ms {
        None => "-".to_owned(),
        Some(ms) if ms > objective_ms => format!("{}, OVER its {objective} of {}", rough(ms), rough(objective_ms)),
        Some(ms) => format!("{} ({objective} {})", rough(ms), rough(objective_ms)),
    }
}

fn plan_row(it: &SourcePlan) -> [String; 5] {
    let database = match (it.outcome.obstacle(), &it.standby) {
        (Some(obstacle), _) => format!("BLOCKED: {obstacle}"),
        (None, Some(standby)) if it.outcome == Outcome::FailsOver => format!("{} → {standby}", it.agent),
        (None, _) => format!("stays with {}", it.agent),
    };
    let (lost, new) = (it.lost_depots.join(", "), it.new_depots.join(", "));
    let copies = match (it.has_compliant_home, lost.is_empty(), new.is_empty()) {
        (false, _, true) => "NO COMPLIANT HOME for new copies".to_owned(),
        (false, _, false) => format!("depot {lost} → {new}; NO COMPLIANT HOME for the rest"),
        (true, true, _) => "unaffected".to_owned(),
        (true, false, _) => format!("depot {lost} → {new}"),
    };
    let data_loss = against(it.data_loss_ms, it.rpo_ms, "RPO");
    [it.source.clone(), database, data_loss, against(it.recovery_ms, it.rto_ms, "RTO"), copies]
}

pub(super) fn show_plan(output: &Output, plan: &RegionPlan) {
    let state = plan
        .liveness
        .map_or_else(|| " has not been heard by the new leader yet".to_owned(), |state| format!(" is {state}"));
    if plan.sources.is_empty() {
        return output.result(format!("Region {}{state}. Its loss affects no source.", plan.region));
    }
    output.say(format!("Region {}{state}. Without it:\n", plan.region));
    let mut table = Table::new(&["source", "database", "data loss", "expected recovery", "copies"]);
    for it in &plan.sources {
        table.row(plan_row(it));
    }
    output.table(&table);
    if plan.sources.iter().any(|it| it.outcome == Outcome::FailsOver) {
        output.say("\nNot checked: the standbys' databases. On their hosts, add --plan to `failover run` below.");
    }
    output.say(if plan.actions.is_empty() { "\nNobody has to act." } else { "\nWho must act:" });
    for action in &plan.actions {
        output.say(text::shown(&format!("  {}: {}", action.who, action.what)));
    }
}

/// Shows what a takeover would do, and asks whether to go on.
fn approve(output: &Output, options: &Takeover, plan: &RunReport) -> Result<bool, Failure> {
    for MoveReport { source, from, to, target, snapshot, point, .. } in &plan.sources {
        output.say(match (snapshot, &plan.region) {
            (Some(id), Some(_)) => {
                let what = point.as_ref().map_or_else(|| format!("snapshot {}", text::short(id)), |point| format!("it at {point}"));
                format!("Fail over {source} from {from} to {to}: restore {what} into {target}.")
            }
            (Some(_), None) => format!("Move {source} from {from} to {to}: back it up, and restore it into {target}. Stop its application first."),
            (None, _) => format!("Hand {source} from {from} to {to}, which backs it up from {target}."),
        });
        super::point::show_plan(output, point.as_ref().filter(|_| plan.region.is_some()));
    }
    if let Some(region) = plan.region.as_ref().filter(|_| plan.is_region_up) {
        output.warn(format!(
            "region {region} still responds, and what was written since the last backup would be left behind; \
             `strongroom source move` loses nothing"
        ));
    }
    if !options.plan && !options.yes {
        let sources = text::plural(plan.sources.len() as u64, "source", "sources");
        confirm(
            &format!("Take over {sources}?"),
            &format!("{sources} would move to this host"),
            "nothing was changed",
        )?;
    }
    Ok(!options.plan)
}

pub(super) fn show_result(output: &Output, report: &RunReport) -> Exit {
    for it in report.sources.iter().filter(|it| it.done) {
        let measured = it.rpo_ms.zip(it.rto_ms).map(|(rpo_ms, rto_ms)| {
            let span = |ms| text::span(std::time::Duration::from_millis(ms));
            format!(" RPO {}, RTO {}.", span(rpo_ms), span(rto_ms))
        });
        output.result(format!(
            "The source {} has moved to agent {}.{}",
            it.source,
            it.to,
            measured.unwrap_or_default()
        ));
        super::point::show_result(output, it.point.as_ref());
        if let Some(snapshot) = &it.next_snapshot {
            let state = if it.protected { "protected" } else { "stored, and waits for its other copies" };
            output.say(format!("  Its history continues with snapshot {}, which is {state}.", text::short(snapshot)));
        }
        output.say(format!("  Next: point its application at {}", it.target));
        output.say(format!("  Then check its standby: strongroom schedule show {}", it.source));
    }
    for it in report.skipped.iter().filter(|it| it.code.is_none()) {
        output.result(format!("Not taken over here: {}: {}.", it.source, it.reason));
    }
    if report.sources.is_empty() && report.skipped.is_empty() {
        output.result("No source is left in that region.");
    }
    output.message(Schema::Failover, MessageType::Summary, report);
    let incomplete = report.sources.iter().filter_map(|it| it.incomplete.clone());
    let next = if report.done {
        Code::RestoreIncomplete.remedy()
    } else {
        "As an administrator of that server, correct each problem in the warnings, then repeat the plan."
    };
    let incomplete: Vec<Failure> =
        incomplete.map(|what| Failure::new(Code::RestoreIncomplete, what).advise(next)).collect();
    report.failures.iter().chain(&incomplete).for_each(|failure| output.found(failure));
    report.failures.iter().chain(&incomplete).next().map_or(Exit::Done, |failure| Exit::Found(failure.code()))
}

fn stop(options: &FailoverStop, app: &App) -> Result<Exit, Failure> {
    let FailoverStop { region, source, asked } = options;
    let report = stop::stop(&app.at(&asked.cluster), region.as_deref(), source.as_deref(), asked.plan)?;
    for it in &report.sources {
        let verb = if report.done { "is back with" } else { "would go back to" };
        app.output.result(format!("The source {} {verb} agent {}.", it.source, it.agent));
    }
    if report.sources.is_empty() {
        app.output
            .result("No source is waiting for its new agent. To undo a finished move: strongroom source move NAME");
    }
    app.output.document(Schema::FailoverStop, &report);
    Ok(Exit::Done)
}

fn set(options: &FailoverSet, app: &App) -> Result<Exit, Failure> {
    let FailoverSet { automatic, repair_delay, repair_rate, asked } = options;
    let update =
        SettingsUpdate { automatic: *automatic, repair_delay: repair_delay.clone(), repair_rate: repair_rate.clone() };
    let mut coordinator = Coordinator::open(&app.at(&asked.cluster))?;
    let mut report = update.plan(&mut coordinator)?;
    if report.changes.is_empty() {
        app.output.result(report.lines().map(|(key, value)| format!("{key:<13} {value}")).join("\n"));
    } else {
        app.output.table(&values::changes(&report.changes));
        if !asked.plan {
            report.apply(&mut coordinator)?;
            app.output.result("Changed the failover settings.");
        }
    }
    app.output.document(Schema::FailoverSettings, &report);
    Ok(Exit::Done)
}

fn discard(options: &FailoverDiscard, app: &App) -> Result<Exit, Failure> {
    let app = app.at(&options.asked.cluster).with_agent(&options.keeper);
    let mut discard = Discard::plan(&app, &options.name)?;
    let mut unsent = text::plural(discard.unsent.len() as u64, "snapshot", "snapshots");
    if discard.unsent_segments > 0 {
        let segments = text::plural(discard.unsent_segments as u64, "journal segment", "journal segments");
        unsent = format!("{unsent} and the transactions of {segments}");
    }
    app.output
        .say(format!("Delete this host's spool and cache of {}, with {unsent} that no depot has.", discard.source));
    if !options.asked.plan {
        if !options.yes {
            confirm("Delete them?", "snapshots would be deleted", "nothing was deleted")?;
        }
        discard.apply(&app)?;
        app.output.result(format!("Deleted {unsent}."));
    }
    app.output.document(Schema::FailoverDiscard, &discard);
    Ok(Exit::Done)
}
