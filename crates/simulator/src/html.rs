//! Renders a report as one page without scripts or external resources.
//!
//! Tables show the most affected sources, so the page stays small however many there are.

mod copies;
mod timeline;

use std::collections::BTreeMap;

use maud::{DOCTYPE, Markup, PreEscaped};

use crate::report::{BreachKind, Report, SourceReport, Statistic};
use crate::text::{counted, duration_text, listed, size_text, time_text};

const STYLE: &str = include_str!("html/style.css");
const TITLE: &str = "Strongroom failure simulation";
const SOURCE_ROWS_MAX: usize = 50;

/// The report as a self-contained HTML page.
pub fn html(report: &Report) -> String {
    let page = maud::html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'";
                title { (TITLE) }
                style { (PreEscaped(STYLE)) }
            }
            body {
                main {
                    h1 { (TITLE) }
                    (verdict(report))
                    (figures(report))
                    (timeline::section(report))
                    (copies::section(report))
                    (sources(report))
                    (method(report))
                }
            }
        }
    };
    page.into_string()
}

/// A note that a table leaves out some sources, if it does.
fn omitted(shown: usize, report: &Report) -> Markup {
    maud::html! {
        @if shown < report.sources.len() {
            p.note {
                "These are the " (shown) " most affected of " (counted(report.sources.len(), "source"))
                ". The output of " code { "--json" } " has all."
            }
        }
    }
}

const fn finding(kind: BreachKind) -> &'static str {
    match kind {
        BreachKind::HistoryLost => "Every copy of the earlier backups is lost",
        BreachKind::NotRecovered => "The database is not recovered",
        BreachKind::NoCompliantHome => "Too few depots remain where the data may be stored",
        BreachKind::Unprotected => "Required copies are still missing at the end",
        BreachKind::Rpo => "More data is at risk than the policy allows (RPO)",
        BreachKind::Rto => "The outage is longer than the policy allows (RTO)",
    }
}

fn verdict(report: &Report) -> Markup {
    let mut affected: BTreeMap<BreachKind, Vec<&str>> = BTreeMap::new();
    for source in &report.sources {
        for breach in &source.breaches {
            affected.entry(breach.kind).or_default().push(&source.name);
        }
    }
    maud::html! {
        section.verdict.broken[report.breaks_policy()] {
            p { (report.verdict()) }
            ul { @for (kind, names) in affected { li { (finding(kind)) ": " (listed(names)) "." } } }
        }
        h2 { "What was rehearsed" }
        ul {
            @for fault in &report.faults {
                li {
                    (fault.text) " at " (time_text(fault.from_ms))
                    @if let Some(until) = fault.until_ms { ", for " (duration_text(until - fault.from_ms)) }
                    "."
                }
            }
            @if report.faults.is_empty() { li { "Normal operation, without a fault." } }
        }
        p {
            (counted(report.sources.len(), "source")) " and " (counted(report.depots.len(), "depot"))
            " over " (duration_text(report.duration_ms))
            ", in " (counted(report.seeds.len(), "run")) " with different timing."
        }
    }
}

fn figures(report: &Report) -> Markup {
    let worst = |measure: fn(&SourceReport) -> Option<Statistic>| {
        report.sources.iter().filter_map(measure).map(|it| it.worst).max().map_or_else(|| "none".into(), duration_text)
    };
    let or_unrecovered =
        |figure: String| if report.sources.iter().any(is_unrecovered) { "not recovered".into() } else { figure };
    let figures = [
        (or_unrecovered(worst(|it| it.rto_ms)), "longest outage of a database"),
        (worst(|it| Some(it.rpo_ms)), "longest span of changes at risk"),
        (counted(report.no_compliant_home.len(), "source"), "with no compliant home"),
        (size_text(report.repair_bytes.worst), "sent to rebuild copies"),
    ];
    maud::html! { div.figures { @for (value, label) in figures { div { strong { (value) } (label) } } } }
}

fn is_unrecovered(source: &SourceReport) -> bool {
    source.breaches.iter().any(|it| it.kind == BreachKind::NotRecovered)
}

/// A measure against its objective.
fn measure_cell(measured: Option<Statistic>, objective_ms: u64) -> Markup {
    let objective = duration_text(objective_ms);
    let Some(Statistic { median, worst, worst_seed }) = measured else {
        return maud::html! { td { "none" small { "allowed " (objective) } } };
    };
    maud::html! {
        td {
            b.bad[worst > objective_ms] { (duration_text(worst)) } " of " (objective)
            small { "median " (duration_text(median)) br; "worst with seed " (worst_seed) }
        }
    }
}

fn source_row(source: &SourceReport, runs: &str) -> Markup {
    maud::html! {
        tr {
            th { (source.name) small { (source.owner.as_deref().unwrap_or_default()) } }
            (measure_cell(Some(source.rpo_ms), source.policy_rpo_ms))
            @if is_unrecovered(source) {
                td { b.bad { "not recovered" } small { "allowed " (duration_text(source.policy_rto_ms)) } }
            } @else {
                (measure_cell(source.rto_ms, source.policy_rto_ms))
            }
            td {
                @if source.breaches.is_empty() { b.good { "Kept" } } @else { b.bad { "Broken" } }
                @for breach in &source.breaches {
                    small { "In " (breach.seed_count) " of " (runs) ", " (breach.text) "." }
                }
                @if let Some(loss) = source.data_loss_ms {
                    small {
                        "Restored on its standby, with up to " (duration_text(loss.worst))
                        " of changes lost. Now on " (source.agent_after) "."
                    }
                }
            }
        }
    }
}

fn sources(report: &Report) -> Markup {
    let runs = counted(report.seeds.len(), "run");
    maud::html! {
        h2 { "Sources against their policies" }
        p.note { "The worst of all runs, and what the policy allows." }
        div.wide {
            table.sources {
                thead { tr { th { "Source" } th { "Changes at risk (RPO)" } th { "Outage (RTO)" } th { "Policy" } } }
                @for source in report.sources.iter().take(SOURCE_ROWS_MAX) { (source_row(source, &runs)) }
            }
        }
        (omitted(SOURCE_ROWS_MAX, report))
    }
}

fn method(report: &Report) -> Markup {
    maud::html! {
        h2 { "Runbooks to follow" }
        ul {
            @for runbook in &report.runbooks { li { "When " (runbook.reason) ": " code { (runbook.path) } } }
            @if report.runbooks.is_empty() { li { "None is needed." } }
        }
        h2 { "How to read this page" }
        p {
            "A " i { "source" } " is a database that is backed up, and a " i { "depot" }
            " stores copies of its backups. "
            i { "Changes at risk" } " are those that no backup with all its required copies has yet. An "
            i { "outage" } " lasts from the fault until the database is restored and verified, or its site returns. "
            "A source has a " i { "compliant home" }
            " while enough depots with free space run in the jurisdictions that its policy allows."
        }
        p {
            "This is a simulation, not a test of the real systems. It uses Strongroom's own rules for detection, "
            "placement and failover, with the sizes and speeds that the scenario states. "
            code { "strongroom simulate SCENARIO --seed " (report.timeline_seed) } " repeats the run of the timeline."
        }
    }
}
