//! Restores a whole snapshot into a database, and verifies the result by reading it back.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use strongroom_backup::capture::backup::safety_snapshot::SavedFor;
use strongroom_backup::snapshot::masking::{MaskCheck, is_masked};
use strongroom_backup::snapshot::profile::Recovery;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::restore::{
    RestoreJob, RestoreOutcome, Sketch, overwrites, plan, readiness_problems, restore_with,
};
use strongroom_connector::journal::Journals;
use strongroom_connector::source::{Finding, Severity};
use strongroom_connector::target::{OnDifference, RestoreOptions};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::{RestoreId, SnapshotId};
use strongroom_core::profile::Tier;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::restores::RestoreKind;
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::store::DepotStore;

use super::Destination;
use super::after_restore::{AfterRestore, Written};
use super::audit::{self, Ended, Watch};
use super::diagnosis::Diagnosis;
use super::environment::Crossing;
use super::safety_snapshot::{self, SafetyPlan};
use super::tiers::{Remaining, hide_records};
use super::versions::VersionComparison;
use crate::Client;
use crate::govern::access::approvals::LiveRestore;
use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::host::ScratchSpace;
use crate::installation::observer::Operation;
use crate::read::masking::{Masking, collect_values, require_maskable};
use crate::read::point::RecoveryPoint;
use crate::read::reader::SelectedSnapshot;
use crate::read::upload_route::UploadRoute;
use crate::restore::verify::Walk;

/// How to restore a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct FullRequest<'a> {
    /// The database.
    pub to: Destination<'a>,
    /// Replace a database that holds data. It is kept under another name, or in a safety copy.
    pub replace: bool,
    /// Parallel connections to the target.
    pub loaders: Option<usize>,
    /// How owners, privileges and differences are treated.
    pub options: RestoreOptions,
    /// How to mask the records, if at all.
    pub masking: Option<Masking<'a>>,
    /// Only warn if the snapshot is from a newer version of the application than the database that it replaces.
    pub ignores_app_version: bool,
}

/// What a restore would do.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct FullPlan {
    /// The id of the restore, which is part of the names that the findings announce.
    #[serde(skip)]
    id: RestoreId,
    pub snapshot: SnapshotId,
    /// The point in the journal; `snapshot` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<RecoveryPoint>,
    pub source: String,
    pub target: String,
    #[serde(skip)]
    pub taken: strongroom_core::time::WallTime,
    pub complete: bool,
    pub classes: u64,
    pub records: u64,
    #[serde(flatten)]
    pub recovery: Recovery,
    pub findings: Vec<Finding>,
    /// The application's versions in the snapshot and in the database that it replaces, if both have any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub application: Option<VersionComparison>,
    /// What `--tier` leaves for later.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remaining: Option<Remaining>,
}

/// A finished restore.
pub struct Restored {
    /// Its id.
    pub id: RestoreId,
    /// Its outcome.
    pub outcome: RestoreOutcome,
    /// What it needs beside the snapshot.
    pub recovery: Recovery,
    /// How long it took.
    pub took: Duration,
    /// References without a target record; `None` if they could not be counted.
    pub references_broken: Option<u64>,
}

/// A restore that is planned and has written nothing yet.
pub struct FullRestore<'a> {
    client: &'a Client,
    request: FullRequest<'a>,
    plan: FullPlan,
    /// Why the snapshot can't be restored from this host's cache, if it can't.
    obstacle: Option<Failure>,
    crossing: Option<Crossing>,
    masker: Option<MaskCheck>,
    takes_safety_copy: bool,
    sketch: Option<Sketch>,
    spool: ScratchSpace,
    selected: SelectedSnapshot,
}

impl<'a> FullRestore<'a> {
    /// Asks the target what the restore would do.
    pub fn prepare(client: &'a Client, selected: SelectedSnapshot, request: FullRequest<'a>) -> Result<Self, Failure> {
        Self::prepare_tier(client, selected, request, None)
    }

    /// The same for a restore that leaves the classes after a tier empty.
    pub fn prepare_tier(
        client: &'a Client,
        mut selected: SelectedSnapshot,
        request: FullRequest<'a>,
        tier: Option<Tier>,
    ) -> Result<Self, Failure> {
        UploadRoute::refuse(client, &selected.snapshot, "restore", &[])?;
        let remaining =
            tier.map(|tier| Remaining::new(client, &selected.reader, &selected.snapshot, tier, &request.to));
        let remaining = remaining.transpose()?.flatten();
        let records = selected.snapshot.records().saturating_sub(remaining.as_ref().map_or(0, |it| it.records));
        hide_remaining(&mut selected, remaining.as_ref());
        let (mut findings, obstacle) =
            if selected.reader.is_partial() { check_cache(&selected) } else { (Vec::new(), None) };
        let head = selected.head();
        let crossing = Crossing::check_masked(client, &selected.reader, head, &request.to, request.masking.is_some())?;
        if request.masking.is_some() {
            client.connectors.for_engine(&selected.snapshot.body.engine).map(require_maskable).transpose()?;
        }
        let (masker, notes) = request.masking.map(|masking| masking.plan(&selected.snapshot)).transpose()?.unzip();
        findings.extend(notes.into_iter().flatten());
        findings.extend(is_masked(&selected.snapshot.body).then(|| Finding::warning(&selected.source, super::MASKED)));
        findings.extend(crate::read::suspect::warning(&selected).map(|what| Finding::warning(&selected.source, what)));
        findings.extend(selected.reader.journal_hint(client, &selected.snapshot));
        let all = || Finding::note("later tiers", "no class can be left for later, so everything is restored");
        findings.extend(tier.map(|_| remaining.as_ref().map_or_else(all, Remaining::finding)));
        let id = RestoreId(random_array(client.entropy.as_ref()).attempt(|| "can't generate an id for the restore")?);
        let plan = FullPlan {
            id,
            snapshot: head.snapshot,
            point: RecoveryPoint::of(&selected.snapshot),
            source: selected.source.clone(),
            target: request.to.shown(client)?,
            taken: head.started,
            complete: head.complete,
            classes: head.class_count(),
            records,
            recovery: Recovery::default(),
            findings,
            application: None,
            remaining,
        };
        let mut prepared = Self {
            client,
            request,
            plan,
            obstacle,
            crossing,
            masker,
            takes_safety_copy: false,
            sketch: None,
            spool: selected.reader.spool(client)?,
            selected,
        };
        if let Err(failure) = prepared.with_intact_copy(Self::ask_target) {
            // Missing data may be the reason that there is no plan.
            for it in prepared.plan.findings.iter().filter(|it| it.severity == Severity::Incomplete) {
                client.warn(format!("only depots have {}: {}", it.subject, it.message));
            }
            return Err(prepared.obstacle.unwrap_or(failure));
        }
        prepared.compare_versions()?;
        prepared.plan_safety_copy()?;
        let warning = prepared.journal_warning();
        prepared.plan.findings.extend(warning);
        Ok(prepared)
    }

    /// The warning for replacing the database of a continuous source.
    fn journal_warning(&self) -> Option<Finding> {
        if !self.request.replace || !self.selected.reader.is_managed() {
            return None;
        }
        let targets = super::target_source::find(self.client, &self.request.to, "").ok()?;
        let id = targets.first()?.id.to_string();
        let sources = Coordinator::look(self.client).ok()?.sources().ok()?;
        let (name, _) = sources.into_iter().find(|(_, row)| row.source == id && rows::is_continuous(row))?;
        let message = format!(
            "replacing its database opens a gap in its journal until the next snapshot: run `strongroom backup {name}` \
             before you start the application"
        );
        Some(Finding::warning(name, message))
    }

    fn plan_safety_copy(&mut self) -> Result<(), Failure> {
        let what = || format!("can't restore into {}", self.plan.target);
        if !self.request.replace || !self.with_job(&Progress::default(), overwrites)?.attempt(what)? {
            return Ok(());
        }
        let safety = if self.selected.reader.is_rescue() {
            SafetyPlan::without(&self.plan.target, "`rescue` stores nothing on this host")
        } else {
            SafetyPlan::new(self.client, &self.request.to, self.plan.id, &self.selected.snapshot.body)?
        };
        self.takes_safety_copy = safety.is_taken;
        self.plan.findings.extend(safety.findings);
        Ok(())
    }

    /// Returns what the copy lacks.
    fn take_safety_copy(&self) -> Result<Vec<Finding>, Failure> {
        if !self.takes_safety_copy {
            return Ok(Vec::new());
        }
        let (plan, to) = (&self.plan, &self.request.to);
        let place = to.place(self.client)?;
        let saved_for = SavedFor { restore: plan.id, snapshot: plan.snapshot, source: plan.source.clone(), place };
        safety_snapshot::take(self.client, to, saved_for, &self.spool)
    }

    /// Runs a step. If it meets damage, the depots check their copies, and the step is repeated with an intact one.
    fn with_intact_copy<T>(&mut self, step: impl Fn(&mut Self) -> Result<T, Failure>) -> Result<T, Failure> {
        step(self).or_else(|failure| {
            match Diagnosis::of(self.client, &self.selected.reader, self.selected.head(), &failure) {
                Diagnosis::HasIntactCopy if self.selected.may_switch_depot => {
                    self.client
                        .warn(format!("a copy is damaged, so an intact one is read instead: {}", failure.causes()));
                    let mut selected = self.selected.reopen(self.client)?;
                    hide_remaining(&mut selected, self.plan.remaining.as_ref());
                    (self.spool, self.selected) = (selected.reader.spool(self.client)?, selected);
                    step(self)
                }
                diagnosis => Err(diagnosis.advise(failure)),
            }
        })
    }

    fn compare_versions(&mut self) -> Result<(), Failure> {
        if !self.request.replace {
            return Ok(());
        }
        let compared =
            VersionComparison::read(self.client, &self.selected.snapshot, || self.request.to.live(self.client));
        // The restore itself reports a snapshot that can't be read.
        let Ok(Some(compared)) = compared else { return Ok(()) };
        if !self.request.ignores_app_version {
            compared.require_compatible(self.client)?;
        }
        self.plan.findings.extend(compared.steps().into_iter().map(|step| Finding::warning(&compared.product, step)));
        self.plan.application = Some(compared);
        Ok(())
    }

    fn ask_target(&mut self) -> Result<(), Failure> {
        let found = self.with_job(&Progress::default(), plan)?;
        let found = found.attempt(|| format!("can't restore into {}", self.plan.target))?;
        let recovery = Recovery::of(&self.selected.snapshot.view()?);
        self.plan.recovery = recovery.attempt(|| "can't read the snapshot's restore instructions")?;
        self.plan.findings.extend(found);
        Ok(())
    }

    /// What the restore would do.
    pub const fn plan(&self) -> &FullPlan {
        &self.plan
    }

    /// Whether the target's contents are saved on this host, because the target does not keep them.
    pub(crate) const fn takes_safety_copy(&self) -> bool {
        self.takes_safety_copy
    }

    /// What would keep the application from working after the restore.
    pub(crate) fn readiness_problems(&self) -> Result<Vec<Finding>, Failure> {
        self.with_job(&Progress::default(), readiness_problems)?
            .attempt(|| format!("can't check the owners and grants at {}", self.plan.target))
    }

    /// For a plan that is only shown. A later run has another id, so the findings get a placeholder for it.
    #[must_use]
    pub fn into_preview(mut self) -> Self {
        replace_id(self.plan.id, &mut self.plan.findings);
        self
    }

    /// The plan alone. Its snapshot is closed.
    pub fn into_plan(self) -> FullPlan {
        self.plan
    }

    /// Continues under an earlier plan of the same restore, which the user has seen.
    #[must_use]
    pub fn under(self, plan: FullPlan) -> Self {
        Self { plan, ..self }
    }

    /// Fails if the restore needs an approval that it lacks, and files the request. An approval is not used up.
    pub fn request_approval(&self) -> Result<(), Failure> {
        self.authorize(false)
    }

    fn authorize(&self, uses: bool) -> Result<(), Failure> {
        let FullRequest { replace: true, options, masking, to, .. } = self.request else { return Ok(()) };
        let switches = [
            (options.no_owner, "--no-owner"),
            (options.no_privileges, "--no-privileges"),
            (options.on_difference == OnDifference::Accept, "--accept-differences"),
            (masking.is_some(), "--mask"),
            (masking.is_some_and(|it| it.is_clone), "--clone"),
        ];
        let mut details = vec![format!("replace all of {}", to.resolved(self.client)?)];
        details.extend(switches.into_iter().filter(|(is_on, _)| *is_on).map(|(_, option)| option.to_owned()));
        details.extend(self.plan.remaining.iter().map(|it| format!("--tier, without {} records", it.records)));
        details.extend(to.role.map(|role| format!("--role {role}")));
        details.extend(masking.and_then(|it| it.profile).map(|profile| format!("--mask-profile {profile}")));
        details.extend(masking.iter().flat_map(|it| it.patterns).map(|pattern| format!("--mask-pattern {pattern}")));
        let records = text::plural(self.plan.records, "record", "records");
        let classes = text::plural(self.plan.classes, "class", "classes");
        LiveRestore { reader: &self.selected.reader, snapshot: &self.selected.snapshot, details, writes: None }
            .authorize_plan(self.client, uses, || vec![format!("write {records} in {classes}")])
    }

    /// Loads, verifies and publishes the database. The findings of the plan are not repeated in the result.
    pub fn run(mut self) -> Result<Restored, Failure> {
        self.admit()?;
        let (client, began) = (self.client, self.client.clock.monotonic());
        let unsaved = self.take_safety_copy()?;
        let outcome = self.with_intact_copy(|it| it.load(Operation::Restore));
        let took = client.clock.monotonic().since(began);
        if !self.selected.reader.is_rescue() {
            let failure = match &outcome {
                Ok(outcome) => failure(&self.plan.target, outcome).map(|it| it.code()),
                Err(failure) => Some(failure.code()),
            };
            // The next backup must not take restored damage, or missing tiers, for an expected change.
            if outcome.as_ref().is_ok_and(|it| it.published)
                && self.plan.remaining.is_none()
                && crate::read::suspect::suspect_change(self.selected.reader.manifests(), &self.selected.snapshot)
                    .is_none()
            {
                let snapshot = &self.selected.snapshot;
                let watch = Watch { restore: self.plan.id, source: &self.plan.source, ids: &snapshot.ids };
                watch.full(client, &self.request.to, self.unassessed_base().as_ref().unwrap_or(snapshot));
            }
            let (source, snapshot, point) = (&self.plan.source, self.plan.snapshot, self.plan.point.as_ref());
            let FullRequest { masking, replace: replaces, .. } = self.request;
            let contents =
                audit::Contents::Snapshot { selected: &self.selected, target: &self.plan.target, masking, replaces };
            audit::record(
                client,
                &Ended { restore: self.plan.id, source, snapshot, point, kind: RestoreKind::Full, failure, contents },
            );
        }
        let mut outcome = outcome?;
        outcome.verdict.is_masked |= self.selected.snapshot.erased_records() > 0;
        outcome.findings.extend(unsaved);
        drop_repeated(&mut outcome, &self.plan.findings);
        let references_broken =
            if outcome.published { self.count_broken(&mut outcome) } else { outcome.verdict.references_broken };
        Ok(Restored { id: self.plan.id, outcome, recovery: self.plan.recovery, took, references_broken })
    }

    /// The base of a point after the newest snapshot. No backup has assessed the changes since, so they are not expected.
    fn unassessed_base(&self) -> Option<OpenSnapshot> {
        let (SelectedSnapshot { reader, snapshot, .. }, head) = (&self.selected, self.selected.head());
        let is_open = snapshot.point.is_some() && reader.manifests().last_stored(head.source) == Some(head.sequence);
        is_open.then(|| reader.decryptor().snapshot(reader.manifests(), &snapshot.manifest))?.ok()
    }

    /// The same. Also returns the hook that the caller must run, if the restore has written into a source that has one.
    pub fn run_with_hook(self) -> Result<(Restored, Option<AfterRestore>), Failure> {
        let (client, to, source) = (self.client, self.request.to, self.plan.source.clone());
        let classes = self.selected.snapshot.view()?.classes().map(|class| class.name().to_owned()).collect();
        let written = Written::full(self.plan.id, self.plan.snapshot, classes);
        let is_rescue = self.selected.reader.is_rescue();
        let restored = self.run()?;
        let RestoreOutcome { published, records_written, verdict, .. } = &restored.outcome;
        let is_due = !is_rescue && *published && (*records_written > 0 || !verdict.is_by_record);
        Ok((restored, is_due.then(|| AfterRestore::find(client, &to, &source, || written)).flatten()))
    }

    /// Loads and verifies the database for a drill, which is not recorded as a restore. Returns the snapshot too.
    pub fn rehearse(mut self) -> Result<(RestoreOutcome, SelectedSnapshot), Failure> {
        self.admit()?;
        Ok((self.with_intact_copy(|it| it.load(Operation::Query))?, self.selected))
    }

    /// The same for a query, which may need only a sketch.
    #[doc(hidden)]
    pub fn rehearse_for_query(self, sketch: Option<Sketch>) -> Result<(RestoreOutcome, SelectedSnapshot), Failure> {
        Self { sketch, ..self }.rehearse()
    }

    fn admit(&mut self) -> Result<(), Failure> {
        if let Some(obstacle) = self.obstacle.take() {
            return Err(obstacle);
        }
        self.authorize(true)?;
        self.crossing.as_ref().map_or(Ok(()), |crossing| crossing.record(self.client))
    }

    fn load(&mut self, operation: Operation) -> Result<RestoreOutcome, Failure> {
        // Every record is written once and read back once.
        let progress = Arc::new(Progress::expecting(self.plan.records.saturating_mul(2)));
        self.selected.snapshot.heed(Arc::clone(&progress));
        let description = format!("restoring {}", self.selected.snapshot.body.source_name);
        let _tracker = self.client.track(operation, description, &progress);
        let is_reported = operation == Operation::Restore && !self.selected.reader.is_rescue();
        let _reporter = is_reported.then(|| {
            self.client.installation().host.report_restore(
                self.client,
                &self.plan.source,
                RestoreKind::Full,
                self.plan.snapshot,
                &progress,
            )
        });
        if let Some(check) = &mut self.masker {
            collect_values(check, &self.selected)?;
        }
        let saved = (self.takes_safety_copy && operation == Operation::Restore).then_some(self.plan.id);
        let outcome = safety_snapshot::with_journal(self.client, saved, |own| {
            self.with_job(&progress, |job| restore_with(job, Journals { own, undone: &[] }, self.sketch.as_ref()))
        })?;
        let mut outcome = outcome.attempt(|| format!("the restore into {} failed", self.plan.target))?;
        outcome
            .findings
            .extend(self.masker.iter().flat_map(|check| [check.unused_rules(), check.result(true)]).flatten());
        Ok(outcome)
    }

    /// Counts the foreign key violations of the published database, unless the load has counted them.
    fn count_broken(&self, outcome: &mut RestoreOutcome) -> Option<u64> {
        let url = &self.request.to.login(self.client).ok()?.url;
        match self.client.connectors.find(url).map_or(Ok(None), |connector| connector.broken_references(url)) {
            Ok(Some(mut broken)) => {
                broken.findings.retain(|finding| !outcome.findings.contains(finding));
                outcome.findings.extend(broken.findings);
                Some(broken.count)
            }
            Ok(None) => outcome.verdict.references_broken,
            Err(error) => {
                let message = format!("the restore is complete, but its references could not be checked: {error}");
                outcome.findings.push(Finding::warning(&self.plan.target, message));
                None
            }
        }
    }

    fn with_job<T>(
        &self,
        progress: &Progress,
        run: impl FnOnce(&RestoreJob<'_, DepotStore>) -> T,
    ) -> Result<T, Failure> {
        let target = self.request.to.target(self.client)?;
        let log = target.id_log().filter(|_| !self.selected.reader.is_rescue());
        super::id_log::attach(self.client, &self.request.to, log)?;
        let spool = self.spool.spill_area(self.client)?;
        Ok(run(&RestoreJob {
            view: &self.selected.snapshot.view()?,
            target: target.as_ref(),
            over: self.request.replace,
            token: &text::short(self.plan.id),
            loaders: self.client.readers_or_default(self.request.loaders),
            options: self.request.options,
            masker: self.masker.as_ref().map(MaskCheck::masker),
            spool: &spool,
            progress,
        }))
    }
}

fn hide_remaining(selected: &mut SelectedSnapshot, remaining: Option<&Remaining>) {
    hide_records(&mut selected.snapshot, |class| remaining.is_some_and(|it| it.classes.contains(class)));
}

/// Replaces the id of a restore by a placeholder.
pub(super) fn replace_id(id: RestoreId, findings: &mut [Finding]) {
    let id = text::short(id);
    for text in findings.iter_mut().flat_map(|it| [&mut it.subject, &mut it.message]) {
        *text = text.replace(&id, "RESTORE_ID");
    }
}

/// Removes the findings that the plan has shown, except for those that decide the exit code.
pub(super) fn drop_repeated(outcome: &mut RestoreOutcome, planned: &[Finding]) {
    outcome.findings.retain(|it| it.severity == Severity::Incomplete || !planned.contains(it));
}

/// Reads a snapshot in an agent's cache from end to end. Returns the findings, and the failure if something is missing.
fn check_cache(selected: &SelectedSnapshot) -> (Vec<Finding>, Option<Failure>) {
    let mut walk = Walk::new(selected.reader.decryptor(), selected.reader.manifests(), Arc::default());
    walk.snapshot(&selected.snapshot.manifest);
    let missing = walk.into_findings().into_iter();
    let missing: Vec<Finding> = missing
        .map(|it| Finding { severity: Severity::Incomplete, subject: it.subject, message: it.message })
        .collect();
    let Some(first) = missing.first() else {
        return (vec![Finding::note("this host", "has the full snapshot and needs no depot")], None);
    };
    let what =
        format!("this host lacks parts of the snapshot that only depots have: {}: {}", first.subject, first.message);
    let next = "Restore single classes with --class, an older snapshot, or from a depot: without --from-agent.";
    (missing, Some(Failure::new(Code::NotFound, what).advise(next)))
}

/// Why a restore did not end with exit code 0, if it did not.
pub fn failure(target: &str, outcome: &RestoreOutcome) -> Option<Failure> {
    let RestoreOutcome { verdict, published, set_aside, findings, .. } = outcome;
    let rejected = findings.iter().find(|it| it.severity == Severity::Incomplete).map(|it| {
        let what = format!("the restore into {target} is incomplete: {}: {}", it.subject, it.message);
        Failure::new(Code::RestoreIncomplete, text::shown(&what))
    });
    if !verdict.has_all_rows() && verdict.is_by_record {
        let what = format!("some records in {target} differ from the snapshot's");
        let failure = rejected.unwrap_or_else(|| Failure::new(Code::VerdictFailed, what));
        return Some(failure.advise(
            "The other records are restored. Correct the causes listed above, then run the same command again (a \
             restore with --replace): it writes only what still differs.",
        ));
    }
    if !verdict.has_all_rows() {
        return Some(Failure::new(
            Code::VerdictFailed,
            format!("the rows that were loaded for {target} differ from the snapshot's"),
        ));
    }
    let Some(first) = verdict.catalog_differences.iter().chain(&verdict.blob_differences).next() else {
        return rejected
            .map(|it| it.advise("Everything else is restored. Correct what is listed as INCOMPLETE above."));
    };
    let others = verdict.catalog_differences.len().saturating_sub(1) as u64;
    let what = if others == 0 { first.clone() } else { format!("{first}, and {} more", text::count(others)) };
    Some(match set_aside {
        Some(aside) => {
            let next = if aside.swap.is_empty() {
                format!(
                    "Correct the causes above and restore again, or restore again with --accept-differences. To give up instead, \
                     drop {}.",
                    aside.name
                )
            } else {
                format!(
                    "Restore again with --accept-differences. Or finish {} with the SQL above, stop the application, \
                 and run: {}",
                    aside.name, aside.swap
                )
            };
            Failure::new(Code::RestoreIncomplete, format!("{target} was not replaced by an incomplete restore: {what}"))
                .advise(next)
        }
        None if *published => {
            let failure =
                Failure::new(Code::RestoreIncomplete, format!("the restore into {target} is incomplete: {what}"));
            if verdict.differences.iter().any(|difference| difference.sql.is_some()) {
                failure
            } else {
                failure.advise("Compare what is listed as expected and found, and correct the target by hand.")
            }
        }
        None => {
            Failure::new(Code::VerdictFailed, format!("--strict refuses the incomplete restore into {target}: {what}"))
                .advise("Correct the causes above, or leave --strict out to keep the rows and everything else.")
        }
    })
}
