//! Renders a report as one page without scripts or external resources.
//!
//! Every text of the report passes through [`escape`]. Tables show the most affected sources, so the page stays small
//! however many there are.

mod copies;
mod timeline;

use std::collections::BTreeMap;

use crate::report::{BreachKind, Report, SourceReport, Statistic};
use crate::text::{counted, duration_text, listed, size_text, time_text};

const STYLE: &str = include_str!("html/style.css");
const SOURCE_ROWS_MAX: usize = 50;

/// The report as a self-contained HTML page.
pub fn html(report: &Report) -> String {
    let sections = [
        verdict(report),
        figures(report),
        timeline::section(report),
        copies::section(report),
        sources(report),
        method(report),
    ];
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <title>Strongroom failure simulation</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n<main>\n\
         <h1>Strongroom failure simulation</h1>\n{}\n</main>\n</body>\n</html>\n",
        sections.join("\n")
    )
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;").replace('\'', "&#39;")
}

/// Joins the markup of each item.
fn each<T>(items: impl IntoIterator<Item = T>, markup: impl FnMut(T) -> String) -> String {
    items.into_iter().map(markup).collect::<Vec<_>>().join("\n")
}

/// Says that a table leaves out some sources, if it does.
fn omitted(shown: usize, report: &Report) -> String {
    if shown >= report.sources.len() {
        return String::new();
    }
    let all = counted(report.sources.len(), "source");
    format!(
        "<p class=\"note\">These are the {shown} most affected of {all}. The output of <code>--json</code> has all.</p>"
    )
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

fn verdict(report: &Report) -> String {
    let mut affected: BTreeMap<BreachKind, Vec<&str>> = BTreeMap::new();
    for source in &report.sources {
        for breach in &source.breaches {
            affected.entry(breach.kind).or_default().push(&source.name);
        }
    }
    let findings = each(affected, |(kind, names)| format!("<li>{}: {}.</li>", finding(kind), escape(&listed(names))));
    let mut faults = each(&report.faults, |fault| {
        let length = fault.until_ms.map(|until| format!(", for {}", duration_text(until - fault.from_ms)));
        format!("<li>{} at {}{}.</li>", escape(&fault.text), time_text(fault.from_ms), length.unwrap_or_default())
    });
    if faults.is_empty() {
        faults = "<li>Normal operation, without a fault.</li>".into();
    }
    format!(
        "<section class=\"verdict {}\"><p>{}</p><ul>{findings}</ul></section>\n\
         <h2>What was rehearsed</h2>\n<ul>{faults}</ul>\n<p>{} and {} over {}, in {} with different timing.</p>",
        if report.breaks_policy() { "broken" } else { "kept" },
        report.verdict(),
        counted(report.sources.len(), "source"),
        counted(report.depots.len(), "depot"),
        duration_text(report.duration_ms),
        counted(report.seeds.len(), "run"),
    )
}

fn figures(report: &Report) -> String {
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
    let cards = each(figures, |(value, label)| format!("<div><strong>{value}</strong>{label}</div>"));
    format!("<div class=\"figures\">{cards}</div>")
}

fn is_unrecovered(source: &SourceReport) -> bool {
    source.breaches.iter().any(|it| it.kind == BreachKind::NotRecovered)
}

/// A measure against its objective.
fn measure_cell(measured: Option<Statistic>, objective_ms: u64) -> String {
    let objective = duration_text(objective_ms);
    let Some(Statistic { median, worst, worst_seed }) = measured else {
        return format!("<td>none<small>allowed {objective}</small></td>");
    };
    format!(
        "<td><b{}>{}</b> of {objective}<small>median {}<br>worst with seed {worst_seed}</small></td>",
        if worst > objective_ms { " class=\"bad\"" } else { "" },
        duration_text(worst),
        duration_text(median),
    )
}

fn sources(report: &Report) -> String {
    let rows = each(report.sources.iter().take(SOURCE_ROWS_MAX), |source| {
        let mut result = if source.breaches.is_empty() {
            "<b class=\"good\">Kept</b>".to_owned()
        } else {
            let runs = counted(report.seeds.len(), "run");
            let reasons = each(&source.breaches, |it| {
                format!("<small>In {} of {runs}, {}.</small>", it.seed_count, escape(&it.text))
            });
            format!("<b class=\"bad\">Broken</b>{reasons}")
        };
        if let Some(loss) = source.data_loss_ms {
            let (standby, loss) = (escape(&source.agent_after), duration_text(loss.worst));
            result = format!(
                "{result}<small>Restored on its standby, with up to {loss} of changes lost. Now on {standby}.</small>"
            );
        }
        let outage = if is_unrecovered(source) {
            format!(
                "<td><b class=\"bad\">not recovered</b><small>allowed {}</small></td>",
                duration_text(source.policy_rto_ms)
            )
        } else {
            measure_cell(source.rto_ms, source.policy_rto_ms)
        };
        let (name, owner) = (escape(&source.name), escape(source.owner.as_deref().unwrap_or_default()));
        let at_risk = measure_cell(Some(source.rpo_ms), source.policy_rpo_ms);
        format!("<tr><th>{name}<small>{owner}</small></th>{at_risk}{outage}<td>{result}</td></tr>")
    });
    format!(
        "<h2>Sources against their policies</h2>\n<p class=\"note\">The worst of all runs, and what the policy \
         allows.</p>\n\
         <div class=\"wide\"><table class=\"sources\">\n\
         <thead><tr><th>Source</th><th>Changes at risk (RPO)</th><th>Outage (RTO)</th>\
         <th>Policy</th></tr></thead>\n{rows}\n</table></div>\n{}",
        omitted(SOURCE_ROWS_MAX, report)
    )
}

fn method(report: &Report) -> String {
    let mut runbooks =
        each(&report.runbooks, |it| format!("<li>When {}: <code>{}</code></li>", escape(&it.reason), escape(&it.path)));
    if runbooks.is_empty() {
        runbooks = "<li>None is needed.</li>".into();
    }
    format!(
        "<h2>Runbooks to follow</h2>\n<ul>{runbooks}</ul>\n<h2>How to read this page</h2>\n\
         <p>A <i>source</i> is a database that is backed up, and a <i>depot</i> stores copies of its backups. \
         <i>Changes at risk</i> are those that no backup with all its required copies has yet. An <i>outage</i> lasts \
         from the fault until the database is restored and verified, or its site returns. A source has a <i>compliant \
         home</i> while enough depots with free space run in the jurisdictions that its policy allows.</p>\n\
         <p>This is a simulation, not a test of the real systems. It uses Strongroom's own rules for detection, \
         placement and failover, with the sizes and speeds that the scenario states. <code>strongroom simulate \
         SCENARIO --seed {}</code> repeats the run of the timeline.</p>",
        report.timeline_seed
    )
}
