//! A report as HTML: a page without scripts or external files, or the body of another page.

use maud::{DOCTYPE, Markup, PreEscaped, html};

use crate::{Report, Row, Section};

/// The style sheet of a page. Its classes are those of [`body`].
const STYLE: &str = include_str!("style.css");

/// A self-contained page.
pub fn page(report: &Report) -> String {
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
            body { main { p.brand { "Strongroom" } h1 { (report.title) } (body(report)) } }
        }
    };
    page.into_string()
}

/// Everything but the title.
pub fn body(report: &Report) -> Markup {
    html! {
        p.note { (report.period) " · cluster " code { (report.cluster) } }
        div.figures {
            @for figure in &report.summary {
                a.figure.bad[figure.attention] href={ "#" (figure.section) } { strong { (figure.value) } (figure.label) }
            }
        }
        @for it in &report.sections { (section(it)) }
        @if !report.events.is_empty() {
            section #events {
                h2 { "Cited audit events" }
                p.note { "Prove that an event is in the signed log with " code { "strongroom audit prove NUMBER" } "." }
                div.wide tabindex="0" { table.events {
                    thead { tr { th.number { "Number" } th { "Time" } th { "Actor" } th { "Action" } th { "Object" } } }
                    tbody { @for it in &report.events {
                        tr id={ "event-" (it.event) } {
                            td.number { (it.event) } td { (it.time) } td { (it.actor) } td { (it.action) } td.object { (it.object) }
                        }
                    } }
                } }
            }
        }
    }
}

fn section(section: &Section) -> Markup {
    let has_evidence = section.rows.iter().any(|row| row.evidence_total > 0);
    html! {
        section id=(section.id) {
            h2 { (section.title) }
            p.note { (section.note) }
            @if !section.controls.is_empty() { ul.controls { @for control in &section.controls { li { (control) } } } }
            @if section.rows.is_empty() { p.none { "None." } } @else {
                div.wide tabindex="0" { table {
                    thead { tr {
                        @for column in &section.columns { th.number[column.numeric] scope="col" { (column.title) } }
                        @if has_evidence { th scope="col" { "Audit events" } }
                    } }
                    tbody { @for row in &section.rows {
                        tr.attention[row.attention] {
                            @for (column, text) in section.columns.iter().zip(&row.texts) { td.number[column.numeric] { (text) } }
                            @if has_evidence { td.evidence { (evidence(row)) } }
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
