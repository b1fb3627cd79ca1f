//! Reads the audit log, and finds the backups and restores that have ended.

use std::collections::BTreeMap;
use std::ops::Range;
use strongroom_operations::govern::retention::impact::{SHORTENED_ACTION, dropped_since};

use strongroom_core::audit::AuditEvent;
use strongroom_core::error::Code;
use strongroom_core::id::RunId;
use strongroom_core::time::WallTime;
use strongroom_model::constants::DAMAGE_ACTION;
use strongroom_model::evidence::{DisclosureKind, field};
use strongroom_model::failure::Failure;
use strongroom_model::restores::{RESTORE_ACTION, ReportRestore};
use strongroom_model::runs::{RUN_RESULT_ACTION, RunOutcome, RunResult};
use strongroom_operations::installation::coordinator::audit::events;
use strongroom_operations::installation::coordinator::{Coordinator, operators};
use strongroom_operations::protect::status::journal::GAP_ACTION;
use strongroom_operations::protect::status::model::Overview;

use crate::alerts::{Event, RecordCounts};

/// Audit events in one request.
const AUDIT_PAGE: u32 = 256;
/// The audit action whose object is the id of a run that starts.
const RUN_START_ACTION: &str = "run.start";
/// How long the start of a run without a result is remembered.
const START_KEPT_US: i64 = 7 * 86_400_000_000;

/// When the runs without a result started, by their ids.
pub(super) type Starts = BTreeMap<String, WallTime>;

/// A backup run that has ended.
pub(super) struct Backup {
    pub(super) source: String,
    pub(super) run: RunId,
    pub(super) outcome: RunOutcome,
    /// Its end, if its start was not seen.
    pub(super) started: WallTime,
    pub(super) ended: WallTime,
}

/// A restore that has ended.
pub(super) struct Restore {
    pub(super) report: ReportRestore,
    pub(super) operator: String,
    pub(super) counts: Option<RecordCounts>,
    pub(super) ended: WallTime,
}

/// A backup or a restore.
pub(super) enum Operation {
    Backup(Backup),
    Restore(Restore),
}

impl Operation {
    pub(super) fn source(&self) -> &str {
        match self {
            Self::Backup(backup) => &backup.source,
            Self::Restore(restore) => restore.report.source.as_str(),
        }
    }
}

/// An error code and its meaning, which says nothing about the source.
pub(super) fn explained(code: u16) -> String {
    let title = Code::of_number(code).map(|code| format!(": {}", code.title().trim().trim_end_matches('.')));
    format!("SR{code:04}{}", title.unwrap_or_default())
}

/// Passes the events at some positions of the log to `visit`.
pub(super) fn read(
    coordinator: &mut Coordinator,
    mut leaves: Range<u64>,
    mut visit: impl FnMut(u64, AuditEvent),
) -> Result<(), Failure> {
    while !leaves.is_empty() {
        let page = coordinator.read("can't read the audit log", |rpc| events(rpc, leaves.start, AUDIT_PAGE))?;
        for (leaf, bytes) in leaves.clone().zip(&page.events) {
            if let Ok(event) = AuditEvent::decode(bytes) {
                visit(leaf, event);
            }
        }
        leaves.start += (page.events.len() as u64).max(1);
    }
    Ok(())
}

/// What the audit log has gained since the previous check.
pub(super) struct Activity {
    /// The position of the first new event; the size of the log if there is none.
    pub(super) first: u64,
    pub(super) operations: Vec<Operation>,
    /// One event for each copy in which damage was found, each long gap in a journal, each shorter retention, and
    /// each sensitive change.
    pub(super) warnings: Vec<Event>,
    /// The new requests for approval, and the decisions on them.
    pub(super) approvals: Vec<AuditEvent>,
    pub(super) starts: Starts,
}

impl Activity {
    /// Reads from `next` on. The first check looks back one page, but not to a time before `since`.
    pub(super) fn read(
        coordinator: &mut Coordinator,
        overview: &Overview,
        since: Option<WallTime>,
        next: Option<u64>,
        mut starts: Starts,
    ) -> Result<Self, Failure> {
        let end = overview.audit.events;
        let known = next.filter(|next| *next <= end);
        let (mut first, mut operations, mut damage) = (end, Vec::new(), BTreeMap::new());
        let (mut warnings, mut approvals, mut shortened) = (Vec::new(), Vec::new(), BTreeMap::new());
        let mut changes = Vec::new();
        read(coordinator, known.unwrap_or_else(|| end.saturating_sub(AUDIT_PAGE.into()))..end, |leaf, event| {
            if known.is_some() || since.is_none_or(|since| event.wall >= since) {
                first = first.min(leaf);
                operations.extend(operation(&event, overview, &mut starts));
                if event.action.as_str() == DAMAGE_ACTION {
                    damage.insert(event.object.as_str().to_owned(), event.wall);
                } else if event.action.as_str() == GAP_ACTION {
                    warnings.extend(Event::gap(event.object.as_str(), event.wall, &overview.sources));
                } else if event.action.as_str() == SHORTENED_ACTION {
                    shortened.entry(event.object.as_str().to_owned()).or_insert(event.wall);
                } else if crate::approvals::step_of(&event).is_some() {
                    approvals.push(event);
                } else if crate::changes::deed_of(&event).is_some() {
                    changes.push(event);
                }
            }
        })?;
        starts.retain(|_, started| overview.now.0.saturating_sub(started.0) < START_KEPT_US);
        let has_restores = operations.iter().any(|it| matches!(it, Operation::Restore(_)));
        let operators = if has_restores { operators::operators(coordinator)? } else { Vec::new() };
        for operation in &mut operations {
            if let Operation::Restore(restore) = operation
                && let Some(operator) = operators.iter().find(|it| it.identity == restore.operator)
            {
                restore.operator.clone_from(&operator.name);
            }
        }
        if has_restores {
            // The counts precede the report, so the previous check may have passed them.
            read(coordinator, first.saturating_sub(AUDIT_PAGE.into())..end, |_, event| {
                add_counts(&event, &mut operations);
            })?;
        }
        warnings.extend(crate::changes::announce(coordinator, &changes, overview)?);
        warnings.extend(damage.iter().filter_map(|(object, time)| Event::damage(object, *time, overview)));
        for source in &overview.sources {
            if let Some(time) = shortened.get(&source.source) {
                let dropped = dropped_since(coordinator, &source.source, *time)?;
                warnings.push(Event::shortened(source, dropped, *time));
            }
        }
        Ok(Self { first, operations, warnings, approvals, starts })
    }
}

/// If an event has the counts of a record restore, adds them to that restore.
fn add_counts(event: &AuditEvent, operations: &mut [Operation]) {
    if event.action.as_str() != DisclosureKind::Restore.action() || !event.result.as_str().is_empty() {
        return;
    }
    let object = event.object.as_str();
    let count = |key: &str| field(object, key)?.parse::<u64>().ok();
    for operation in operations {
        if let Operation::Restore(restore) = operation
            && object.split(' ').nth(1) == Some(restore.report.restore.to_string().as_str())
        {
            restore.counts = count("records").zip(count("left")).map(|(written, left)| RecordCounts { written, left });
        }
    }
}

/// The operation that an event ends. A start is added to `starts`.
fn operation(event: &AuditEvent, overview: &Overview, starts: &mut Starts) -> Option<Operation> {
    let (object, ended) = (event.object.as_str(), event.wall);
    match (event.action.as_str(), event.result.as_str()) {
        (RESTORE_ACTION, "") => {
            let operator = event.actor.as_str().to_owned();
            Some(Operation::Restore(Restore {
                report: ReportRestore::from_object(object)?,
                operator,
                counts: None,
                ended,
            }))
        }
        (RUN_START_ACTION, "") => {
            starts.entry(object.to_owned()).or_insert(event.wall);
            None
        }
        (RUN_RESULT_ACTION, "") => {
            let RunResult { source, run, outcome } = RunResult::from_object(object)?;
            let id = source.to_string();
            let source = overview.sources.iter().find(|it| it.source == id).map_or(id, |it| it.name.clone());
            let started = starts.remove(&run.to_string()).unwrap_or(ended);
            Some(Operation::Backup(Backup { source, run, outcome, started, ended }))
        }
        _ => None,
    }
}
