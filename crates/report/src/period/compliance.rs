//! The compliance report.

use strongroom_model::failure::Failure;
use strongroom_model::runs::RunOutcome;
use strongroom_model::text;
use strongroom_operations::Client;

use super::evidence::{Evidence, row};
use super::storage::{holds, placement, retention};
use super::{access, cells, controls, objectives};
use crate::{Cell, Figure, Row, Section, Value};

/// Keeps a source without a result from reading as one that failed.
fn with_unknown(mut figure: Figure, section: &Section) -> Figure {
    let results = || section.rows.iter().filter_map(|row| row.values.get("result"));
    let count = |word: &str| results().filter(|it| matches!(it, Value::Text(text) if text == word)).count();
    let unknown = ["not measured", "not tested"].into_iter().find(|word| count(word) > 0);
    let note = unknown.map_or_default(|word| format!(" ({} {word})", count(word)));
    figure.value.push_str(&note);
    figure
}

pub(super) fn build(client: &Client, evidence: &Evidence) -> Result<(Vec<Figure>, Vec<Section>), Failure> {
    let (backups, success) = backups(evidence);
    let (rpo, rto, drills) = (objectives::rpo(evidence), objectives::rto(evidence), objectives::drills(evidence));
    let (retention, placement) = (retention(evidence), placement(evidence));
    let is_good = |row: &&Row| matches!(row.values.get("result"), Some(Value::Text(it)) if ["met", "passed", "followed", "compliant"].contains(&it.as_str()));
    let share = |label, section: &Section| Figure {
        label,
        value: format!("{} of {}", section.rows.iter().filter(is_good).count(), section.rows.len()),
        section: section.id,
        attention: section.attention() > 0,
    };
    let summary = vec![
        success,
        share("sources met their RPO", &rpo),
        with_unknown(share("sources met their RTO", &rto), &rto),
        with_unknown(share("sources passed their drills", &drills), &drills),
        share("sources follow their retention", &retention),
        share("sources are placed as required", &placement),
    ];
    let mut sections = vec![
        backups,
        rpo,
        rto,
        drills,
        retention,
        holds(client, evidence)?,
        placement,
        access::restores(evidence),
        owners(evidence),
        access::policy_changes(evidence),
        access::exports(evidence),
        access::operators(evidence),
        access::changes(evidence),
    ];
    sections.extend(Some(stale_snapshots(evidence)).filter(|it| !it.rows.is_empty()));
    for section in &mut sections {
        section.controls = controls::of(section.id);
    }
    Ok((summary, sections))
}

fn backups(evidence: &Evidence) -> (Section, Figure) {
    let note =
        "Backup runs that ended in the period. Cancelled runs, and those whose agent was lost, count as unsuccessful.";
    let note = match evidence.unattributed_runs {
        0 => note.to_owned(),
        runs => format!(
            "{note} The audit log has no result for {}; results are recorded from feature level 8.",
            text::plural(runs, "earlier run", "earlier runs")
        ),
    };
    let columns = [
        ("source", "source"),
        ("runs", "#runs"),
        ("succeeded", "#succeeded"),
        ("failed", "#failed"),
        ("abandoned", "#abandoned"),
        ("success_percent", "#success"),
    ];
    let mut section = Section::new("backups", "Backup runs", &note, &columns);
    let (mut all_runs, mut all_succeeded) = (0, 0);
    for source in &evidence.sources {
        let mut runs: Vec<_> = source.runs().collect();
        let count = |test: fn(&RunOutcome) -> bool| runs.iter().filter(|(_, outcome)| test(outcome)).count() as u64;
        let (failed, abandoned) =
            (count(|it| matches!(it, RunOutcome::Failed { .. })), count(|it| *it == RunOutcome::Abandoned));
        let (total, succeeded) = (runs.len() as u64, runs.len() as u64 - failed - abandoned);
        (all_runs, all_succeeded) = (all_runs + total, all_succeeded + succeeded);
        let counts = [total, succeeded, failed, abandoned].map(cells::count);
        // Failures are cited before successes.
        runs.sort_by_key(|(_, outcome)| matches!(outcome, RunOutcome::Failed { .. } | RunOutcome::Abandoned));
        let cited = row(succeeded < total || total == 0, runs.iter().map(|(entry, _)| *entry));
        section.push([source.label()].into_iter().chain(counts).chain([cells::percent(succeeded, total)]), cited);
    }
    let value = cells::percent(all_succeeded, all_runs).1;
    (
        section,
        Figure { label: "of backup runs succeeded", value, section: "backups", attention: all_succeeded < all_runs },
    )
}

fn stale_snapshots(evidence: &Evidence) -> Section {
    let note =
        "Snapshots of the period that may lack changes: the next full scan found some that increments had missed.";
    let columns = [("source", "source"), ("snapshots", "#snapshots"), ("first", "first"), ("last", "last")];
    let mut section = Section::new("changes_missed", "Snapshots that may lack changes", note, &columns);
    for source in &evidence.sources {
        let stale =
            source.complete().into_iter().filter(|it| source.retention.suspects.may_lack_changes.contains(it.0));
        let times: Vec<_> = stale.map(|(_, time)| time).filter(|time| evidence.period.contains(*time)).collect();
        if let Some((first, last)) = times.first().zip(times.last()) {
            let cells = [source.label(), cells::count(times.len() as u64), cells::time(*first), cells::time(*last)];
            section.push(cells, row(true, []));
        }
    }
    section
}

fn owners(evidence: &Evidence) -> Section {
    let note = "Who answered for each source at the period's end. Set an owner with `strongroom source set NAME --owner CONTACT`.";
    let columns = [
        ("source", "source"),
        ("owner", "owner"),
        ("environment", "environment"),
        ("engine", "engine"),
        ("policy_changes", "#policy changes"),
    ];
    let mut section = Section::new("owners", "Sources and owners", note, &columns);
    for source in &evidence.sources {
        let owner = source.policy().and_then(|policy| policy.owner.as_ref());
        let cells = [
            source.label(),
            cells::optional(owner, |owner| Cell::text(owner.as_str())),
            cells::optional(source.policy().and_then(|policy| policy.environment.as_ref()), |it| {
                Cell::text(it.as_str())
            }),
            cells::optional(source.row.facts.as_ref(), |facts| Cell::text(&facts.engine)),
            cells::count(source.during(&["contract.set"]).count() as u64),
        ];
        section.push(cells, row(false, source.ever(&["source.register", "contract.set", "source.retire"])));
    }
    section
}
