//! Collects what reports are made of: the sources with their snapshots, and their audit events.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::contract::Contract;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::restores::{RESTORE_ACTION, REVIEW_ACTION, ReportRestore, ReviewRestore};
use strongroom_model::runs::{RUN_RESULT_ACTION, RunOutcome, RunResult};
use strongroom_operations::coordinator::history::{self, Entry};
use strongroom_operations::coordinator::topology::Topology;
use strongroom_operations::coordinator::{Coordinator, rows};
use strongroom_operations::retention::Subject;
use strongroom_operations::status::model::Overview;
use strongroom_operations::{Client, status};
use strongroom_proto::operators::v1::{SnapshotRow, SourceRow};

use super::{Period, cells};
use crate::{Cell, Event, Row, Section};

/// The most events that one row cites.
const CITED_MAX: usize = 10;

/// Actions that are too frequent to keep, and that no report cites.
const IGNORED: [&str; 4] = ["source.read", "run.start", "run.finish", "run.force"];

/// Everything that a report is made of.
pub(super) struct Evidence {
    pub(super) period: Period,
    pub(super) overview: Overview,
    pub(super) topology: Topology,
    /// Registered sources, and those that were removed during or after the period.
    pub(super) sources: Vec<Source>,
    /// Runs in the period that ended before the cluster recorded their results.
    pub(super) unattributed_runs: u64,
}

/// One source.
pub(super) struct Source {
    pub(super) row: SourceRow,
    pub(super) retention: Subject,
    /// Its snapshots that are not forgotten, the newest first.
    pub(super) snapshots: Vec<SnapshotRow>,
    /// Its events, in the log's order. Of those outside the period, only the ones that describe lasting state.
    events: Vec<Entry>,
    period: Period,
}

impl Source {
    /// Its name, marked if it was removed.
    pub(super) fn label(&self) -> Cell {
        let name = &self.retention.name;
        Cell::text(if self.is_removed() { format!("{name} (removed)") } else { name.clone() })
    }

    pub(super) const fn is_removed(&self) -> bool {
        self.row.removed_ms > 0
    }

    pub(super) const fn policy(&self) -> Option<&Contract> {
        self.retention.state.policy.as_ref()
    }

    /// Its events with any of these actions, at any time.
    pub(super) fn ever<'a>(&'a self, actions: &'a [&str]) -> impl Iterator<Item = &'a Entry> {
        self.events.iter().filter(|entry| actions.contains(&entry.action.as_str()))
    }

    /// The same within the period.
    pub(super) fn during<'a>(&'a self, actions: &'a [&str]) -> impl Iterator<Item = &'a Entry> {
        self.ever(actions).filter(|entry| self.period.contains(entry.time))
    }

    /// The runs that ended in the period.
    pub(super) fn runs(&self) -> impl Iterator<Item = (&Entry, RunOutcome)> {
        self.during(&[RUN_RESULT_ACTION]).filter_map(|it| Some((it, RunResult::from_object(&it.object)?.outcome)))
    }

    /// The part of the period in which it was registered.
    pub(super) fn lifetime(&self) -> Period {
        let time = |action: &str| self.ever(&[action]).next().map(|entry| entry.time);
        let Period { from, to } = self.period;
        Period {
            from: time("source.register").map_or(from, |it| it.max(from)),
            to: time("source.retire").map_or(to, |it| it.min(to)),
        }
    }

    /// The times of its complete snapshots, in order. The catalog lacks collected ones, so the ends of their runs are used.
    pub(super) fn complete_times(&self) -> Vec<WallTime> {
        let history = &self.retention.history;
        let listed: BTreeSet<_> = history.iter().map(|it| it.snapshot).collect();
        let collected =
            self.ever(&[RUN_RESULT_ACTION]).filter_map(|it| match RunResult::from_object(&it.object)?.outcome {
                RunOutcome::Succeeded { snapshot } | RunOutcome::Durable { snapshot } => {
                    (!listed.contains(&snapshot)).then_some(it.time)
                }
                RunOutcome::Failed { .. } | RunOutcome::Abandoned => None,
            });
        let mut times: Vec<WallTime> =
            history.iter().filter(|it| it.is_complete).map(|it| it.taken).chain(collected).collect();
        times.sort();
        times
    }
}

/// A row that cites the last of these events.
pub(super) fn row<'a>(attention: bool, events: impl IntoIterator<Item = &'a Entry>) -> Row {
    let mut evidence: Vec<u64> = events.into_iter().map(|entry| entry.number).collect();
    let evidence_total = evidence.len() as u64;
    evidence.drain(..evidence.len().saturating_sub(CITED_MAX));
    evidence.sort_unstable();
    Row { attention, evidence, evidence_total, ..Row::default() }
}

impl Evidence {
    pub(super) fn read(client: &Client, period: Period, only: Option<&str>) -> Result<Self, Failure> {
        let mut coordinator = Coordinator::look(client)?;
        let rows = coordinator.source_rows(only)?;
        let mut events: BTreeMap<String, Vec<Entry>> =
            rows.iter().map(|row| (row.source.clone(), Vec::new())).collect();
        let mut sources = Vec::new();
        for row in rows {
            let (retention, snapshots) = (coordinator.subject(&row)?, coordinator.snapshots(&row.source)?);
            sources.push(Source { row, retention, snapshots, events: Vec::new(), period });
        }
        // A name may have been that of a removed source too; the registered one comes first.
        let by_name: BTreeMap<&str, &str> =
            sources.iter().rev().map(|it| (rows::name(&it.row), it.row.source.as_str())).collect();
        let by_snapshot: BTreeMap<_, &str> = sources
            .iter()
            .flat_map(|it| it.retention.history.iter().map(|entry| (entry.snapshot, it.row.source.as_str())))
            .collect();
        let (mut finished, mut recorded) = (0_u64, 0);
        // The runs just before the period decide the age at its start.
        let former = sources.iter().filter_map(|it| rows::journal(&it.row)).map(|it| it.history.former_rpo_s);
        let rpo_s = sources
            .iter()
            .filter_map(Source::policy)
            .map(Contract::snapshot_rpo_s)
            .chain(former)
            .max()
            .unwrap_or_default();
        let margin_us = i64::try_from(rpo_s.saturating_mul(2_000_000)).unwrap_or(i64::MAX);
        let read = Period { from: WallTime(period.from.0.saturating_sub(margin_us)), ..period };
        history::read_period(&mut coordinator, Some(read.from..=read.to), |entry| {
            let (action, is_within) = (entry.action.as_str(), period.contains(entry.time));
            finished += u64::from(is_within && action == "run.finish");
            recorded += u64::from(is_within && action == RUN_RESULT_ACTION);
            if IGNORED.contains(&action)
                || (!read.contains(entry.time) && [RUN_RESULT_ACTION, "placement.confirm"].contains(&action))
            {
                return;
            }
            let first = entry.object.split(' ').next().unwrap_or_default();
            let owner = match action {
                RESTORE_ACTION => ReportRestore::from_object(&entry.object)
                    .and_then(|it| by_snapshot.get(&it.snapshot).or_else(|| by_name.get(it.source.as_str())).copied()),
                "failover.finish" | "move.finish" => by_name.get(first).copied(),
                _ => Some(first),
            };
            if let Some(own) = owner.and_then(|owner| events.get_mut(owner)) {
                own.push(entry);
            }
        })?;
        for source in &mut sources {
            source.events = events.remove(&source.row.source).unwrap_or_default();
        }
        sources.retain(|it| only.is_some() || it.lifetime().from <= it.lifetime().to);
        let mut overview = status::gather(&mut coordinator, client.clock.as_ref())?;
        status::journal::add_saved_progress(client, &mut overview);
        Ok(Self {
            period,
            overview,
            topology: Topology::read(&mut coordinator)?,
            sources,
            unattributed_runs: finished.saturating_sub(recorded),
        })
    }

    /// The events that sections cite.
    pub(super) fn cited(&self, sections: &[Section]) -> Vec<Event> {
        let cited: BTreeSet<u64> =
            sections.iter().flat_map(|it| &it.rows).flat_map(|row| row.evidence.clone()).collect();
        let entries = self.sources.iter().flat_map(|source| &source.events).filter(|it| cited.contains(&it.number));
        let event = |it: &Entry| Event {
            event: it.number,
            time: it.time.to_rfc3339(),
            actor: it.actor.clone(),
            action: it.action.clone(),
            object: it.object.clone(),
        };
        let mut events: Vec<Event> = entries.map(event).collect();
        events.sort_by_key(|it| it.event);
        events
    }

    /// Who restored what.
    pub(super) fn restores(&self) -> Section {
        let note = "Restores and undos, as the operator's program reported them, with the owner's review. Restores without a \
                    coordinator (rescue, --from-agent) are not recorded.";
        let columns = [
            ("time", "time"),
            ("operator", "operator"),
            ("source", "source"),
            ("kind", "kind"),
            ("snapshot", "snapshot"),
            ("result", "result"),
            ("review", "review"),
        ];
        let mut section = Section::new("restores", "Restores", note, &columns);
        let mut all: Vec<(&Source, &Entry)> =
            self.sources.iter().flat_map(|it| it.during(&[RESTORE_ACTION]).map(move |entry| (it, entry))).collect();
        all.sort_by_key(|(_, entry)| entry.number);
        for (source, entry) in all {
            let Some(restore) = ReportRestore::from_object(&entry.object) else { continue };
            let reviews =
                source.ever(&[REVIEW_ACTION]).filter_map(|it| Some((it, ReviewRestore::from_object(&it.object)?)));
            let review = reviews.filter(|(_, review)| review.restore == restore.restore).last();
            let verdict = |(by, it): (&Entry, ReviewRestore)| {
                Cell::text(format!("{} by {}", if it.is_accepted { "signed off" } else { "flagged" }, by.actor))
            };
            let cells = [
                cells::time(entry.time),
                Cell::text(&entry.actor),
                source.label(),
                Cell::text(restore.kind.word()),
                cells::id(restore.snapshot),
                Cell::text(if restore.failed == 0 {
                    "succeeded".to_owned()
                } else {
                    format!("failed (SR{:04})", restore.failed)
                }),
                cells::optional(review, verdict),
            ];
            let attention = restore.failed != 0 || review.is_some_and(|(_, review)| !review.is_accepted);
            section.push(cells, row(attention, [entry].into_iter().chain(review.map(|(by, _)| by))));
        }
        section
    }
}
