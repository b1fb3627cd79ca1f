//! What programs and people are told of a partial restore: its plan, and its end.

use serde::Serialize;
use serde_json::Value;
use strongroom_backup::repair::partial::{Action, Conflict, FieldStates, Origin, Plan, PlannedRecord};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::id::{RestoreId, SnapshotId};
use strongroom_core::profile::RestoreStep;
use strongroom_operations::read::point::RecoveryPoint;
use strongroom_operations::restore::revert::RevertRange;
use strongroom_operations::restore::summary::{ClassSummary, by_class};
use strongroom_operations::restore::{PartialReport, Subject, conflicts};

use crate::commands::recovery;
use crate::render::json::{MessageType, Schema};
use crate::render::table::Table;
use crate::render::values::{self, shown_value};
use crate::render::{Output, text};

/// Records that people are shown unless they ask for more.
const SHOWN_MAX: usize = 50;

/// The same for the characters of a value.
const VALUE_CHARS_MAX: usize = 1_000;

#[derive(Serialize, schemars::JsonSchema)]
struct Counts {
    create: u64,
    overwrite: u64,
    delete: u64,
    unchanged: u64,
    kept: u64,
    skipped: u64,
    extra: u64,
}

impl Counts {
    fn of(plan: &Plan) -> Self {
        Self {
            create: plan.count(Action::Create),
            overwrite: plan.count(Action::Overwrite),
            delete: plan.count(Action::Delete),
            unchanged: plan.count(Action::Unchanged) + plan.unchanged.values().sum::<u64>(),
            kept: plan.count(Action::Kept),
            skipped: plan.count(Action::Skipped),
            extra: plan.extra,
        }
    }

    const fn records(&self) -> u64 {
        self.create + self.overwrite + self.delete + self.unchanged + self.kept + self.skipped
    }
}

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct PlanDocument<'a> {
    snapshot: SnapshotId,
    /// The point in the journal; `snapshot` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    point: Option<&'a RecoveryPoint>,
    source: &'a str,
    target: &'a str,
    complete: bool,
    classes: u64,
    records: u64,
    #[schemars(extend("const" = true))]
    partial: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    undoes: Option<RestoreId>,
    /// For a revert: its snapshots.
    #[serde(skip_serializing_if = "Option::is_none")]
    revert: Option<RevertRange>,
    /// What is written, by class and field.
    by_class: Vec<ClassSummary>,
    possible: bool,
    counts: Counts,
    conflicts: u64,
    refusals: &'a [String],
    plan: Vec<Record>,
    /// Steps to run afterwards, in this order.
    after_restore: Vec<RestoreStep>,
    findings: &'a [Finding],
}

#[derive(Serialize, schemars::JsonSchema)]
struct Record {
    class: String,
    key: String,
    /// The name by which people know the record.
    name: Option<String>,
    #[schemars(extend("enum" = ["create", "overwrite", "delete", "unchanged", "kept", "skipped"]))]
    action: &'static str,
    #[schemars(extend("enum" = ["asked", "needed", "owned"]))]
    origin: &'static str,
    /// Whether the record still exists, and only gets back the fields that a deletion cleared.
    relinked: bool,
    conflicts: Vec<ConflictDocument>,
    fields: Vec<Field>,
}

#[derive(Serialize, schemars::JsonSchema)]
struct ConflictDocument {
    #[schemars(extend("enum" = ["changed", "gone", "unique_taken", "missing_parent", "dangling", "referred", "type_differs", "no_column", "no_default", "circle", "key_reused", "identity_unclear", "rejected", "orphan", "unmapped", "edited", "mixed_authors", "moved", "column_unclear", "own_ancestor", "namesake"]))]
    kind: &'static str,
    message: String,
    /// How to resolve it.
    advice: String,
}

#[derive(Serialize, schemars::JsonSchema)]
struct Field {
    name: String,
    snapshot: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    base: Option<Value>,
    target: Value,
}

impl Record {
    fn new(about: &Subject, plan: &Plan, record: &PlannedRecord, name: Option<String>, to: &str, reveal: bool) -> Self {
        let conflict = |conflict: &Conflict| ConflictDocument {
            kind: conflict.word(),
            message: conflict.sentence(),
            advice: about.advice_with(plan, record, conflict, to),
        };
        let field = |field: FieldStates| Field {
            name: field.name,
            snapshot: field.wanted.to_json(),
            base: field.base.map(|value| value.to_json()),
            target: field.live.to_json(),
        };
        let class = plan.class_of(&record.triple).map(|class| class.live.schema.name.clone());
        Self {
            class: class.unwrap_or_default(),
            key: record.triple.key_text.clone(),
            name,
            action: record.action.word(),
            origin: match record.triple.origin {
                Origin::Asked | Origin::Reverted | Origin::Field => "asked",
                Origin::Needed => "needed",
                Origin::Owned | Origin::Relinked => "owned",
            },
            relinked: record.triple.origin == Origin::Relinked,
            conflicts: record.conflicts.iter().map(conflict).collect(),
            fields: about.fields(plan, &record.triple, reveal).into_iter().map(field).collect(),
        }
    }
}

/// Prints a plan for programs. Here and below, `to` is the shell words that name the target in suggested commands.
pub(super) fn plan_document(
    app: &crate::app::App,
    about: &Subject,
    plan: &Plan,
    to: &str,
    revert: Option<RevertRange>,
) {
    let output = &app.output;
    if !output.is_json() {
        return;
    }
    let (counts, reveal) = (Counts::of(plan), about.reveals_secrets(app, plan));
    output.document(
        Schema::RestorePlan,
        &PlanDocument {
            snapshot: about.snapshot,
            point: about.point.as_ref(),
            source: &about.source,
            target: &about.target,
            complete: about.complete,
            classes: plan.classes.len() as u64,
            records: counts.records(),
            partial: true,
            undoes: about.undoes,
            revert,
            by_class: by_class(plan),
            possible: plan.is_possible(),
            counts,
            conflicts: conflicts(plan),
            refusals: &plan.refusals,
            plan: plan
                .records
                .iter()
                .zip(about.names(plan))
                .map(|(record, name)| Record::new(about, plan, record, name, to, reveal))
                .collect(),
            after_restore: about.recovery(plan).after_restore,
            findings: &plan.findings,
        },
    );
}

/// Shows a plan to people.
pub(super) fn show_plan(output: &Output, about: &Subject, plan: &Plan, to: &str) {
    let is_listed =
        |it: &PlannedRecord| it.action != Action::Unchanged || !it.conflicts.is_empty() || plan.records.len() == 1;
    show_records(output, about, plan, to, &is_listed);
    show_totals(output, plan);
}

/// Lists some records of a plan, with their fields and conflicts.
pub(super) fn show_records(
    output: &Output,
    about: &Subject,
    plan: &Plan,
    to: &str,
    is_listed: &dyn Fn(&PlannedRecord) -> bool,
) {
    let listed: Vec<_> = plan.records.iter().zip(about.names(plan)).filter(|(record, _)| is_listed(record)).collect();
    let shown = if output.verbose > 0 { listed.len() } else { SHOWN_MAX };
    for (record, name) in listed.iter().take(shown) {
        output.say(format!(
            "  {:9}  {}",
            record.action.word(),
            values::named(&plan.name_of(&record.triple), name.as_deref())
        ));
        for field in about.shown_fields(plan, &record.triple, false) {
            let [live, wanted] = [&field.live, &field.wanted].map(|value| {
                let mut shown = shown_value(value);
                if let Some((end, _)) = shown.char_indices().nth(VALUE_CHARS_MAX).filter(|_| output.verbose == 0) {
                    shown.replace_range(end.., "… (-v shows all)");
                }
                shown
            });
            output.say(format!("               {}: {live} → {wanted}", text::shown(&field.name)));
        }
        for conflict in &record.conflicts {
            let kept = if conflict.is_avoided() { " (left as it is)" } else { "" };
            output.say(format!("             conflict: {}{kept}", text::shown(&conflict.sentence())));
            if !matches!(
                conflict,
                Conflict::Changed | Conflict::Edited { .. } | Conflict::MixedAuthors { .. } | Conflict::Orphan { .. }
            ) {
                output.say(format!(
                    "                       {}",
                    text::shown(&about.advice_with(plan, record, conflict, to))
                ));
            }
        }
    }
    if listed.len() > shown {
        output.say(format!("  … and {} more; -v shows all", text::count((listed.len() - shown) as u64)));
    }
}

/// Shows the counts, refusals and findings of a plan.
pub(super) fn show_totals(output: &Output, plan: &Plan) {
    let counts = Counts::of(plan);
    let mut parts = Vec::new();
    for (number, what) in [
        (counts.create, "to create"),
        (counts.overwrite, "to overwrite"),
        (counts.delete, "to delete"),
        (counts.unchanged, "unchanged"),
        (counts.kept, "kept unchanged in the target"),
        (counts.skipped, "skipped because of conflicts"),
        (counts.extra, "only in the target (kept)"),
    ] {
        if number > 0 {
            parts.push(format!("{} {what}", text::count(number)));
        }
    }
    output.say(format!("Records: {}.", if parts.is_empty() { "none".to_owned() } else { parts.join(", ") }));
    for refusal in &plan.refusals {
        output.say(format!("  refused: {}", text::shown(refusal)));
    }
    let others: Vec<Finding> = plan.findings.iter().filter(|it| left_alone(it).is_none()).cloned().collect();
    values::show_findings(output, &others, true);
}

/// The text of a finding about changes that a plan does not take back.
fn left_alone(finding: &Finding) -> Option<&str> {
    finding.message.strip_prefix(Caveat::LeftAlone.label())?.strip_prefix(": ")
}

/// A result ends with this. So a plan needs it only if it is the last output, or if the user is asked.
pub(super) fn show_left_alone(output: &Output, plan: &Plan) {
    for (at, (finding, message)) in plan.findings.iter().filter_map(|it| Some((it, left_alone(it)?))).enumerate() {
        if at == 0 {
            output.say("Left alone:");
        }
        let warning = if finding.severity == Severity::Info { "" } else { "warning: " };
        output.say(text::shown(&format!("  {warning}{}: {message}", finding.subject)));
    }
}

/// The end of a partial restore.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "the fields of the summary are a contract")]
pub(crate) struct Summary<'a> {
    restore: RestoreId,
    snapshot: SnapshotId,
    /// The point in the journal; `snapshot` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    point: Option<&'a RecoveryPoint>,
    target: &'a str,
    root_equal: bool,
    verdict_equal: bool,
    published: bool,
    records_written: u64,
    /// Null if they could not be counted; a finding says why.
    references_broken: u64,
    catalog_differences: [&'a str; 0],
    blob_differences: [&'a str; 0],
    classes: Vec<ClassResult<'a>>,
    findings: &'a [Finding],
    duration_ms: u64,
    #[schemars(extend("const" = true))]
    partial: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    undoes: Option<RestoreId>,
    /// For a revert: its snapshots.
    #[serde(skip_serializing_if = "Option::is_none")]
    revert: Option<RevertRange>,
    /// What is written, by class and field.
    by_class: Vec<ClassSummary>,
    counts: Counts,
    conflicts: u64,
    /// Steps to run afterwards, in this order.
    after_restore: Vec<RestoreStep>,
    /// Whether the source's hook runs the steps after this summary. If it fails, an error follows, with exit code 3.
    after_restore_hook: bool,
}

#[derive(Serialize, schemars::JsonSchema)]
struct ClassResult<'a> {
    class: &'a str,
    expected: u64,
    found: u64,
    equal: bool,
}

/// Prints the result of a partial restore. `to` names the target in the command that undoes it.
pub(super) fn report(output: &Output, report: &PartialReport, to: &str, has_hook: bool, revert: Option<RevertRange>) {
    let (about, carried, restore, took) =
        (&report.subject, &report.carried, report.restore, crate::stopwatch::elapsed());
    let plan = &carried.plan;
    let classes: Vec<ClassResult<'_>> =
        (0..).zip(&plan.classes).map(|(number, class)| class_result(plan, number, class)).collect();
    let equal = classes.iter().all(|class| class.equal);
    let counts = Counts::of(plan);
    show_result(output, report, to, revert);
    if revert.is_none() {
        show_left(output, plan);
    }
    values::show_findings(output, &carried.findings, true);
    show_left_alone(output, plan);
    let recovery = about.recovery(plan);
    if !has_hook {
        recovery::show_steps(output, &recovery);
    }
    if about.undoes.is_some() && about.rebuild_steps.is_empty() && carried.records_written > 0 && !has_hook {
        output.say("If the restore printed rebuild steps, run them again.");
    }
    output.message(
        Schema::Restore,
        MessageType::Summary,
        &Summary {
            restore,
            snapshot: about.snapshot,
            point: about.point.as_ref(),
            target: &about.target,
            root_equal: equal,
            verdict_equal: equal,
            published: carried.has_written(),
            records_written: carried.records_written,
            references_broken: plan.references_broken,
            catalog_differences: [],
            blob_differences: [],
            classes,
            findings: &carried.all_findings(),
            duration_ms: text::ms(took),
            partial: true,
            revert,
            by_class: if output.is_json() { by_class(plan) } else { Vec::new() },
            undoes: about.undoes,
            conflicts: conflicts(plan),
            counts,
            after_restore: recovery.after_restore,
            after_restore_hook: has_hook,
        },
    );
}

fn show_result(output: &Output, report: &PartialReport, to: &str, revert: Option<RevertRange>) {
    let (about, carried, restore, took) =
        (&report.subject, &report.carried, report.restore, crate::stopwatch::elapsed());
    let counts = Counts::of(&carried.plan);
    let (verb, place) = match revert {
        None => ("Restored", "into"),
        Some(range) if range.reapply => ("Reapplied the changes of", "in"),
        Some(_) => ("Reverted", "in"),
    };
    if carried.has_written() {
        output.result(format!(
            "{verb} {} {place} {}, in {}: {} created, {} overwritten, {} deleted.",
            text::plural(carried.records_written, "record", "records"),
            about.target,
            text::span(took),
            text::count(counts.create),
            text::count(counts.overwrite),
            text::count(counts.delete),
        ));
        output.say(format!("Undo it with: strongroom restore --undo {} --to {to}", text::short(restore)));
    } else {
        let is_incomplete = carried.plan.findings.iter().any(|it| it.severity == Severity::Incomplete);
        let why =
            if counts.skipped > 0 || is_incomplete { "all changes were skipped" } else { "there is nothing to change" };
        output.result(format!("Nothing was written: {why}."));
    }
}

/// Whether the records of a class are as they were wanted: what was written was read back and compared.
fn class_result<'p>(
    plan: &'p Plan,
    number: usize,
    class: &'p strongroom_backup::repair::partial::PlannedClass,
) -> ClassResult<'p> {
    let own = plan.records.iter().filter(|record| record.triple.class == number);
    let own: Vec<&PlannedRecord> = own.collect();
    let whole = plan.unchanged.get(&number).copied().unwrap_or(0);
    let expected = own.iter().filter(|record| record.triple.wanted.is_some()).count() as u64 + whole;
    let is_there = |record: &&&PlannedRecord| {
        record.triple.wanted.is_some() && (record.action.is_change() || record.action == Action::Unchanged)
    };
    let found = own.iter().filter(is_there).count() as u64 + whole;
    let is_left = own.iter().any(|record| {
        matches!(record.action, Action::Skipped | Action::Kept) || record.conflicts.iter().any(Conflict::is_avoided)
    });
    ClassResult { class: &class.live.schema.name, expected, found, equal: found == expected && !is_left }
}

fn show_left(output: &Output, plan: &Plan) {
    let mut table = Table::new(&["skipped", "why"]);
    for record in plan.records.iter().filter(|record| record.action == Action::Skipped).take(SHOWN_MAX) {
        let why: Vec<String> = record.conflicts.iter().map(Conflict::sentence).collect();
        table.row([plan.name_of(&record.triple), why.join("; ")]);
    }
    if !table.is_empty() {
        output.table(&table);
    }
}
