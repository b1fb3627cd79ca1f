//! Builds the manifest and the checkpoint of a finished capture.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_connector::login_expiry;
use strongroom_connector::source::{Finding, Severity, SourceClass, SourceError, SourceMetadata};
use strongroom_core::digest::IdFunctions;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::{
    BlobEntry, ClassEntry, ClassHead, ClassTags, JournalCheck, ManifestBody, ManifestDraft, NodeRef, PackRef,
    SnapshotTotals, snapshot_root,
};
use strongroom_core::seal::Recipient;
use strongroom_core::time::WallTime;

use super::absorb::Absorbed;
use super::blobs::SCHEMAS;
use super::detection::DetectionStep;
use super::health::health;
use super::job::{BackupError, BackupJob, BackupOutcome, body_finding};
use super::manifest_bases::{self, NextBases};
use super::snapshot_time::SnapshotTime;
use crate::capture::anomaly::Detected;
use crate::capture::chain::Chain;
use crate::capture::checkpoint::{Checkpoint, CheckpointClass};
use crate::capture::comparison::MANIFEST_KEY;
use crate::snapshot::cache::recent::RecentSnapshot;
use crate::snapshot::profile::{AppliedProfile, OmittedColumns};
use crate::snapshot::tree_builder::{CaptureOutcome, ClassOutcome};

/// What a capture gave, before it has a manifest.
pub(super) struct Described<'a> {
    pub moment: SnapshotTime<'a>,
    pub finished: WallTime,
    pub facts: SourceMetadata,
    pub classes: Vec<SourceClass>,
    pub captured: CaptureOutcome,
    pub profile: Option<Arc<AppliedProfile>>,
    pub blobs: Vec<BlobEntry>,
    /// What was told before the capture.
    pub early: Vec<Finding>,
    pub late: Vec<Finding>,
    pub packs: Vec<PackRef>,
    /// Whether it needs no pack of an earlier snapshot.
    pub restarts_packs: bool,
}

/// A manifest that is ready to be committed.
pub(super) struct Manifested {
    pub recent: RecentSnapshot,
    pub bases: NextBases,
    pub ledger: Checkpoint,
    pub outcome: BackupOutcome,
    pub detected: Detected,
}

/// A class of the cut, and what became of it.
pub(super) type Pair<'a> = (&'a SourceClass, Option<&'a ClassOutcome>);

/// Writes the manifest and the ledger that goes with it.
pub(super) fn describe(
    job: &BackupJob<'_>,
    before: Option<&Checkpoint>,
    what: Described<'_>,
    detection: DetectionStep<'_>,
    absorbed: Option<&Absorbed<'_>>,
) -> Result<Manifested, BackupError> {
    let pairs: Vec<Pair<'_>> = what.classes.iter().zip(what.captured.classes.iter().map(Option::as_ref)).collect();
    let mut findings = findings(before, &what, &pairs);
    let complete = findings.iter().all(|finding| finding.severity != Severity::Incomplete);
    let heads = heads(&what, &pairs);
    let root = snapshot_root(job.ids, &heads, &what.blobs);
    let random = SnapshotId(random_array(job.sealing.entropy)?);
    let sequence = before.map_or(1, |ledger| ledger.sequence + 1);
    let mut body = body(job, &what, &pairs, &findings)?;
    let set = crate::snapshot::recovery_set::MemberSnapshot::of(&body);
    let snapshot = set.as_ref().map_or(random, |it| random.in_capture(it.capture.id));
    findings.extend(add_journal(&mut body, absorbed, &detection)?);
    let mut detected = add_comparison(&mut body, detection, &what, &pairs)?;
    findings.append(&mut detected.findings);
    let bytes_stored = what.packs.iter().map(|pack| pack.bytes).sum();
    let chain = Chain::after(before.and_then(|it| it.chain), what.restarts_packs, what.moment.started(), bytes_stored);
    let draft = ManifestDraft {
        scope: job.sealing.scope,
        source: job.sealing.source,
        sequence,
        previous: before.map(|ledger| ledger.head_hash),
        snapshot,
        root,
        complete,
        restarts_packs: what.restarts_packs,
        started: what.moment.started(),
        finished: what.finished,
        interval: what.moment.interval,
        totals: totals(&pairs),
        classes: heads,
        packs_added: what.packs.clone(),
        packs_dropped: Vec::new(),
    };
    let (bases, recipient) = (manifest_bases::load(job), Recipient::Epoch(job.sealing.epoch));
    let (sealed, bases) = draft.seal_after(bases, &body, recipient, job.signer, job.sealing.entropy)?;
    let Known { classes, left_out, gone } = Known::of(before, &pairs);
    let ledger = Checkpoint {
        sequence,
        head_hash: sealed.head_hash,
        snapshot,
        root,
        classes,
        left_out: excluded(&left_out, &findings, &body),
        gone,
        finished: Some(what.finished),
        chain: Some(chain),
        blobs: what.blobs,
    };
    let named = pairs.iter().filter_map(|(class, outcome)| Some((class.schema.name.clone(), (*outcome)?.clone())));
    let outcome = BackupOutcome {
        set,
        scan: crate::capture::scan::Scan::of(&body),
        snapshot,
        sequence,
        root,
        complete,
        classes: named.collect(),
        bytes_read: pairs.iter().filter_map(|(_, outcome)| *outcome).map(|outcome| outcome.read.bytes).sum(),
        profile: what.profile.as_ref().map(|profile| profile.profile().name.clone()),
        left_out: left_out.into_iter().collect(),
        findings,
        bytes_stored,
        started: what.moment.started(),
        finished: what.finished,
    };
    let recent = RecentSnapshot { manifest: sealed.bytes, body };
    Ok(Manifested { recent, bases: NextBases(bases), ledger, outcome, detected })
}

fn totals(pairs: &[Pair<'_>]) -> SnapshotTotals {
    let outcomes = || pairs.iter().filter_map(|(_, outcome)| *outcome);
    SnapshotTotals {
        records: outcomes().map(|outcome| outcome.tally.records).sum(),
        plaintext_bytes: outcomes().map(|outcome| outcome.record_bytes).sum(),
    }
}

fn findings(before: Option<&Checkpoint>, what: &Described<'_>, pairs: &[Pair<'_>]) -> Vec<Finding> {
    let mut findings = [&what.early[..], &what.late].concat();
    findings.extend(pairs.iter().filter_map(|(class, outcome)| missing_rows(class, *outcome)));
    findings.extend(pairs.iter().filter_map(|(class, outcome)| not_captured(class, *outcome)));
    findings.extend(health(before, what, pairs));
    findings
}

/// The classes and columns that were left out on purpose. `drift` ignores them, but must not ignore an unreadable one.
fn excluded(left_out: &BTreeSet<String>, findings: &[Finding], body: &ManifestBody) -> BTreeSet<String> {
    let is_unread = |class: &str| findings.iter().any(|it| it.severity == Severity::Incomplete && it.subject == class);
    left_out.iter().filter(|class| !is_unread(class)).cloned().chain(OmittedColumns::checkpoint_entry(body)).collect()
}

/// Checks the absorbed journal, and records it in the manifest's body. Returns a warning if the check failed.
fn add_journal(
    body: &mut ManifestBody,
    absorbed: Option<&Absorbed<'_>>,
    step: &DetectionStep<'_>,
) -> Result<Option<Finding>, BackupError> {
    let Some(journal) = absorbed.map(|it| it.check(body, step)) else { return Ok(None) };
    body.set_journal(&journal)?;
    let JournalCheck::Failed(reason) = journal.check else { return Ok(None) };
    let message =
        format!("does not match this snapshot ({reason}), so no time since the previous snapshot can be restored");
    let finding = Finding::warning("the journal", message);
    body.findings.push(body_finding(&finding));
    Ok(Some(finding))
}

/// Runs anomaly detection, and records its result in the manifest's body.
fn add_comparison(
    body: &mut ManifestBody,
    detection: DetectionStep<'_>,
    what: &Described<'_>,
    pairs: &[Pair<'_>],
) -> Result<Detected, BackupError> {
    let captured = pairs
        .iter()
        .filter_map(|(class, outcome)| Some((class.schema.name.as_str(), outcome.filter(|it| it.incremental)?.tally)));
    crate::capture::settings::record_thresholds(body, &detection.settings.thresholds).map_err(BackupError::Json)?;
    let mut detected = detection.run(body, captured.collect(), what.profile.as_deref());
    detected.comparison.is_unconfirmed = !crate::snapshot::caveats::unconfirmed(body).is_empty();
    detected.comparison.login_expires = body.source_position.remove(login_expiry::POSITION_KEY);
    let comparison = detected.comparison.stored(detected.is_unconnected).map_err(BackupError::Json)?;
    body.source_position.insert(MANIFEST_KEY.to_owned(), comparison);
    body.findings.extend(detected.findings.iter().map(body_finding));
    Ok(detected)
}

/// What the ledger says of classes.
struct Known {
    classes: BTreeMap<String, CheckpointClass>,
    left_out: BTreeSet<String>,
    gone: BTreeSet<String>,
}

impl Known {
    fn of(before: Option<&Checkpoint>, pairs: &[Pair<'_>]) -> Self {
        let mut classes = before.map_or_default(|ledger| ledger.classes.clone());
        let captured = pairs.iter().filter_map(|(class, outcome)| Some((*class, (*outcome)?)));
        classes.extend(captured.map(|(class, outcome)| (class.schema.name.clone(), ledger_class(class, outcome))));
        let left_out = pairs.iter().filter(|(class, _)| class.skipped.is_some());
        let left_out = left_out.map(|(class, _)| class.schema.name.clone()).collect();
        let there: BTreeSet<&String> = pairs.iter().map(|(class, _)| &class.schema.name).collect();
        let gone = classes.keys().filter(|name| !there.contains(name)).cloned().collect();
        Self { classes, left_out, gone }
    }
}

/// What the clear head says of the classes.
fn heads(what: &Described<'_>, pairs: &[Pair<'_>]) -> Vec<ClassHead> {
    let mut heads: Vec<ClassHead> = pairs
        .iter()
        .filter_map(|(class, outcome)| Some((class, (*outcome)?)))
        .map(|(class, outcome)| ClassHead { class: outcome.class, tags: tags(what, class), root: outcome.root })
        .collect();
    heads.sort_by_key(|head| head.class);
    heads
}

/// What the manifest says to the holders of the key alone.
fn body(
    job: &BackupJob<'_>,
    what: &Described<'_>,
    pairs: &[Pair<'_>],
    findings: &[Finding],
) -> Result<ManifestBody, SourceError> {
    let profile = what.profile.as_deref();
    let schemas = what.blobs.iter().find(|blob| blob.role == SCHEMAS).map(|blob| blob.id);
    Ok(ManifestBody {
        source_name: job.name.to_owned(),
        engine: what.facts.engine.clone(),
        engine_version: what.facts.engine_version.clone(),
        product: profile.map(|profile| profile.profile().product.clone()),
        profile: profile.map(|profile| profile.profile().name.clone()),
        application_versions: profile.map_or_default(AppliedProfile::versions),
        integrations: profile.map_or_default(AppliedProfile::integrations),
        environment: environment(&what.facts),
        source_position: what.facts.position.clone(),
        clock: what.moment.readings(),
        host: job.host_name.to_owned(),
        classes: pairs.iter().map(|(class, outcome)| class_entry(job.ids, class, *outcome)).collect(),
        schemas: schemas.ok_or_else(|| SourceError::engine(Code::Internal, SCHEMAS, "the schemas were not stored"))?,
        blobs: what.blobs.clone(),
        findings: findings.iter().map(body_finding).collect(),
        tags: job.tags.to_vec(),
    })
}

/// The engine's settings, and the database that they are of.
pub(super) fn environment(facts: &SourceMetadata) -> BTreeMap<String, String> {
    let mut environment = facts.settings.clone();
    environment.insert("database".to_owned(), facts.database.clone());
    environment
}

fn tags(what: &Described<'_>, class: &SourceClass) -> ClassTags {
    what.profile.as_ref().map_or_else(ClassTags::default, |profile| profile.tags(&class.schema.name))
}

/// A finding if the engine sent another number of rows than were taken in.
pub(super) fn missing_rows(class: &SourceClass, outcome: Option<&ClassOutcome>) -> Option<Finding> {
    let outcome = outcome?;
    let expected = outcome.read.expected.unwrap_or(outcome.read.captured);
    (expected != outcome.tally.records).then(|| Finding {
        severity: Severity::Incomplete,
        subject: class.schema.name.clone(),
        message: format!("the engine sent {expected} rows, {} were captured", outcome.tally.records),
    })
}

/// A finding if a class that was to be captured was not.
fn not_captured(class: &SourceClass, outcome: Option<&ClassOutcome>) -> Option<Finding> {
    (outcome.is_none() && class.skipped.is_none()).then(|| Finding {
        severity: Severity::Incomplete,
        subject: class.schema.name.clone(),
        message: "the class was not captured".to_owned(),
    })
}

pub(super) fn class_entry(ids: &IdFunctions, class: &SourceClass, outcome: Option<&ClassOutcome>) -> ClassEntry {
    let digest = class.schema.digest(ids);
    let params = outcome.map(|outcome| outcome.params);
    ClassEntry {
        id: outcome.map_or(strongroom_core::id::ClassId([0; 16]), |outcome| outcome.class),
        name: class.schema.name.clone(),
        records: outcome.map_or(0, |outcome| outcome.tally.records),
        expected: outcome.and_then(|outcome| outcome.read.expected),
        root: outcome.map_or(strongroom_core::id::ClassRoot([0; 32]), |outcome| outcome.root),
        leaf_records_target: params.map_or(0, |params| params.leaf_records_target),
        node_children_target: params.map_or(0, |params| params.node_children_target),
        schema_digest: digest,
        top: outcome.and_then(|outcome| outcome.top).map(|top| NodeRef { level: top.level, id: top.id.0 }),
        captured: outcome.is_some(),
        reason: class.skipped.clone(),
        findings: Vec::new(),
    }
}

fn ledger_class(class: &SourceClass, outcome: &ClassOutcome) -> CheckpointClass {
    CheckpointClass {
        id: outcome.class,
        root: outcome.root,
        params: outcome.params,
        schema: class.schema.clone(),
        schema_digest: outcome.schema,
        records: outcome.tally.records,
    }
}
