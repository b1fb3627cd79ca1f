//! Checks that each metric has the same name in the code, the documentation and the monitoring configuration.

use std::collections::BTreeSet;

use super::source::{Finding, SourceFile};

/// The page that documents every metric.
const MANUAL: &str = "docs/reference/metrics.md";
/// The directory with the alert rules, the dashboard and the examples.
const WATCHERS: &str = "deploy/observability/";
/// The page that describes how to respond to each alert.
const RUNBOOK: &str = "docs/runbooks/alerts.md";
/// The suffixes that Prometheus appends to the name of a histogram.
const HISTOGRAM_SUFFIXES: &[&str] = &["_bucket", "_sum", "_count"];

/// Finds exported metrics that are undocumented, and documented or monitored metrics that no program exports.
pub(crate) fn unknown(rust: &[SourceFile], texts: &[&SourceFile]) -> Vec<Finding> {
    let printed: BTreeSet<&str> = rust.iter().flat_map(printed).collect();
    let explained: BTreeSet<&str> =
        texts.iter().filter(|file| file.path == MANUAL).flat_map(|file| names(&file.text)).collect();
    let finding = |place: &str, remedy: String| Finding { place: place.to_owned(), remedy };
    let mut findings = Vec::new();
    for name in printed.difference(&explained) {
        findings.push(finding(MANUAL, format!("say what `{name}` means")));
    }
    for name in explained.difference(&printed) {
        findings.push(finding(MANUAL, format!("no program prints `{name}`")));
    }
    for file in texts.iter().filter(|file| file.path.starts_with(WATCHERS)) {
        let watched: BTreeSet<&str> = names(&file.text).map(base_name).collect();
        for name in watched.difference(&printed) {
            findings.push(finding(&file.path, format!("no program prints `{name}`")));
        }
    }
    findings
}

/// Finds alerts that lack a runbook section, a link to that section, or a rule test.
pub(crate) fn alerts_without_help(texts: &[&SourceFile]) -> Vec<Finding> {
    let text = |path: &str| texts.iter().find(|file| file.path == path).map_or("", |file| file.text.as_str());
    let (rules, trials) = (format!("{WATCHERS}rules.yml"), format!("{WATCHERS}rules.test.yml"));
    let mut findings = Vec::new();
    for alert in text(&rules).lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        let link = format!("runbook: {RUNBOOK}#{}", alert.to_lowercase());
        if !text(&rules).contains(&link) || !text(RUNBOOK).contains(&format!("\n## {alert}\n")) {
            let remedy = format!("give {alert} a section in {RUNBOOK}, and a link to it");
            findings.push(Finding { place: rules.clone(), remedy });
        }
        if !text(&trials).contains(&format!("\"{alert}\"")) && !text(&trials).contains(&format!("alertname: {alert}\n"))
        {
            findings.push(Finding { place: trials.clone(), remedy: format!("add a test that fires {alert}") });
        }
    }
    findings
}

/// Returns the names of the metrics that a file exports, taken to be the string literals that start with `strongroom_`.
/// Only files in a `health` module export metrics.
fn printed(file: &SourceFile) -> impl Iterator<Item = &str> {
    let lines = file.production_lines().filter(|_| file.path.contains("/health"));
    let literals = lines.flat_map(|(_, line)| line.split('"').skip(1).step_by(2));
    literals.filter(|text| text.starts_with("strongroom_"))
}

/// All metric names in a text.
fn names(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| word.starts_with("strongroom_"))
}

/// Strips any histogram suffix from a metric name.
fn base_name(name: &str) -> &str {
    HISTOGRAM_SUFFIXES.iter().find_map(|part| name.strip_suffix(part)).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::source::tests::{places, sample};

    #[test]
    fn unexported_and_undocumented_metrics_are_found() {
        let rust = [
            sample(
                "crates/host/src/health.rs",
                "put(\"strongroom_a\", \"strongroom_b\");\n#[cfg(test)]\n\"strongroom_t\"\n",
            ),
            sample("crates/host/src/home.rs", "\"strongroom_x\"\n"),
        ];
        let manual = sample(MANUAL, "| `strongroom_a`, `strongroom_c` |\n");
        let rules = sample("deploy/observability/rules.yml", "expr: rate(strongroom_a_bucket[5m]) > strongroom_d\n");
        let found = unknown(&rust, &[&manual, &rules]);
        assert_eq!(places(&found), [MANUAL, MANUAL, "deploy/observability/rules.yml"], "{found:?}");
    }

    #[test]
    fn an_alert_without_a_section_or_a_test_is_found() {
        let rules = "- alert: Good\n  runbook: docs/runbooks/alerts.md#good\n- alert: Bad\n";
        let rules = sample("deploy/observability/rules.yml", rules);
        let tests = sample("deploy/observability/rules.test.yml", "- alertname: Good\n");
        let runbook = sample(RUNBOOK, "# Alerts\n\n## Good\n");
        assert_eq!(alerts_without_help(&[&rules, &tests, &runbook]).len(), 2);
    }
}
