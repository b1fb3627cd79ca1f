//! Has a source's agent take a snapshot, and waits until it can be read.
//!
//! The run is requested through the coordinator's log like any other, so it is audited and fenced. A job with the same id
//! gives the agent the options, and carries progress and the result back. With an agent that takes no jobs, the
//! catalog alone is followed.

use std::time::Duration;

use strongroom_backup::capture::scan::ScanMode;
use strongroom_backup::capture::summary::{BackupDetails, BackupTotals};
use strongroom_core::error::Code;
use strongroom_core::id::RunId;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::common::v1::{JobKind, JobStep};
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{Listing, RunRow, SnapshotRow};
use strongroom_retention::suspects::Assessment;

use crate::Client;
use crate::installation::agent_job::{Need, RemoteJob, generic};
use crate::installation::agents::{BackupReport, BackupRequest};
use crate::installation::client::new_run;
use crate::installation::coordinator::relay::POLL_INTERVAL;
use crate::installation::observer::Operation;

/// How often a run is requested if scheduled runs keep starting first.
const ATTEMPTS_MAX: usize = 3;
/// How long a command that has the agent's result waits for the coordinator to record it.
const RECORDING_TIMEOUT: Duration = Duration::from_secs(5);
const RECORDING_POLL_INTERVAL: Duration = Duration::from_millis(20);

type Taken = (BackupTotals, BackupDetails);

/// Takes a snapshot, and waits at most `wait` for its copies.
pub(crate) fn backup(client: &Client, request: &BackupRequest<'_>, wait: Duration) -> Result<BackupReport, Failure> {
    take(client, request, wait, false)
}

/// The same for a member of a recovery set, whose other members are requested at the same time.
pub(crate) fn backup_with_set(client: &Client, request: &BackupRequest<'_>) -> Result<BackupReport, Failure> {
    take(client, request, client.location.timeout, true)
}

/// Waits for a source's current run, if it has one.
pub(crate) fn wait_until_idle(client: &Client, name: &str) -> Result<(), Failure> {
    let job = RemoteJob::new(client, name, JobKind::Backup)?;
    if job.source.current_run().is_err() {
        return Ok(());
    }
    let _tracker = client.track(Operation::Query, format!("waiting for {name}"), &job.progress);
    Run { client, job, what: format!("the backup of {name} failed") }.wait_until_idle()
}

fn take(client: &Client, request: &BackupRequest<'_>, wait: Duration, with_set: bool) -> Result<BackupReport, Failure> {
    let began = client.clock.monotonic();
    let name = request.source;
    let mut job = RemoteJob::new(client, name, JobKind::Backup)?.with_options(request.readers, request.profile)?;
    if job.source.row.is_imported {
        let id = crate::installation::coordinator::rows::id_of(&job.source.row)?;
        if client.local_agent()?.and_then(|agent| agent.imports(id).ok()?.staged).is_none() {
            job.source.require_live("take a backup")?;
        }
    }
    job.request.tags = request.tags.to_vec();
    job.request.with_set = with_set;
    job.request.is_full = request.is_full;
    job.request.is_full_scan = client.scan == ScanMode::Full;
    let _tracker = client.track(Operation::Backup, format!("backing up {name}"), &job.progress);
    let mut run = Run { client, job, what: format!("the backup of {name} failed") };
    let (totals, details) = run.take()?;
    let row = run.wait_for_copies(&totals, wait)?;
    Ok(BackupReport {
        source: run.job.source.name().to_owned(),
        totals,
        details,
        duration_ms: text::ms(client.clock.monotonic().since(began)),
        protected: row.is_protected,
        comparison: Assessment::named(&row.comparison),
        interval: crate::read::list::facts(name, row.clone()).ok().and_then(|facts| facts.interval),
        places: row.places,
        early_findings: Vec::new(),
    })
}

struct Run<'a> {
    client: &'a Client,
    job: RemoteJob<'a>,
    what: String,
}

impl Run<'_> {
    fn take(&mut self) -> Result<Taken, Failure> {
        let name = self.job.source.name().to_owned();
        for _ in 0..ATTEMPTS_MAX {
            let run = new_run(self.client)?;
            self.job.request.job = run.0.to_vec();
            self.wait_until_idle()?;
            let takes_jobs = self.start_job()?;
            match self.job.source.queue_run(run, true) {
                Err(failure) if failure.code() == Code::GroupRefused && self.is_busy()? => continue,
                requested => requested?,
            }
            if let Some(taken) = self.follow(run, takes_jobs)? {
                return Ok(taken);
            }
        }
        let failure = Failure::new(Code::RunRefused, format!("the coordinator did not start a run of {name}"));
        Err(failure.advise("See why with `strongroom schedule next`."))
    }

    /// Registers the job, which also checks that the agent is there. Returns whether the agent takes jobs.
    fn start_job(&mut self) -> Result<bool, Failure> {
        let request = &self.job.request;
        let has_options =
            !request.tags.is_empty() || !request.profile.is_empty() || request.readers != 0 || request.is_full;
        match self.job.ask(JobStep::Start)? {
            None if has_options => Err(self.job.too_old()),
            None => Ok(false),
            Some(state) => state.result.map_or(Ok(true), |refused| {
                self.job.open::<(), ()>(&refused, &self.what, Need::Optional).map(|_| true)
            }),
        }
    }

    fn is_busy(&mut self) -> Result<bool, Failure> {
        self.job.source.refresh()?;
        Ok(self.job.source.current_run().is_ok())
    }

    /// Waits for a run that is under way: it may have read the source before the caller's latest changes.
    fn wait_until_idle(&mut self) -> Result<(), Failure> {
        if self.is_busy()? {
            self.client.observer.notice(&format!("Waiting for the current run of {} to end.", self.job.source.name()));
        }
        while self.is_busy()? {
            if self.job.is_cancelled() {
                return Err(self.job.interrupted());
            }
            self.start_job()?;
            self.job.source.coordinator.pause(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Follows a run to its end. Returns `None` if the scheduler refused it.
    fn follow(&mut self, run: RunId, takes_jobs: bool) -> Result<Option<Taken>, Failure> {
        let id = run.to_string();
        loop {
            if self.job.is_cancelled() {
                self.job.source.cancel_run(&id).ok();
                return Err(self.job.interrupted());
            }
            // The row is read first: if it is final, an agent that ran the job has the result within one poll.
            let row = self.finished_row(&id)?;
            let state = if takes_jobs { self.job.ask(JobStep::Poll)? } else { None };
            let is_paced = state.is_some();
            match (state.and_then(|state| state.result), row) {
                (Some(result), _) => {
                    self.wait_until_recorded(&id);
                    let (totals, details) = self.job.open(&result, &self.what, Need::Optional)?;
                    return Ok(Some((totals, details.unwrap_or_default())));
                }
                (None, Some(row)) => return self.of_catalog(&row),
                (None, None) if is_paced => {}
                (None, None) => self.job.source.coordinator.pause(POLL_INTERVAL),
            }
        }
    }

    fn finished_row(&mut self, run: &str) -> Result<Option<RunRow>, Failure> {
        Ok(self.newest(Listing::Runs)?.into_iter().find_map(|row| match row {
            Row::Run(row) if row.run == run && !matches!(row.state.as_str(), "queued" | "started") => Some(row),
            _ => None,
        }))
    }

    /// The agent's result can arrive before the coordinator has recorded the run's end. Until then, `status` reports the
    /// outcome of the previous run.
    fn wait_until_recorded(&mut self, run: &str) {
        let clock = &self.client.clock;
        let deadline = clock.monotonic().plus(RECORDING_TIMEOUT);
        while matches!(self.finished_row(run), Ok(None)) && clock.monotonic() < deadline {
            self.job.source.coordinator.pause(RECORDING_POLL_INTERVAL);
        }
    }

    /// The outcome of a finished run, as far as the catalog knows it.
    fn of_catalog(&mut self, run: &RunRow) -> Result<Option<Taken>, Failure> {
        let number = run.failure.trim_start_matches("SR").parse().ok();
        let Some(row) = self.snapshot_row(&run.snapshot)? else {
            return match number.and_then(Code::of_number) {
                Some(Code::RunRefused) => Ok(None),
                Some(code) => Err(Failure::relayed(code, &self.what, generic(code, "see the agent's log"))),
                None => Err(Failure::new(Code::Interrupted, format!("{}: run {} was cancelled", self.what, run.run))),
            };
        };
        self.client.warn("the agent sent no report, so the counts of added, changed and removed records are not known");
        let facts = crate::read::list::facts(self.job.source.name(), row)?;
        let totals = BackupTotals {
            snapshot: facts.snapshot,
            sequence: facts.sequence,
            root: facts.root,
            complete: facts.complete,
            classes: facts.classes,
            records: facts.records,
            added: 0,
            removed: 0,
            changed: 0,
            method: None,
            bytes_read: run.bytes,
            bytes_stored: facts.bytes_stored,
            finished: self.client.clock.wall().to_rfc3339(),
            started: facts.started,
            set: None,
        };
        Ok(Some((totals, BackupDetails::default())))
    }

    /// Waits until the snapshot is protected, but no longer than `wait`.
    fn wait_for_copies(&mut self, totals: &BackupTotals, wait: Duration) -> Result<SnapshotRow, Failure> {
        let clock = &self.client.clock;
        let deadline = clock.monotonic().plus(wait);
        loop {
            let row = self.snapshot_row(&totals.snapshot.to_string())?.unwrap_or_default();
            if row.is_protected || self.job.is_cancelled() || clock.monotonic() >= deadline {
                return Ok(row);
            }
            self.job.source.coordinator.pause(POLL_INTERVAL);
        }
    }

    fn snapshot_row(&mut self, snapshot: &str) -> Result<Option<SnapshotRow>, Failure> {
        Ok(self.newest(Listing::Snapshots)?.into_iter().find_map(|row| match row {
            Row::Snapshot(row) if row.snapshot == snapshot => Some(row),
            _ => None,
        }))
    }

    fn newest(&mut self, listing: Listing) -> Result<Vec<Row>, Failure> {
        let source = &mut self.job.source;
        source.coordinator.newest(listing, &source.row.source, "can't read the state of the run")
    }
}
