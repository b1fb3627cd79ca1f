//! The result of a whole restore, for people and for programs.

use serde::Serialize;
use strongroom_backup::snapshot::profile::Recovery;
use strongroom_backup::snapshot::restore::{ClassVerification, RestoreOutcome, Verification, claim};
use strongroom_connector::comparison::Difference;
use strongroom_connector::similar;
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::id::{RestoreId, SnapshotId};
use strongroom_operations::read::point::RecoveryPoint;
use strongroom_operations::restore::full::Restored;
use strongroom_operations::restore::tiers::Remaining;

use crate::commands::{point, recovery};
use crate::render::json::{MessageType, Schema};
use crate::render::table::Table;
use crate::render::{Output, text, values};

/// The end of a restore.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "the fields of the summary are a contract")]
pub(crate) struct Summary<'a> {
    restore: RestoreId,
    snapshot: SnapshotId,
    /// The point in the journal; `snapshot` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    point: Option<&'a RecoveryPoint>,
    target: String,
    root_equal: bool,
    verdict_equal: bool,
    published: bool,
    records_written: u64,
    /// Null if they could not be counted.
    references_broken: Option<u64>,
    catalog_differences: &'a [String],
    blob_differences: &'a [String],
    /// Objects that are missing from the target, or that mean something else there.
    differences: &'a [Difference],
    /// The name under which an incomplete restore is kept beside the target.
    #[serde(skip_serializing_if = "Option::is_none")]
    kept_as: Option<&'a str>,
    classes: Vec<ClassResult<'a>>,
    #[serde(flatten)]
    recovery: &'a Recovery,
    /// Whether the source's hook runs the steps after this summary. If it fails, an error follows, with exit code 3.
    after_restore_hook: bool,
    findings: &'a [Finding],
    /// The findings of the plan: what the snapshot lacks, what is adapted, and access that is reopened.
    plan_findings: &'a [Finding],
    /// What `--tier` left for later. The verification expects these classes to be empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    remaining: Option<&'a Remaining>,
    duration_ms: u64,
}

#[derive(Serialize, schemars::JsonSchema)]
struct ClassResult<'a> {
    class: &'a str,
    expected: u64,
    found: Option<u64>,
    equal: bool,
    /// Records that differ because the target could not store them in full.
    allowed: u64,
}

impl<'a> From<&'a ClassVerification> for ClassResult<'a> {
    fn from(verdict: &'a ClassVerification) -> Self {
        let ClassVerification { class, expected, found, equal, allowed } = verdict;
        Self { class, expected: *expected, found: *found, equal: *equal, allowed: *allowed }
    }
}

/// What the result repeats of the plan.
pub(super) struct Planned {
    pub(super) target: String,
    pub(super) snapshot: SnapshotId,
    pub(super) point: Option<RecoveryPoint>,
    pub(super) findings: Vec<Finding>,
    pub(super) remaining: Option<Remaining>,
}

/// Prints the result.
pub(super) fn show(output: &Output, planned: &Planned, restored: &Restored, has_hook: bool) {
    let (target, snapshot) = (planned.target.as_str(), planned.snapshot);
    let references_broken = restored.references_broken;
    let RestoreOutcome { records_written, findings, verdict, published, set_aside } = &restored.outcome;
    let (records, took) =
        (text::plural(*records_written, "record", "records"), text::span(crate::stopwatch::elapsed()));
    if *published {
        output.result(format!("Restored {records} into {target}, in {took}."));
        let claim = claim(verdict, &[planned.findings.as_slice(), findings].concat());
        output.say(if planned.point.is_some() { claim.replace("the snapshot", "the recovery point") } else { claim });
        point::show_result(output, planned.point.as_ref());
        recovery::show_left_out(output, &restored.recovery);
    } else if let Some(aside) = set_aside {
        output.result(format!(
            "Restored {records} as {}, in {took}; {target} was not replaced.",
            text::shown(&aside.name)
        ));
    } else {
        output.result(format!("Nothing was restored into {target}: the loaded data does not match the snapshot."));
    }
    if !verdict.has_all_rows() {
        show_classes(output, verdict);
    }
    for difference in &similar::merge_differences(&verdict.differences) {
        show_difference(output, difference);
    }
    for role in verdict.blob_differences.iter().filter(|_| verdict.differences.is_empty()) {
        output.result(format!("  {} differ", text::shown(role)));
    }
    if let Some(broken) = references_broken.filter(|broken| *broken > 0) {
        let references = text::plural(broken, "reference has", "references have");
        let lacks_rows =
            !verdict.not_loaded.is_empty() || planned.findings.iter().any(|it| it.severity == Severity::Incomplete);
        output.say(format!("{references} no target{}.", if lacks_rows { "" } else { ", as in the source" }));
    }
    values::show_findings(output, findings, true);
    if *published && !has_hook {
        recovery::show_steps(output, &restored.recovery);
    }
    super::tiers::show_remaining(output, planned.remaining.as_ref().filter(|_| *published || set_aside.is_some()));
    output.message(
        Schema::Restore,
        MessageType::Summary,
        &Summary {
            restore: restored.id,
            snapshot,
            point: planned.point.as_ref(),
            target: target.to_owned(),
            root_equal: verdict.root_equal(),
            verdict_equal: verdict.is_equal(),
            published: *published,
            records_written: *records_written,
            references_broken,
            catalog_differences: &verdict.catalog_differences,
            blob_differences: &verdict.blob_differences,
            differences: &verdict.differences,
            kept_as: set_aside.as_ref().map(|aside| aside.name.as_str()),
            classes: verdict.classes.iter().map(ClassResult::from).collect(),
            recovery: &restored.recovery,
            after_restore_hook: has_hook,
            findings,
            plan_findings: &planned.findings,
            remaining: planned.remaining.as_ref(),
            duration_ms: crate::stopwatch::elapsed_ms(),
        },
    );
}

fn show_classes(output: &Output, verdict: &Verification) {
    let mut table = Table::new(&["class", "#expected", "#found", "records"]);
    for class in verdict.classes.iter().filter(|class| !class.equal) {
        let found = class.found.map_or_else(|| "missing".to_owned(), text::count);
        table.row([class.class.clone(), text::count(class.expected), found, "differ".to_owned()]);
    }
    if !table.is_empty() {
        output.table(&table);
    }
}

fn show_difference(output: &Output, difference: &Difference) {
    output.result(format!("  {}", text::shown(&difference.summary())));
    let nothing = Some("nothing".to_owned());
    let Difference { expected, found, reason, sql, .. } = difference;
    let parts = [("expected", expected.as_ref().or(nothing.as_ref())), ("found", found.as_ref().or(nothing.as_ref()))];
    for (label, value) in parts.into_iter().chain([("because", reason.as_ref()), ("to finish", sql.as_ref())]) {
        // Lines are not indented: the SQL must be the same when it is pasted.
        let lines: Vec<String> = value.iter().flat_map(|value| value.lines()).map(shown_line).collect();
        if !lines.is_empty() {
            output.result(format!("    {:<11}{}", format!("{label}:"), lines.join("\n")));
        }
    }
}

/// A line without what steers a terminal; its tabs stay.
fn shown_line(line: &str) -> String {
    line.split('\t').map(text::shown).collect::<Vec<_>>().join("\t")
}
