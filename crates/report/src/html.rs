//! A report as HTML: a page without scripts or external files, or the body of another page.

mod compat;

use maud::{DOCTYPE, Markup, PreEscaped, html};
use strongroom_core::time::WallTime;
use strongroom_model::text;
use strongroom_operations::govern::events::ObjectNames;

use crate::chart::Chart;
use crate::{Report, Row, Section};
#[doc(hidden)]
pub use compat::{body, page};

/// The style sheet of a page. Its classes are those of [`body`].
const STYLE: &str = include_str!("style.css");

/// The most charts of one section.
const CHARTS_MAX: usize = 12;

/// What only the HTML form of a report has.
#[derive(Clone, Debug, Default)]
pub struct Presentation {
    /// The charts, the most important of each section first.
    pub charts: Vec<Chart>,
    /// The names that replace ids in the cited events.
    pub names: ObjectNames,
}

/// A self-contained page.
pub fn page_with(report: &Report, presentation: &Presentation) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'";
                title { (report.title) }
                style { (PreEscaped(STYLE)) }
            }
            body { main { p.brand { "Strongroom" } h1 { (report.title) } (body_with(report, presentation)) } }
        }
    };
    page.into_string()
}

/// Everything but the title.
pub fn body_with(report: &Report, presentation: &Presentation) -> Markup {
    html! {
        p.note { (report.period) " · cluster " code { (report.cluster) } }
        div.figures {
            @for figure in &report.summary {
                a.figure.bad[figure.attention] href={ "#" (figure.section) } { strong { (figure.value) } (figure.label) }
            }
        }
        @for it in &report.sections { (section(it, &presentation.charts)) }
        @if !report.events.is_empty() {
            section #events {
                h2 { "Cited audit events" }
                p.note { "Prove that an event is in the signed log with " code { "strongroom audit prove NUMBER" } "." }
                div.wide tabindex="0" { table.events {
                    thead { tr { th.number { "Number" } th { "Time" } th { "Actor" } th { "Action" } th { "Object" } } }
                    tbody { @for it in &report.events {
                        tr id={ "event-" (it.event) } {
                            td.number data-label="Number" { (it.event) }
                            td data-label="Time" { (WallTime::parse(&it.time).map_or_else(|| it.time.clone(), text::time)) }
                            td data-label="Actor" { (it.actor) }
                            td data-label="Action" { (it.action) }
                            td.object data-label="Object" title=(it.object) { (presentation.names.describe(&it.object)) }
                        }
                    } }
                } }
            }
        }
    }
}

/// A note, in which backticks enclose commands.
fn note(text: &str) -> Markup {
    html! { p.note { @for (index, part) in text.split('`').enumerate() { @if index % 2 == 1 { code { (part) } } @else { (part) } } } }
}

fn section(section: &Section, charts: &[Chart]) -> Markup {
    let charts: Vec<&Chart> = charts.iter().filter(|it| it.section == section.id).collect();
    let has_evidence = section.rows.iter().any(|row| row.evidence_total > 0);
    html! {
        section id=(section.id) {
            h2 { (section.title) }
            (note(&section.note))
            @if !section.controls.is_empty() { ul.controls { @for control in &section.controls { li { (control) } } } }
            @if !charts.is_empty() { div.plots { @for chart in charts.iter().take(CHARTS_MAX) { (chart.figure()) } } }
            @if charts.len() > CHARTS_MAX { p.note { "Charts of the " (CHARTS_MAX) " nearest to their limits, of " (charts.len()) "." } }
            @if section.rows.is_empty() { p.none { "None." } } @else {
                div.wide tabindex="0" { table {
                    thead { tr {
                        @for column in &section.columns { th.number[column.numeric] scope="col" { (column.title) } }
                        @if has_evidence { th scope="col" { "Audit events" } }
                    } }
                    tbody { @for row in &section.rows {
                        tr.attention[row.attention] {
                            @for (column, text) in section.columns.iter().zip(&row.texts) { td.number[column.numeric] data-label=(column.title) { (text) } }
                            @if has_evidence { td.evidence data-label="audit events" { (evidence(row)) } }
                        }
                    } }
                } }
            }
        }
    }
}

fn evidence(row: &Row) -> Markup {
    let more = row.evidence_total.saturating_sub(row.evidence.len() as u64);
    html! {
        @for event in &row.evidence { a href={ "#event-" (event) } { (event) } " " }
        @if more > 0 { "and " (more) " more" }
    }
}
