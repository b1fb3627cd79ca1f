//! Small parts that several pages share.

use std::ops::Range;

use maud::{Markup, html};
use strongroom_model::text;
use strongroom_operations::protect::status::drills::DrillSeen;
use strongroom_operations::read::list::SnapshotFacts;

use super::Context;
use crate::http::link;

/// The rows of one page of a list.
pub(super) const PAGE_ROWS: usize = 100;

/// How a state looks. Its text always says the same as its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tone {
    Bad,
    Warn,
    Neutral,
    Good,
}

impl Tone {
    pub(super) const fn class(self) -> &'static str {
        match self {
            Self::Bad => "bad",
            Self::Warn => "warn",
            Self::Neutral => "neutral",
            Self::Good => "good",
        }
    }
}

pub(super) fn badge(tone: Tone, text: &str) -> Markup {
    html! { span class={ "badge " (tone.class()) } { (text) } }
}

/// A table that scrolls sideways on a narrow screen. A heading that starts with `#` is that of numbers.
pub(super) fn table(headings: &[&str], rows: &Markup) -> Markup {
    html! {
        div.wide tabindex="0" { table {
            thead { tr { @for it in headings { th.number[it.starts_with('#')] scope="col" { (it.trim_start_matches('#')) } } } }
            tbody { (rows) }
        } }
    }
}

/// Says that there is nothing, and what to do about that.
pub(super) fn empty(title: &str, hint: &str) -> Markup {
    html! { div.empty { strong { (title) } p { (with_commands(hint)) } } }
}

/// A sentence in which commands stand between backticks.
pub(super) fn with_commands(sentence: &str) -> Markup {
    html! { @for (at, part) in sentence.split('`').enumerate() { @if at % 2 == 1 { code { (part) } } @else { (part) } } }
}

pub(super) fn warnings(messages: &[String]) -> Markup {
    html! { @for it in messages { p.notice.warn { (with_commands(&super::advice::reworded(it))) } } }
}

fn page_number(context: &Context<'_>) -> usize {
    context.field("page").and_then(|it| it.parse().ok()).unwrap_or(1).max(1)
}

/// The positions of the requested page in a list of this length.
pub(super) fn page_range(context: &Context<'_>, total: usize) -> Range<usize> {
    let end = page_number(context).saturating_mul(PAGE_ROWS);
    (end - PAGE_ROWS).min(total)..end.min(total)
}

/// The position in a list, with links to its other pages.
pub(super) fn pager(context: &Context<'_>, total: usize) -> Markup {
    pages(
        context,
        total,
        |page, label| html! { a.button href={ (context.request.address_with("page", &page.to_string())) "#records" } { (label) } },
    )
}

/// The same with buttons, which keep what is ticked in their form.
pub(super) fn form_pager(context: &Context<'_>, total: usize) -> Markup {
    pages(context, total, |page, label| html! { button name="page" value=(page) { (label) } })
}

fn pages(context: &Context<'_>, total: usize, control: impl Fn(usize, &str) -> Markup) -> Markup {
    let (page, last, shown) = (page_number(context), total.div_ceil(PAGE_ROWS), page_range(context, total));
    let [from, to, all] = [shown.start + 1, shown.end, total].map(|it| text::count(it as u64));
    html! { @if last > 1 || page > 1 { nav.actions aria-label="Pages" {
        span.muted { @if shown.is_empty() { "The list ends before this page" } @else { (from) " to " (to) " of " (all) } }
        @if page > 1 { (control(1, "First")) (control((page - 1).min(last), "Previous")) }
        @if page < last { (control(page + 1, "Next")) (control(last, "Last")) }
    } } }
}

pub(super) fn record_address(source: &str, snapshot: &str, class: &str, key: &str) -> String {
    link(&format!("/sources/{source}/record"), [("snapshot", snapshot), ("record", &format!("{class}:{key}"))])
}

/// What people call a record.
pub(super) fn record_label(name: Option<&str>, key: Option<&str>) -> String {
    name.filter(|name| !name.is_empty())
        .map_or_else(|| key.map_or_else(|| "(no key)".to_owned(), |key| format!("#{key}")), str::to_owned)
}

/// A choice among snapshots, the newest first.
pub(super) fn snapshot_choice(label: &str, name: &str, snapshots: &[SnapshotFacts], chosen: &str) -> Markup {
    html! {
        label { (label) select name=(name) { @if snapshots.iter().all(|it| it.snapshot.to_string() != chosen) {
            option value=(chosen) selected { (chosen) }
        } @for it in snapshots.iter().rev() {
            option value=(it.snapshot) selected[it.snapshot.to_string() == chosen] { (text::time(it.taken)) " · " (text::short(it.snapshot))
                @if it.comparison.has_suspect_change() { " · " (it.comparison.text()) }
            }
        } } }
    }
}

pub(super) fn drill_badge(drill: &DrillSeen) -> Markup {
    badge(if drill.passed { Tone::Good } else { Tone::Bad }, &drill.result())
}

/// A measured duration with its limit.
pub(super) fn measured(ms: Option<u64>, limit_ms: Option<u64>) -> Markup {
    html! {
        @if let Some(ms) = ms { (text::length(ms)) @if let Some(limit) = limit_ms { span.muted { " of " (text::rough(limit)) } } }
        @else { span.muted { "-" } }
    }
}
