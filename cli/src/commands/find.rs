//! `find`: records by their keys, in one snapshot or through all of a source.

use strongroom_backup::snapshot::view::Fields;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::read::find::{Answer, FindRequest, NOT_FOUND, find};
use strongroom_operations::read::secret_columns;

use crate::app::App;
use crate::args::Find;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::values::shown_value;
use crate::render::{Output, text};

/// Looks records up.
pub(super) fn run(options: &Find, app: &App) -> Result<Exit, Failure> {
    let Find { snapshot, records, history, cold, show_secrets, stored, point } = options;
    let snapshot = &point.for_reading(&app.reading(stored), snapshot)?;
    let mut answer = find(&app.reading(stored), &FindRequest { snapshot, records, history: *history, cold: *cold })?;
    super::point::note(&app.output, answer.point.as_ref());
    if *show_secrets {
        let records = answer.records.iter().map(|it| format!("{}:{}", it.class, it.key)).collect();
        secret_columns::reveal(&app.reading(stored), snapshot, records)?;
    }
    show(&app.output, &answer, *show_secrets);
    if app.output.is_json() && !show_secrets {
        let records = answer.records.iter_mut().flat_map(|record| {
            let versions = record.history.iter_mut().flatten().filter_map(|it| it.fields.as_mut());
            record.fields.iter_mut().chain(versions).map(|fields| (None, fields))
        });
        secret_columns::conceal(&app.reading(stored), records);
    }
    app.output.document(Schema::Find, &answer);
    let missing =
        answer.records.iter().find(|record| !record.found && record.history.as_ref().is_none_or(Vec::is_empty));
    let Some(record) = missing else { return Ok(Exit::Done) };
    let place = if answer.point.is_some() { snapshot.clone() } else { format!("snapshot {}", answer.snapshot) };
    let what = format!("{}:{} is not in {place}", record.class, record.key);
    app.output.found(&Failure::new(Code::NotFound, what).advise(NOT_FOUND));
    Ok(Exit::Found(Code::NotFound))
}

fn show(output: &Output, answer: &Answer, reveal: bool) {
    for record in &answer.records {
        let key = record.fields.as_ref().map_or(record.key.as_str(), |it| it.shown_key(&record.key, reveal));
        output.result(format!("{}:{}", text::shown(&record.class), text::shown(key)));
        match &record.fields {
            Some(fields) => show_fields(output, fields, reveal),
            None if answer.point.is_some() => output.result("  does not exist at this point"),
            None => output.result("  is not in this snapshot"),
        }
        if output.verbose > 0 {
            output.say(format!("  ({})", text::plural(record.depot_reads, "depot read", "depot reads")));
        }
        let mut before: Option<&Fields> = None;
        for version in record.history.iter().flatten() {
            output.result(format!("  {} {} in {}", version.started, version.change, text::short(version.snapshot)));
            if let (Some(before), Some(now)) = (before, &version.fields) {
                for (name, old, new) in before.shown_differences(now, reveal) {
                    let name = text::shown(name);
                    output.result(format!("      {name}: {} → {}", shown_value(&old), shown_value(&new)));
                }
            }
            before = version.fields.as_ref();
        }
    }
}

fn show_fields(output: &Output, fields: &Fields, reveal: bool) {
    let width = fields.iter().map(|(name, _)| name.chars().count()).max().unwrap_or(0);
    for (name, value) in &fields.shown(reveal) {
        output.result(format!("  {:<width$}  {}", text::shown(name), shown_value(value)));
    }
}
