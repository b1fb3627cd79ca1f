//! The results of drills.

use maud::html;
use strongroom_drill::listing;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use super::widgets::{drill_badge, empty, measured, table, with_commands};
use super::{Context, layout};
use crate::http::Response;

const RESULTS_SHOWN: usize = 2_000;

pub(crate) fn list(context: &Context<'_>) -> Result<Response, Failure> {
    let is_history = context.field("history").is_some();
    let listing = listing::list(context.client(), None, is_history)?;
    let rows = html! { @for line in listing.results.iter().take(RESULTS_SHOWN) {
        @let it = &line.result;
        tr {
            th scope="row" { a href={ "/sources/" (line.source) } { (line.source) } }
            td { (it.drill) @if it.drill != it.kind { " " span.muted { (it.kind) } } }
            td { (text::time(it.time)) @if let Some(by) = &line.operator { span.muted { " by " (by) } } }
            td { (drill_badge(it)) }
            td.number { (measured(it.rto_ms, it.rto_limit_ms)) }
            td.number { (measured(it.rpo_ms, it.rpo_limit_ms)) }
        }
    } };
    let markup = html! {
        @if context.person().may_audit() { nav.tabs aria-label="Results" {
            a href="/drills" aria-current=[(!is_history).then_some("page")] { "Newest of each drill" }
            a href="/drills?history=1" aria-current=[is_history.then_some("page")] { "History" }
        } }
        @if listing.results.is_empty() { (empty("No restore has been tested yet", "Open a source, and choose \"Run a drill\". It restores into a throwaway server, and changes nothing.")) }
        @else { section.card {
            (table(&["Source", "Drill", "Time", "Result", "#Restored in", "#Snapshot age"], &rows))
            @if listing.results.len() > RESULTS_SHOWN { p.hint { (with_commands("These are the newest. `strongroom drill ls --history` lists all.")) } }
        } }
        @if !listing.untested.is_empty() { section.card {
            h2 { "Never tested" }
            div.chips { @for name in &listing.untested { a href={ "/sources/" (name) } { (name) } } }
        } }
        @if !listing.scheduled.is_empty() { section.card {
            h2 { "Scheduled on the console's host" }
            (table(&["Source", "Drill", "Schedule", "Next"], &html! { @for it in &listing.scheduled {
                tr { td { (it.subject) } td { (it.drill) } td { (it.schedule) } td { (it.next_start.map_or_default(text::time)) } }
            } }))
        } }
    };
    Ok(layout::page(context, "Drills", "Test restores into a sandbox, measured against each source's policy.", &markup))
}
