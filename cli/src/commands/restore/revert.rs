//! `revert`: shows the plan as a summary, asks, and prints the result like that of a record restore.

use std::cell::Cell;
use std::io::{BufWriter, ErrorKind, Write as _};

use strongroom_backup::repair::partial::Plan;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::read::events::EventRequest;
use strongroom_operations::restore::revert::{
    RevertRange, RevertRequest, Scope, require_complete_with, revert_changes,
};
use strongroom_operations::restore::summary::{by_class, write_fields};
use strongroom_operations::restore::{Destination, Subject, require_possible};
use strongroom_report::csv;

use super::document;
use super::series::Transactions;
use crate::app::App;
use crate::args::revert::Revert;
use crate::commands::confirm::confirm;
use crate::exit::Exit;
use crate::render::table::Table;
use crate::render::values::show_findings;
use crate::render::{Output, stdout_sink, text};

/// A plan with at most so many records lists them all.
const LISTED_RECORDS_MAX: usize = 10;

/// The most fields of one class that the summary shows without `-v`.
const FIELDS_SHOWN_MAX: usize = 20;

/// Reverts or reapplies changes.
pub(in crate::commands) fn run(options: &Revert, app: &App) -> Result<Exit, Failure> {
    if options.csv && app.output.is_json() {
        return Err(Failure::new(Code::Usage, "--csv and --json were both given").advise("Choose one of them."));
    }
    let app = &app.reading(&options.stored).with_agent(&options.keeper);
    let to = Destination {
        url: &options.to,
        password: None,
        password_file: options.password_file.as_deref(),
        role: options.role.as_deref(),
        environment: options.target_environment.as_deref(),
        may_cross_environments: options.cross_environment,
    };
    super::login::with_login(app, &to, || revert_in(options, app, to))
}

fn revert_in(options: &Revert, app: &App, to: Destination<'_>) -> Result<Exit, Failure> {
    let request = RevertRequest {
        range: &to.own_latest(app, &options.range)?,
        transaction: options.transaction.as_deref(),
        filter: options.filter.request(&options.classes),
        reapply: options.reapply,
        values: &options.values,
        ignored_columns: &options.ignored_columns,
        to,
        on_conflict: options.on_conflict.map(Into::into),
        is_plan_only: options.plan || options.csv,
    };
    let (series, shortfall) = (Transactions::new(app, to, !options.yes, options.csv), Cell::new(None));
    let to = &to.shell_word(app);
    let events =
        EventRequest { suspect: options.suspect, included: &options.events, excluded: &options.excluded_events };
    // A freeze hook may wait for transactions that our locks would block.
    let scope = if options.yes && !options.freeze { Scope::Consented(events) } else { Scope::Options(events) };
    let approve = |range, subject: &Subject, plan: &Plan| {
        series.range.set(Some(range));
        let complete = || require_complete_with(subject, plan, request.on_conflict, to);
        let earlier = shortfall.take().filter(|_| series.position().is_some_and(|it| it.number > 1));
        shortfall.set(earlier.or_else(|| require_possible(plan).and_then(|()| complete()).err()));
        series.decide(options.freeze, subject, &|asks| {
            let shown =
                Shown { range, subject, plan, to, has_header: series.position().is_none_or(|it| it.number == 1) };
            approve(options, app, &shown, asks)
        })
    };
    let exit = match revert_changes(app, &request, scope, &approve, Some(&series))? {
        Some(it) => Some(super::partial::conclude(app, &request.to, &it, series.freeze.take(), series.range.get())?),
        None => series.finish()?,
    };
    let shortfall = shortfall.take().inspect(|failure| app.output.found(failure));
    Ok(shortfall.map(|failure| Exit::Found(failure.code())).or(exit).unwrap_or(Exit::Done))
}

/// A plan, and how it is printed.
struct Shown<'a> {
    range: RevertRange,
    subject: &'a Subject,
    plan: &'a Plan,
    /// The shell words after `--to`.
    to: &'a str,
    /// Whether its CSV starts with the names of the columns.
    has_header: bool,
}

fn approve(options: &Revert, app: &App, shown: &Shown<'_>, asks: bool) -> Result<bool, Failure> {
    let Shown { range, subject, plan, to, .. } = *shown;
    let output = &app.output;
    if options.csv {
        for finding in &plan.findings {
            output.note(text::shown(&format!("{}: {}", finding.subject, finding.message)));
        }
        let error = write_csv(app, shown).err().filter(|error| error.kind() != ErrorKind::BrokenPipe);
        return error
            .map_or(Ok(false), |error| Err(Failure::because(Code::VolumeFailed, "can't write the plan", error)));
    }
    if !output.is_quiet() {
        show_plan(output, range, subject, plan, to);
        if options.plan || !options.yes {
            document::show_left_alone(output, plan);
        }
    }
    if options.plan {
        document::plan_document(app, subject, plan, to, Some(range));
        return Ok(false);
    }
    require_possible(plan)?;
    if asks && !options.yes && !plan.steps.is_empty() {
        let question = format!("Write these changes into {}?", subject.target);
        confirm(&question, "the revert would change records", "nothing was changed")?;
    }
    Ok(true)
}

fn show_plan(output: &Output, range: RevertRange, subject: &Subject, plan: &Plan, words: &str) {
    let ([before, after], [from, to]) = ([range.before, range.after].map(text::short), range.taken.map(text::time));
    let (verb, Subject { source, target, .. }) = (if range.reapply { "Reapply" } else { "Revert" }, subject);
    let [_, committed] = range.taken.map(text::fine_time);
    output.say(match range.transaction {
        Some(id) => format!("{verb} transaction {id} of {source}, committed {committed}, in {target}:"),
        None => format!("{verb} the changes of {source} between {before} ({from}) and {after} ({to}), in {target}:"),
    });
    if let Some(point) = &subject.point {
        let mut caveats = point.caveats();
        for caveat in &mut caveats {
            if let Some(reason) = point.from_base_snapshot.get(&caveat.subject) {
                caveat.message = format!("is left as it is, because its changes are not in the journal: {reason}");
            }
        }
        show_findings(output, &caveats, true);
    }
    let mut table = Table::new(&["class", "action", "field", "#records"]);
    let shown = if output.verbose > 0 { usize::MAX } else { FIELDS_SHOWN_MAX };
    for class in by_class(plan) {
        let fields = class.fields.iter().take(shown).map(|(field, count)| ("overwrite", field.as_str(), *count));
        let rows = [("create", "", class.create), ("delete", "", class.delete)].into_iter().chain(fields);
        for (action, field, count) in rows.chain([("conflict", "", class.conflicts)]).filter(|row| row.2 > 0) {
            table.row([class.class.as_str(), action, field, &text::count(count)]);
        }
        if class.fields.len() > shown {
            table.row([class.class.as_str(), "overwrite", &format!("… {} more", class.fields.len() - shown), ""]);
        }
    }
    if !table.is_empty() {
        output.table(&table);
    }
    let lists_all = output.verbose > 0 || plan.records.len() <= LISTED_RECORDS_MAX;
    document::show_records(output, subject, plan, words, &|record| lists_all || !record.conflicts.is_empty());
    document::show_totals(output, plan);
    if !lists_all {
        output.say("--csv and --plan --json list every record.");
    }
}

fn write_csv(app: &App, &Shown { subject, plan, has_header, .. }: &Shown<'_>) -> std::io::Result<()> {
    let (mut out, mut is_shown) = (BufWriter::new(stdout_sink()), has_header);
    write_fields(subject, plan, subject.reveals_secrets(app, plan), |row| {
        if std::mem::replace(&mut is_shown, true) { out.write_all(csv::line(row).as_bytes()) } else { Ok(()) }
    })?;
    out.flush()
}
