//! Plans and takes the safety copy that precedes a full restore in place.

use std::sync::Arc;

use strongroom_backup::capture::backup::safety_snapshot::{SaveJob, SavedFor};
use strongroom_backup::repair::partial::{Outcome, SafetyVault};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::journal::JournalWriter;
use strongroom_connector::source::{Finding, Inspection, Severity};
use strongroom_core::id::RestoreId;
use strongroom_core::manifest::ManifestBody;
use strongroom_model::failure::{Attempt as _, Failure};

use super::Destination;
use crate::Client;
use crate::installation::host::{ScratchSpace, copies};
use crate::installation::observer::Operation;

/// Runs a restore with the writer of its journal. `restore` is its id, if it has a safety copy.
pub(super) fn with_journal<T>(
    client: &Client,
    restore: Option<RestoreId>,
    run: impl FnOnce(Option<&JournalWriter<'_>>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let Some(restore) = restore else { return run(None) };
    let directory = client.installation().host.safety_copies(client, false)?;
    run(Some(&copies(client, &directory).journal_writer(restore)))
}

/// What a plan says about the safety copy.
pub(super) struct SafetyPlan {
    /// Whether a copy is taken.
    pub(super) is_taken: bool,
    pub(super) findings: Vec<Finding>,
}

impl SafetyPlan {
    /// No copy is taken.
    pub(super) fn without(target: &str, reason: &str) -> Self {
        let message = format!("is overwritten without a safety copy, so this can't be undone: {reason}");
        Self { is_taken: false, findings: vec![Finding::warning(target, message)] }
    }

    /// Finds out what can be saved of a target before `snapshot` overwrites it.
    pub(super) fn new(
        client: &Client,
        to: &Destination<'_>,
        restore: RestoreId,
        snapshot: &ManifestBody,
    ) -> Result<Self, Failure> {
        let target = to.shown(client)?;
        let seen = match inspect(client, to) {
            Ok(seen) => seen,
            Err(failure) => return Ok(Self::without(&target, &failure.chain().join(": "))),
        };
        let is_by_record = to.target(client)?.upserts().is_some();
        let message = format!(
            "is first saved in a safety copy on this host. Later writes are not saved, so stop the application. To go back: \
             {}",
            to.undo_command(client, restore)
        );
        let mut findings = [vec![Finding::note(&target, message)], gaps(&seen.facts.findings)].concat();
        for class in snapshot.classes.iter().filter(|class| class.captured) {
            let found = seen.classes.iter().find(|it| it.schema.name == class.name);
            let reason = found
                .map_or(is_by_record.then_some("the target lacks it, or its URL does not select it"), |it| {
                    it.skipped.as_deref()
                });
            if !findings.iter().any(|it| it.subject == class.name) {
                findings.extend(reason.map(|reason| gap(&class.name, reason)));
            }
        }
        Ok(Self { is_taken: true, findings })
    }
}

fn inspect(client: &Client, to: &Destination<'_>) -> Result<Inspection, Failure> {
    client.installation().host.safety_copies(client, false)?;
    let seen = to.source(client)?.inspect().and_then(|mut seen| seen.refusals.pop().map_or(Ok(seen), Err));
    seen.attempt(|| "it can't be read")
}

fn gap(subject: &str, reason: &str) -> Finding {
    Finding::warning(subject, format!("missing from the safety copy: {reason}"))
}

/// What the findings of a capture say that it lacks.
fn gaps(findings: &[Finding]) -> Vec<Finding> {
    let is_gap =
        |it: &&Finding| it.severity == Severity::Incomplete || Caveat::of(&it.message) == Some(Caveat::NotCaptured);
    findings.iter().filter(is_gap).map(|it| gap(&it.subject, &it.message)).collect()
}

/// Takes the copy, and returns a finding for each thing that it lacks.
pub(super) fn take(
    client: &Client,
    to: &Destination<'_>,
    saved_for: SavedFor,
    scratch: &ScratchSpace,
) -> Result<Vec<Finding>, Failure> {
    let (target, progress) = (to.shown(client)?, Arc::new(Progress::default()));
    let what = || format!("nothing was restored, because the safety copy of {target} failed");
    // Each copy has a directory of its own, so restores into other targets need not wait.
    let directory = client.installation().host.safety_copies(client, false)?;
    let vault = SafetyVault::open(
        Arc::clone(&directory.disk),
        directory.folder,
        directory.host.clone(),
        client.entropy.as_ref(),
    );
    // `gc` finds copies by their outcomes. With this one it also removes a copy that was interrupted.
    vault.and_then(|vault| vault.note(saved_for.restore, Outcome::Committed)).attempt(what)?;
    let _tracker = client.track(Operation::Query, format!("saving {target}"), &progress);
    let (source, spool) = (to.source(client)?, scratch.spill_area(client)?);
    let job = SaveJob { saved_for, source: source.as_ref(), spool: &spool, progress: &progress };
    Ok(gaps(&copies(client, &directory).save(&job).attempt(what)?))
}
