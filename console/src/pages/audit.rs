//! The audit log, the newest events first.

use maud::html;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::coordinator::{Coordinator, history};

use super::widgets::{Tone, badge, empty, table};
use super::{Context, layout};
use crate::http::{Response, link};

const EVENTS_SHOWN: usize = 100;
/// The events that one page searches for a text.
const EVENTS_SEARCHED: u64 = 20_000;

pub(crate) fn list(context: &Context<'_>) -> Result<Response, Failure> {
    let mut coordinator = Coordinator::look(context.client())?;
    let (size, wanted) = (history::size(&mut coordinator)?, context.field("q").unwrap_or_default());
    let end = context.field("before").and_then(|text| text.parse().ok()).map_or(size, |before: u64| before.min(size));
    let start = end.saturating_sub(if wanted.is_empty() { EVENTS_SHOWN as u64 } else { EVENTS_SEARCHED });
    let mut entries = Vec::new();
    history::read(&mut coordinator, start..end, |it| {
        entries.extend([&it.actor, &it.action, &it.object].iter().any(|text| text.contains(wanted)).then_some(it));
    })?;
    drop(coordinator);
    let skipped = entries.drain(..entries.len().saturating_sub(EVENTS_SHOWN)).count();
    let older = entries.first().filter(|_| skipped > 0).map_or(start, |it| it.number);
    let rows = html! { @for it in entries.iter().rev() { tr {
        td.number { (it.number) }
        td { (text::time(it.time)) }
        td.prose { (it.actor) }
        td { (it.action) @if let Some(code) = &it.refusal { " " (badge(Tone::Bad, &format!("refused: {code}"))) } }
        td.object { (it.object) }
    } } };
    let markup = html! {
        form.filters role="search" { label.grow { "Actor, action or object contains" input type="search" name="q" value=(wanted); } button.primary { "Filter" } }
        @if entries.is_empty() { (empty("No event matches", &format!("The events from {start} up to {end} were searched."))) }
        @else { section.card { (table(&["#Number", "Time", "Actor", "Action", "Object"], &rows)) } }
        @if older > 0 { p { a.button href=(link("/audit", [("q", wanted), ("before", &older.to_string())])) { "Older events" } } }
    };
    let lead = format!(
        "{}. To verify the log's signatures, export it with the command line.",
        text::plural(size, "event", "events")
    );
    Ok(layout::page(context, "Audit log", &lead, &markup))
}
