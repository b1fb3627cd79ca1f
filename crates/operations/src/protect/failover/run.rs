//! Carries out a regional failover or a planned move, on the host that takes over.

use std::path::Path;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_failover::plan::Outcome;
use strongroom_model::failure::Failure;

use super::plan::plan_with;
use super::takeover::{Context, MoveReport, Options, Takeover, find_source};
use super::target::RestoreLogin;
use crate::Client;
use crate::installation::agents::BackupRequest;
use crate::read::profiles;
use crate::sources::NewSource;

/// The plan or the result of a failover or a move.
#[derive(Default, Serialize, schemars::JsonSchema)]
pub struct RunReport {
    /// The lost region; null for a planned move.
    pub region: Option<String>,
    /// The sources that this host takes over, in order.
    pub sources: Vec<MoveReport>,
    /// The region's sources that it does not take over.
    pub skipped: Vec<Skipped>,
    /// Whether it was carried out, and not only planned.
    pub done: bool,
    /// Whether the region's hosts still respond.
    #[serde(skip)]
    pub is_region_up: bool,
    /// The errors behind the skipped sources that have a code.
    #[serde(skip)]
    pub failures: Vec<Failure>,
}

/// A source that is not taken over here.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Skipped {
    /// Its name.
    pub source: String,
    /// Why.
    pub reason: String,
    /// The error code, if this host is its standby and the attempt failed.
    pub code: Option<String>,
}

/// Receives the plan, and decides whether it is carried out.
pub type Approve<'a> = &'a dyn Fn(&RunReport) -> Result<bool, Failure>;

impl RunReport {
    fn skip(&mut self, source: &str, reason: String) {
        self.skipped.push(Skipped { source: source.to_owned(), reason, code: None });
    }

    fn fail(&mut self, source: &str, failure: Failure) {
        let (reason, code) = (failure.chain().join(": "), Some(failure.code().to_string()));
        self.skipped.push(Skipped { source: source.to_owned(), reason, code });
        self.failures.push(failure);
    }
}

/// Fails over the sources of a region whose standby is this host's agent. A source that fails does not stop the others.
///
/// All are fenced first and restored next, in the order of their priority; only then are they backed up.
pub fn fail_over(client: &Client, region: &str, options: Options, approve: Approve<'_>) -> Result<RunReport, Failure> {
    type Stage = fn(&mut Takeover, &mut Context<'_>) -> Result<(), Failure>;
    let mut cx = Context::open(client, options, Some(region))?;
    let plan = plan_with(&mut cx.coordinator, &cx.hosts, region)?;
    let (region, is_region_up) = (Some(plan.region), plan.liveness == Some("up"));
    let (mut report, mut takeovers) = (RunReport { region, is_region_up, ..RunReport::default() }, Vec::new());
    for it in plan.sources.iter().filter(|it| it.outcome != Outcome::Stays) {
        match (it.standby.as_ref(), it.outcome.obstacle()) {
            (Some(standby), None) if *standby == cx.agent => match Takeover::plan(&mut cx, &it.source, None, true) {
                Ok(takeover) => takeovers.push(takeover),
                Err(failure) => report.fail(&it.source, failure),
            },
            (Some(standby), Some(obstacle)) if *standby == cx.agent => {
                let failure = Failure::new(Code::FailoverBlocked, format!("{} can't fail over: {obstacle}", it.source));
                report.fail(&it.source, failure.advise("See what to do with `strongroom failover plan`."));
            }
            (_, Some(obstacle)) => report.skip(&it.source, obstacle.to_owned()),
            (standby, None) => {
                report.skip(&it.source, format!("its standby is {}", standby.map_or("", String::as_str)));
            }
        }
    }
    if takeovers.is_empty() && report.failures.is_empty() && !report.skipped.is_empty() {
        let skipped: Vec<String> =
            report.skipped.iter().take(3).map(|it| format!("{}: {}", it.source, it.reason)).collect();
        let what = format!("agent {} is not the standby of any source there ({})", cx.agent, skipped.join("; "));
        return Err(
            Failure::new(Code::FailoverBlocked, what).advise("See who must act with `strongroom failover plan`.")
        );
    }
    report.sources = takeovers.iter().map(|it| it.report.clone()).collect();
    if takeovers.is_empty() || !approve(&report)? {
        return Ok(report);
    }
    let mut moved = Vec::new();
    for stage in [Takeover::fence as Stage, Takeover::restore_and_adopt, Takeover::finish] {
        for mut takeover in std::mem::take(&mut takeovers) {
            match stage(&mut takeover, &mut cx) {
                Ok(()) => takeovers.push(takeover),
                Err(failure) if failure.code() == Code::Interrupted => return Err(failure),
                Err(failure) => {
                    report.fail(&takeover.report.source, failure);
                    moved.extend(takeover.report.done.then_some(takeover.report));
                }
            }
        }
    }
    report.sources = takeovers.into_iter().map(|it| it.report).chain(moved).collect();
    Ok(RunReport { done: true, ..report })
}

/// A planned move of a source to this host's agent.
#[derive(Clone, Copy, Debug)]
pub struct MoveRequest<'a> {
    /// The source's name.
    pub source: &'a str,
    /// Its new database. By default this host's standby target, or the database that it backed up before.
    pub url: Option<&'a str>,
    /// A file with the password for that URL.
    pub password_file: Option<&'a Path>,
    /// Whether the source is restored there. If not, the database is there already.
    pub restores: bool,
    /// The rest.
    pub options: Options,
}

/// Moves a source. Its agent takes a last backup first, so nothing is lost that was written before the command.
///
/// The restore may use another login than the backups that follow.
pub fn move_source(
    client: &Client,
    request: &MoveRequest<'_>,
    restore_login: Option<RestoreLogin<'_>>,
    approve: Approve<'_>,
) -> Result<RunReport, Failure> {
    let MoveRequest { source, url, password_file, restores, options } = *request;
    let mut cx = Context::open(client, options, None)?;
    cx.restore_login = restore_login;
    let row = find_source(&mut cx.coordinator, source)?;
    let given = url.map(|url| NewSource {
        name: None,
        url,
        password_file,
        profile: profiles::AUTO,
        host_group: None,
        keyring: None,
    });
    let mut takeover = Takeover::plan(&mut cx, source, given.as_ref(), restores)?;
    let needs_backup = restores && !takeover.is_resumed() && !row.is_disabled;
    let agent = row.facts.as_ref().map(|facts| hex::encode(&facts.agent));
    if needs_backup && cx.hosts.forecast.agents().all(|it| Some(&it.agent) != agent.as_ref()) {
        let what = format!("agent {} is not connected, and can't take a last backup of {source}", takeover.report.from);
        let next = "Start it. If its host or region is lost, use `strongroom failover run`, or restore the source yourself and give --no-restore.";
        return Err(Failure::new(Code::AgentUnavailable, what).advise(next));
    }
    let plan = RunReport { sources: vec![takeover.report.clone()], ..RunReport::default() };
    if !approve(&plan)? {
        return Ok(plan);
    }
    if needs_backup {
        // The source is replaced by this snapshot, so no later audit could correct it.
        let mut scanning = client.clone();
        scanning.scan = strongroom_backup::capture::scan::ScanMode::Full;
        let taken = crate::protect::backup::backup(&scanning, &BackupRequest { source, ..BackupRequest::default() })?;
        if !taken.totals.complete {
            let what = format!("the last backup of {source} is incomplete, so it was not moved");
            return Err(Failure::new(Code::Incomplete, what));
        }
    }
    takeover.fence(&mut cx)?;
    takeover.restore_and_adopt(&mut cx)?;
    takeover.finish(&mut cx)?;
    Ok(RunReport { sources: vec![takeover.report], done: true, ..RunReport::default() })
}
