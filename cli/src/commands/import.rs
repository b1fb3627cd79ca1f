//! `import`: makes snapshots of existing dump files.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::govern::policy::Terms;
use strongroom_operations::protect::import::{DateOrigin, Import, ImportReport, ImportRequest};

use super::confirm::confirm;
use crate::app::App;
use crate::args;
use crate::exit::Exit;
use crate::render::json::{MessageType, Schema};
use crate::render::table::Table;
use crate::render::{Output, text, values};

pub(super) fn run(options: &args::import::Import, app: &App) -> Result<Exit, Failure> {
    let output = &app.output;
    let app = &app.at(&options.asked.cluster).with_agent(&options.keeper).with_key(options.key.as_ref());
    let request = ImportRequest {
        files: &options.files,
        source: &options.source,
        taken: options.taken.as_deref(),
        date_from: options.date_from,
        profile: options.profile.as_deref(),
        keyring: options.keyring.as_deref(),
        sandbox_dir: options.sandbox_dir.as_deref(),
        terms: Terms {
            keep: options.keep.clone(),
            jurisdictions: options.jurisdictions.clone(),
            copies: options.copies,
            environment: options.environment.clone(),
            ..Terms::default()
        },
    };
    let import = Import::plan_with(app, &request, options.database.as_deref())?;
    if show_plan(output, &import.report) > 0 && !options.asked.plan && !options.yes {
        confirm("Import anyway?", "retention would forget some of the snapshots", "nothing was imported")?;
    }
    let mut shown = Vec::new();
    let report = import.run(options.asked.plan, &mut |dump| {
        let result = dump.backup.as_ref().map(|it| {
            let (id, records) = (text::short(it.totals.snapshot), text::plural(it.totals.records, "record", "records"));
            format!("snapshot {id}, {records}, stored {}", text::size(it.totals.bytes_stored))
        });
        output.say(format!("{}: {}", text::shown(&dump.file), result.as_deref().unwrap_or("can be loaded")));
        if dump.findings != shown {
            values::show_findings(output, &dump.findings, true);
            shown.clone_from(&dump.findings);
        } else if !shown.is_empty() {
            output.say("  the same findings");
        }
    })?;
    let exit = summarise(output, &report);
    output.message(Schema::DumpImport, MessageType::Summary, &report);
    Ok(exit)
}

/// Returns the number of snapshots that retention would forget.
fn show_plan(output: &Output, plan: &ImportReport) -> usize {
    let mut table = Table::new(&["file", "taken", "date from", "plan"]);
    for it in &plan.dumps {
        let action = match (it.already_imported, it.forgotten_by_retention) {
            (true, _) => "already imported",
            (false, true) => "import; retention would forget it",
            (false, false) => "import and keep",
        };
        let origin = it.date_from.map_or("--taken", DateOrigin::word);
        table.row([text::shown(&it.file), text::time(it.taken), origin.to_owned(), action.to_owned()]);
    }
    output.table(&table);
    let new = plan.dumps.iter().filter(|it| it.forgotten_by_retention).count();
    output.say(format!("Retention would forget {new} of these dumps."));
    if !plan.forgets_earlier.is_empty() {
        let ids: Vec<String> = plan.forgets_earlier.iter().map(text::short).collect();
        output.say(format!("It would forget these earlier snapshots: {}.", ids.join(", ")));
    }
    new + plan.forgets_earlier.len()
}

fn summarise(output: &Output, report: &ImportReport) -> Exit {
    let (name, verb) = (&report.source, if report.done { "Imported" } else { "Would import" });
    let count = report.dumps.iter().filter(|it| !it.already_imported).count() as u64;
    output.result(format!("{verb} {} into {name}.", text::plural(count, "dump", "dumps")));
    let backups = || report.dumps.iter().filter_map(|it| it.backup.as_ref());
    let failure = if backups().any(|it| !it.totals.complete) {
        Failure::new(Code::Incomplete, "some of the snapshots are incomplete")
    } else if backups().any(|it| !it.protected) {
        Failure::new(Code::NotProtected, "some of the snapshots are durable but not protected yet")
    } else {
        return Exit::Done;
    };
    let failure = failure.advise(format!("Keep their dump files. `strongroom snapshots {name}` shows each state."));
    output.found(&failure);
    Exit::Found(failure.code())
}
