//! `query`: read-only SQL on a snapshot.

use std::io::{IsTerminal as _, Write as _, stderr, stdin};

use strongroom_core::error::Code;
use strongroom_drill::query::{OnDemandSandbox, QueryReport, QueryRequest, ResultSet};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::read::point::RecoveryPoint;
use strongroom_operations::read::reader::SelectedSnapshot;
use strongroom_platform::text_file::{self, SETTINGS_BYTES_MAX};

use crate::app::App;
use crate::args::query::{Query, QueryFormat};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, stdout_sink, text};

const UNREADABLE: &str = "can't read the SQL from standard input";

/// Runs the given statements, or those that are typed at a prompt.
pub(super) fn run(options: &Query, app: &App) -> Result<Exit, Failure> {
    let usage = |what: &str, next: &str| Err(Failure::new(Code::Usage, what).advise(next));
    if app.output.is_json() && options.format.is_some_and(|it| it != QueryFormat::Json) {
        return usage("--json and --format name different formats", "Leave one of them out.");
    }
    if options.verbatim && options.format != Some(QueryFormat::Csv) {
        return usage("--verbatim applies only to CSV", "Add --format csv.");
    }
    let sql = match &options.sql {
        None if !stdin().is_terminal() => {
            Some(text_file::read_from(stdin(), SETTINGS_BYTES_MAX).attempt(|| UNREADABLE)?)
        }
        given => given.clone(),
    };
    if sql.as_ref().is_some_and(|it| it.trim().is_empty()) {
        return usage("no SQL was given", "Give it in quotes after the snapshot, or on standard input.");
    }
    let app = &app.reading(&options.stored);
    let selected = SelectedSnapshot::open(app, &options.point.for_reading(app, &options.snapshot)?)?;
    super::point::note(&app.output, RecoveryPoint::of(&selected.snapshot).as_ref());
    let (directory, masking) = (options.sandbox_dir.as_deref(), options.masking.request());
    let mut sandbox = OnDemandSandbox::open(app, selected, QueryRequest { sql: sql.as_deref(), directory, masking })?;
    if let Some(sql) = &sql {
        return show(&app.output, options, &sandbox.run(sql)?).map(|()| Exit::Done);
    }
    app.output.note("End each statement with a semicolon. Ctrl-D removes the sandbox and exits.");
    while let Some(sql) = prompt().attempt(|| UNREADABLE)? {
        match sandbox.run(&sql) {
            Err(failure) if failure.code() == Code::Usage => app.output.found(&failure),
            report => show(&app.output, options, &report?)?,
        }
    }
    Ok(Exit::Done)
}

/// Reads lines up to one that ends with a semicolon; `None` at the end of the input.
fn prompt() -> std::io::Result<Option<String>> {
    let mut sql = String::new();
    while !sql.trim_end().ends_with(';') {
        stderr().write_all(if sql.trim().is_empty() { b"sql> " } else { b"...> " })?;
        if stdin().read_line(&mut sql)? == 0 || ["exit", "quit", "\\q"].contains(&sql.trim().trim_end_matches(';')) {
            return stderr().write_all(b"\n").map(|()| None);
        }
    }
    Ok(Some(sql))
}

fn show(output: &Output, options: &Query, report: &QueryReport) -> Result<(), Failure> {
    if options.format == Some(QueryFormat::Csv) {
        return report.write_csv(options.verbatim, stdout_sink());
    }
    if output.is_json() || options.format == Some(QueryFormat::Json) {
        output.for_programs().document(Schema::Query, report);
        return Ok(());
    }
    for ResultSet { columns, rows } in &report.results {
        let is_numeric =
            |at: usize| rows.iter().filter_map(|row| row.get(at)?.as_ref()).all(|it| it.parse::<f64>().is_ok());
        let mut table = Table::aligned(columns.iter().enumerate().map(|(at, name)| (name.as_str(), is_numeric(at))));
        for row in rows {
            table.row(row.iter().map(|value| value.as_deref().unwrap_or("NULL")));
        }
        output.table(&table);
        output.say(format!("({})", text::plural(rows.len() as u64, "row", "rows")));
    }
    Ok(())
}
