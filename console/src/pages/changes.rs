//! The form with which changes are filtered and selected for a revert. Incidents, comparisons and transactions share it.

use std::collections::BTreeSet;

use maud::{Markup, html};
use strongroom_backup::snapshot::view::RecordChange;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::read::incident::ChangeGroup;
use strongroom_operations::read::incident::changes::{self, Changes};
use strongroom_operations::read::incident::selection::{Groups, Selection, Span};
use strongroom_operations::read::vocabulary::field_label;

use super::records::{class_and_key, field_changes, record_link, tick, tick_all, value};
use super::widgets::{Tone, badge, empty, form_pager, table, with_commands};
use super::{Context, layout};
use crate::download;
use crate::http::Response;

/// The authors that a group names.
const USERS_SHOWN: usize = 3;

pub(super) fn span(context: &Context<'_>, source: &str) -> Result<Span, Failure> {
    Ok(match context.field("transaction") {
        Some(id) => Span::Transaction { source: source.to_owned(), id: id.to_owned() },
        None => Span::Snapshots([context.required("before")?, context.required("after")?].map(str::to_owned)),
    })
}

/// The changes that a request selects, without its ticked records.
pub(super) fn selection(context: &Context<'_>, span: Span) -> Selection {
    let groups = match (context.field("select"), context.field("class")) {
        (Some("listed"), _) => Groups::Listed(context.request.all("group").map(str::to_owned).collect()),
        (Some("suspect"), _) => Groups::Suspect,
        (_, Some(class)) => Groups::Class(class.to_owned()),
        _ => Groups::Edits,
    };
    Selection { span, groups, user: context.typed("by"), text: context.typed("q"), records: BTreeSet::new() }
}

pub(super) fn download(context: &Context<'_>, source: &str, selection: Selection) -> Result<Response, Failure> {
    let (client, source) = (context.client().clone(), source.to_owned());
    download::csv("differences.csv", move |write| {
        changes::write_table(&client, &super::open(&client, &source, &selection.span.ends()[1])?, &selection, write)
    })
}

pub(super) struct ChangeForm<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) source: &'a str,
    pub(super) selection: &'a Selection,
    pub(super) changes: &'a Changes,
    /// Why nothing can be reverted.
    pub(super) obstacle: Option<&'a str>,
}

impl ChangeForm<'_> {
    pub(super) fn render(&self) -> Markup {
        let Self { context, selection, changes, .. } = *self;
        if changes.groups.is_empty() {
            return empty("No record differs", "The records are the same before and after.");
        }
        let (main, automatic): (Vec<_>, Vec<_>) =
            changes.groups.iter().partition(|it| it.is_suspect || it.is_selected || !it.is_automatic);
        let users: BTreeSet<&String> =
            changes.groups.iter().flat_map(|it| it.users.keys()).chain(&selection.user).collect();
        let (mut ticked, lost) =
            context.ticked_earlier().map_or_else(|it| (BTreeSet::new(), Some(it)), |it| (it, None));
        ticked.extend(context.request.all("record").map(str::to_owned));
        html! { form action={ (context.request.path) "#records" } {
            @match &selection.span {
                Span::Transaction { id, .. } => { input type="hidden" name="transaction" value=(id); },
                Span::Snapshots([before, after]) => { input type="hidden" name="before" value=(before); input type="hidden" name="after" value=(after); },
            }
            input type="hidden" name="select" value="listed";
            section.card {
                h2 { "What changed" }
                p.hint { "Tick the classes and fields to look at and to revert." }
                (self.groups(&main))
                @if !automatic.is_empty() { details { summary { "Time stamps, logs and caches that the application maintains" } (self.groups(&automatic)) } }
            }
            section.card #records {
                div.title { h2 { (text::plural(changes.matching as u64, "record matches", "records match")) } (context.csv_link()) }
                div.filters {
                    label.grow { "Name or value contains" input type="search" name="q" value=[&selection.text]; }
                    @if !users.is_empty() { label { "Changed by" select name="by" {
                        option value="" { "Anyone" }
                        @for user in users { option value=(user) selected[selection.user.as_ref() == Some(user)] { (user) } }
                    } } }
                    button { "Update the list" }
                }
                @if let Some(failure) = &lost { (layout::failure(failure)) }
                (self.ticked_elsewhere(ticked.clone()))
                @if changes.matching > 0 { (self.actions()) (self.records(&ticked)) (form_pager(context, changes.matching)) }
            }
        } }
    }

    fn groups(&self, groups: &[&ChangeGroup]) -> Markup {
        let has_log = self.changes.groups.iter().any(|it| !it.users.is_empty() || it.period.is_some());
        let rows = html! { @for it in groups {
            @let (class, what) = (self.changes.labels.many(&it.class), describe(it));
            tr {
                th.prose scope="row" { label.check title=(it.class) {
                    input type="checkbox" name="group" value=(it.id) checked[it.is_selected] aria-label={ (class) ": " (what) };
                    (class)
                } }
                td.prose { (what) @if it.is_suspect { " " (badge(Tone::Bad, "unusual")) } }
                td.number { (text::count(it.records)) }
                @if has_log {
                    td.prose { (authors(it)) }
                    td { @if let Some(period) = it.period {
                        (text::time(period.lo))
                        @if period.width().as_secs() > 0 { span.muted { ", for " (text::rough(text::ms(period.width()))) } }
                    } }
                }
            }
        } };
        table(
            if has_log { &["Class", "Change", "#Records", "By", "When"] } else { &["Class", "Change", "#Records"] },
            &rows,
        )
    }

    /// Passes on the ticked records that this page does not list.
    fn ticked_elsewhere(&self, mut ticked: BTreeSet<String>) -> Markup {
        for listed in self.changes.records.iter().filter_map(|it| it.record.selector()) {
            ticked.remove(&listed);
        }
        let count = ticked.len() as u64;
        html! { @if count > 0 { @match self.context.console.ticks.keep(self.context.client(), ticked) {
            Ok(id) => { input type="hidden" name="ticks" value=(id); p.hint { (text::count(count)) " ticked on other pages" } },
            Err(failure) => (layout::failure(&failure)),
        } } }
    }

    fn actions(&self) -> Markup {
        let plan = format!("/sources/{}/revert", self.source);
        html! { @if let Some(obstacle) = self.obstacle { p.notice { (with_commands(obstacle)) } } @else { div.actions {
            button.primary formaction=(plan) { "Revert all that match…" }
            button formaction=(plan) name="ticked" value="1" { "Revert ticked records…" }
            (tick_all())
        } } }
    }

    fn records(&self, ticked: &BTreeSet<String>) -> Markup {
        let ([before, after], labels) = (self.selection.span.ends(), &self.changes.labels);
        let has_log = self.changes.records.iter().any(|it| !it.users.is_empty());
        let rows = html! { @for it in &self.changes.records {
            @let (selector, is_added) = (it.record.selector(), it.kind == RecordChange::Added);
            @let is_ticked = selector.as_ref().is_some_and(|own| ticked.contains(own));
            tr {
                th.prose.pick scope="row" {
                    (tick(&it.record, selector, is_ticked))
                    (record_link(self.source, if is_added { &after } else { &before }, &it.record))
                    (class_and_key(labels, &it.record))
                }
                td.prose.main { @if it.kind == RecordChange::Changed { (field_changes(&it.fields)) } @else { details {
                    summary { @if is_added { (badge(Tone::Good, "added")) } @else { (badge(Tone::Bad, "deleted")) } }
                    dl { @for field in &it.fields { dt { (field_label(&field.field)) } dd { (value(if is_added { &field.after } else { &field.before })) } } }
                } } }
                @if has_log { td {
                    (it.users.iter().map(String::as_str).collect::<Vec<_>>().join(", "))
                    @if let Some(time) = it.time { p.hint { (text::time(time)) } }
                } }
            }
        } };
        table(if has_log { &["Record", "Change", "By"] } else { &["Record", "Change"] }, &rows)
    }
}

fn describe(group: &ChangeGroup) -> String {
    let verb = match group.kind {
        RecordChange::Changed => return format!("{} changed", field_label(&group.detail)),
        RecordChange::Added => "Added",
        RecordChange::Removed => "Deleted",
    };
    if group.detail.is_empty() { verb.to_owned() } else { format!("{verb}, with {}", group.detail) }
}

fn authors(group: &ChangeGroup) -> Markup {
    let mut users: Vec<_> = group.users.iter().collect();
    users.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    html! {
        @for (at, (user, count)) in users.iter().take(USERS_SHOWN).enumerate() {
            @if at > 0 { ", " }
            (user) @if **count < group.records { span.muted { " (" (text::count(**count)) ")" } }
        }
        @if users.len() > USERS_SHOWN { " and " (users.len() - USERS_SHOWN) " more" }
        @if users.is_empty() { span.muted { "not in the change log" } }
    }
}
