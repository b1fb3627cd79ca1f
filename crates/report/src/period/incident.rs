//! The incident report of one source.

use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::runs::RunOutcome;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::read::change_filter::FilterRequest;
use strongroom_operations::read::diff::{DiffRequest, diff};
use strongroom_operations::read::suspect::{self, Assessment, SuspectChange};
use strongroom_proto::operators::v1::SnapshotRow;
use strongroom_retention::guard::{Guard, Now, Pause, Size};

use super::evidence::{Evidence, row};
use super::source::Source;
use super::{Period, cells};
use crate::{Cell, Figure, Row, Section};

/// A snapshot that is suspect, or that lost or rewrote a large share of the records.
struct MassChange<'a> {
    before: &'a SnapshotRow,
    after: &'a SnapshotRow,
    kind: &'static str,
}

/// The newest mass changes that are described by class.
const DESCRIBED_MAX: usize = 20;

fn assessment(snapshot: &SnapshotRow) -> Assessment {
    Assessment::named(&snapshot.comparison)
}

const fn taken(snapshot: &SnapshotRow) -> WallTime {
    WallTime(snapshot.cut_wall_us)
}

/// The suspect snapshots of the period, those that are still open from before it, and those that would pause deletions.
fn mass_changes<'a>(source: &'a Source, complete: &[&'a SnapshotRow], period: Period) -> Vec<MassChange<'a>> {
    let now = Now { cluster_ms: 0, wall: period.to, snapshots: 0, recoveries: 0, is_stopped_room: false };
    let findings = &source.retention.suspects.state;
    let flagged = findings.flagged();
    let change = |after: &'a SnapshotRow| {
        let before = *complete.get(complete.partition_point(|it| it.sequence < after.sequence).checked_sub(1)?)?;
        let is_open = assessment(after) == Assessment::Suspect && taken(after) <= period.to;
        let mut earlier = source.retention.history.iter().rev().skip_while(|it| it.sequence > after.sequence);
        let own = earlier.next().filter(|_| is_open || period.contains(taken(after)))?;
        let mut guard = Guard::new(now, before.records, earlier.find(|it| it.is_full).map_or(0, |it| it.pack_bytes));
        let (sequence, records) = (after.sequence, after.records);
        let size =
            Size { sequence, records, pack_bytes: own.pack_bytes, is_full: own.is_full, is_complete: own.is_complete };
        guard.observe_reported(size, findings.is_compared(sequence), findings.open());
        let is_repair = assessment(before).has_suspect_change() && assessment(after) == Assessment::Normal;
        let kind = match guard.pause(now).filter(|_| !is_repair) {
            Some(Pause::RecordsLost { .. }) => "records lost",
            Some(_) => "records rewritten",
            None => flagged.contains(sequence).then_some("suspect change")?,
        };
        Some(MassChange { before, after, kind })
    };
    source.snapshots.iter().rev().filter_map(change).collect()
}

/// The details of the newest suspect snapshots. Without a key there are none, and the section on losses says why.
fn details(client: &Client, source: &Source, changes: &[MassChange<'_>]) -> Vec<SuspectChange> {
    let flagged = source.retention.suspects.state.flagged();
    let suspect = changes.iter().rev().filter(|it| flagged.contains(it.after.sequence)).take(DESCRIBED_MAX);
    let snapshots: Vec<_> = suspect.filter_map(|it| it.after.snapshot.parse().ok()).collect();
    suspect::changes(client, &snapshots).unwrap_or_default()
}

fn mass_section(source: &Source, changes: &[MassChange<'_>], details: &[SuspectChange]) -> Section {
    let note = "Suspect snapshots, including open ones from before the period, and snapshots that lost a third of the \
                records or rewrote a large share of them.";
    let columns = [
        ("taken", "taken"),
        ("snapshot", "snapshot"),
        ("change", "change"),
        ("records_before", "#records before"),
        ("records_after", "#after"),
        ("comparison", "comparison"),
        ("details", "details"),
    ];
    let mut section = Section::new("mass_changes", "Mass changes", note, &columns);
    for MassChange { before, after, kind } in changes {
        let described = details.iter().find(|it| it.snapshot.to_string() == after.snapshot);
        let cells = [
            cells::time(taken(after)),
            cells::id(&after.snapshot),
            Cell::text(*kind),
            cells::count(before.records),
            cells::count(after.records),
            Cell::text(assessment(after).text()),
            cells::optional(described.map(SuspectChange::summary), Cell::text),
        ];
        section.push(cells, row_of(source, after, assessment(after) != Assessment::Accepted));
    }
    section
}

/// A row that cites the run which took a snapshot.
fn row_of(source: &Source, snapshot: &SnapshotRow, attention: bool) -> Row {
    row(attention, source.runs().map(|(entry, _)| entry).filter(|entry| entry.object.ends_with(&snapshot.snapshot)))
}

pub(super) fn build(client: &Client, evidence: &Evidence) -> Result<(Vec<Figure>, Vec<Section>), Failure> {
    let source = evidence.sources.first().ok_or_else(|| Failure::new(Code::NotFound, "there is no such source"))?;
    let period = evidence.period;
    let mut complete: Vec<&SnapshotRow> =
        source.snapshots.iter().filter(|it| it.is_complete && taken(it) <= period.to).collect();
    complete.sort_by_key(|it| it.sequence);
    let changes = mass_changes(source, &complete, period);
    let newest = complete.last().copied();
    let accidents: Vec<_> = changes.iter().filter(|it| assessment(it.after) != Assessment::Accepted).collect();
    let is_before = |it: &SnapshotRow| accidents.first().is_none_or(|first| it.sequence < first.after.sequence);
    let good = complete.iter().copied().rfind(|it| is_before(it) && !assessment(it).has_suspect_change());
    let at_start = complete.iter().rfind(|it| taken(it) <= period.from).or(complete.first()).copied();
    let compared = accidents
        .first()
        .zip(accidents.last())
        .map(|(first, last)| (first.before, last.after))
        .or(at_start.zip(newest));

    let note = "The newest complete snapshot without a suspect change, before the first mass change that was not accepted. \
                A smaller accident is not detected: see what was lost, and widen the period.";
    let columns = [("snapshot", "snapshot"), ("taken", "taken"), ("records", "#records"), ("depots", "stored in")];
    let mut last_good = Section::new("last_good", "Last good snapshot", note, &columns);
    if let Some(it) = good {
        let cells = [
            cells::id(&it.snapshot),
            cells::time(taken(it)),
            cells::count(it.records),
            Cell::text(it.places.join(", ")),
        ];
        last_good.push(cells, row_of(source, it, it.places.is_empty()));
    }
    let details = details(client, source, &changes);
    let mass = mass_section(source, &changes, &details);
    let (failed, restores, (lost, removed)) =
        (failed_runs(source), super::access::restores(evidence), losses(client, source, compared)?);
    let number = |one, many, section: &Section| Figure {
        label: if section.rows.len() == 1 { one } else { many },
        value: section.rows.len().to_string(),
        section: section.id,
        attention: section.attention() > 0,
    };
    let summary = vec![
        Figure {
            label: "last good snapshot",
            value: cells::optional(good, |it| cells::id(&it.snapshot)).1,
            section: "last_good",
            attention: good.is_none(),
        },
        number("failed run", "failed runs", &failed),
        number("mass change", "mass changes", &mass),
        Figure {
            label: if removed == Some(1) { "record deleted" } else { "records deleted" },
            value: cells::optional(removed, cells::count).1,
            section: "lost",
            attention: removed > Some(0),
        },
        number("restore", "restores", &restores),
    ];
    Ok((summary, vec![last_good, failed, mass, lost, restores, checklist(source, good, &details)]))
}

fn failed_runs(source: &Source) -> Section {
    let note = format!(
        "Runs that ended without a complete snapshot. `strongroom runs {}` has the full reasons of recent ones.",
        source.retention.name
    );
    let mut section =
        Section::new("failed_runs", "Failed runs", &note, &[("time", "time"), ("code", "code"), ("next", "remedy")]);
    for (entry, outcome) in source.runs() {
        let (code, next) = match outcome {
            RunOutcome::Failed { code } => (format!("SR{code:04}"), Code::of_number(code).map(Code::remedy)),
            RunOutcome::Abandoned => ("abandoned".to_owned(), None),
            RunOutcome::Succeeded { .. } | RunOutcome::Durable { .. } => continue,
        };
        section
            .push([cells::time(entry.time), Cell::text(code), cells::optional(next, Cell::text)], row(true, [entry]));
    }
    section
}

/// The differences between two snapshots, and the number of deleted records if they could be compared.
fn losses(
    client: &Client,
    source: &Source,
    compared: Option<(&SnapshotRow, &SnapshotRow)>,
) -> Result<(Section, Option<u64>), Failure> {
    let columns = [("class", "class"), ("removed", "#deleted"), ("changed", "#changed"), ("added", "#added")];
    let section = |note: &str| Section::new("lost", "What was lost", note, &columns);
    let Some((before, after)) = compared.filter(|(before, after)| before.sequence < after.sequence) else {
        return Ok((section("The period has no two snapshots to compare."), None));
    };
    let differences = match diff(
        client,
        &DiffRequest { before: &before.snapshot, after: &after.snapshot, class: None, records: false },
        &FilterRequest::default(),
    ) {
        Err(failure) if failure.code() == Code::Interrupted => return Err(failure),
        Err(failure) => {
            return Ok((section(&format!("Not determined: {}. {}", failure.chain().join(": "), failure.next())), None));
        }
        Ok(differences) => differences,
    };
    let [from, to] = [before, after].map(|it| format!("{} ({})", text::short(&it.snapshot), text::time(taken(it))));
    let profile = strongroom_operations::read::profiles::of_snapshot(client, &after.snapshot)?.unwrap_or_default();
    let has_owners = profile.records.iter().any(|rule| rule.owner.is_some());
    let columns: Vec<_> = columns.into_iter().chain(has_owners.then_some(("owner", "owner"))).collect();
    let note = format!(
        "Records that differ between the snapshots {from} and {to}. Changes that no snapshot captured are not included."
    );
    let mut section = Section::new("lost", "What was lost", &note, &columns);
    for it in &differences.classes {
        let counts = [it.removed, it.changed, it.added].map(cells::count);
        let owner = has_owners.then(|| cells::optional(profile.owner(&it.class), Cell::text));
        section.push(
            [Cell::text(&it.class)].into_iter().chain(counts).chain(owner),
            row_of(source, after, it.removed > 0),
        );
    }
    Ok((section, Some(differences.classes.iter().map(|it| it.removed).sum())))
}

fn checklist(source: &Source, good: Option<&SnapshotRow>, details: &[SuspectChange]) -> Section {
    let name = &source.retention.name;
    let since = good.map_or_else(|| "yesterday".to_owned(), |it| taken(it).to_rfc3339());
    let good = good.map_or_else(|| "SNAPSHOT".to_owned(), |it| text::short(&it.snapshot));
    let steps = [
        ("Keep the last good snapshot from being deleted.", format!("hold add {good} --reason incident")),
        ("Find out who changed what, and when.", format!("timeline {name} --since {since}")),
        ("List the records that differ from the last good snapshot.", format!("diff {good} {name}@latest --records")),
        (
            "Restore what is still missing, and have the owner sign it off.",
            format!("restore {good} --to {name} --class CLASS --plan"),
        ),
        ("For the next days, compare the live source with its newest snapshot.", format!("drift {name}")),
        (
            "For the next days, look for references that have broken since.",
            format!("verify --live {name} --against {good}"),
        ),
        ("Resume retention if it is still paused after the repair and a backup.", format!("forget {name} --resume")),
        ("Review the RPO against what was lost.", format!("schedule show {name}")),
        ("Prove that the source can be restored again.", format!("drill run {name}")),
    ];
    let mut section = Section::new(
        "checklist",
        "Post-mortem checklist",
        "Steps to take after the incident.",
        &[("step", "step"), ("command", "command")],
    );
    let is_open =
        |it: &&SuspectChange| source.retention.suspects.listed.iter().any(|open| open.snapshot == it.snapshot);
    for command in details.iter().filter(is_open).flat_map(|it| &it.revert_commands) {
        section.push(
            [Cell::text("Revert the suspect change, unless it was intended."), Cell::text(command)],
            Row::default(),
        );
    }
    for (step, command) in steps {
        section.push([Cell::text(step), Cell::text(format!("strongroom {command}"))], Row::default());
    }
    section
}
