//! One record: its fields, the graph of its references, and its history.

use maud::{Markup, html};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::read::browse::details::{self, RecordDetails};
use strongroom_operations::read::browse::{self, Link, RecordView};
use strongroom_operations::read::secret_columns;
use strongroom_operations::read::vocabulary::{Labels, Named, field_label};

use super::graph::Graph;
use super::records::{field_changes, name, record_link, value};
use super::widgets::{Tone, badge, empty, record_address, record_label, table, warnings};
use super::{Context, layout};
use crate::http::{Response, link};

/// A form posts to it to reveal the secrets in that one response.
pub(crate) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let (snapshot, selector) =
        (context.typed("snapshot").unwrap_or_else(|| format!("{source}@latest")), context.required("record")?);
    let (client, monitor) = context.watched();
    let selected = super::open(&client, source, &snapshot)?;
    let mut view = browse::record(&client, &selected, &snapshot, selector, context.field("referrers").is_some())?;
    if context.request.is_post {
        secret_columns::reveal(&client, &snapshot, vec![format!("{}:{}", view.record.class, view.record.key)])?;
    }
    let found = details::read(&selected, &view.record, context.request.is_post)?;
    let mut record =
        Named { class: view.record.class.clone(), key: Some(view.record.key.clone()), name: view.name.clone() };
    let linked = view.references.iter_mut().chain(view.referrers.iter_mut().flatten()).flat_map(|it| &mut it.records);
    details::rename(&selected, linked.chain([&mut record]))?;
    let is_point = selected.snapshot.point.is_some();
    let snapshot = if is_point { snapshot } else { view.snapshot.to_string() };
    let own = [("snapshot", snapshot.as_str()), ("record", selector)];
    let graph = Graph {
        source,
        snapshot: &snapshot,
        label: &record_label(record.name.as_deref(), record.key.as_deref()),
        class: &record.class,
        labels: &found.labels,
        referrers: view.referrers.as_deref().unwrap_or_default(),
        references: &view.references,
    };
    let markup = html! {
        (warnings(&monitor.warnings()))
        div.title {
            div { h2 { (name(&record)) } p.hint {
                a href=(link("browse", [("snapshot", snapshot.as_str()), ("class", &record.class)])) { (found.labels.one(&record.class)) }
                ", as of " @if is_point { code { (snapshot) } } @else { (text::time(view.taken)) } " " span.key { (record.class) ":" (view.record.key) }
            } }
            @if view.record.found { a.button.primary href=(link("restore", own)) { "Restore this version…" } }
        }
        @if view.record.found { section.card {
            h2 { "References" }
            @if !(graph.referrers.is_empty() && view.references.is_empty()) { (graph.render()) }
            @if view.references.is_empty() { p.hint { "It refers to no other record." } }
            @match &view.referrers {
                None => p { a href=(link("", own.into_iter().chain([("referrers", "1")]))) { "Also show what refers to it" } },
                Some(links) if links.is_empty() => p.hint { "No record refers to it." },
                Some(links) => (referrer_table(source, &snapshot, &found.labels, links)),
            }
        } }
        div.columns {
            section.card { h2 { "Fields" } (fields(context, source, &snapshot, &found)) }
            section.card { h2 { "History" } (history(source, &view, &found)) }
        }
    };
    Ok(layout::source_page(context, source, &markup))
}

fn fields(context: &Context<'_>, source: &str, snapshot: &str, found: &RecordDetails) -> Markup {
    html! {
        @if found.fields.is_empty() { (empty("Not in this snapshot", "Its history shows the snapshots that have it.")) }
        @else { dl.fields { @for (field, it) in &found.fields {
            dt title=(field) { (field_label(field)) }
            dd { @if let Some(record) = &it.reference { (record_link(source, snapshot, record)) } @else { (value(it)) } }
        } } }
        @if found.fields.iter().any(|(_, it)| it.is_hidden) { form.actions method="post" {
            (context.csrf()) (context.hidden_fields(&["csrf"]))
            button { "Reveal secrets" } span.hint { "This takes a separate right, and the audit log records it." }
        } }
    }
}

fn referrer_table(source: &str, snapshot: &str, labels: &Labels, links: &[Link]) -> Markup {
    let rows = html! { @for link in links { tr {
        th.prose scope="row" title=(link.class) { (labels.many(&link.class)) span.id { (field_label(&link.columns)) } }
        td.prose.main { div.chips {
            @for it in &link.records { (record_link(source, snapshot, it)) }
            @if link.total > link.records.len() as u64 { span.muted { "and " (text::count(link.total - link.records.len() as u64)) " more" } }
        } }
    } } };
    table(&["Referred to by", "Records"], &rows)
}

fn history(source: &str, view: &RecordView, found: &RecordDetails) -> Markup {
    html! { ol.history { @for (at, it) in found.history.iter().enumerate().rev() { li {
        @match it.change {
            "removed" => (badge(Tone::Bad, "deleted")),
            "added" if at == 0 => (badge(Tone::Neutral, "first seen")),
            "added" => (badge(Tone::Good, "back again")),
            change => (badge(Tone::Warn, change)),
        }
        " "
        a href=(record_address(source, &it.snapshot.to_string(), &view.record.class, &view.record.key)) { (text::time(it.taken)) }
        @if !it.users.is_empty() { " by " (it.users.iter().map(String::as_str).collect::<Vec<_>>().join(", ")) }
        (field_changes(&it.fields))
    } } } }
}
