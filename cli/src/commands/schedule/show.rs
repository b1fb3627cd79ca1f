//! `schedule show|ls|next`: contracts and what comes of them.

use std::time::Duration;

use serde::Serialize;
use strongroom_core::contract::{BackupPolicy, Cadence};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_operations::govern::policy;
use strongroom_operations::govern::policy::format::{self, quota};
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::forecast::{NO_SCHEDULER, reason};
use strongroom_operations::installation::coordinator::rows::name;
use strongroom_operations::installation::schedule::{self, Schedule};
use strongroom_proto::operators::v1::{SourceOutlook, SourceRow};

use crate::app::App;
use crate::args::coordinator::Cluster;
use crate::args::schedule::ScheduleShow;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct ScheduleDocument<'a> {
    #[schemars(pattern("^[0-9a-f]+$"))]
    source: &'a str,
    name: &'a str,
    /// The number of changes to the policy.
    terms_version: u32,
    paused: bool,
    disabled: bool,
    /// The backup policy, as `docs/guides/schedule.md` describes it.
    contract: &'a BackupPolicy,
}

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct SchedulesDocument {
    schedules: Vec<ScheduleLine>,
}

#[derive(Serialize, schemars::JsonSchema)]
struct ScheduleLine {
    #[schemars(pattern("^[0-9a-f]+$"))]
    source: String,
    name: String,
    rpo_ms: u64,
    debt_ms: u64,
    paused: bool,
    disabled: bool,
    /// Why it runs or waits, such as `running`, `not-due`, `outside-windows`, `blackout`, `back-off`, `paused`, `disabled`,
    /// `refused`, `unattended`, `unplannable`, `host-group-full`, `cluster-full` or `ready`; null without a scheduler.
    because: Option<String>,
    next_start: Option<String>,
}

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct NextDocument {
    /// Whether a scheduler is running.
    planned: bool,
    runs: Vec<NextLine>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
struct NextLine {
    #[schemars(pattern("^[0-9a-f]+$"))]
    source: String,
    name: String,
    because: String,
    next_start: Option<String>,
    /// Its position in the queue.
    position: Option<u32>,
    /// Periods that passed without a run.
    missed: u64,
    #[serde(skip)]
    start: Option<WallTime>,
}

/// Shows one contract.
pub(super) fn one(options: &ScheduleShow, app: &App) -> Result<Exit, Failure> {
    let schedule = Schedule::read(Coordinator::look(&app.at(&options.cluster))?, &options.source)?;
    let (kept, row) = (schedule.policy()?, schedule.row);
    if options.toml {
        app.output.result(policy::to_toml(&kept)?.trim_end());
    } else {
        app.output.result(page(name(&row), &kept, &row).trim_end());
    }
    let (source, terms_version) = (row.source.as_str(), row.terms_version);
    let (paused, disabled) = (row.is_paused, row.is_disabled);
    let document = ScheduleDocument { source, name: name(&row), terms_version, paused, disabled, contract: &kept };
    app.output.document(Schema::Schedule, &document);
    Ok(Exit::Done)
}

/// How often runs come, in words.
fn cadence(cadence: &Cadence) -> String {
    match cadence {
        Cadence::Continuous(snapshots) => {
            format!("{}, and a continuous journal", self::cadence(&Cadence::new(snapshots.clone(), false)))
        }
        Cadence::Every(every) => format!("every {}", text::interval(u64::from(every.minutes) * 60)),
        Cadence::Calendar(it) => {
            let times: Vec<String> = it.at.iter().map(ToString::to_string).collect();
            let days = if it.weekdays.len() == 7 { "daily" } else { "on some days" };
            format!("{days} at {} {}", times.join(", "), it.zone)
        }
    }
}

fn page(name: &str, contract: &BackupPolicy, row: &SourceRow) -> String {
    let jurisdictions: Vec<&str> =
        contract.jurisdictions.iter().map(strongroom_core::contract::Jurisdiction::as_str).collect();
    let state = strongroom_operations::sources::state(row);
    let regions = text::plural(contract.regions.into(), "region", "regions");
    let lines = [
        ("source", format!("{name} ({state}, policy version {})", row.terms_version)),
        ("RPO", if row.is_imported { "none".to_owned() } else { text::interval(contract.rpo_s) }),
        ("RTO", text::interval(contract.rto_s)),
        ("runs", if row.is_imported { "none".to_owned() } else { cadence(&contract.cadence) }),
        ("windows", if contract.windows.is_empty() { "always".to_owned() } else { contract.windows.len().to_string() }),
        ("blackouts", contract.blackouts.len().to_string()),
        ("jitter", text::interval(contract.jitter_s.into())),
        ("max run time", text::interval(u64::from(contract.run_minutes_max) * 60)),
        ("attempts", contract.retries.attempts_max.to_string()),
        ("priority", contract.priority.to_string()),
        ("copies", format!("{} in {regions}, in {}", contract.copies, jurisdictions.join(", "))),
        ("retention", format::keep(contract)),
    ];
    let environment = contract.environment.is_some().then(|| ("environment", contract.environment().to_owned()));
    let tags = contract.snapshot_tags().next().map(|_| ("tags", contract.tags_with(&[]).join(", ")));
    let shown: Vec<String> = lines
        .into_iter()
        .chain((!contract.forbidden.is_empty()).then(|| ("forbidden", format::jurisdictions(&contract.forbidden))))
        .chain((!contract.restore_in.is_empty()).then(|| ("restore in", format::jurisdictions(&contract.restore_in))))
        .chain(contract.defaults.iter().map(|it| ("default", format!("{}: {}", it.scope, format::default(it)))))
        .chain(contract.full_every_days.map(|days| ("full every", text::interval(u64::from(days) * 86_400))))
        .chain(contract.quota_bytes.map(|bytes| ("quota", quota(bytes))))
        .chain(environment)
        .chain(tags)
        .chain(contract.owner.as_ref().map(|owner| ("owner", owner.as_str().to_owned())))
        .chain(contract.set.as_ref().map(|set| ("set", set.name.as_str().to_owned())))
        .chain(contract.standby.as_ref().map(|agent| ("standby", agent.as_str().to_owned())))
        .map(|(key, value)| format!("{key:<12} {}", text::shown(&value)))
        .collect();
    shown.join("\n")
}

/// Lists all contracts.
pub(super) fn all(cluster: &Cluster, app: &App) -> Result<Exit, Failure> {
    let (sources, outlook) = schedule::all(&app.at(cluster))?;
    let mut table = Table::new(&["source", "#RPO", "#overdue", "state", "next"]);
    let mut schedules = Vec::new();
    for row in &sources {
        let line = next_line(row, outlook.source(&row.source));
        let debt = Duration::from_millis(row.rpo_debt_ms).as_secs();
        let owes = if debt > 0 { text::rough(debt.saturating_mul(1_000)) } else { "-".to_owned() };
        let state = strongroom_operations::sources::state(row);
        let next = line.start.map_or_default(text::time);
        let rpo = if row.is_imported { "-".to_owned() } else { text::interval(row.rpo_ms / 1_000) };
        table.row([name(row), &rpo, &owes, state, &next]);
        schedules.push(ScheduleLine {
            source: row.source.clone(),
            name: name(row).to_owned(),
            rpo_ms: row.rpo_ms,
            debt_ms: row.rpo_debt_ms,
            paused: row.is_paused,
            disabled: row.is_disabled,
            because: (!line.because.is_empty()).then_some(line.because),
            next_start: line.next_start,
        });
    }
    if table.is_empty() {
        app.output.say("No source is registered yet.");
    } else {
        app.output.table(&table);
    }
    app.output.document(Schema::Schedules, &SchedulesDocument { schedules });
    Ok(Exit::Done)
}

fn next_line(row: &SourceRow, seen: Option<&SourceOutlook>) -> NextLine {
    let seen = seen.cloned().unwrap_or_default();
    let start = (seen.next_start_wall_us != 0).then_some(WallTime(seen.next_start_wall_us));
    NextLine {
        source: row.source.clone(),
        name: name(row).to_owned(),
        because: seen.because,
        next_start: start.map(|start| start.to_string()),
        position: (seen.position != 0).then_some(seen.position),
        missed: seen.missed,
        start,
    }
}

/// Runs in the order in which they come: those that could start first, those that can't be foreseen last.
fn in_order(mut lines: Vec<NextLine>) -> Vec<NextLine> {
    let key =
        |line: &NextLine| (line.start.is_none(), line.start, line.position.unwrap_or_default(), line.name.clone());
    lines.sort_by_key(key);
    lines
}

/// Lists the runs that come next.
pub(super) fn next(cluster: &Cluster, app: &App) -> Result<Exit, Failure> {
    let app = &app.at(cluster);
    let has_scheduler = app.has_scheduler();
    let (sources, outlook) = schedule::all(app)?;
    if has_scheduler && !outlook.is_planned() && !sources.is_empty() {
        app.output.document(Schema::ScheduleNext, &NextDocument { planned: false, runs: Vec::new() });
        let failure = Failure::new(Code::Busy, "the scheduler has not planned any runs yet");
        return Err(failure.advise("Try again in a few seconds: a new leader loads all sources first."));
    }
    let unscheduled = SourceOutlook { because: NO_SCHEDULER.to_owned(), ..SourceOutlook::default() };
    let seen = |row: &SourceRow| if has_scheduler { outlook.source(&row.source) } else { Some(&unscheduled) };
    let runs = in_order(sources.iter().map(|row| next_line(row, seen(row))).collect());
    let mut table = Table::new(&["starts", "source", "why", "#missed"]);
    for line in &runs {
        let starts = line.start.map_or_else(|| "-".to_owned(), text::time);
        let waits = line.position.map_or_default(|position| format!(" (queue position {position})"));
        let missed = if line.missed > 0 { text::count(line.missed) } else { String::new() };
        table.row([&starts, &line.name, &format!("{}{waits}", reason(&line.because)), &missed]);
    }
    if table.is_empty() {
        app.output.say("No source is registered yet.");
    } else {
        app.output.table(&table);
    }
    app.output.document(Schema::ScheduleNext, &NextDocument { planned: has_scheduler, runs });
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(name: &str, start: Option<i64>, position: Option<u32>) -> NextLine {
        let start = start.map(WallTime);
        NextLine {
            source: String::new(),
            name: name.into(),
            because: "not-due".into(),
            next_start: None,
            position,
            missed: 0,
            start,
        }
    }

    #[test]
    fn runs_come_in_the_order_of_their_starts_and_turns() {
        let lines = vec![
            line("never", None, None),
            line("later", Some(20), None),
            line("second", Some(10), Some(2)),
            line("first", Some(10), Some(1)),
        ];
        let names: Vec<String> = in_order(lines).into_iter().map(|line| line.name).collect();
        assert_eq!(names, ["first", "second", "later", "never"]);
    }
}
