//! The map of copies: how many sources each depot holds before and after, and where the most affected sources are.

use maud::{Markup, html};

use super::omitted;
use crate::report::{DepotReport, Report, SourceReport};
use crate::text::grouped;

const SOURCE_ROWS_MAX: usize = 25;

pub(super) fn section(report: &Report) -> Markup {
    let most = report.depots.iter().map(|it| it.sources_before.max(it.sources_after)).max().unwrap_or(0).max(1);
    let regions = report.depots.chunk_by(|one, other| one.region == other.region);
    html! {
        h2 { "Map of copies" }
        p.note { "The number of sources that each depot holds, by region." }
        div.regions { @for depots in regions { (region(depots, most)) } }
        div.wide {
            table {
                thead { tr { th { "Source" } th { "Policy" } th { "Copies before" } th { "Copies after" } } }
                @for source in report.sources.iter().take(SOURCE_ROWS_MAX) { (source_row(source, report)) }
            }
        }
        (omitted(SOURCE_ROWS_MAX, report))
    }
}

fn region(depots: &[DepotReport], most: usize) -> Markup {
    let Some(first) = depots.first() else { return Markup::default() };
    let bar = |label: &str, sources: usize| {
        html! {
            span { (label) }
            div { i class=(label) style={ "width:" ((sources * 100).div_ceil(most)) "%" } {} }
            span { (grouped(sources as u64)) }
        }
    };
    html! {
        div.region.lost[!depots.iter().any(|it| it.is_running)] {
            h3 { (first.region) " " span { (first.jurisdiction) } }
            @for depot in depots {
                p { (depot.name) @if !depot.is_running { " " b.bad { "lost" } } }
                div.bars { (bar("before", depot.sources_before)) (bar("after", depot.sources_after)) }
            }
        }
    }
}

fn chip(depot: &DepotReport, source: &SourceReport) -> Markup {
    let (class, note) = match (source.depots_before.contains(&depot.name), depot.is_running) {
        (false, _) => ("chip new", ", new"),
        (true, false) => ("chip lost", ", lost"),
        (true, true) => ("chip", ""),
    };
    html! { span class=(class) { (depot.name) " (" (depot.jurisdiction) ")" (note) } }
}

fn source_row(source: &SourceReport, report: &Report) -> Markup {
    let chips = |names: &[String]| {
        html! {
            @for depot in report.depots.iter().filter(|it| names.contains(&it.name)) { (chip(depot, source)) " " }
            @if names.is_empty() { b.bad { "none" } }
        }
    };
    let copies = match (source.copies, source.regions) {
        (1, _) => "1 copy".to_owned(),
        (copies, 1) => format!("{copies} copies"),
        (copies, regions) => format!("{copies} copies in {regions} regions"),
    };
    html! {
        tr {
            th { (source.name) }
            td { (copies) small { "only in " (source.jurisdictions.join(", ")) } }
            td { (chips(&source.depots_before)) }
            td { (chips(&source.depots_after)) }
        }
    }
}
