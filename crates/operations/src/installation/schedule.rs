//! Reads a source with its backup policy, and starts, stops and pauses its runs.

use strongroom_core::contract::BackupPolicy;
use strongroom_core::error::Code;
use strongroom_core::id::RunId;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{
    CallOffRun, GetSourceRequest, PauseSource, RequestRun, SetHostGroupCap, SourceRow,
};

use crate::Client;

use crate::installation::agents::{BackupReport, BackupRequest};
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::forecast::Forecast;
use crate::installation::coordinator::rows::{self, bytes, name};
use crate::installation::stored_policy::{ask_source, decoded};

/// A source and its policy, as the coordinator has them.
pub struct Schedule {
    /// The connection to the coordinator.
    pub coordinator: Coordinator,
    /// The source.
    pub row: SourceRow,
    contract: Vec<u8>,
}

impl Schedule {
    /// Reads a source by its name or id.
    pub fn read(coordinator: Coordinator, source: &str) -> Result<Self, Failure> {
        let mut schedule = Self {
            coordinator,
            row: SourceRow { source: source.to_owned(), ..SourceRow::default() },
            contract: Vec::new(),
        };
        schedule.refresh().map(|()| schedule)
    }

    /// The same, with an error that lists the known names.
    pub fn find(mut coordinator: Coordinator, source: &str) -> Result<Self, Failure> {
        if coordinator.source_named(source)?.is_some() {
            return Self::read(coordinator, source);
        }
        let known = coordinator.sources()?;
        if !known.iter().any(|(name, row)| name == source || row.source == source) {
            let failure = rows::unknown(source, &known.into_keys().collect::<Vec<_>>());
            if coordinator.removed_sources().is_ok_and(|removed| removed.iter().any(|row| name(row) == source)) {
                return Err(failure.advise(format!(
                    "It was removed or imported, so it has no policy. If `strongroom snapshots {source}` lists any, restore one: \
                     strongroom restore {source}@latest --to URL"
                )));
            }
            return Err(failure);
        }
        Self::read(coordinator, source)
    }

    /// Reads the source again.
    pub(crate) fn refresh(&mut self) -> Result<(), Failure> {
        let (coordinator, source) = (&mut self.coordinator, self.row.source.as_str());
        let request = GetSourceRequest { source: source.to_owned() };
        let what = format!("can't look up the source {source}");
        let details = coordinator.read(&what, |rpc| ask_source(rpc, request.clone()))?;
        let row = details.row.ok_or_else(|| Failure::new(Code::GroupRefused, what))?;
        (self.row, self.contract) = (row, details.contract);
        Ok(())
    }

    /// The source's name.
    pub fn name(&self) -> &str {
        name(&self.row)
    }

    /// Refuses an action for a source of imported dumps.
    pub fn require_live(&self, action: &str) -> Result<(), Failure> {
        rows::require_live(&self.row, action)
    }

    /// The source's policy.
    pub fn policy(&self) -> Result<BackupPolicy, Failure> {
        decoded(&self.contract)
    }

    /// Without a scheduler: fails where that would refuse a manual run.
    pub fn check_run(&self, client: &Client, is_forced: bool) -> Result<(), Failure> {
        self.require_live("start a run")?;
        let terms = self.policy()?.validate(jiff::tz::db());
        if !is_forced && terms.is_ok_and(|terms| terms.is_in_blackout(client.clock.wall())) {
            let failure = Failure::new(Code::RunRefused, format!("{} is in a blackout", self.name()));
            return Err(failure.advise("Give --force to run it anyway."));
        }
        Ok(())
    }

    /// Without a scheduler: takes the run in this process, and returns when it has ended.
    pub fn run_here(self, client: &Client, run: RunId) -> Result<BackupReport, Failure> {
        let source = self.name().to_owned();
        drop(self);
        client.installation().agents.backup(client, &BackupRequest { source: &source, ..BackupRequest::default() }, run)
    }

    /// Requests a run with a new id. A forced run ignores blackouts and caps.
    pub fn request_run(&mut self, run: RunId, is_forced: bool) -> Result<(), Failure> {
        self.require_live("start a run")?;
        self.queue_run(run, is_forced)
    }

    /// The same, also for the capture of a dump.
    pub(crate) fn queue_run(&mut self, run: RunId, is_forced: bool) -> Result<(), Failure> {
        let command =
            Command::RequestRun(RequestRun { run: run.0.to_vec(), source: bytes(&self.row.source)?, is_forced });
        self.coordinator.execute(command, &format!("can't request a run of {}", self.name()))
    }

    /// The id of the run that is under way or queued.
    pub fn current_run(&self) -> Result<String, Failure> {
        [&self.row.running, &self.row.queued].into_iter().find(|run| !run.is_empty()).cloned().ok_or_else(|| {
            let what = format!("no run of {} is running or queued", self.name());
            Failure::new(Code::NotFound, what).advise("No action is needed.")
        })
    }

    /// Cancels a run.
    pub fn cancel_run(&mut self, run: &str) -> Result<(), Failure> {
        self.coordinator
            .execute(Command::CallOffRun(CallOffRun { run: bytes(run)? }), &format!("run {run} was not cancelled"))
    }

    /// Pauses or resumes scheduled runs.
    pub fn set_paused(&mut self, is_paused: bool) -> Result<(), Failure> {
        self.require_live("pause or resume runs")?;
        let command = Command::PauseSource(PauseSource { source: bytes(&self.row.source)?, is_paused });
        self.coordinator.execute(command, &format!("{} was not changed", self.name()))
    }

    /// Limits the concurrent runs in the source's host group.
    pub fn set_cap(&mut self, cap: u32) -> Result<(), Failure> {
        let host_group = self.row.facts.as_ref().map_or_default(|facts| facts.host_group.clone());
        let what = format!("the concurrency limit for the hosts of {} was not changed", self.name());
        self.coordinator.execute(Command::SetHostGroupCap(SetHostGroupCap { host_group, cap }), &what)
    }
}

/// All sources by name, and the scheduler's forecast.
pub fn all(client: &Client) -> Result<(Vec<SourceRow>, Forecast), Failure> {
    let mut coordinator = Coordinator::look(client)?;
    Ok((coordinator.sources()?.into_values().collect(), Forecast::read(&mut coordinator)?))
}
