//! `source test`. Only the report goes to standard output, so that it can be shared as it is.

use strongroom_connector::checks::CheckStatus;
use strongroom_model::failure::Failure;
use strongroom_operations::sources::test::{TestPlan, TestReport, TestRequest, WritePlan};

use super::confirm::confirm;
use crate::app::App;
use crate::args::source::SourceTest;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

/// Checks a connector against the source's server.
pub(super) fn run(options: &SourceTest, app: &App) -> Result<Exit, Failure> {
    let app = app.through(&options.access).with_tools(&options.tools);
    let output = &app.output;
    let request = TestRequest {
        source: &options.source,
        password_file: options.password_file.as_deref(),
        write_to: options.write_to.as_deref(),
        write_password_file: options.write_to_password_file.as_deref(),
        wants_details: options.details,
    };
    let plan = TestPlan::new(&app, &request)?;
    if options.plan {
        output.say(format!("Read all records of {} twice. Nothing is written to it.", text::shown(&plan.source)));
        output.say(
            plan.writes.as_ref().map_or_else(|| "No write checks: they need --write-to URL.".to_owned(), describe),
        );
        output.document(Schema::SourceTestPlan, &plan);
        return Ok(Exit::Done);
    }
    if let Some(writes) = &plan.writes {
        output.note(describe(writes));
        if !options.yes {
            let target = text::shown(&writes.target);
            let what = format!("test records would be written to {target}");
            confirm(&format!("Write test records to {target}?"), &what, "nothing was written")?;
        }
    }
    let report = plan.run(&app)?;
    show(output, &report);
    output.document(Schema::SourceTest, &report);
    if options.details {
        for detail in &report.details {
            output.note(format!("detail: {}", text::shown(detail)));
        }
    } else if !report.passed {
        output
            .note("Add --details to see the server's messages. They may quote records, so they are not in the report.");
    }
    Ok(report.shortfall().inspect(|failure| output.found(failure)).map_or(Exit::Done, |it| Exit::Found(it.code())))
}

fn describe(writes: &WritePlan) -> String {
    let action = format!("Write checks on {}: {}", text::shown(&writes.target), writes.action);
    if writes.not_compared.is_empty() {
        return action;
    }
    let names = writes.not_compared.join(", ");
    format!("{action}\nMake sure that it is none of these sources, whose URLs this host does not have: {names}.")
}

fn show(output: &Output, report: &TestReport) {
    let source = &report.source;
    output.say(format!(
        "Strongroom {}, {} {}: read {} in {}",
        report.version,
        source.engine,
        source.engine_version.as_deref().unwrap_or("(version unknown)"),
        text::plural(source.records, "record", "records"),
        text::plural(source.classes, "class", "classes"),
    ));
    if let Some(offset) = source.clock_offset_ms.filter(|offset| offset.unsigned_abs() >= 2000) {
        let direction = if offset > 0 { "ahead" } else { "behind" };
        output.say(format!("The server's clock is {} {direction}.", text::length(offset.unsigned_abs())));
    }
    let mut table = Table::new(&["check", "result", "expected behaviour"]);
    for check in &source.checks {
        let status = match check.status {
            CheckStatus::Passed => "passed",
            CheckStatus::Failed => "FAILED",
            CheckStatus::NotRun => "not run",
        };
        table.row([check.check.as_str(), status, check.expects.as_str()]);
        if let Some(reason) = &check.reason {
            table.row(["", "", format!("  reason: {reason}").as_str()]);
        }
    }
    output.table(&table);
    let [passed, failed, not_run] =
        [CheckStatus::Passed, CheckStatus::Failed, CheckStatus::NotRun].map(|it| report.count(it));
    output.result(format!("{passed} passed, {failed} failed, {not_run} not run."));
    match &report.writes {
        None => output.say("Writes were not tested."),
        Some(writes) if writes.left_behind.is_empty() => {
            output.say(format!("The test objects (marker {}) were removed from the test system.", writes.marker));
        }
        Some(writes) => {
            output.result(format!(
                "Left on the test system (marker {}): {}",
                writes.marker,
                writes.left_behind.join(" ")
            ));
        }
    }
}
