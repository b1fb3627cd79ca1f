//! Charts as inline SVG. Positions are attributes, because the content security policy allows no inline style.

use maud::{Markup, html};
use strongroom_core::time::WallTime;
use strongroom_model::text;
use strongroom_operations::browse::Link;
use strongroom_operations::list::SnapshotFacts;

use super::widgets::{record_address, record_label};

/// `part` of `whole`, scaled to `0..=scale`.
fn scaled(part: u64, whole: u64, scale: u64) -> u64 {
    u64::try_from(u128::from(part.min(whole)) * u128::from(scale) / u128::from(whole.max(1))).unwrap_or(scale)
}

fn percent(part: u64, whole: u64) -> String {
    let tenths = scaled(part, whole, 1_000);
    format!("{}.{}%", tenths / 10, tenths % 10)
}

fn day(time: WallTime) -> String {
    text::time(time).chars().take(10).collect()
}

/// Horizontal bars for sizes.
pub(super) fn sizes(sizes: &[(&str, u64)]) -> Markup {
    let largest = sizes.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0);
    html! { div.bars { @for (name, bytes) in sizes {
        a href={ "/sources/" (name) } { (name) }
        svg height="12" aria-hidden="true" { rect.bar width=(percent(*bytes, largest)) height="12" rx="3" {} }
        span.number { (text::size(*bytes)) }
    } } }
}

/// One column for each day.
pub(super) fn daily(days: &[(WallTime, u64)]) -> Markup {
    let (largest, count) = (days.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0), days.len() as u64);
    html! {
        svg.chart height="120" role="img" aria-label={ "Data added each day, at most " (text::size(largest)) } {
            @for (at, (time, bytes)) in (0..).zip(days) {
                @let height = scaled(*bytes, largest, 118) + 2;
                rect.bar.none[*bytes == 0] x=(percent(at * 10 + 1, count * 10)) width=(percent(8, count * 10)) y=(120 - height) height=(height) rx="2" {
                    title { (day(*time)) ": " (text::size(*bytes)) }
                }
            }
        }
        div.axis {
            span { (days.first().map(|(time, _)| day(*time)).unwrap_or_default()) }
            span { "highest: " (text::size(largest)) }
            span { "today" }
        }
    }
}

/// Snapshots, the oldest first, on an axis of time. A mark's height is the data that the snapshot added.
pub(super) fn timeline(snapshots: &[SnapshotFacts], now: WallTime) -> Markup {
    let first = snapshots.first().map_or(now, |it| it.taken);
    let (span, largest) =
        (now.0.abs_diff(first.0).max(1), snapshots.iter().map(|it| it.bytes_stored).max().unwrap_or(0));
    html! {
        svg.chart height="90" role="img" aria-label="Snapshots over time; the table below lists them" {
            line.rule x1="0" x2="100%" y1="83" y2="83" {}
            @for it in snapshots {
                @let x = percent(10 + scaled(it.taken.0.abs_diff(first.0), span, 980), 1_000);
                g.mark.warn[!it.complete || !it.protected || it.comparison.has_suspect_change()] {
                    title { (text::time(it.taken)) ": " (text::count(it.records)) " records, " (text::size(it.bytes_stored)) " added" }
                    line x1=(x) x2=(x) y1="83" y2=(76 - scaled(it.bytes_stored, largest, 72)) {}
                    circle cx=(x) cy="83" r="5" {}
                }
            }
        }
        div.axis { span { (text::time(first)) } span { "height: data added" } span { "now" } }
    }
}

const NODE_HEIGHT: usize = 44;
const NODE_STEP: usize = 54;
const NODE_WIDTH: usize = 250;
const LABEL_CHARS_MAX: usize = 30;

/// A record in the middle, with the records that refer to it on the left, and those that it refers to on the right.
pub(super) struct Graph<'a> {
    pub(super) source: &'a str,
    pub(super) snapshot: &'a str,
    pub(super) label: &'a str,
    pub(super) class: &'a str,
    pub(super) referrers: &'a [Link],
    pub(super) references: &'a [Link],
}

fn clipped(text: &str, most: usize) -> String {
    if text.chars().count() <= most { text.to_owned() } else { text.chars().take(most - 1).chain(['…']).collect() }
}

fn node(x: usize, y: usize, class: &str, [title, subtitle]: [&str; 2]) -> Markup {
    html! { g class={ "node " (class) } {
        title { (title) " (" (subtitle) ")" }
        rect x=(x) y=(y) width=(NODE_WIDTH) height=(NODE_HEIGHT) rx="8" {}
        text x=(x + 12) y=(y + 19) { (clipped(title, LABEL_CHARS_MAX)) }
        text.small x=(x + 12) y=(y + 35) { (clipped(subtitle, LABEL_CHARS_MAX + 8)) }
    } }
}

impl Graph<'_> {
    pub(super) fn render(&self) -> Markup {
        let height = self.referrers.len().max(self.references.len()).max(1) * NODE_STEP;
        let middle = if self.referrers.is_empty() { 1 } else { NODE_WIDTH + 90 };
        let (right, centre) = (middle + NODE_WIDTH + 90, height / 2);
        let top = |links: &[Link], at: usize| {
            (height - links.len() * NODE_STEP + NODE_STEP - NODE_HEIGHT) / 2 + at * NODE_STEP
        };
        let edge = |x: usize, from: usize, to: usize| {
            format!("M{x} {from} C{0} {from} {0} {to} {1} {to} m-7 -4 l7 4 l-7 4", x + 45, x + 88)
        };
        html! { div.wide tabindex="0" { svg.graph width=(right + NODE_WIDTH + 2) height=(height) role="group" aria-label="References" {
            @for (at, link) in self.referrers.iter().enumerate() {
                path.edge d=(edge(NODE_WIDTH + 1, top(self.referrers, at) + NODE_HEIGHT / 2, centre)) {}
                (self.end(link, 1, top(self.referrers, at)))
            }
            @for (at, link) in self.references.iter().enumerate() {
                path.edge d=(edge(middle + NODE_WIDTH, centre, top(self.references, at) + NODE_HEIGHT / 2)) {}
                (self.end(link, right, top(self.references, at)))
            }
            (node(middle, centre - NODE_HEIGHT / 2, "own", [self.label, self.class]))
        } } }
    }

    fn end(&self, link: &Link, x: usize, y: usize) -> Markup {
        let subtitle = format!("{} · {}", link.columns, link.class.strip_prefix("public.").unwrap_or(&link.class));
        match (link.records.as_slice(), link.total) {
            ([only], 1) => {
                let shape = node(x, y, "", [&record_label(only.name.as_deref(), only.key.as_deref()), &subtitle]);
                let address = only.key.as_ref().map(|key| record_address(self.source, self.snapshot, &only.class, key));
                html! { a href=[address] { (shape) } }
            }
            (_, 0) => node(x, y, "broken", ["missing record", &subtitle]),
            (_, total) => node(x, y, "", [&text::plural(total, "record", "records"), &subtitle]),
        }
    }
}
