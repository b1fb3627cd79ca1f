//! Tests of the simulator through its public interface.

#![cfg(test)]

mod behaviour;
mod input;
mod output;
mod shipped;

use strongroom_simulator::report::{BreachKind, SourceReport};
use strongroom_simulator::{Report, Scenario, run};

const MINUTE: u64 = 60_000;

/// Three regions, and a source in berlin with copies there and in paris. Its table is open for more keys.
const CLUSTER: &str = r#"
[sites]
berlin = { region = "de", jurisdiction = "DE", roles = ["coordinator", "agent", "depot"] }
paris = { region = "fr", jurisdiction = "FR", roles = ["coordinator", "agent", "depot"] }
vienna = { region = "at", jurisdiction = "AT", roles = ["coordinator", "depot"] }

[sources.cmdb]
agent = "berlin"
jurisdictions = ["EU"]
copies = 2
regions = 2
depots = ["berlin", "paris"]
"#;

fn simulate(text: &str) -> Report {
    let scenario = Scenario::parse(text).unwrap_or_else(|error| panic!("{error}\n{text}"));
    run(&scenario, scenario.seeds())
}

fn gone(subject: &str, name: &str, at: &str) -> String {
    format!("\n[[faults]]\n{subject} = \"{name}\"\nis = \"gone\"\nat = \"{at}\"\n")
}

fn source<'a>(report: &'a Report, name: &str) -> &'a SourceReport {
    report.sources.iter().find(|it| it.name == name).unwrap()
}

fn breaches(report: &Report, name: &str) -> Vec<BreachKind> {
    source(report, name).breaches.iter().map(|it| it.kind).collect()
}

/// The time of the first entry with some words.
fn time_of(report: &Report, words: &str) -> u64 {
    let entry = report.timeline.iter().find(|it| it.text.contains(words));
    entry.unwrap_or_else(|| panic!("no {words:?} in {:#?}", report.timeline)).at_ms
}
