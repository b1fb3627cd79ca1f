//! `verify`: checks snapshots, or the references of a live source.

use strongroom_core::error::Code;
use strongroom_drill::junit;
use strongroom_model::failure::Failure;
use strongroom_operations::restore::verify::{Severity, VerifyReport, VerifyRequest, failed, verify};

use crate::app::App;
use crate::args::Verify;
use crate::exit::Exit;
use crate::render::json::{MessageType, Schema};
use crate::render::{Output, text};

/// Verifies a snapshot, or all of them.
pub(super) fn run(options: &Verify, app: &App) -> Result<Exit, Failure> {
    let app = &app.through(&options.access).with_reader(&options.reader);
    let snapshot = options.snapshot.as_deref().map(|it| app.snapshot(it));
    let request = VerifyRequest {
        snapshot: snapshot.as_deref(),
        live: options.live.as_deref(),
        against: options.against.as_deref(),
        rules: options.rules.as_deref(),
        examples: options.examples,
        password_file: options.password_file.as_deref(),
        readers: options.readers,
        read_data: options.read_data,
        report_unused_rules: app.output.verbose > 0,
    };
    let run = || verify(app, &request);
    let mut summary = junit::record(options.junit.as_deref(), "verify", run)?;
    summary.duration_ms = crate::stopwatch::elapsed_ms();
    report(&app.output, options, &summary);
    if summary.ok { Ok(Exit::Done) } else { Ok(Exit::Found(Code::VerifyFailed)) }
}

fn report(output: &Output, options: &Verify, summary: &VerifyReport) {
    let line = if options.live.is_some() { live_line(summary) } else { line(summary) };
    output.result(line);
    if !summary.depots.is_empty() {
        output.say(format!("  The counts include every copy in: {}.", text::shown(&summary.depots.join(", "))));
    }
    if summary.forgotten > 0 {
        output.say(format!(
            "  Not verified: {}.",
            text::plural(summary.forgotten, "forgotten snapshot", "forgotten snapshots")
        ));
    }
    for finding in &summary.findings {
        let word = match finding.severity {
            Severity::Error => "ERROR",
            Severity::Warning => "warning",
            Severity::Info if output.verbose > 0 => "note",
            Severity::Info => continue,
        };
        output.result(format!("  {word}: {}: {}", text::shown(&finding.subject), text::shown(&finding.message)));
    }
    let warned = summary.findings.iter().any(|finding| finding.severity == Severity::Warning);
    match (summary.ok, options.read_data) {
        (false, _) => output.found(&failed(summary)),
        (true, _) if options.live.is_some() && warned => {
            output.result("Review the findings above; nothing was changed.");
        }
        (true, _) if options.live.is_some() => output.result("No problems found."),
        (true, true) if warned => {
            output.result("The stored data is intact: every byte was read. Review the warnings above.");
        }
        (true, false) if warned => output.result("The snapshots can be restored. Review the warnings above."),
        (true, true) => output.result("No problems found: every byte was read."),
        (true, false) => output.result("No problems found. Use --read-data to read every byte."),
    }
    output.message(Schema::Verify, MessageType::Summary, summary);
}

fn line(summary: &VerifyReport) -> String {
    format!(
        "Verified {}: {}, {}, {} in {} ({}), in {}.",
        text::plural(summary.snapshots, "snapshot", "snapshots"),
        text::plural(summary.records, "record", "records"),
        text::plural(summary.parts, "tree node", "tree nodes"),
        text::plural(summary.blobs, "blob", "blobs"),
        text::plural(summary.packs, "pack", "packs"),
        text::size(summary.packs_bytes),
        text::span(std::time::Duration::from_millis(summary.duration_ms)),
    )
}
/// The line that a check of a live source ends with.
fn live_line(summary: &VerifyReport) -> String {
    let checked = summary.references.first();
    format!(
        "Checked {} of {}: {}, in {}.",
        text::plural(checked.map_or(0, |checked| checked.references), "reference", "references"),
        checked.map_or("", |checked| checked.of.as_str()),
        text::plural(summary.records, "record", "records"),
        text::span(std::time::Duration::from_millis(summary.duration_ms)),
    )
}
