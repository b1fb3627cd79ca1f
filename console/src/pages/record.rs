//! One record: its fields, the graph of its references, and its history.

use maud::{Markup, html};
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::browse::{self, Link};
use strongroom_operations::find::Version;

use super::charts::Graph;
use super::widgets::{Tone, badge, differences, empty, record_address, record_label, table, value};
use super::{Context, layout};
use crate::http::{Response, link};

pub(crate) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let (latest, selector) = (format!("{source}@latest"), context.field("record").unwrap_or_default());
    let view = browse::record(
        context.client(),
        context.field("snapshot").unwrap_or(&latest),
        selector,
        context.field("referrers").is_some(),
    )?;
    let (record, snapshot) = (&view.record, view.snapshot.to_string());
    let label = record_label(view.name.as_deref(), Some(&record.key));
    let own = [("snapshot", snapshot.as_str()), ("record", selector)];
    let referrers = view.referrers.as_deref().unwrap_or_default();
    let graph = Graph {
        source,
        snapshot: &snapshot,
        label: &label,
        class: &record.class,
        referrers,
        references: &view.references,
    };
    let markup = html! {
        div.title {
            div { h2 { (label) } p.hint { (record.class) " · key " (record.key) " · as of " (text::time(view.taken)) } }
            @if record.found { a.button.primary href=(link(&format!("/sources/{source}/restore"), own)) { "Restore this version…" } }
        }
        @if record.found { section.card {
            h2 { "References" }
            @if !(referrers.is_empty() && view.references.is_empty()) { (graph.render()) }
            @if view.references.is_empty() { p.hint { "It refers to no other record." } }
            @match &view.referrers {
                None => p { a href=(link("", own.into_iter().chain([("referrers", "1")]))) { "Also show what refers to it" } },
                Some(links) if links.is_empty() => p.hint { "No record refers to it." },
                Some(links) => (referrer_table(source, &snapshot, links)),
            }
        } }
        div.columns {
            section.card {
                h2 { "Fields" }
                @match &record.fields {
                    Some(fields) => dl.fields { @for (name, it) in fields.iter() { dt { (name) } dd { (value(it)) } } },
                    None => (empty("Not in this snapshot", "Its history shows the snapshots that have it.")),
                }
            }
            section.card { h2 { "History" } (history(source, &record.class, &record.key, record.history.as_deref().unwrap_or_default())) }
        }
    };
    Ok(layout::source_page(context, source, &markup))
}

fn referrer_table(source: &str, snapshot: &str, links: &[Link]) -> Markup {
    let rows = html! { @for link in links { tr {
        td { (link.class) " " span.muted { (link.columns) } }
        td.prose { div.chips {
            @for it in &link.records {
                a href=[it.key.as_ref().map(|key| record_address(source, snapshot, &it.class, key))] { (record_label(it.name.as_deref(), it.key.as_deref())) }
            }
            @if link.total > link.records.len() as u64 { span.muted { "and " (text::count(link.total - link.records.len() as u64)) " more" } }
        } }
    } } };
    table(&["Referred to by", "Records"], &rows)
}

fn history(source: &str, class: &str, key: &str, versions: &[Version]) -> Markup {
    html! { ol.history { @for (at, it) in versions.iter().enumerate().rev() { li {
        @match it.change {
            "removed" => (badge(Tone::Bad, "deleted")),
            "added" if at == 0 => (badge(Tone::Neutral, "first seen")),
            "added" => (badge(Tone::Good, "back again")),
            change => (badge(Tone::Warn, change)),
        }
        " "
        a href=(record_address(source, &it.snapshot.to_string(), class, key)) { (WallTime::parse(&it.started).map(text::time).unwrap_or_default()) }
        @if let Some((before, after)) = at.checked_sub(1).and_then(|at| versions.get(at)?.fields.as_ref()).zip(it.fields.as_ref()) {
            (differences(["Before", "After"], before.differences(after).iter().map(|(name, before, after)| (*name, before, after))))
        }
    } } } }
}
