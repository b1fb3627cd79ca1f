//! Small parts that several pages share.

use maud::{Markup, html};
use strongroom_connector::value_text::FieldValue;
use strongroom_model::text;
use strongroom_operations::list::SnapshotFacts;
use strongroom_operations::status::drills::DrillSeen;

use crate::http::link;

/// The characters of a value that a page shows.
const VALUE_CHARS_MAX: usize = 2_000;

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

pub(super) fn value(value: &FieldValue) -> Markup {
    let full = match value.to_json() {
        serde_json::Value::Null => return html! { span.muted { "null" } },
        serde_json::Value::String(text) => text,
        other => other.to_string(),
    };
    let shown: String = full.chars().take(VALUE_CHARS_MAX).collect();
    html! { span.value { (shown) } @if shown.len() < full.len() { span.muted { " … (" (text::size(full.len() as u64)) " in all)" } } }
}

/// A value in a table of differences, in which null and a missing record are both empty.
pub(super) fn csv_value(value: &FieldValue) -> String {
    match value.to_json() {
        serde_json::Value::Null => String::new(),
        serde_json::Value::String(text) => text,
        other => other.to_string(),
    }
}

/// Fields with their values before and after a change.
pub(super) fn differences<'a>(
    headings: [&str; 2],
    fields: impl IntoIterator<Item = (&'a str, &'a FieldValue, &'a FieldValue)>,
) -> Markup {
    let rows = html! { @for (name, before, after) in fields {
        tr { th scope="row" { (name) } td.before { (value(before)) } td.after { (value(after)) } }
    } };
    html! { div.differences { (table(&["Field", headings[0], headings[1]], &rows)) } }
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
        label { (label) select name=(name) { @for it in snapshots.iter().rev() {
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
