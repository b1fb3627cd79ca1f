//! Plans and runs a drill, and records its result.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::{Coordinator, rows};
use strongroom_operations::installation::damage;
use strongroom_operations::read::point::RecoveryPoint;
use strongroom_operations::read::reader::SelectedSnapshot;
use strongroom_operations::read::suspect;
use strongroom_operations::restore::verify;
use strongroom_proto::operators::v1::DrillResult;
use strongroom_proto::operators::v1::execute_request::Command;

use crate::playbook::{applies, timeout};
use crate::sandbox::{Sandbox, SandboxPlan};
use crate::selection::{self, Member};
use crate::{
    Check, CheckKind, Drill, DrillPlan, DrillReport, Kind, PlannedSource, SourceResult, Verdict, access, checks,
    command, records, restore, tiers,
};

/// Selects the snapshots and checks that the sandboxes can be provided. Nothing is started or recorded.
pub fn plan(client: &Client, drill: &Drill) -> Result<DrillPlan, Failure> {
    let members = selection::members(client, drill)?;
    let mut sources = Vec::new();
    for (member, selector) in members.iter().zip(selection::selectors(client, drill, &members)?) {
        let (selected, _) = member.open(client, &selector)?;
        if let Some(warning) = suspect::warning(&selected) {
            client.warn(text::shown(&warning));
        }
        access::require_usable(&drill.playbook, &selected)?;
        tiers::first(client, drill, &selected)?;
        sources.push(PlannedSource {
            source: member.name().to_owned(),
            snapshot: selected.head().snapshot,
            point: RecoveryPoint::of(&selected.snapshot),
            sandbox: SandboxPlan::new(client, drill, &selected)?.description,
            rto_limit_ms: member.rto_limit_ms,
            rpo_limit_ms: member.rpo_limit_ms,
        });
    }
    let playbook = &drill.playbook;
    let logins = playbook.ldap_bind.iter().map(|it| &it.name).chain(playbook.saml.iter().map(|it| &it.name));
    let commands = playbook.command.iter().map(|it| &it.name);
    let checks = playbook.query.iter().map(|it| &it.name).chain(logins).chain(commands).cloned().collect();
    Ok(DrillPlan { drill: drill.name.clone(), kind: drill.playbook.kind, sources, checks })
}

/// Runs a drill. A mistake in the request, such as a wrong key or a missing server program, is an error and is not
/// recorded. Anything else that goes wrong is a failed check.
pub fn run(client: &Client, drill: &Drill) -> Result<DrillReport, Failure> {
    Runner::new(client, drill, false).run()
}

/// Runs a drill that nobody is watching, so that every error is recorded as a failed check.
pub(super) fn run_unattended(client: &Client, drill: &Drill) -> Result<DrillReport, Failure> {
    Runner::new(client, drill, true).run()
}

struct Runner<'a> {
    client: &'a Client,
    drill: &'a Drill,
    is_unattended: bool,
    started: WallTime,
    /// The time spent on restores so far.
    recovery: Duration,
}

/// One source while the drill runs.
struct Trial<'a> {
    result: SourceResult,
    sandbox: Option<Sandbox<'a>>,
}

impl Trial<'_> {
    /// The sandbox, if the restore into it has ended.
    fn restored(&self) -> Option<&Sandbox<'_>> {
        self.sandbox.as_ref().filter(|_| self.result.rto_ms.is_some())
    }
}

impl<'a> Runner<'a> {
    fn new(client: &'a Client, drill: &'a Drill, is_unattended: bool) -> Self {
        Self { client, drill, is_unattended, started: client.clock.wall(), recovery: Duration::ZERO }
    }

    fn run(mut self) -> Result<DrillReport, Failure> {
        let began = self.client.clock.monotonic();
        let members = selection::members(self.client, self.drill)?;
        let trial = |member: &Member| Trial {
            result: SourceResult {
                source: member.name().to_owned(),
                rto_limit_ms: member.rto_limit_ms,
                rpo_limit_ms: member.rpo_limit_ms,
                ..SourceResult::default()
            },
            sandbox: None,
        };
        let mut trials: Vec<Trial<'a>> = members.iter().map(trial).collect();
        let ended = self.restore_all(&members, &mut trials).and_then(|()| self.run_own_checks(&mut trials));
        let mut sources = Vec::new();
        for Trial { mut result, sandbox } in trials {
            result.checks.extend(sandbox.map(Sandbox::clean_up));
            sources.push(result);
        }
        if ended.is_err() {
            let left = sources.iter().flat_map(SourceResult::failed).filter(|it| it.check == CheckKind::Cleanup);
            left.for_each(|check| self.client.warn(&check.message));
        }
        ended?;
        let unrecorded = self.record(&members, &sources).err();
        let passed = sources.iter().all(|result| result.failed().next().is_none());
        if let Some(failure) = unrecorded.as_ref().filter(|_| !passed) {
            self.client.warn(failure.chain().join(": "));
        }
        Ok(DrillReport {
            drill: self.drill.name.clone(),
            kind: self.drill.playbook.kind,
            passed,
            recorded: unrecorded.is_none(),
            duration_ms: text::ms(self.client.clock.monotonic().since(began)),
            sources,
            unrecorded: unrecorded.map(Arc::new),
        })
    }

    /// The failed check for an error, unless the error is the operator's to correct before the drill means anything.
    fn failed(&self, kind: CheckKind, failure: Failure) -> Result<Check, Failure> {
        let is_mistake = match failure.code() {
            Code::NotFound => kind == CheckKind::Snapshot && self.drill.selector() != "latest",
            code => code == Code::SandboxFailed || matches!(code.exit(), 2 | 12 | 20 | 21 | 23),
        };
        if failure.code() == Code::Interrupted || (is_mistake && !self.is_unattended) {
            return Err(failure);
        }
        Ok(Check::error(kind, &failure))
    }

    fn restore_all(&mut self, members: &[Member], trials: &mut [Trial<'a>]) -> Result<(), Failure> {
        let selectors = match selection::selectors(self.client, self.drill, members) {
            Ok(selectors) => selectors,
            Err(failure) => {
                let check = self.failed(CheckKind::Snapshot, failure)?;
                for trial in trials {
                    trial.result.checks.push(check.clone());
                }
                return Ok(());
            }
        };
        for ((member, selector), trial) in members.iter().zip(selectors).zip(trials) {
            let mut step = CheckKind::Snapshot;
            if let Err(failure) = self.restore(member, &selector, trial, &mut step) {
                if failure.code() == Code::Damaged {
                    damage::check(self.client, rows::id_of(&member.row)?);
                }
                trial.result.checks.push(self.failed(step, failure)?);
            } else if let Some(snapshot) = trial.result.snapshot {
                damage::recheck_if_listed(self.client, rows::id_of(&member.row)?, snapshot);
            }
            trial.result.checks.extend(checks::objectives(&trial.result));
        }
        Ok(())
    }

    /// Restores one source and runs the built-in checks. `step` is the check that an error belongs to.
    fn restore(
        &mut self,
        member: &Member,
        selector: &str,
        trial: &mut Trial<'a>,
        step: &mut CheckKind,
    ) -> Result<(), Failure> {
        let (client, drill, result) = (self.client, self.drill, &mut trial.result);
        let began = client.clock.monotonic();
        let (selected, taken) = member.open(client, selector)?;
        result.snapshot = Some(selected.head().snapshot);
        result.rpo_ms = Some(u64::try_from(self.started.0.saturating_sub(taken.0) / 1_000).unwrap_or(0));
        result.point = RecoveryPoint::of(&selected.snapshot);
        result
            .checks
            .push(snapshot_check(&selected, if result.point.is_some() { selected.head().started } else { taken }));
        result.checks.extend(result.point.as_ref().map(journal_check));
        result.checks.extend(suspect_check(&selected));
        *step = CheckKind::Restore;
        // An unattended drill still tests the restore, and such a mistake fails only its own check.
        if !self.is_unattended {
            access::require_usable(&drill.playbook, &selected)?;
        }
        let (tier, earlier) = (tiers::first(client, drill, &selected)?, self.recovery);
        let plan = SandboxPlan::new(client, drill, &selected)?;
        result.sandbox = Some(plan.description.clone());
        let sandbox = trial.sandbox.insert(plan.start()?);
        let mut measure = |result: &mut SourceResult| {
            self.recovery += member.warm_recovery_time().unwrap_or_else(|| client.clock.monotonic().since(began));
            result.rto_ms = Some(text::ms(self.recovery));
        };
        let broken = if drill.playbook.kind == Kind::Records && sandbox.live().is_ok() {
            let sampled = records::restore(client, selected, sandbox, drill.records())?;
            measure(result);
            result.records = sampled.records;
            result.checks.push(sampled.check);
            sampled.broken_references
        } else {
            let whole = tier.map(|_| selected.snapshot.body.clone());
            let (outcome, mut selected) = restore::load(client, selected, sandbox, tier)?;
            result.checks.extend(restore::checks(&outcome, sandbox));
            if !outcome.verdict.has_all_rows() {
                return Ok(());
            }
            result.records = selected.snapshot.records();
            if let Some(body) = whole {
                result.records = outcome.records_written;
                selected.snapshot.body = body;
                let elapsed_ms = || text::ms(earlier + client.clock.monotonic().since(began));
                tiers::add_later(client, drill, &mut selected, sandbox, result, &elapsed_ms)?;
            }
            measure(result);
            *step = CheckKind::References;
            verify::broken_references(client, &mut selected)?
        };
        result.checks.push(checks::references(broken, drill.playbook.broken_references_max, member.name()));
        *step = CheckKind::Failover;
        result.checks.extend(member.failover_checks(client, selector)?);
        Ok(())
    }

    /// Runs the playbook's checks, except those whose sources were not restored.
    fn run_own_checks(&self, trials: &mut [Trial<'a>]) -> Result<(), Failure> {
        for query in &self.drill.playbook.query {
            for trial in trials.iter_mut().filter(|it| applies(query.source.as_deref(), &it.result.source)) {
                let Some(sandbox) = trial.restored() else { continue };
                let check = match sandbox.query(&query.sql, timeout(query.timeout.as_deref())?) {
                    Ok(value) => checks::query(query, value.as_deref()),
                    Err(failure) if failure.code() == Code::Usage => self.failed(CheckKind::Query, failure)?,
                    Err(failure) => Check::of(CheckKind::Query, false, failure.chain().join(": ")),
                };
                trial.result.checks.push(check.named(&query.name));
            }
        }
        for trial in &mut *trials {
            let Some(sandbox) = trial.restored() else { continue };
            let checks = access::run(self.client, &self.drill.playbook, &trial.result.source, sandbox);
            trial.result.checks.extend(checks);
        }
        for check in &self.drill.playbook.command {
            let is_checked = |trial: &Trial<'_>| applies(check.source.as_deref(), &trial.result.source);
            if trials.iter().filter(|it| is_checked(it)).any(|trial| trial.restored().is_none()) {
                continue;
            }
            let variables = variables(trials, trials.iter().find(|it| is_checked(it)));
            let result = command::run(self.client, check, &self.drill.base, variables)?.named(&check.name);
            trials.iter_mut().filter(|it| is_checked(it)).for_each(|trial| trial.result.checks.push(result.clone()));
        }
        Ok(())
    }

    fn record(&self, members: &[Member], results: &[SourceResult]) -> Result<(), Failure> {
        let mut coordinator = Coordinator::open(&self.client.clone().without_totp())?;
        for (member, result) in members.iter().zip(results) {
            let failed: BTreeSet<CheckKind> = result.failed().map(|it| it.check).collect();
            let report = DrillResult {
                source: rows::bytes(&member.row.source)?,
                name: self.drill.name.clone(),
                kind: self.drill.playbook.kind.word().to_owned(),
                snapshot: result.snapshot.map(|snapshot| snapshot.0.to_vec()),
                rto_ms: result.rto_ms,
                rto_limit_ms: Some(result.rto_limit_ms),
                rpo_ms: result.rpo_ms,
                rpo_limit_ms: result.rpo_limit_ms,
                failed: failed.into_iter().map(|kind| kind.word().to_owned()).collect(),
                wall_us: 0,
            };
            coordinator.execute(Command::ReportDrill(report), "the result was not recorded in the audit log")?;
        }
        drop(coordinator);
        strongroom_notify::check_stopped_room(self.client);
        Ok(())
    }
}

fn snapshot_check(selected: &SelectedSnapshot, taken: WallTime) -> Check {
    let (head, time) = (selected.head(), text::time(taken));
    let (id, state) = (text::short(head.snapshot), if head.complete { "complete" } else { "incomplete" });
    let next =
        (!head.complete).then(|| format!("See what it lacks with `strongroom show {id}`, and take a complete one."));
    Check { next, ..Check::of(CheckKind::Snapshot, head.complete, format!("{id}, taken {time}, is {state}")) }
}

/// A gap only warns: the RPO check decides whether the point is too old.
fn journal_check(point: &RecoveryPoint) -> Check {
    let is_complete = point.gap.is_none() && point.from_base_snapshot.is_empty();
    let caveats: Vec<_> = point.caveats().iter().map(|it| format!("{}: {}", it.subject, it.message)).collect();
    let message = format!("replayed to {point}; {}", caveats.join("; "));
    Check::new(CheckKind::Snapshot, if is_complete { Verdict::Passed } else { Verdict::Warning }, message)
        .named("journal")
}

/// A suspect change only warns: the snapshot can be restored, and `status` reports the finding until it is closed.
fn suspect_check(selected: &SelectedSnapshot) -> Option<Check> {
    Some(Check::new(CheckKind::Snapshot, Verdict::Warning, suspect::warning(selected)?).named("comparison"))
}

/// The variables that tell a command where the sandboxes are.
fn variables(trials: &[Trial<'_>], first: Option<&Trial<'_>>) -> Vec<(String, OsString)> {
    let suffix = |name: &str| format!("_{}", name.to_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_"));
    let all =
        trials.iter().map(|trial| (suffix(&trial.result.source), trial)).chain(first.map(|it| (String::new(), it)));
    let of = |(suffix, trial): (String, &Trial<'_>)| {
        let sandbox = trial.restored()?;
        Some([
            (format!("STRONGROOM_DRILL_URL{suffix}"), sandbox.url.clone().into()),
            (format!("STRONGROOM_DRILL_DIR{suffix}"), sandbox.directory().into()),
        ])
    };
    all.filter_map(of).flatten().collect()
}
