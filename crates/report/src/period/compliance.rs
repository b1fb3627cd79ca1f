//! The compliance report.

use std::collections::BTreeSet;

use strongroom_model::failure::Failure;
use strongroom_model::runs::RunOutcome;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::policy::format;
use strongroom_operations::retention::holds;

use super::evidence::{Evidence, row};
use super::{cells, controls, objectives};
use crate::{Cell, Figure, Section};

pub(super) fn build(client: &Client, evidence: &Evidence) -> Result<(Vec<Figure>, Vec<Section>), Failure> {
    let (backups, success) = backups(evidence);
    let (rpo, rto, drills) = (objectives::rpo(evidence), objectives::rto(evidence), objectives::drills(evidence));
    let (retention, placement) = (retention(evidence), placement(evidence));
    let share = |label, section: &Section| Figure {
        label,
        value: format!("{} of {}", section.rows.len() - section.attention(), section.rows.len()),
        section: section.id,
        attention: section.attention() > 0,
    };
    let summary = vec![
        success,
        share("sources met their RPO", &rpo),
        share("sources met their RTO", &rto),
        share("sources passed their drills", &drills),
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
        evidence.restores(),
        owners(evidence),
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
        let subject = &source.retention;
        let stale = subject.history.iter().filter(|it| subject.suspects.may_lack_changes.contains(it.sequence));
        let times: Vec<_> = stale.map(|it| it.taken).filter(|time| evidence.period.contains(*time)).collect();
        if let Some((first, last)) = times.first().zip(times.last()) {
            let cells = [source.label(), cells::count(times.len() as u64), cells::time(*first), cells::time(*last)];
            section.push(cells, row(true, []));
        }
    }
    section
}

fn retention(evidence: &Evidence) -> Section {
    let note = "The state at the time of this report. A snapshot is overdue if the rule no longer keeps it and it has not been \
                forgotten yet.";
    let columns = [
        ("source", "source"),
        ("rule", "rule"),
        ("snapshots", "#kept"),
        ("oldest", "oldest"),
        ("overdue", "#overdue"),
        ("result", "result"),
    ];
    let mut section = Section::new("retention", "Retention", note, &columns);
    for source in &evidence.sources {
        let (state, forgotten) = (&source.retention.state, source.retention.state.deletions.tombstones().forgotten);
        let mut decided = state.decide(&source.retention.history, jiff::tz::db(), evidence.overview.now);
        decided.retain(|(entry, _)| !forgotten.contains(entry.sequence));
        let overdue = decided.iter().filter(|(_, reason)| !reason.keeps()).count() as u64;
        let result = match &state.pause {
            _ if !state.is_active => "inactive".to_owned(),
            Some(pause) => format!("paused: {pause}"),
            None if overdue > 0 => "deletion is due".to_owned(),
            None => "followed".to_owned(),
        };
        let cited = source.ever(&["source.register", "retention.activate"]).chain(source.during(&[
            "snapshot.forget",
            "snapshot.undo",
            "retention.collect",
            "retention.resume",
            "source.erase",
        ]));
        let cited = row(result != "followed", cited);
        let cells = [
            source.label(),
            cells::optional(source.policy(), |policy| Cell::text(format::retention(&policy.retention))),
            cells::count(decided.len() as u64),
            cells::optional(decided.iter().map(|(entry, _)| entry.taken).min(), cells::time),
            cells::count(overdue),
            Cell::text(result),
        ];
        section.push(cells, cited);
    }
    section
}

fn holds(client: &Client, evidence: &Evidence) -> Result<Section, Failure> {
    let note = "Legal holds that are in force, or were in force during the period.";
    let columns = [
        ("source", "source"),
        ("hold", "hold"),
        ("added", "added"),
        ("added_by", "by"),
        ("reason", "reason"),
        ("state", "state"),
    ];
    let mut section = Section::new("holds", "Legal holds", note, &columns);
    let current = holds::list(client, None)?;
    for source in &evidence.sources {
        for added in source.ever(&["hold.add"]) {
            let words: Vec<&str> = added.object.splitn(3, ' ').collect();
            let [_, id, reason] = words[..] else { continue };
            let released = source.ever(&["hold.release"]).find(|it| it.object.split([' ', ':']).nth(1) == Some(id));
            if released.is_some_and(|it| it.time < evidence.period.from || added.time > evidence.period.to) {
                continue;
            }
            let line = current.iter().find(|it| id.starts_with(&it.hold));
            let state = match (released, line) {
                (Some(it), _) => format!("released at {} by {}", text::time(it.time), it.actor),
                (None, Some(line)) => format!("in force: {}", line.covers),
                (None, None) => "not in force".to_owned(),
            };
            let reason = line.map_or(reason, |line| &line.reason);
            let cells = [
                source.label(),
                Cell::text(id),
                cells::time(added.time),
                Cell::text(&added.actor),
                Cell::text(reason),
                Cell::text(state),
            ];
            section.push(cells, row(released.is_none() && line.is_none(), [added].into_iter().chain(released)));
        }
    }
    Ok(section)
}

fn placement(evidence: &Evidence) -> Section {
    let note = "Where copies are at the time of this report. `strongroom placement SOURCE --at TIME` gives signed evidence for \
                any earlier time.";
    let columns = [
        ("source", "source"),
        ("allowed", "allowed in"),
        ("depots", "stored in"),
        ("copies_required", "#copies required"),
        ("copies", "#copies"),
        ("result", "result"),
    ];
    let mut section = Section::new("placement", "Placement", note, &columns);
    for source in evidence.sources.iter().filter(|it| !it.is_removed()) {
        let it = &source.row;
        let places = source.snapshots.iter().flat_map(|row| row.places.iter().chain(&row.unreachable_places));
        let places: BTreeSet<&String> = places.chain(&it.forbidden_depots).collect();
        let depots = evidence.topology.depots.iter().filter(|depot| places.contains(&depot.name));
        let jurisdiction = |site: &str| evidence.topology.jurisdiction_of_site(site).unwrap_or("unknown");
        let depots: Vec<String> =
            depots.map(|depot| format!("{} ({})", depot.name, jurisdiction(&depot.site))).collect();
        let result = if !it.forbidden_depots.is_empty() {
            format!("forbidden copy in {}", it.forbidden_depots.join(", "))
        } else if it.copies_reachable < it.copies_required || it.unprotected_ms.is_some() {
            "lacks copies".to_owned()
        } else {
            "compliant".to_owned()
        };
        let cited = source.during(&["placement.confirm"]).last().into_iter();
        let cited = row(
            result != "compliant",
            cited.chain(source.ever(&[
                "policy.set",
                "policy.widen",
                "policy.lock",
                "placement.begin",
                "placement.end",
            ])),
        );
        let cells = [
            source.label(),
            cells::optional(source.policy(), |policy| Cell::text(format::jurisdictions(&policy.jurisdictions))),
            Cell::text(depots.join(", ")),
            cells::count(it.copies_required.into()),
            cells::count(it.copies_reachable.into()),
            Cell::text(result),
        ];
        section.push(cells, cited);
    }
    section
}

fn owners(evidence: &Evidence) -> Section {
    let note = "Who answers for each source. Set an owner with `strongroom source set NAME --owner CONTACT`.";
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
        section.push(cells, row(owner.is_none(), source.ever(&["source.register", "contract.set", "source.retire"])));
    }
    section
}
