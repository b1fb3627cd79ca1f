//! Lists recent runs with their results and the reasons for failures.
//!
//! The coordinator knows each run's state and error code. Its times and the reason come from the agent's history: from the
//! agent's directory if that is on this host, and otherwise through the coordinator, encrypted to the source's key.

use serde::Serialize;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::history::{self, ReportedRun, RunRecord};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text::time_or_null;
use strongroom_proto::common::v1::{JobKind, JobRequest};
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{Listing, RunRow, SourceRow};
use strongroom_retention::suspects::Assessment;

use crate::Client;
use crate::installation::agent_job::{Need, details};
use crate::installation::client::new_run;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::relay::ask_once;
use crate::installation::coordinator::rows::{self, id_of, name};

/// One run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct RunLine {
    /// Its id; null if the agent started it while no coordinator answered.
    pub run: Option<String>,
    /// The name of its source.
    pub source: String,
    /// Why it was started; `unknown` on a host without an operator's identity.
    #[schemars(extend("enum" = ["schedule", "retry", "manual", "forced", "offline", "unknown"]))]
    pub cause: String,
    /// `durable` is a success whose snapshot still lacked copies when the run ended.
    #[schemars(extend("enum" = ["queued", "started", "succeeded", "durable", "failed", "abandoned"]))]
    pub state: String,
    /// When it ended; null if it has not, or if neither its agent nor the coordinator has the time.
    #[serde(serialize_with = "time_or_null")]
    #[schemars(with = "Option<String>", extend("format" = "date-time"))]
    pub ended: Option<WallTime>,
    /// How long it took.
    pub duration_ms: Option<u64>,
    /// The snapshot that it took.
    pub snapshot: Option<String>,
    /// The result of that snapshot's comparison with earlier ones; null if the coordinator does not report it.
    pub comparison: Option<Assessment>,
    /// The error code of a failed run.
    pub code: Option<String>,
    /// Why it failed: the agent's message if that can be read, otherwise the meaning of the code.
    pub reason: Option<String>,
    /// What to do about the failure.
    pub next: Option<String>,
    /// Whether `reason` is the agent's message.
    pub detailed: bool,
}

impl RunLine {
    fn of_row(source: &str, row: RunRow) -> Self {
        let code = row.failure.trim_start_matches("SR").parse().ok().and_then(Code::of_number);
        let is_timed = row.started_ms != 0 && row.finished_ms != 0;
        let line = Self {
            run: Some(row.run),
            source: source.to_owned(),
            cause: row.cause,
            state: row.state,
            duration_ms: is_timed.then(|| row.finished_ms.saturating_sub(row.started_ms)),
            snapshot: Some(row.snapshot).filter(|id| !id.is_empty()),
            comparison: (!row.comparison.is_empty()).then(|| Assessment::named(&row.comparison)),
            code: Some(row.failure).filter(|code| !code.is_empty()),
            ..Self::default()
        };
        line.explained_by(code)
    }

    /// A run that only the agent's history describes.
    fn of_record(source: &str, record: &RunRecord) -> Self {
        let code = Code::of_number(record.failed);
        let line = Self {
            run: record.run.map(|id| id.to_string()),
            source: source.to_owned(),
            cause: if record.run.is_some() { "unknown" } else { "offline" }.to_owned(),
            state: if record.failed == 0 { "durable" } else { "failed" }.to_owned(),
            snapshot: record.snapshot.map(|id| id.to_string()),
            code: code.map(|code| code.to_string()),
            ..Self::default()
        };
        line.explained_by(code).with(record)
    }

    fn explained_by(self, code: Option<Code>) -> Self {
        let reason = code.map(|code| code.title().trim().trim_end_matches('.').to_owned());
        let next = code.map(|code| match code {
            Code::Incomplete => format!("Run `strongroom show {}@latest` to see what is missing and why.", self.source),
            _ => code.remedy().to_owned(),
        });
        Self { reason, next, ..self }
    }

    /// Adds what the agent has recorded.
    fn with(mut self, record: &RunRecord) -> Self {
        self.ended = Some(record.ended);
        self.duration_ms = u64::try_from(record.ended.0.saturating_sub(record.started.0) / 1_000).ok();
        if let Some(error) = record.error.as_ref().filter(|error| self.state == "failed" && !error.causes.is_empty()) {
            (self.reason, self.detailed) = (Some(error.causes.join(": ")), true);
            self.next = error.next.clone().or(self.next);
        }
        self
    }

    /// Its cause, for people. `backup` forces its run, which they need not know.
    pub fn cause_text(&self) -> &str {
        if self.cause == "forced" { "manual" } else { &self.cause }
    }

    /// Its state, for people.
    pub fn state_text(&self) -> &str {
        match self.state.as_str() {
            "started" => "running",
            // The snapshot may be in the agent's spool alone.
            "durable" => "captured",
            state => state,
        }
    }

    /// Whether the run has ended.
    pub fn is_finished(&self) -> bool {
        !matches!(self.state.as_str(), "queued" | "started")
    }
}

/// Reads agents' histories.
pub struct Histories<'a> {
    client: &'a Client,
    local: Option<AgentFolder>,
}

impl<'a> Histories<'a> {
    /// Call it before the coordinator is opened.
    pub(crate) fn new(client: &'a Client) -> Self {
        Self { client, local: client.local_agent().ok().flatten() }
    }

    /// The history of a source; empty if its agent does not answer, and without reasons if there is no key.
    fn read(&self, coordinator: &mut Coordinator, row: &SourceRow) -> Option<Vec<RunRecord>> {
        Some(self.report(coordinator, row, |_| true)?.into_iter().map(|it| it.record).collect())
    }

    /// The same with what the journal lacks. The key is opened only if `wants_details` accepts the redacted report.
    pub(crate) fn report(
        &self,
        coordinator: &mut Coordinator,
        row: &SourceRow,
        wants_details: fn(&[ReportedRun]) -> bool,
    ) -> Option<Vec<ReportedRun>> {
        let (source, agent) = (id_of(row).ok()?, &row.facts.as_ref()?.agent);
        if let Some(folder) = self.local.as_ref().filter(|folder| folder.agent().0.as_slice() == agent) {
            return Some(history::report(folder, source));
        }
        let (job, source) = (new_run(self.client).ok()?.0.to_vec(), source.0.to_vec());
        let request = JobRequest { job, source, kind: JobKind::History.into(), ..JobRequest::default() };
        let result = ask_once(coordinator, &request).ok()??;
        let redacted: Vec<ReportedRun> = serde_json::from_slice(&result.totals).ok()?;
        let detailed = wants_details(&redacted).then(|| details(self.client, &request, &result, Need::Optional).ok());
        Some(detailed.flatten().unwrap_or(redacted))
    }
}

/// The runs of a source, the newest first. Without `histories` they have no times, and their reasons say nothing about the
/// source.
pub(crate) fn of_source(
    coordinator: &mut Coordinator,
    row: &SourceRow,
    histories: Option<&Histories<'_>>,
) -> Result<Vec<RunLine>, Failure> {
    let rows = coordinator.newest(Listing::Runs, &row.source, "can't list the runs")?;
    let records = histories.and_then(|it| it.read(coordinator, row)).unwrap_or_default();
    let mut offline = records.iter().rev().filter(|record| record.run.is_none()).peekable();
    let mut lines = Vec::new();
    for run in rows.into_iter().filter_map(|row| if let Row::Run(run) = row { Some(run) } else { None }) {
        let record = records.iter().find(|record| record.run.is_some_and(|id| id.to_string() == run.run));
        while let Some(later) = offline.next_if(|later| record.is_some_and(|record| later.ended > record.ended)) {
            lines.push(RunLine::of_record(name(row), later));
        }
        let ended = histories.and(run.finished_wall_us).map(WallTime);
        let line = RunLine { ended, ..RunLine::of_row(name(row), run) };
        lines.push(match record {
            Some(record) => line.with(record),
            None => line,
        });
    }
    lines.extend(offline.map(|record| RunLine::of_record(name(row), record)));
    let lacks_time = |line: &RunLine| histories.is_some() && line.snapshot.is_some() && line.ended.is_none();
    if lines.iter().any(|line| line.run.is_none() || lacks_time(line)) {
        for row in coordinator.newest(Listing::Snapshots, &row.source, "can't list the snapshots")? {
            if let Row::Snapshot(row) = row
                && let Some(line) = lines.iter_mut().find(|line| line.snapshot.as_ref() == Some(&row.snapshot))
            {
                line.comparison = Some(Assessment::named(&row.comparison));
                if lacks_time(line) {
                    line.ended = Some(WallTime(row.committed_wall_us));
                }
            }
        }
    }
    Ok(lines)
}

/// Recent runs.
#[derive(Serialize, schemars::JsonSchema)]
pub struct RunsDocument {
    /// By source, and for each source the newest first.
    pub runs: Vec<RunLine>,
}

/// Lists up to `limit` runs of one source or of each; 0 lists all that are kept.
pub fn list(client: &Client, source: Option<&str>, only_failed: bool, limit: usize) -> Result<RunsDocument, Failure> {
    let histories = Histories::new(client);
    let limit = if limit == 0 { usize::MAX } else { limit };
    let wanted =
        |lines: Vec<RunLine>| lines.into_iter().filter(|run| !only_failed || run.state == "failed").take(limit);
    let is_selected = |name: &str, id: &str| source.is_none_or(|it| it == name || it == id);
    let (mut runs, mut names, mut is_known) = (Vec::new(), Vec::new(), false);
    if let Some(folder) = histories.local.as_ref().filter(|_| client.is_without_operator()) {
        for it in folder.all().attempt(|| "can't read the agent's sources")?.into_values().flatten() {
            if is_selected(&it.name, &it.facts.id.to_string()) {
                let records = history::read(folder, it.facts.id);
                runs.extend(wanted(records.iter().rev().map(|record| RunLine::of_record(&it.name, record)).collect()));
                is_known = true;
            }
            names.push(it.name);
        }
    } else {
        let mut coordinator = Coordinator::look(client)?;
        for (name, row) in coordinator.sources()? {
            if is_selected(&name, &row.source) {
                runs.extend(wanted(of_source(&mut coordinator, &row, Some(&histories))?));
                is_known = true;
            }
            names.push(name);
        }
    }
    if let Some(source) = source.filter(|_| !is_known) {
        return Err(rows::unknown(source, &names));
    }
    Ok(RunsDocument { runs })
}
