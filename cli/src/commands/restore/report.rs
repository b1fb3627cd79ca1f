//! The result of a whole restore, for people and for programs.

use std::time::Duration;

use serde::Serialize;
use strongroom_backup::profile::Recovery;
use strongroom_backup::restore::{ClassVerification, RestoreOutcome, Verification};
use strongroom_connector::comparison::Difference;
use strongroom_connector::source::Finding;
use strongroom_core::error::Code;
use strongroom_core::id::{RestoreId, SnapshotId};

use crate::commands::{recovery, shapes};
use crate::failure::Failure;
use crate::render::json::{MessageType, Schema};
use crate::render::table::Table;
use crate::render::{Output, text};

/// The end of a restore.
#[derive(Serialize)]
struct Summary<'a> {
    restore: RestoreId,
    snapshot: SnapshotId,
    target: String,
    root_equal: bool,
    verdict_equal: bool,
    published: bool,
    records_written: u64,
    /// Nothing if they could not be counted.
    references_broken: Option<u64>,
    catalog_differences: &'a [String],
    blob_differences: &'a [String],
    differences: &'a [Difference],
    /// The name under which an incomplete restore is kept beside the target.
    #[serde(skip_serializing_if = "Option::is_none")]
    kept_as: Option<&'a str>,
    classes: Vec<ClassResult<'a>>,
    #[serde(flatten)]
    recovery: &'a Recovery,
    findings: &'a [Finding],
    duration_ms: u64,
}

#[derive(Serialize)]
struct ClassResult<'a> {
    class: &'a str,
    expected: u64,
    found: Option<u64>,
    equal: bool,
    /// Records that differ since the target could not take them whole.
    allowed: u64,
}

impl<'a> From<&'a ClassVerification> for ClassResult<'a> {
    fn from(verdict: &'a ClassVerification) -> Self {
        let ClassVerification { class, expected, found, equal, allowed } = verdict;
        Self { class, expected: *expected, found: *found, equal: *equal, allowed: *allowed }
    }
}

/// A restore that came to its end.
pub(super) struct Restored {
    /// Its id.
    pub(super) id: RestoreId,
    /// What became of it.
    pub(super) outcome: RestoreOutcome,
    /// What it needs beside the snapshot.
    pub(super) recovery: Recovery,
    /// How long it took.
    pub(super) took: Duration,
}

/// Prints the result.
pub(super) fn show(
    output: &Output,
    target: &str,
    snapshot: SnapshotId,
    restored: &Restored,
    references_broken: Option<u64>,
) {
    let RestoreOutcome { records_written, findings, verdict, published, set_aside } = &restored.outcome;
    let (records, took) = (text::plural(*records_written, "record", "records"), text::span(restored.took));
    if *published {
        output.result(format!("Restored {records} into {target}, in {took}."));
        output.say(verdict_line(verdict));
        recovery::show_left_out(output, &restored.recovery);
    } else if let Some(aside) = set_aside {
        output.result(format!(
            "Restored {records} as {}, in {took}; {target} was not replaced.",
            text::shown(&aside.name)
        ));
    } else {
        output.result(format!("Nothing was put under {target}: what was loaded does not equal the snapshot."));
    }
    if !verdict.has_all_rows() {
        show_classes(output, verdict);
    }
    verdict.differences.iter().for_each(|difference| show_difference(output, difference));
    for role in verdict.blob_differences.iter().filter(|_| verdict.differences.is_empty()) {
        output.result(format!("  {} differ", text::shown(role)));
    }
    if let Some(broken) = references_broken.filter(|broken| *broken > 0) {
        let references = text::plural(broken, "reference has", "references have");
        output.say(format!("{references} no target, as in the source."));
    }
    shapes::show_findings(output, findings, true);
    if *published {
        recovery::show_steps(output, &restored.recovery);
    }
    output.message(
        Schema::Restore,
        MessageType::Summary,
        &Summary {
            restore: restored.id,
            snapshot,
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
            findings,
            duration_ms: text::ms(restored.took),
        },
    );
}

/// Why a restore did not end with exit code 0, if it did not.
pub(super) fn failure(target: &str, outcome: &RestoreOutcome) -> Option<Failure> {
    let RestoreOutcome { verdict, published, set_aside, .. } = outcome;
    if !verdict.has_all_rows() {
        return Some(Failure::new(
            Code::VerdictFailed,
            format!("the rows that were loaded for {target} differ from the snapshot's"),
        ));
    }
    let first = verdict.catalog_differences.iter().chain(&verdict.blob_differences).next()?;
    let others = verdict.catalog_differences.len().saturating_sub(1) as u64;
    let what = if others == 0 { first.clone() } else { format!("{first}, and {} more", text::count(others)) };
    Some(match set_aside {
        Some(aside) => {
            let next = format!(
                "Restore again with --accept-differences. Or finish {} with the SQL above, stop the application, and run: {}",
                aside.name, aside.swap
            );
            Failure::new(Code::RestoreIncomplete, format!("{target} was not replaced by an incomplete restore: {what}"))
                .advise(next)
        }
        None if *published => {
            Failure::new(Code::RestoreIncomplete, format!("the restore into {target} is incomplete: {what}"))
        }
        None => {
            Failure::new(Code::VerdictFailed, format!("--strict refuses the incomplete restore into {target}: {what}"))
                .advise("Correct the causes above, or leave --strict out to keep the rows and everything else.")
        }
    })
}

/// The verification result of what was published, in a sentence.
fn verdict_line(verdict: &Verification) -> String {
    if verdict.is_equal() {
        return "Verdict: every class has the snapshot's root, and the catalog is the same.".to_owned();
    }
    if !verdict.has_all_definitions() {
        return "Verdict: the rows are verified, but these objects are not as in the snapshot:".to_owned();
    }
    let allowed = verdict.classes.iter().map(|class| class.allowed).sum();
    let records = text::plural(
        allowed,
        "record that the target could not take whole",
        "records that the target could not take whole",
    );
    format!("Verdict: not equal. All is as in the snapshot but for {records}; the warnings say what they lack.")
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
