//! Renders records and their values: names first, and ids beside them.

use maud::{Markup, html};
use strongroom_model::text;
use strongroom_operations::read::vocabulary::{FieldChange, Labels, Named, ShownValue, field_label};

use super::widgets::{record_address, record_label};

/// The characters of a value that a page shows.
const VALUE_CHARS_MAX: usize = 2_000;

fn label(record: &Named) -> String {
    record_label(record.name.as_deref(), record.key.as_deref())
}

pub(super) fn name(record: &Named) -> Markup {
    html! { span.value { (label(record)) } }
}

pub(super) fn record_link(source: &str, snapshot: &str, record: &Named) -> Markup {
    html! { a href=[record.key.as_ref().map(|key| record_address(source, snapshot, &record.class, key))] { (name(record)) } }
}

pub(super) fn class_and_key(labels: &Labels, record: &Named) -> Markup {
    html! { span.id title=(record.class) { (labels.one(&record.class)) @if let Some(key) = &record.key { " #" (key) } } }
}

/// The box with which a record is chosen.
pub(super) fn tick(record: &Named, selector: Option<String>, is_checked: bool) -> Markup {
    html! { @if let Some(selector) = selector {
        input type="checkbox" name="record" value=(selector) checked[is_checked] aria-label={ "Choose " (label(record)) };
    } }
}

/// The box that ticks all records of its form. It needs the script, which shows it.
pub(super) fn tick_all() -> Markup {
    html! { label.check.all hidden { input type="checkbox"; "Tick all on this page" } }
}

pub(super) fn value(value: &ShownValue) -> Markup {
    clipped_value(value, VALUE_CHARS_MAX)
}

pub(super) fn clipped_value(value: &ShownValue, chars: usize) -> Markup {
    html! { @match (value.name(), value.truth.or(value.text.as_deref())) {
        (Some(name), key) => { span.value { (name) } " " span.key { "#" (key.unwrap_or_default()) } },
        (None, None) => i.muted { "none" },
        (None, Some("")) => i.muted { "empty" },
        (None, Some(full)) => {
            @let shown = full.chars().take(chars).collect::<String>();
            span.value { (shown) }
            @if shown.len() < full.len() { span.muted { " … (" (text::size(full.len() as u64)) " in all)" } }
        },
    } }
}

/// One line for each field, with its values before and after a change.
pub(super) fn field_changes(fields: &[FieldChange]) -> Markup {
    html! { @for it in fields { p.edit {
        span.muted title=(it.field) { (field_label(&it.field)) } " " del { (value(&it.before)) } " → " ins { (value(&it.after)) }
    } } }
}
