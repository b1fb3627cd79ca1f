//! The timeline of the page: a bar for each fault and condition, and the entries in words.

use std::ops::Range;

use super::{each, escape};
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

    fn row(&self, label: &str, class: &str, spans: &[Range<u64>], report: &Report) -> String {
        let bars = each(spans, |span| {
            let [start, end] = [span.start, span.end].map(|it| it.clamp(self.from_ms, self.until_ms) - self.from_ms);
            format!(
                "<i class=\"{class}\" style=\"left:{};width:{}\"></i>",
                self.percent(start),
                self.percent(end - start)
            )
        });
        let length = if spans.iter().any(|it| it.end >= report.duration_ms) {
            "to the end".to_owned()
        } else {
            duration_text(spans.iter().map(|it| it.end - it.start).sum())
        };
        format!("<span>{}</span><div class=\"track\">{bars}</div><span class=\"note\">{length}</span>", escape(label))
    }

    fn labels(&self) -> String {
        let ticks = (0..=(self.until_ms - self.from_ms) / self.tick_ms).map(|number| number * self.tick_ms);
        let labels = each(ticks, |offset| {
            let time = time_text(self.from_ms + offset);
            let time = time.strip_suffix(":00").unwrap_or(&time);
            format!("<span style=\"left:{}\">{time}</span>", self.percent(offset))
        });
        format!("<span></span><div class=\"axis\">{labels}</div><span></span>")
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

pub(super) fn section(report: &Report) -> String {
    let Some(axis) = Axis::of(report) else {
        return "<h2>Timeline</h2>\n<p>Nothing happens but scheduled backups.</p>".into();
    };
    let faults = each(&report.faults, |fault| {
        let span = fault.from_ms..fault.until_ms.unwrap_or(report.duration_ms);
        axis.row(&fault.text, "fault", &[span], report)
    });
    let conditions = each(Condition::ALL, |condition| {
        let periods = report.periods.iter().filter(|it| it.condition == condition);
        let spans: Vec<_> = periods.map(|it| it.from_ms..it.until_ms).collect();
        let (label, class) = appearance(condition);
        if spans.is_empty() { String::new() } else { axis.row(label, class, &spans, report) }
    });
    let entries = each(report.timeline.iter().take(ENTRIES_SHOWN_MAX), |entry| {
        let class = if entry.kind == EntryKind::Fault { " class=\"cause\"" } else { "" };
        format!("<tr{class}><th>{}</th><td>{}</td></tr>", time_text(entry.at_ms), escape(&entry.text))
    });
    let later = match report.timeline.len().saturating_sub(ENTRIES_SHOWN_MAX) as u64 + report.timeline_entries_omitted {
        0 => String::new(),
        count => format!("<p class=\"note\">Later entries that are not shown: {}.</p>", grouped(count)),
    };
    format!(
        "<h2>Timeline</h2>\n<p class=\"note\">The run with the worst result (seed {}).</p>\n\
         <div class=\"wide\"><div class=\"chart\">{faults}\n{conditions}\n{}</div></div>\n\
         <table class=\"entries\">\n{entries}\n</table>\n{later}",
        report.timeline_seed,
        axis.labels()
    )
}
