//! `backup`: takes a snapshot of a source or a recovery set now.

use std::time::Duration;

use strongroom_backup::capture::scan::{Scan, ScanMode};
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::agents::{BackupReport, BackupRequest};
use strongroom_operations::protect::backup::backup;
use strongroom_operations::read::suspect;
use strongroom_operations::sources::recovery_sets;

use crate::app::App;
use crate::args::Backup;
use crate::exit::Exit;
use crate::render::json::{MessageType, Schema};
use crate::render::{Output, text, values};

/// Takes a snapshot.
pub(super) fn run(options: &Backup, app: &App) -> Result<Exit, Failure> {
    let request = BackupRequest {
        source: options.source.as_deref().unwrap_or_default(),
        profile: options.profile.as_deref(),
        tags: &options.tags,
        password_file: options.password_file.as_deref(),
        readers: options.readers,
        is_full: options.full,
    };
    let scan = if options.full_scan { ScanMode::Full } else { ScanMode::Auto };
    let app = app.through(&options.access).with_tools(&options.tools).with_scan(scan);
    if app.has_scheduler() && options.tools.pg_dump.is_some() {
        app.output.warn("--pg-dump has no effect in a cluster: set pg_dump in the agent's config.toml");
    }
    if let Some(name) = &options.set {
        return of_set(&app, name, &request);
    }
    let mut report = backup(&app, &request)?;
    report.duration_ms = crate::stopwatch::elapsed_ms();
    let exit = summarise(&app.output, &report);
    warn_if_suspect(&app, &report);
    app.output.message(Schema::Backup, MessageType::Summary, &report);
    Ok(exit)
}

/// Backs up a recovery set. The exit status is that of the first member that has a problem.
fn of_set(app: &App, name: &str, request: &BackupRequest<'_>) -> Result<Exit, Failure> {
    let (taken, output) = (recovery_sets::backup(app, name, request)?, &app.output);
    let mut problem = None;
    for member in &taken.members {
        let exit = match member {
            Ok(report) => {
                output.message(Schema::Backup, MessageType::Summary, report);
                let exit = summarise(output, report);
                warn_if_suspect(app, report);
                exit
            }
            Err(failure) => {
                output.failure(failure);
                Exit::Found(failure.code())
            }
        };
        problem = problem.or(Some(exit).filter(|exit| !matches!(exit, Exit::Done)));
    }
    let Some(snapshot) = &taken.snapshot else {
        let failure = Failure::new(Code::Incomplete, format!("no snapshot of the recovery set {name} was taken"));
        output.found(&failure.advise("Correct the errors above. All agents of a set must support recovery sets."));
        return Ok(problem.unwrap_or(Exit::Found(Code::Incomplete)));
    };
    output.message(Schema::SetBackup, MessageType::Summary, snapshot);
    let id = text::short(snapshot.id);
    if !snapshot.complete {
        let what = format!("snapshot {id} of the recovery set {name} is incomplete: it lacks {}", snapshot.lacking());
        output.found(
            &Failure::new(Code::Incomplete, what).advise("Correct the errors above, then back the set up again."),
        );
        return Ok(Exit::Found(Code::Incomplete));
    }
    output.result(format!(
        "Snapshot {id} of the recovery set {name}: complete, within {}.",
        super::set::window(snapshot)
    ));
    Ok(problem.unwrap_or(Exit::Done))
}

/// A suspect snapshot is stored like any other, so it does not change the exit status.
fn warn_if_suspect(app: &App, report: &BackupReport) {
    if !report.comparison.has_suspect_change() {
        return;
    }
    let Ok(findings) = suspect::of_source(app, &report.source) else {
        return app.output.warn("the snapshot contains a suspect change: see `strongroom status`");
    };
    for finding in findings {
        app.output.warn(text::shown(&finding.message));
        app.output.say(format!("  {}", text::shown(&finding.next)));
    }
}

/// Prints the result of a backup for people, and returns the exit status.
pub(super) fn summarise(output: &Output, report: &BackupReport) -> Exit {
    let BackupReport { source: name, totals, details, .. } = report;
    output.result(format!(
        "Snapshot {} of {name}: {} in {}.",
        totals.snapshot,
        text::plural(totals.records, "record", "records"),
        text::plural(totals.classes, "class", "classes"),
    ));
    output.say(format!(
        "  added {}, changed {}, removed {}; read {}, stored {}, in {}",
        text::count(totals.added),
        text::count(totals.changed),
        text::count(totals.removed),
        text::size(totals.bytes_read),
        text::size(totals.bytes_stored),
        text::span(Duration::from_millis(report.duration_ms)),
    ));
    let method_only = || totals.method.iter().map(|method| ("method", method.replace('_', " "))).collect();
    for (label, line) in details.scan.as_ref().map_or_else(method_only, Scan::lines) {
        output.say(format!("  {label}: {}", text::shown(&line)));
    }
    if let Some(profile) = &details.profile {
        let is_unreadable = |class: &String| {
            details.findings.iter().any(|it| it.severity == Severity::Incomplete && it.subject == *class)
        };
        let excluded = details.left_out.iter().filter(|class| !is_unreadable(class));
        let left_out = text::plural(excluded.count() as u64, "class", "classes");
        output.say(format!("  profile {profile}, which excluded {left_out}"));
    }
    let late: Vec<Finding> =
        details.findings.iter().filter(|finding| !report.early_findings.contains(finding)).cloned().collect();
    values::show_findings(output, &late, false);
    if !totals.complete {
        let next = format!(
            "Correct what is listed as INCOMPLETE, and back up again. `strongroom show {}` lists it too.",
            totals.snapshot
        );
        output
            .found(&Failure::new(Code::Incomplete, format!("snapshot {} is incomplete", totals.snapshot)).advise(next));
    }
    if !report.protected {
        let what = format!("snapshot {} is durable but not protected yet", totals.snapshot);
        let next = "See why a copy is missing with `strongroom status`. A room's \
                    other depots receive copies only while `strongroom up` is running.";
        output.found(&Failure::new(Code::NotProtected, what).advise(next));
    }
    match totals.complete {
        false => Exit::Found(Code::Incomplete),
        true if report.protected => Exit::Done,
        true => Exit::Found(Code::NotProtected),
    }
}
