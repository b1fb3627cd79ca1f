//! The audit log, the newest events first, and single events.

use maud::html;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::govern::events::{self, EventPage};

use super::widgets::{Tone, badge, empty, page_range, pager, table};
use super::{Context, layout};
use crate::http::{Response, link};

pub(crate) fn list(context: &Context<'_>) -> Result<Response, Failure> {
    let (words, before) =
        (context.field("q").unwrap_or_default(), context.field("before").and_then(|it| it.parse().ok()));
    let EventPage { events, searched, total } = events::page(context.client(), words, before)?;
    let rows = html! { @for it in &events { tr {
        td {
            a href={ "/audit/" (it.event) } { (it.action) }
            @if let Some(code) = &it.refusal { " " (badge(Tone::Bad, &format!("refused: {code}"))) }
        }
        td.object { (it.description) }
        td.prose { (it.actor) }
        td { (text::time(it.time)) }
        td.number { (it.event) }
    } } };
    let older = link("/audit", [("q", words), ("before", &searched.start.to_string())]);
    let markup = html! {
        form.filters role="search" { label.grow { "Source, person, action or id" input type="search" name="q" value=(words); } button.primary { "Filter" } }
        @if events.is_empty() { (empty("No event matches", &format!("The events from {} up to {} were searched.", searched.start, searched.end))) }
        @else { section.card { (table(&["Action", "Object", "Actor", "Time", "#Number"], &rows)) } }
        @if searched.start > 0 { p { a.button href=(older) { "Older events" } } }
    };
    let lead = format!(
        "{}. To verify the log's signatures, export it with the command line.",
        text::plural(total, "event", "events")
    );
    Ok(layout::page(context, "Audit log", &lead, &markup))
}

pub(crate) fn show(context: &Context<'_>, number: &str) -> Result<Response, Failure> {
    let unknown =
        |_| Failure::new(Code::NotFound, "there is no such audit event").advise("Choose one in the audit log.");
    let event = events::show(context.client(), number.parse().map_err(unknown)?)?;
    let fields = html! { @for (label, value) in event.fields() { tr { td { (label) } td.object { (value) } } } };
    let records = event.details.map_or_default(|it| it.records);
    let shown = records.get(page_range(context, records.len())).unwrap_or_default();
    let markup = html! {
        section.card { (table(&["Field", "Value"], &fields)) }
        @if !records.is_empty() { section.card {
            (table(&["Record"], &html! { @for record in shown { tr { td.object { (record) } } } }))
            (pager(context, records.len()))
        } }
    };
    Ok(layout::page(context, &format!("Audit event {}", event.event), &event.action, &markup))
}
