//! `backup`: takes a snapshot of a source now.

use std::time::Duration;

use strongroom_client::backup::{BackupReport, BackupRequest, backup};
use strongroom_client::failure::Failure;
use strongroom_connector::source::Finding;
use strongroom_core::error::Code;

use crate::app::App;
use crate::args::Backup;
use crate::exit::Exit;
use crate::render::json::{MessageType, Schema};
use crate::render::{Output, text, values};

/// Takes a snapshot.
pub(super) fn run(options: &Backup, app: &App) -> Result<Exit, Failure> {
    let request = BackupRequest {
        source: &options.source,
        profile: options.profile.as_deref(),
        tags: &options.tags,
        password_file: options.password_file.as_deref(),
        readers: options.readers,
    };
    let app = app.through(&options.access).with_tools(&options.tools);
    if app.is_cluster() && options.tools.pg_dump.is_some() {
        app.output.warn("--pg-dump has no effect in a cluster: set pg_dump in the agent's config.toml");
    }
    let report = backup(&app, &request)?;
    let exit = summarise(&app.output, &report);
    app.output.message(Schema::Backup, MessageType::Summary, &report);
    Ok(exit)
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
    if let Some(profile) = &details.profile {
        let left_out = text::plural(details.left_out.len() as u64, "class", "classes");
        output.say(format!("  profile {profile}, which excluded {left_out}"));
    }
    let late: Vec<Finding> =
        details.findings.iter().filter(|finding| !report.early_findings.contains(finding)).cloned().collect();
    values::show_findings(output, &late, false);
    if !totals.complete {
        output.found(&Failure::new(Code::Incomplete, format!("snapshot {} is incomplete", totals.snapshot)));
    }
    if !report.protected {
        let what = format!("snapshot {} is durable but not protected yet", totals.snapshot);
        let next = "See which copies are missing with `strongroom schedule show` and `strongroom depot ls`. A room's \
                    other depots receive copies only while `strongroom up` is running.";
        output.found(&Failure::new(Code::NotProtected, what).advise(next));
    }
    match totals.complete {
        false => Exit::Found(Code::Incomplete),
        true if report.protected => Exit::Done,
        true => Exit::Found(Code::NotProtected),
    }
}
