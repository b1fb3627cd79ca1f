//! The differences between two snapshots: by class, and for one class field by field.

use maud::{Markup, html};
use strongroom_connector::value_text::FieldValue;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::diff::{DiffRequest, Differences, RecordDifference, diff};
use strongroom_operations::list;
use strongroom_report::csv;

use super::widgets::{self, Tone, badge, csv_value, empty, record_address, record_label, snapshot_choice, table};
use super::{Context, layout};
use crate::http::{Response, link};

/// The most records that are read for a class, and that a page shows.
const RECORDS_MAX: u64 = 20_000;
const RECORDS_SHOWN: usize = 200;

pub(crate) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let snapshots = list::snapshots(context.client(), Some(source))?;
    let [.., previous, newest] = snapshots.as_slice() else {
        return Ok(layout::source_page(context, source, &empty("Nothing to compare yet", "That takes two snapshots.")));
    };
    let (previous, newest) = (previous.snapshot.to_string(), newest.snapshot.to_string());
    let (before, after) = (context.field("before").unwrap_or(&previous), context.field("after").unwrap_or(&newest));
    let request = DiffRequest { before, after, class: None, records: false };
    let counts = diff(context.client(), &request)?;
    let only = if let [only] = counts.classes.as_slice() { Some(only.class.as_str()) } else { None };
    let class = counts.classes.iter().find(|it| Some(it.class.as_str()) == context.field("class").or(only));
    let records = class.map(|it| {
        if it.added + it.removed + it.changed > RECORDS_MAX {
            return Err(Failure::new(
                Code::Usage,
                format!("more than {} records of {} differ", text::count(RECORDS_MAX), it.class),
            )
            .advise("Choose snapshots that are closer together, or use `strongroom diff --records`."));
        }
        Ok(diff(context.client(), &DiffRequest { class: Some(&it.class), records: true, ..request })?
            .records
            .unwrap_or_default())
    });
    if let Some(Ok(records)) = records.as_ref().filter(|_| context.field("format") == Some("csv")) {
        return Ok(download(records));
    }
    let markup = html! {
        form.filters { (snapshot_choice("Before", "before", &snapshots, before)) (snapshot_choice("After", "after", &snapshots, after)) button.primary { "Compare" } }
        @if counts.classes.is_empty() { (empty("No record differs", "Choose snapshots that are further apart.")) }
        @else { section.card { h2 { "Classes" } (classes(&counts)) } }
        @if !counts.fields.is_empty() { section.card { h2 { "Fields" } (field_counts(&counts)) } }
        @if !counts.definitions.is_empty() { section.card { h2 { "Definitions" } (definitions(&counts)) } }
        @for it in &counts.findings { p.hint { (it.subject) ": " (it.message) } }
        @match class.zip(records) {
            Some((class, Ok(records))) => (record_list(source, &counts, &class.class, &records)),
            Some((_, Err(failure))) => (layout::failure(&failure)),
            None => {},
        }
    };
    Ok(layout::source_page(context, source, &markup))
}

fn address(counts: &Differences, class: &str, format: Option<&str>) -> String {
    let (before, after) = (counts.before.to_string(), counts.after.to_string());
    link(
        "",
        [("before", before.as_str()), ("after", &after), ("class", class)]
            .into_iter()
            .chain(format.map(|it| ("format", it))),
    )
}

fn classes(counts: &Differences) -> Markup {
    let rows = html! { @for it in &counts.classes { tr {
        th scope="row" { a href={ (address(counts, &it.class, None)) "#records" } { (it.class) } @if it.schema_changed { " " (badge(Tone::Warn, "schema changed")) } }
        @for count in [it.added, it.changed, it.removed] { td.number.muted[count == 0] { (text::count(count)) } }
    } } };
    table(&["Class", "#Added", "#Changed", "#Deleted"], &rows)
}

fn field_counts(counts: &Differences) -> Markup {
    let rows = html! { @for it in &counts.fields { tr {
        td { (it.class) } th scope="row" { (it.field) } td.number { (text::count(it.changed)) }
    } } };
    table(&["Class", "Field", "#Changed"], &rows)
}

fn definitions(counts: &Differences) -> Markup {
    let rows = html! { @for it in &counts.definitions { tr {
        th scope="row" { (it.object) } td { (it.change.word()) } td { (it.detail()) }
    } } };
    table(&["Definition", "Change", "Detail"], &rows)
}

/// The fields that differ. Of an added or deleted record, all that have a value.
fn fields(record: &RecordDifference) -> Vec<(&str, FieldValue, FieldValue)> {
    let has_value = |(_, value): &(&str, &FieldValue)| **value != FieldValue::Null;
    match (&record.before, &record.after) {
        (Some(before), Some(after)) => before.differences(after),
        (Some(before), None) => {
            before.iter().filter(has_value).map(|(name, it)| (name, it.clone(), FieldValue::Null)).collect()
        }
        (None, after) => after
            .iter()
            .flat_map(strongroom_backup::view::Fields::iter)
            .filter(has_value)
            .map(|(name, it)| (name, FieldValue::Null, it.clone()))
            .collect(),
    }
}

fn record_list(source: &str, counts: &Differences, class: &str, records: &[RecordDifference]) -> Markup {
    html! { form.card #records action={ "/sources/" (source) "/restore" } {
        h2 { (class) }
        p.hint {
            @if records.len() > RECORDS_SHOWN { "The first " (RECORDS_SHOWN) " of " (records.len()) " records. " }
            a href=(address(counts, class, Some("csv"))) { "Download as CSV" }
        }
        input type="hidden" name="snapshot" value=(counts.before);
        @for it in records.iter().take(RECORDS_SHOWN) {
            @let (label, is_changed) = (record_label(it.name.as_deref(), it.key.as_deref()), it.before.is_some() && it.after.is_some());
            @let snapshot = if it.after.is_some() { counts.after } else { counts.before };
            div.change {
                @if let Some(key) = it.key.as_ref().filter(|_| it.before.is_some()) {
                    input type="checkbox" name="record" value={ (class) ":" (key) } aria-label={ "Choose " (label) }; " "
                }
                a href=[it.key.as_ref().map(|key| record_address(source, &snapshot.to_string(), class, key))] { strong { (label) } } " "
                @match (&it.before, &it.after) {
                    (None, _) => (badge(Tone::Good, "added")),
                    (_, None) => (badge(Tone::Bad, "deleted")),
                    _ => (badge(Tone::Warn, "changed")),
                }
                details open[is_changed] {
                    summary { "Fields" }
                    (widgets::differences(["Before", "After"], fields(it).iter().map(|(name, before, after)| (*name, before, after))))
                }
            }
        }
        div.actions { button.primary { "Restore chosen records as they were before…" } }
    } }
}

fn download(records: &[RecordDifference]) -> Response {
    let mut text = csv::line(["class", "key", "name", "change", "field", "before", "after"]);
    for it in records {
        let [key, name] = [&it.key, &it.name].map(|text| text.as_deref().unwrap_or_default());
        for (field, before, after) in fields(it) {
            text.push_str(&csv::line([
                &it.class,
                key,
                name,
                it.change,
                field,
                &csv_value(&before),
                &csv_value(&after),
            ]));
        }
    }
    Response::download("text/csv", "differences.csv", text)
}
