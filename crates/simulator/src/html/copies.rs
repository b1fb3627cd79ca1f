//! The map of copies: how many sources each depot holds before and after, and where the most affected sources are.

use super::{each, escape, omitted};
use crate::report::{DepotReport, Report, SourceReport};
use crate::text::grouped;

const SOURCE_ROWS_MAX: usize = 25;

pub(super) fn section(report: &Report) -> String {
    let most = report.depots.iter().map(|it| it.sources_before.max(it.sources_after)).max().unwrap_or(0).max(1);
    let regions = each(report.depots.chunk_by(|one, other| one.region == other.region), |depots| region(depots, most));
    let rows = each(report.sources.iter().take(SOURCE_ROWS_MAX), |source| source_row(source, report));
    format!(
        "<h2>Map of copies</h2>\n<p class=\"note\">The number of sources that each depot holds, by region.</p>\n\
         <div class=\"regions\">{regions}</div>\n<div class=\"wide\"><table>\n\
         <thead><tr><th>Source</th><th>Policy</th><th>Copies before</th><th>Copies after</th></tr></thead>\n\
         {rows}\n</table></div>\n{}",
        omitted(SOURCE_ROWS_MAX, report)
    )
}

fn region(depots: &[DepotReport], most: usize) -> String {
    let Some(first) = depots.first() else { return String::new() };
    let bar = |label: &str, sources: usize| {
        let (width, count) = ((sources * 100).div_ceil(most), grouped(sources as u64));
        format!("<span>{label}</span><div><i class=\"{label}\" style=\"width:{width}%\"></i></div><span>{count}</span>")
    };
    let bars = each(depots, |depot| {
        let state = if depot.is_running { "" } else { " <b class=\"bad\">lost</b>" };
        let (before, after) = (bar("before", depot.sources_before), bar("after", depot.sources_after));
        format!("<p>{}{state}</p><div class=\"bars\">{before}{after}</div>", escape(&depot.name))
    });
    let class = if depots.iter().any(|it| it.is_running) { "region" } else { "region lost" };
    format!(
        "<div class=\"{class}\"><h3>{} <span>{}</span></h3>{bars}</div>",
        escape(&first.region),
        escape(&first.jurisdiction)
    )
}

fn source_row(source: &SourceReport, report: &Report) -> String {
    let chips = |names: &[String], is_after: bool| {
        let chips = each(report.depots.iter().filter(|it| names.contains(&it.name)), |depot| {
            let (class, note) = match (is_after, source.depots_before.contains(&depot.name)) {
                (true, false) => ("chip new", ", new"),
                _ if !depot.is_running => ("chip lost", ", lost"),
                _ => ("chip", ""),
            };
            format!("<span class=\"{class}\">{} ({}){note}</span>", escape(&depot.name), escape(&depot.jurisdiction))
        });
        if chips.is_empty() { "<b class=\"bad\">none</b>".to_owned() } else { chips }
    };
    let copies = match (source.copies, source.regions) {
        (1, _) => "1 copy".to_owned(),
        (copies, 1) => format!("{copies} copies"),
        (copies, regions) => format!("{copies} copies in {regions} regions"),
    };
    format!(
        "<tr><th>{}</th><td>{copies}<small>only in {}</small></td><td>{}</td><td>{}</td></tr>",
        escape(&source.name),
        escape(&source.jurisdictions.join(", ")),
        chips(&source.depots_before, false),
        chips(&source.depots_after, true),
    )
}
