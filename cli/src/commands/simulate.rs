//! `simulate` and `simulate export`.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::protect::simulate::export::export;
use strongroom_operations::protect::simulate::report::{BreachKind, SourceReport, Statistic};
use strongroom_operations::protect::simulate::{
    Report, SimulateRequest, duration_text, simulate, size_text, time_text,
};

use crate::app::App;
use crate::args::simulate::{Simulate, SimulateVerb};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

/// The most sources that the text lists.
const SOURCES_SHOWN: usize = 30;

pub(super) fn run(options: &Simulate, app: &App) -> Result<Exit, Failure> {
    if let Some(SimulateVerb::Export(cluster)) = &options.verb {
        let document = export(&app.at(cluster))?;
        app.output.result(document.toml.trim_end());
        app.output.document(Schema::Scenario, &document);
        return Ok(Exit::Done);
    }
    let scenario = options.scenario.as_deref().ok_or_else(|| Failure::new(Code::Usage, "no scenario was given"))?;
    let (seed, seeds, html) = (options.seed, options.seeds, options.html.as_deref());
    let report = simulate(&SimulateRequest { scenario, seed, seeds, html })?;
    show(&app.output, &report);
    app.output.document(Schema::Simulation, &report);
    if report.breaks_policy() {
        app.output.found(&Failure::new(
            Code::PolicyWouldBreak,
            format!(
                "the scenario breaks the backup policy of {}",
                text::plural(report.sources_breaking_policy as u64, "source", "sources")
            ),
        ));
        return Ok(Exit::Found(Code::PolicyWouldBreak));
    }
    app.output.result(report.verdict());
    Ok(Exit::Done)
}

fn spread(it: Statistic, unit: fn(u64) -> String) -> String {
    let (median, worst) = (unit(it.median), unit(it.worst));
    if median == worst { worst } else { format!("{median} / {worst}") }
}

fn row(it: &SourceReport) -> [String; 6] {
    let rto = match it.rto_ms {
        _ if it.breaches.iter().any(|breach| breach.kind == BreachKind::NotRecovered) => "not recovered".to_owned(),
        Some(rto) => spread(rto, duration_text),
        None => "-".to_owned(),
    };
    let verdict = if it.breaches.is_empty() { "kept" } else { "BROKEN" };
    let [rpo_allowed, recovery_allowed] = [it.policy_rpo_ms, it.policy_rto_ms].map(duration_text);
    [it.name.clone(), spread(it.rpo_ms, duration_text), rpo_allowed, rto, recovery_allowed, verdict.to_owned()]
}

fn show(output: &Output, report: &Report) {
    let seeds = text::plural(report.seeds.len() as u64, "seed", "seeds");
    output.say(format!("Simulated {} with {seeds}. Times are median / worst.", duration_text(report.duration_ms)));
    for fault in &report.faults {
        output.say(text::shown(&format!("  {}  {}", time_text(fault.from_ms), fault.text)));
    }
    output.say("");
    let shown = || report.sources.iter().take(SOURCES_SHOWN);
    let mut table = Table::new(&["source", "RPO", "allowed", "RTO", "allowed", "policy"]);
    shown().for_each(|it| table.row(row(it)));
    output.table(&table);
    if let Some(more @ 1..) = report.sources.len().checked_sub(SOURCES_SHOWN) {
        output.say(format!("{} less affected sources are left out; --json has all.", text::count(more as u64)));
    }
    output.say("");
    for (source, breach) in shown().flat_map(|it| it.breaches.iter().map(move |breach| (&it.name, breach))) {
        output.say(text::shown(&format!("{source}: {} (--seed {})", breach.text, breach.seed)));
    }
    let homeless: Vec<&str> = report.no_compliant_home.iter().take(SOURCES_SHOWN).map(String::as_str).collect();
    let more = if homeless.len() < report.no_compliant_home.len() { " and more" } else { "" };
    let homeless = if homeless.is_empty() { "none".to_owned() } else { homeless.join(", ") };
    output.say(format!("Without a compliant home: {homeless}{more}"));
    output.say(format!("Repair traffic: {}", spread(report.repair_bytes, size_text)));
    for runbook in &report.runbooks {
        output.say(format!("Runbook: {} ({})", runbook.path, runbook.reason));
    }
}
