//! Brings one source to this host's agent: fence, restore, adopt, back up.
//!
//! The coordinator records each step, so a takeover that was interrupted continues with the next one.

use std::time::Duration;

use serde::Serialize;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::standby::StandbyTarget;
use strongroom_connector::comparison::Difference;
use strongroom_connector::source::{Finding, Severity};
use strongroom_connector::target::RestoreOptions;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_platform::clock::MonotonicTime;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::move_source::Step;
use strongroom_proto::operators::v1::{
    AdoptSource, FenceAgent, FinishMove, MoveSource, MoveState, Recovery, SourceRow,
};

use super::adopt::Adoption;
use super::depots::StandbyDepots;
use super::plan::Hosts;
use super::target::{self, RestoreLogin};
use super::unsent;
use super::warm::{Progress, WarmStandby};
use crate::Client;
use crate::installation::agents::BackupRequest;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::rows::{self, bytes};
use crate::installation::depots::CatalogSource;
use crate::installation::stored_policy::read_source;
use crate::network::backup;
use crate::read::point::RecoveryPoint;
use crate::read::reader::SelectedSnapshot;
use crate::restore::full::{self, FullRequest, FullRestore};
use crate::sources::NewSource;

/// How long the first backup waits for its other copies. The next source should not wait for them.
const COPIES_WAIT: Duration = Duration::from_secs(2);
const RECONNECT_POLL: Duration = Duration::from_millis(500);

/// How sources are taken over.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Replace a target that holds data. It is kept under another name.
    pub replace: bool,
    /// Discard snapshots that this host took when it had the source before, and never sent.
    pub discard_unsent: bool,
    /// How owners, privileges and differences are treated.
    pub restore: RestoreOptions,
}

/// The plan or the result for one source.
#[derive(Clone, Debug, Default, Serialize, schemars::JsonSchema)]
pub struct MoveReport {
    /// The source's name.
    pub source: String,
    /// The agent that it leaves.
    pub from: String,
    /// The agent that takes over.
    pub to: String,
    /// The URL of its new database, without secrets.
    pub target: String,
    /// The snapshot that is restored; null if none is.
    pub snapshot: Option<String>,
    /// The point in the journal; `snapshot` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<RecoveryPoint>,
    /// The time from that snapshot or point to the fence: the most that can have been lost.
    pub rpo_ms: Option<u64>,
    /// The time from the fence to the verified restore.
    pub rto_ms: Option<u64>,
    /// The first snapshot that the new agent took.
    pub next_snapshot: Option<String>,
    /// Whether that snapshot had all its copies when the command ended.
    pub protected: bool,
    /// What the restore could not re-create, although all rows are there. In a plan, why the target is not ready.
    pub incomplete: Option<String>,
    /// Whether it has moved.
    pub done: bool,
}

/// What the takeovers of one command share.
pub(super) struct Context<'a> {
    pub(super) client: &'a Client,
    pub(super) coordinator: Coordinator,
    pub(super) hosts: Hosts,
    pub(super) folder: AgentFolder,
    /// The name and the site of this host's agent.
    pub(super) agent: String,
    site: String,
    pub(super) options: Options,
    /// The lost region, in a failover.
    pub(super) region: Option<&'a str>,
    /// The login that restores, in a move whose backup login can't.
    pub(super) restore_login: Option<RestoreLogin<'a>>,
}

pub(super) fn own_agent(client: &Client) -> Result<AgentFolder, Failure> {
    client.agent_folder()?.filter(|_| client.has_scheduler()).ok_or_else(|| {
        Failure::new(Code::Usage, "this host runs no agent of a cluster").advise(
            "Run the command on the host of the agent, with `strongroom up` running or with --agent DIR and --endpoint.",
        )
    })
}

pub(super) fn require_operator_and_key(client: &Client, purpose: &str) -> Result<(), Failure> {
    if client.is_without_operator() {
        return Err(Failure::new(Code::Usage, format!("{purpose} needs an operator's identity"))
            .advise("Give --identity DIR. docs/operations/access.md shows how to enrol one on this host."));
    }
    let key = client.key_path().ok_or_else(|| {
        Failure::new(Code::Usage, format!("{purpose} needs the key that decrypts it")).advise("Give --key FILE.")
    })?;
    client.open_key(&key, &format!("can't open the key file {}", key.display())).map(drop)
}

pub(super) fn find_source(coordinator: &mut Coordinator, source: &str) -> Result<SourceRow, Failure> {
    let mut known = coordinator.sources()?;
    let row = known.remove(source).ok_or_else(|| rows::unknown(source, &known.into_keys().collect::<Vec<_>>()))?;
    rows::require_live(&row, "move the source").map(|()| row)
}

pub(super) fn blocked(what: String, next: impl Into<String>) -> Failure {
    Failure::new(Code::FailoverBlocked, what).advise(next)
}

impl<'a> Context<'a> {
    pub(super) fn open(client: &'a Client, options: Options, region: Option<&'a str>) -> Result<Self, Failure> {
        let folder = own_agent(client)?;
        require_operator_and_key(client, "taking over a source")?;
        let mut coordinator = Coordinator::open(client)?;
        let mut hosts = Hosts::read(client, &mut coordinator)?;
        hosts.topology.jurisdiction_of_agent(folder.agent())?;
        // The loss of a region may have taken the leader, and the agent has to find the new one.
        let deadline = client.clock.monotonic().plus(client.location.timeout);
        while hosts.forecast.agents().all(|it| it.agent != folder.agent().to_string()) {
            if client.clock.monotonic() > deadline {
                return Err(Failure::new(
                    Code::AgentUnavailable,
                    "this host's agent is not connected to the coordinator",
                )
                .advise("Start it, or read its log, then run the same command again."));
            }
            coordinator.pause(RECONNECT_POLL);
            hosts = Hosts::read(client, &mut coordinator)?;
        }
        let own = hosts.topology.agent(&folder.agent().to_string()).cloned().unwrap_or_default();
        Ok(Self {
            client,
            coordinator,
            hosts,
            folder,
            agent: own.name,
            site: own.site,
            options,
            region,
            restore_login: None,
        })
    }

    fn open_snapshot(&mut self, row: &SourceRow) -> Result<(CatalogSource, SelectedSnapshot), Failure> {
        let depots = StandbyDepots { hosts: &self.hosts, site: &self.site, lost_region: self.region };
        depots.open_snapshot(self.client, &mut self.coordinator, row)
    }
}

/// One source on its way to this host.
pub(super) struct Takeover {
    row: SourceRow,
    /// When `row` was read.
    read_at: MonotonicTime,
    target: StandbyTarget,
    /// The same database with another login, for the restore only.
    restore_as: Option<StandbyTarget>,
    restores: bool,
    /// Whether an earlier attempt may have restored the target already.
    is_resumed: bool,
    /// Whether the target is the source's warm standby.
    is_warm: bool,
    pub(super) report: MoveReport,
}

impl Takeover {
    /// Checks everything that can be checked without a change.
    pub(super) fn plan(
        cx: &mut Context<'_>,
        source: &str,
        given: Option<&NewSource<'_>>,
        restores: bool,
    ) -> Result<Self, Failure> {
        let ((row, policy), agent) = (read_source(&mut cx.coordinator, source)?, &cx.agent);
        let is_here = row.facts.as_ref().is_some_and(|facts| facts.agent == cx.folder.agent().0);
        let is_resumed = is_here && row.move_state.is_some();
        if is_here && !is_resumed {
            let next = "Run the command on the host of the agent that is to take over.";
            return Err(blocked(format!("{source} already belongs to this host's agent, {agent}"), next));
        }
        if !is_here && row.move_state.as_ref().is_some_and(|it| it.phase != "adopted") {
            let next =
                format!("Finish that move on its host, or cancel it: strongroom failover stop --source {source}");
            return Err(blocked(format!("{source} is being moved to another agent"), next));
        }
        if let Some(own) = cx.hosts.topology.agent_named(agent) {
            cx.hosts.topology.require_agent(source, &policy, own)?;
        }
        let current = row.facts.as_ref().and_then(|facts| cx.hosts.topology.agent(&hex::encode(&facts.agent)));
        let from = if is_resumed { cx.hosts.origin(&row) } else { current };
        let target = target::select(cx.client, &cx.folder, agent, &row, given)?;
        let restore_as = cx.restore_login.map(|login| login.at(cx.client, &target)).transpose()?;
        let report = MoveReport {
            source: source.to_owned(),
            from: from.map_or_default(|it| it.name.clone()),
            to: agent.clone(),
            target: cx.client.redact(&target.url),
            ..MoveReport::default()
        };
        let is_warm = WarmStandby::is_at(cx.client, &cx.folder, source, rows::id_of(&row)?, &target);
        let read_at = cx.client.clock.monotonic();
        let mut takeover = Self { row, read_at, target, restore_as, restores, is_resumed, is_warm, report };
        if !takeover.is_in("adopted") {
            takeover.check(cx)?;
        }
        Ok(takeover)
    }

    fn check(&mut self, cx: &mut Context<'_>) -> Result<(), Failure> {
        let (name, unsent) =
            (self.report.source.clone(), unsent::here(cx.client, &mut cx.coordinator, &cx.folder, &self.row)?);
        if !unsent.is_empty() && !cx.options.discard_unsent {
            let count = text::plural(unsent.len() as u64, "snapshot", "snapshots");
            let directory = text::quoted(&cx.folder.path().display().to_string());
            let next = format!(
                "Restore what you need from them (strongroom snapshots {name} --from-agent {directory}), then add --discard-unsent."
            );
            return Err(blocked(format!("this host holds {count} of {name} that no depot has"), next));
        }
        let (source, mut selected) = cx.open_snapshot(&self.row)?;
        let (client, folder) = (cx.client, &cx.folder);
        let adoption = Adoption { client, folder, source: &source, target: &self.target, selected: &selected };
        adoption.keys()?;
        let (mut notes, mut problems) = (adoption.carried_settings()?, Vec::new());
        if self.restores && !self.is_in("restored") {
            self.advance(cx, &mut selected)?;
            self.report.snapshot = Some(selected.head().snapshot.to_string());
            notes.extend(crate::read::suspect::warning(&selected));
            let readiness = target::readiness(cx.client, selected, self.restore_request(cx, self.is_warm))
                .map_err(|failure| suggest_restore_login(cx, failure))?;
            problems = readiness.problems;
            notes.push(readiness.unchecked);
        }
        problems.extend(target::journal_problems(cx.client, &self.target, &self.row));
        for warning in problems.iter().chain(&notes) {
            cx.client.warn(format!("{name}: {warning}"));
        }
        let target = &self.report.target;
        self.report.incomplete = problems.first().map(|first| format!("{target} is not ready for {name}: {first}"));
        Ok(())
    }

    /// Adds the journal of a continuous source to its snapshot.
    fn advance(&mut self, cx: &Context<'_>, selected: &mut SelectedSnapshot) -> Result<(), Failure> {
        if rows::is_continuous(&self.row) {
            selected.advance_if_intact(cx.client)?;
        }
        self.report.point = RecoveryPoint::of(&selected.snapshot);
        Ok(())
    }

    /// Whether it continues an earlier attempt.
    pub(super) const fn is_resumed(&self) -> bool {
        self.is_resumed
    }

    fn state(&self) -> Option<&MoveState> {
        self.row.move_state.as_ref().filter(|_| self.is_resumed || self.report.done)
    }

    fn is_in(&self, phase: &str) -> bool {
        self.is_resumed && self.row.move_state.as_ref().is_some_and(|it| it.phase == phase)
    }

    fn restore_request(&self, cx: &Context<'_>, replace: bool) -> FullRequest<'_> {
        let options = Options { replace: replace || cx.options.replace || self.is_resumed, ..cx.options };
        target::request(self.restore_as.as_ref().unwrap_or(&self.target), options)
    }

    /// Records a step, and reads the source again.
    fn step(&mut self, cx: &mut Context<'_>, step: Step, what: &str) -> Result<(), Failure> {
        let command =
            MoveSource { source: bytes(&self.row.source)?, to: cx.folder.agent().0.to_vec(), step: Some(step) };
        let done = cx.coordinator.execute(Command::MoveSource(command), &format!("{} {what}", self.report.source));
        let had_state = self.row.move_state.is_some();
        (self.row, self.read_at) = (read_source(&mut cx.coordinator, &self.row.source)?.0, cx.client.clock.monotonic());
        done.map_err(|failure| if had_state && self.row.move_state.is_none() { self.stopped() } else { failure })
    }

    fn stopped(&self) -> Failure {
        let what =
            format!("the move of {} was stopped, and it stays with agent {}", self.report.source, self.report.from);
        Failure::new(Code::Interrupted, what).advise("To start again, run the same command.")
    }

    /// Takes the source from its agent.
    pub(super) fn fence(&mut self, cx: &mut Context<'_>) -> Result<(), Failure> {
        if self.is_resumed {
            return Ok(());
        }
        let from = self.row.facts.as_ref().map_or_default(|facts| facts.agent.clone());
        self.step(cx, Step::Fence(FenceAgent { from, is_failover: cx.region.is_some() }), "was not fenced")?;
        cx.client
            .observer
            .notice(&format!("Fenced agent {}: it can no longer back up {}.", self.report.from, self.report.source));
        Ok(())
    }

    /// Restores the source, and hands it to this host's agent.
    pub(super) fn restore_and_adopt(&mut self, cx: &mut Context<'_>) -> Result<(), Failure> {
        (self.row, self.read_at) = (read_source(&mut cx.coordinator, &self.row.source)?.0, cx.client.clock.monotonic());
        let state = self.row.move_state.clone().ok_or_else(|| self.stopped())?;
        // The plan's problems were warnings. From here on, only the restore can leave the move incomplete.
        self.report.incomplete = None;
        let mut warm = WarmStandby::lock(&cx.folder, &self.report.source).unwrap_or_else(|failure| {
            cx.client.warn(failure.chain().join(": "));
            None
        });
        if state.phase == "fenced" && self.restores {
            self.restore(cx, &state, warm.as_mut().filter(|_| self.is_warm))?;
        }
        if state.phase != "adopted" {
            let (source, selected) = cx.open_snapshot(&self.row)?;
            // The agent may still use files from when it had the source before, and may restart in between.
            self.release(cx)?;
            let (client, folder) = (cx.client, &cx.folder);
            let written =
                Adoption { client, folder, source: &source, target: &self.target, selected: &selected }.write()?;
            self.release(cx)?;
            let adopt = AdoptSource { signer: written.signer, host_group: written.host_group.0.to_vec() };
            self.step(cx, Step::Adopt(adopt), "was not handed to this host's agent")?;
        }
        self.report.done = true;
        // If this fails, the next refresh repeats it.
        drop(warm.map(|it| it.end(cx.client)));
        let recovery = self.state().and_then(|it| it.recovery.clone());
        self.report.snapshot = recovery.as_ref().map(|it| hex::encode(&it.snapshot));
        (self.report.rpo_ms, self.report.rto_ms) = recovery.map(|it| (it.rpo_ms, it.rto_ms)).unzip();
        Ok(())
    }

    fn restore(
        &mut self,
        cx: &mut Context<'_>,
        state: &MoveState,
        warm: Option<&mut WarmStandby>,
    ) -> Result<(), Failure> {
        let (source, mut selected) = cx.open_snapshot(&self.row)?;
        self.advance(cx, &mut selected)?;
        let snapshot = selected.head().snapshot;
        let taken_us =
            source.snapshots.iter().find(|it| it.snapshot == snapshot.to_string()).map_or(0, |it| it.cut_wall_us);
        let taken_us = self.report.point.as_ref().map_or(taken_us, |point| point.time.0);
        let login = self.restore_as.as_ref().unwrap_or(&self.target);
        let update =
            |warm: &mut WarmStandby| match warm.update(cx.client, login, &selected, cx.options.restore, false)? {
                it @ Progress::NeedsFullRestore { is_untouched: true } => warm.remove(cx.client, login).map(|()| it),
                it => Ok(it),
            };
        match warm.map_or(Ok(Progress::NeedsFullRestore { is_untouched: true }), update) {
            Ok(Progress::Verified { findings, .. }) => {
                self.warn_of(cx, &findings);
                let first = findings.iter().find(|it| it.severity == Severity::Incomplete);
                self.report.incomplete = first.map(|it| text::shown(&format!("{}: {}", it.subject, it.message)));
            }
            Ok(Progress::NeedsFullRestore { is_untouched }) => self.restore_in_full(cx, selected, !is_untouched)?,
            Err(failure) if failure.code() == Code::Interrupted => return Err(failure),
            Err(failure) => {
                cx.client.warn(format!("{} is restored in full: {}", self.report.source, failure.chain().join(": ")));
                self.restore_in_full(cx, selected, true)?;
            }
        }
        let recovery = Recovery {
            snapshot: snapshot.0.to_vec(),
            rpo_ms: u64::try_from(state.fenced_wall_us.saturating_sub(taken_us) / 1_000).unwrap_or(0),
            rto_ms: state.elapsed_ms.saturating_add(text::ms(cx.client.clock.monotonic().since(self.read_at))),
        };
        self.step(cx, Step::Restored(recovery), "is restored, but that was not recorded")?;
        let (name, target) = (&self.report.source, &self.report.target);
        let what = self.report.point.as_ref().map_or_else(
            || format!("snapshot {} of {name}", text::short(snapshot)),
            |point| format!("{name} at {point}"),
        );
        cx.client.observer.notice(&format!("Restored {what} into {target}, and verified it."));
        Ok(())
    }

    fn restore_in_full(&mut self, cx: &Context<'_>, selected: SelectedSnapshot, replace: bool) -> Result<(), Failure> {
        let restore = FullRestore::prepare(cx.client, selected, self.restore_request(cx, replace))?;
        let findings = restore.plan().findings.clone();
        let outcome = restore.run()?.outcome;
        self.warn_of(cx, &[findings, outcome.findings.clone()].concat());
        for difference in &strongroom_connector::similar::merge_differences(&outcome.verdict.differences) {
            cx.client.warn(format!("{}: {}", self.report.source, describe(difference)));
        }
        match full::failure(&self.report.target, &outcome) {
            Some(failure) if !outcome.published || outcome.set_aside.is_some() => return Err(failure),
            failure => self.report.incomplete = failure.map(|it| it.to_string()),
        }
        Ok(())
    }

    fn warn_of(&self, cx: &Context<'_>, findings: &[Finding]) {
        for finding in findings.iter().filter(|it| it.severity != Severity::Info) {
            cx.client.warn(text::shown(&format!("{}: {}: {}", self.report.source, finding.subject, finding.message)));
        }
    }

    fn release(&self, cx: &mut Context<'_>) -> Result<(), Failure> {
        if unsent::release(cx.client, &mut cx.coordinator, &self.row, false)? {
            return Ok(());
        }
        let what = format!("this host's agent, {}, is not connected or is too old to take over a source", cx.agent);
        Err(Failure::new(Code::AgentUnavailable, what).advise("Start or upgrade it, then run the same command again."))
    }

    /// Takes the first backup, and records the result in the audit log.
    pub(super) fn finish(&mut self, cx: &mut Context<'_>) -> Result<(), Failure> {
        let state = self.state().cloned().ok_or_else(|| self.stopped())?;
        let name = self.report.source.clone();
        if !self.row.is_disabled {
            let request = BackupRequest { source: &name, ..BackupRequest::default() };
            let taken = backup::backup(cx.client, &request, COPIES_WAIT)?;
            (self.report.next_snapshot, self.report.protected) =
                (Some(taken.totals.snapshot.to_string()), taken.protected);
        }
        let finish = FinishMove { name, is_failover: state.is_failover, recovery: state.recovery };
        self.step(cx, Step::Finish(finish), "has moved, but that was not recorded")?;
        // This only hastens the deletion of the former agent's cache.
        drop(Coordinator::look(cx.client).and_then(|mut it| it.former_agents()));
        Ok(())
    }
}

/// Adds `--restore-url` to the next step if the target refuses the login of a move.
fn suggest_restore_login(cx: &Context<'_>, failure: Failure) -> Failure {
    let is_refused = matches!(failure.code(), Code::SourcePrivilege | Code::TargetFailed);
    if !is_refused || cx.region.is_some() || cx.restore_login.is_some() {
        return failure;
    }
    let next = format!(
        "If this is a read-only backup login, add --restore-url with an administrator's URL, which is not saved. \
         Otherwise: {}",
        failure.next()
    );
    failure.advise(next)
}

/// A difference with its cause and the SQL that corrects it. Line breaks and tabs stay, so that the SQL can be pasted.
fn describe(difference: &Difference) -> String {
    let Difference { expected, found, reason, sql, .. } = difference;
    let shown = |line: &str| line.split('\t').map(text::shown).collect::<Vec<_>>().join("\t");
    let mut lines = vec![text::shown(&difference.summary())];
    for (label, value) in [("expected", expected), ("found", found), ("because", reason), ("to finish", sql)] {
        if let Some(value) = value {
            lines.extend(format!("  {label}: {value}").lines().map(shown));
        }
    }
    lines.join("\n")
}
