//! The timeline of the page: a bar for each fault and condition, and the entries in words.

use std::ops::Range;

use maud::{Markup, html};

use crate::report::{Condition, EntryKind, Report};
use crate::text::{duration_text, grouped, time_text};

const ENTRIES_SHOWN_MAX: usize = 60;
const MINUTE_MS: u64 = 60_000;
/// The distances between the labels of the axis.
const TICK_MINUTES: [u64; 12] = [1, 2, 5, 10, 15, 30, 60, 180, 360, 1_440, 4_320, 21_600];
const TICKS_MAX: u64 = 7;

/// The part of the scenario that the chart shows.
#[expect(clippy::struct_field_names, reason = "names include units")]
struct Axis {
    from_ms: u64,
    until_ms: u64,
    tick_ms: u64,
}

impl Axis {
    /// Covers the entries of the timeline, with some time before and after them.
    fn of(report: &Report) -> Option<Self> {
        let first = report.timeline.first()?.at_ms;
        let last = if report.timeline_entries_omitted > 0 { report.duration_ms } else { report.timeline.last()?.at_ms };
        let fitting = TICK_MINUTES.into_iter().map(|it| it * MINUTE_MS).find(|tick| (last - first) / tick < TICKS_MAX);
        let tick_ms = fitting.unwrap_or(report.duration_ms);
        let from_ms = first.saturating_sub(1) / tick_ms * tick_ms;
        Some(Self { from_ms, until_ms: (last + 1).next_multiple_of(tick_ms).min(report.duration_ms), tick_ms })
    }

    /// The share of the axis that a duration takes, for CSS.
    fn percent(&self, ms: u64) -> String {
        let hundredths = ms * 10_000 / (self.until_ms - self.from_ms).max(1);
        format!("{}.{:02}%", hundredths / 100, hundredths % 100)
    }

    fn row(&self, label: &str, class: &str, spans: &[Range<u64>], report: &Report) -> Markup {
        let position = |span: &Range<u64>| {
            let [start, end] = [span.start, span.end].map(|it| it.clamp(self.from_ms, self.until_ms) - self.from_ms);
            format!("left:{};width:{}", self.percent(start), self.percent(end - start))
        };
        let length = if spans.iter().any(|it| it.end >= report.duration_ms) {
            "to the end".to_owned()
        } else {
            duration_text(spans.iter().map(|it| it.end - it.start).sum())
        };
        html! {
            span { (label) }
            div.track { @for span in spans { i class=(class) style=(position(span)) {} } }
            span.note { (length) }
        }
    }

    fn labels(&self) -> Markup {
        let ticks = (0..=(self.until_ms - self.from_ms) / self.tick_ms).map(|number| number * self.tick_ms);
        html! {
            span {}
            div.axis {
                @for offset in ticks {
                    @let time = time_text(self.from_ms + offset);
                    span style={ "left:" (self.percent(offset)) } { (time.strip_suffix(":00").unwrap_or(&time)) }
                }
            }
            span {}
        }
    }
}

/// The label and the colour of a condition's bars.
const fn appearance(condition: Condition) -> (&'static str, &'static str) {
    match condition {
        Condition::NoQuorum => ("No decisions (no quorum)", "risk"),
        Condition::DatabaseDown => ("Databases are down", "risk"),
        Condition::Restoring => ("Standbys restore databases", "response"),
        Condition::Unprotected => ("Copies are missing", "risk"),
        Condition::NoCompliantHome => ("Sources lack a compliant home", "risk"),
        Condition::Repairing => ("Depots rebuild copies", "response"),
    }
}

pub(super) fn section(report: &Report) -> Markup {
    let Some(axis) = Axis::of(report) else {
        return html! { h2 { "Timeline" } p { "Nothing happens but scheduled backups." } };
    };
    let faults = report.faults.iter().map(|fault| {
        let span = fault.from_ms..fault.until_ms.unwrap_or(report.duration_ms);
        axis.row(&fault.text, "fault", &[span], report)
    });
    let conditions = Condition::ALL.into_iter().filter_map(|condition| {
        let periods = report.periods.iter().filter(|it| it.condition == condition);
        let spans: Vec<_> = periods.map(|it| it.from_ms..it.until_ms).collect();
        let (label, class) = appearance(condition);
        (!spans.is_empty()).then(|| axis.row(label, class, &spans, report))
    });
    let later = report.timeline.len().saturating_sub(ENTRIES_SHOWN_MAX) as u64 + report.timeline_entries_omitted;
    html! {
        h2 { "Timeline" }
        p.note { "The run with the worst result (seed " (report.timeline_seed) ")." }
        div.wide { div.chart { @for row in faults.chain(conditions) { (row) } (axis.labels()) } }
        table.entries {
            @for entry in report.timeline.iter().take(ENTRIES_SHOWN_MAX) {
                tr.cause[entry.kind == EntryKind::Fault] { th { (time_text(entry.at_ms)) } td { (entry.text) } }
            }
        }
        @if later > 0 { p.note { "Later entries that are not shown: " (grouped(later)) "." } }
    }
}
