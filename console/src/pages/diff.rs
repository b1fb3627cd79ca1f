//! The differences between two snapshots, or those that one transaction made.

use maud::{Markup, html};
use strongroom_model::failure::Failure;
use strongroom_operations::read::incident::selection::Span;
use strongroom_operations::read::{diff, incident, list};

use super::changes::{self, ChangeForm};
use super::widgets::{empty, page_range, snapshot_choice, table, warnings};
use super::{Context, layout};
use crate::http::Response;

pub(crate) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    if let Some(id) = context.field("transaction") {
        let heading = html! { div.title { h2 { "Transaction " code { (id) } } } };
        return compare(context, source, changes::span(context, source)?, &heading);
    }
    let snapshots = list::snapshots(context.client(), Some(source))?;
    let [.., previous, newest] = snapshots.as_slice() else {
        return Ok(layout::source_page(context, source, &empty("Nothing to compare yet", "That takes two snapshots.")));
    };
    let [before, after] = [("before", previous), ("after", newest)]
        .map(|(name, it)| context.typed(name).unwrap_or_else(|| it.snapshot.to_string()));
    let heading = html! { form.filters {
        (snapshot_choice("Before", "before", &snapshots, &before))
        (snapshot_choice("After", "after", &snapshots, &after))
        button.primary { "Compare" }
    } };
    compare(context, source, Span::Snapshots([before, after]), &heading)
}

fn compare(context: &Context<'_>, source: &str, span: Span, heading: &Markup) -> Result<Response, Failure> {
    let ([before, after], selection) = (span.ends(), changes::selection(context, span));
    if context.wants_csv() {
        return changes::download(context, source, selection);
    }
    let (client, monitor) = context.watched();
    let later = super::open(&client, source, &after)?;
    let changes = incident::changes::page(&client, &later, &selection, page_range(context, usize::MAX))?;
    // A transaction that changes definitions ends the journal.
    let is_transaction = matches!(selection.span, Span::Transaction { .. });
    let definitions = if is_transaction { Vec::new() } else { diff::definitions(&client, &before, &later)? };
    let obstacle = incident::revert_obstacle(&client, &later);
    let form = ChangeForm { context, source, selection: &selection, changes: &changes, obstacle };
    let rows = html! { @for it in &definitions { tr {
        th.prose scope="row" { (it.object) } td { (it.change.word()) } td.prose { (it.detail()) }
    } } };
    let markup = html! {
        (heading)
        (warnings(&monitor.warnings()))
        @if !definitions.is_empty() { section.card { h2 { "Definitions" } (table(&["Definition", "Change", "Detail"], &rows)) } }
        (form.render())
    };
    Ok(layout::source_page(context, source, &markup))
}
