//! Lists events by their roots, for an incident and for recent deletions.

use std::ops::Range;

use maud::{Markup, html};
use strongroom_backup::repair::events::Group;
use strongroom_model::text;
use strongroom_operations::read::browse::deleted_roots::DeletedRoot;
use strongroom_operations::read::browse::outline::EventOutline;
use strongroom_operations::read::incident::events::EventGroup;
use strongroom_operations::read::vocabulary::{Labels, field_label};

use super::Context;
use super::records::name;
use super::widgets::{record_label, table};
use crate::http::link;

/// The events of each group on one page.
const PAGE_EVENTS: usize = 10;
/// The field that adds an event to a revert.
pub(super) const INCLUDED: &str = "event";
/// The field that leaves an event out.
pub(super) const EXCLUDED: &str = "except";

/// The positions of the requested events in each group.
pub(super) fn positions(context: &Context<'_>) -> Range<usize> {
    let start: usize = context.field("offset").and_then(|it| it.parse().ok()).unwrap_or(0);
    start..start.saturating_add(PAGE_EVENTS)
}

fn title(labels: &Labels, event: &EventOutline) -> String {
    let EventOutline { root, verb, part_count, .. } = event;
    let record = record_label(root.name.as_deref(), root.key.as_deref());
    let title = format!("{} {record} {verb}", labels.one(&root.class));
    if *part_count == 0 {
        title
    } else {
        format!("{title}, with {}", text::plural(*part_count as u64, "part", "parts"))
    }
}

fn outline(labels: &Labels, event: &EventOutline) -> Markup {
    let fields: Vec<String> = event.fields.iter().map(String::as_str).map(field_label).collect();
    let heading = html! {
        span.value title=(event.selector) { (title(labels, event)) }
        @if !fields.is_empty() { span.muted { " (" (fields.join(", ")) ")" } }
    };
    html! { @if event.parts.is_empty() { (heading) } @else { details {
        summary { (heading) }
        ul { @for it in &event.parts { li {
            strong { (labels.many(&it.class)) ", " (text::count(it.count as u64)) " " (it.verb) ": " }
            @for (at, record) in it.examples.iter().enumerate() { @if at > 0 { ", " } (name(record)) }
            @if it.count > it.examples.len() { " and " (text::count((it.count - it.examples.len()) as u64)) " more" }
        } } }
    } } }
}

/// The form with which an incident's events are included in its revert or left out.
pub(super) struct EventForm<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) source: &'a str,
    pub(super) snapshots: [&'a str; 2],
    pub(super) labels: &'a Labels,
    pub(super) can_revert: bool,
}

impl EventForm<'_> {
    pub(super) fn render(&self, groups: &[EventGroup]) -> Markup {
        let Self { context, source, snapshots: [before, after], .. } = *self;
        let Range { start, end } = positions(context);
        let is_listed = |selector: &str| groups.iter().flat_map(|it| &it.listed).any(|it| it.selector == selector);
        let elsewhere: Vec<_> = context
            .request
            .fields()
            .filter(|&(field, it)| matches!(field, INCLUDED | EXCLUDED) && !is_listed(it))
            .collect();
        html! { @if !groups.is_empty() { form.card #events action={ (context.request.path) "#events" } {
            h2 { "What happened" }
            input type="hidden" name="before" value=(before);
            input type="hidden" name="after" value=(after);
            input type="hidden" name="events" value="suspect";
            @for (field, selector) in &elsewhere { input type="hidden" name=(field) value=(selector); }
            @for it in groups { (self.group(it)) }
            @if !elsewhere.is_empty() { p.hint { "Choices on other pages: " (elsewhere.len()) } }
            div.actions {
                @if self.can_revert { button.primary formaction={ "/sources/" (source) "/revert" } { "Revert with these choices…" } }
                @if start > 0 { button name="offset" value=(start.saturating_sub(PAGE_EVENTS)) { "Preceding events" } }
                @if groups.iter().any(|it| it.total > end) { button name="offset" value=(end) { "More events" } }
            }
        } } }
    }

    fn group(&self, events: &EventGroup) -> Markup {
        let (heading, hint, field, action) = match events.group {
            Group::Suspect => {
                ("Suspect", "These caused the alert, and are reverted with their parts.", EXCLUDED, "Leave out")
            }
            Group::Connected => {
                ("Connected", "The same request or job made these, so they are reverted too.", EXCLUDED, "Leave out")
            }
            Group::LeftAlone => ("Left alone", "These are not reverted unless you include them.", INCLUDED, "Include"),
        };
        let rows = html! { @for it in &events.listed {
            @let is_ticked = self.context.request.all(field).any(|own| own == it.selector);
            tr {
                td.prose.main { (outline(self.labels, it)) }
                @if self.can_revert { td { label.check {
                    input type="checkbox" name=(field) value=(it.selector) checked[is_ticked] aria-label={ (action) ": " (title(self.labels, it)) };
                    (action)
                } } }
            }
        } };
        let columns: &[&str] = if self.can_revert { &["Event", "Choice"] } else { &["Event"] };
        html! {
            h3 { (heading) ": " (text::plural(events.total as u64, "event", "events")) }
            @if self.can_revert { p.hint { (hint) } }
            @if !events.listed.is_empty() { (table(columns, &rows)) }
        }
    }
}

pub(super) fn deleted_roots(source: &str, labels: &Labels, roots: &[DeletedRoot]) -> Markup {
    let row = |root: &DeletedRoot| {
        let ([before, after], selector) = (root.snapshots.map(|id| id.to_string()), root.event.selector.as_str());
        let restore =
            link(&format!("/sources/{source}/restore"), [("snapshot", before.as_str()), ("record", selector)]);
        let fields = [("before", before.as_str()), ("after", after.as_str()), (INCLUDED, selector)];
        let revert = link(&format!("/sources/{source}/revert"), fields);
        html! { tr {
            td.prose.main { (outline(labels, &root.event)) }
            td { (text::time(root.taken)) }
            td { div.actions { a.button href=(restore) { "Restore with its parts…" } a href=(revert) { "Revert the whole event…" } } }
        } }
    };
    html! { @if !roots.is_empty() { section.card {
        h2 { "Latest deletions with parts" }
        p.hint { "A restore brings back what belongs to the record. The whole event may also contain records that are only linked to it." }
        (table(&["Event", "Last seen", "Repair"], &html! { @for it in roots { (row(it)) } }))
    } } }
}
