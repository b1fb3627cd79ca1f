//! Charts as inline SVG. Positions are attributes, because the content security policy allows no inline style.

use maud::{Markup, html};
use strongroom_core::time::WallTime;
use strongroom_model::text;
use strongroom_operations::read::list::SnapshotFacts;

/// `part` of `whole`, scaled to `0..=scale`.
pub(super) fn scaled(part: u64, whole: u64, scale: u64) -> u64 {
    u64::try_from(u128::from(part.min(whole)) * u128::from(scale) / u128::from(whole.max(1))).unwrap_or(scale)
}

pub(super) fn percent(part: u64, whole: u64) -> String {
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
            span { (days.first().map_or_default(|(time, _)| day(*time))) }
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
