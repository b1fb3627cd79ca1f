//! A snapshot's classes, and the records of one class with filters and pages.

use maud::{Markup, html};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::read::browse::listing::{self, ClassLine, Query, RecordPage};
use strongroom_operations::read::list;
use strongroom_operations::read::vocabulary::field_label;

use super::records::{clipped_value, record_link, tick, tick_all};
use super::widgets::{empty, page_range, pager, snapshot_choice, table, warnings};
use super::{Context, layout};
use crate::download;
use crate::http::{Response, link};

const CELL_CHARS_MAX: usize = 120;

pub(crate) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let snapshots = list::snapshots(context.client(), Some(source))?;
    let Some(snapshot) = context.typed("snapshot").or_else(|| snapshots.last().map(|it| it.snapshot.to_string()))
    else {
        return Ok(layout::source_page(
            context,
            source,
            &empty("No snapshot yet", "Records appear after the first backup."),
        ));
    };
    let ((client, monitor), query) = (context.watched(), query(context));
    if let Some(query) = query.clone().filter(|_| context.wants_csv()) {
        let source = source.to_owned();
        return download::csv("records.csv", move |write| {
            listing::write_table(&client, &super::open(&client, &source, &snapshot)?, &query, write)
        });
    }
    let (selected, choice) =
        (super::open(&client, source, &snapshot)?, snapshot_choice("Snapshot", "snapshot", &snapshots, &snapshot));
    let markup = if let Some(query) = query {
        let page = listing::page(&client, &selected, &query, page_range(context, usize::MAX))?;
        html! { (filters(context, &snapshot, &query, &page, &choice)) (records(context, source, &snapshot, &page)) }
    } else {
        html! { form.filters { (choice) button { "Show" } } (classes(&snapshot, &listing::classes(&selected)?)) }
    };
    Ok(layout::source_page(context, source, &html! { (warnings(&monitor.warnings())) (markup) }))
}

fn query(context: &Context<'_>) -> Option<Query> {
    let kept = context.request.all("where").filter_map(|it| it.split_once('='));
    let added = context.field("field").map(|field| (field, context.field("value").unwrap_or_default().trim()));
    let kept = kept.filter(|(field, _)| Some(*field) != context.field("field"));
    let conditions = kept.chain(added).map(|(field, value)| (field.to_owned(), value.to_owned())).collect();
    Some(Query { class: context.field("class")?.to_owned(), text: context.typed("q"), conditions })
}

fn classes(snapshot: &str, all: &[ClassLine]) -> Markup {
    let (filled, others): (Vec<_>, Vec<_>) = all.iter().partition(|it| it.records > 0);
    let list = |lines: &[&ClassLine]| {
        html! { ul.classes { @for it in lines { li {
            div {
                a href=[it.exclusion.is_none().then(|| link("", [("snapshot", snapshot), ("class", &it.class)]))] { (it.label) }
                span.id { (it.class) @if let Some(reason) = &it.exclusion { ", excluded: " (reason) } }
            }
            @if it.exclusion.is_none() { span.number { (text::count(it.records)) } }
        } } } }
    };
    html! { section.card {
        h2 { (text::plural(all.iter().map(|it| it.records).sum(), "record", "records")) " in " (text::plural(filled.len() as u64, "class", "classes")) }
        (list(&filled))
        @if !others.is_empty() { details { summary { (text::plural(others.len() as u64, "class is", "classes are")) " empty or excluded" } (list(&others)) } }
    } }
}

fn filters(context: &Context<'_>, snapshot: &str, query: &Query, page: &RecordPage, choice: &Markup) -> Markup {
    html! {
        div.title {
            div { h2 { (page.label) } p.hint { a href=(link("", [("snapshot", snapshot)])) { "All classes" } " / " (query.class) } }
            div.actions { (context.csv_link()) a.button href=(link("live", [("snapshot", snapshot), ("class", &query.class)])) { "Compare with the live system" } }
        }
        form.filters role="search" {
            input type="hidden" name="class" value=(query.class);
            (choice)
            label.grow { "Any field contains" input type="search" name="q" value=[&query.text]; }
            label { "Field" select name="field" { option value="" { "Choose…" } @for it in &page.columns { option value=(it) { (field_label(it)) } } } }
            label { "Has the value" input name="value" size="12"; }
            button.primary { "Filter" }
            @for (field, value) in &query.conditions { label.check {
                input type="checkbox" name="where" value={ (field) "=" (value) } checked;
                (field_label(field)) " is " @if value.is_empty() { "empty" } @else { span.value { (value) } }
            } }
        }
    }
}

fn records(context: &Context<'_>, source: &str, snapshot: &str, page: &RecordPage) -> Markup {
    let total = text::plural(page.total, "record", "records");
    if page.matching == 0 {
        return empty("No record matches", &format!("The class has {total} in this snapshot."));
    }
    let labels: Vec<String> = page.shown.iter().map(|it| field_label(it)).collect();
    let headings: Vec<&str> = ["Record"].into_iter().chain(labels.iter().map(String::as_str)).collect();
    let rows = html! { @for (record, values) in &page.records { tr {
        th.prose.pick scope="row" {
            (tick(record, record.selector(), false)) (record_link(source, snapshot, record))
            @if let Some(key) = record.key.as_ref().filter(|_| record.name.is_some()) { " " span.key { "#" (key) } }
        }
        @for it in values { td.prose { @if it.text.as_ref().is_some_and(|text| !text.is_empty()) { (clipped_value(it, CELL_CHARS_MAX)) } } }
    } } };
    html! { form.card #records action={ "/sources/" (source) "/restore" } {
        input type="hidden" name="snapshot" value=(snapshot);
        div.title {
            strong { @if page.total > page.matching as u64 { (text::count(page.matching as u64)) " of " } (total) }
            div.actions { (tick_all()) button { "Restore chosen records…" } }
        }
        (table(&headings, &rows))
        (pager(context, page.matching))
    } }
}
