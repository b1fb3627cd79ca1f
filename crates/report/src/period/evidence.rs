//! Collects what reports are made of: the sources with their snapshots, and the audit events.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::time::WallTime;
use strongroom_model::evidence::POLICY_ARCHIVE_ACTION;
use strongroom_model::failure::Failure;
use strongroom_model::runs::RUN_RESULT_ACTION;
use strongroom_operations::Client;
use strongroom_operations::govern::events::{ObjectNames, archived_policy};
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::history::{self, Entry, Selection};
use strongroom_operations::installation::coordinator::topology::Topology;
use strongroom_operations::protect::status;
use strongroom_operations::protect::status::model::Overview;
use strongroom_operations::restore::history::RestoreLog;
use strongroom_retention::journal::BREACH_ACTION;

use super::source::Source;
use super::{DAY_US, Period};
use crate::{Event, Row, Section};

/// The most events that one row cites.
const CITED_MAX: usize = 10;

/// Actions that are too frequent to keep, and that no report cites.
const IGNORED: [&str; 7] =
    ["source.read", "run.start", "run.finish", "run.force", "run.queue", "receipt.register", "snapshot.commit"];

/// The actions that matter to a closed period even if they follow it.
const RETROSPECTIVE: [&str; 3] = ["source.register", POLICY_ARCHIVE_ACTION, BREACH_ACTION];

/// The actions of a coordinator's recovery.
const RECOVERY: [&str; 2] = ["group.refound", "snapshot.regain"];

/// Everything that a report is made of.
pub(super) struct Evidence {
    pub(super) period: Period,
    /// Whether the period ended before the report was requested. Today's state then has no say in it.
    pub(super) is_closed: bool,
    pub(super) overview: Overview,
    pub(super) topology: Topology,
    /// The sources that were registered at any time in the period, by name.
    pub(super) sources: Vec<Source>,
    /// Those that were removed before it.
    pub(super) former_sources: Vec<Source>,
    /// The events that are about no source, and the refused ones.
    pub(super) events: Vec<Entry>,
    pub(super) restores: RestoreLog,
    pub(super) names: ObjectNames,
    /// Runs in the period that ended before the cluster recorded their results.
    pub(super) unattributed_runs: u64,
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
    pub(super) fn read(client: &Client, period: Period, is_closed: bool, only: Option<&str>) -> Result<Self, Failure> {
        let mut coordinator = Coordinator::look(client)?;
        let mut sources = Vec::new();
        for row in coordinator.source_rows(only)? {
            let (retention, snapshots) = (coordinator.subject(&row)?, coordinator.snapshots(&row.source)?);
            let (events, former_policies) = (Vec::new(), Vec::new());
            sources.push(Source {
                row,
                retention,
                snapshots,
                events,
                former_policies,
                period,
                is_closed,
                has_gaps: false,
            });
        }
        sources.sort_by_key(|it| (it.retention.name.clone(), it.row.created_ms));
        let mut overview = status::gather(&mut coordinator, client.clock.as_ref())?;
        status::journal::add_saved_progress(client, &mut overview);
        let mut evidence = Self {
            period,
            is_closed,
            overview,
            topology: Topology::read(&mut coordinator)?,
            names: ObjectNames(sources.iter().map(|it| (it.row.source.clone(), it.retention.name.clone())).collect()),
            sources,
            former_sources: Vec::new(),
            events: Vec::new(),
            restores: RestoreLog::default(),
            unattributed_runs: 0,
        };
        let is_relevant = |it: &Source| it.lifetime().from <= it.lifetime().to;
        // The last snapshot before the period decides the age at its start, and may be much older.
        for days in [8, 64, 512, 32_768] {
            let from = WallTime(period.from.0.saturating_sub(days * DAY_US));
            evidence.read_events(&mut coordinator, from)?;
            if evidence.sources.iter().all(|it| !is_relevant(it) || !it.needs_events_before(from)) {
                break;
            }
        }
        let others = evidence.sources.extract_if(.., |it| only.is_none() && !is_relevant(it));
        evidence.former_sources = others.filter(Source::is_removed).collect();
        Ok(evidence)
    }

    /// Replaces all events with those of the log, where the routine ones start at `from`.
    fn read_events(&mut self, coordinator: &mut Coordinator, from: WallTime) -> Result<(), Failure> {
        (self.events, self.restores) = Default::default();
        let mut by_id = BTreeMap::new();
        for (index, source) in self.sources.iter_mut().enumerate() {
            (source.events, source.former_policies) = Default::default();
            by_id.insert(source.row.source.clone(), index);
        }
        let (mut finished, mut recorded, mut has_gaps) = (0_u64, 0, false);
        let to = if self.is_closed { self.period.to } else { WallTime(i64::MAX) };
        history::search(coordinator, Selection::Period(Some(from..=to)), |entry, attachment| {
            let (action, is_done) = (entry.action.as_str(), entry.refusal.is_none());
            let counts = is_done && self.period.contains(entry.time);
            finished += u64::from(counts && action == "run.finish");
            recorded += u64::from(counts && action == RUN_RESULT_ACTION);
            has_gaps |= RECOVERY.contains(&action);
            if (is_done && IGNORED.contains(&action)) || (entry.time > to && !RETROSPECTIVE.contains(&action)) {
                return;
            }
            self.restores.read(&entry);
            self.names.learn(&entry);
            let first = entry.object.split(' ').next().unwrap_or_default();
            let index = match action {
                "failover.finish" | "move.finish" => self.position_of(first, entry.time),
                _ => by_id.get(first).copied(),
            };
            match index.filter(|_| is_done).and_then(|index| self.sources.get_mut(index)) {
                Some(source) => {
                    source.former_policies.extend(archived_policy(attachment).map(|policy| (entry.clone(), policy)));
                    source.events.push(entry);
                }
                None => self.events.push(entry),
            }
        })?;
        self.sources.iter_mut().for_each(|it| it.has_gaps = has_gaps);
        self.unattributed_runs = finished.saturating_sub(recorded);
        Ok(())
    }

    /// The source that last had a name at a time.
    fn position_of(&self, name: &str, time: WallTime) -> Option<usize> {
        self.sources
            .iter()
            .rposition(|it| it.retention.name == name && it.registered().is_some_and(|since| since <= time))
    }

    /// All events that were read, in the log's order.
    pub(super) fn all_events(&self) -> Vec<&Entry> {
        let of_sources = self.sources.iter().chain(&self.former_sources).flat_map(|it| &it.events);
        let mut all: Vec<&Entry> = of_sources.chain(&self.events).collect();
        all.sort_by_key(|it| it.number);
        all
    }

    /// The events that sections cite.
    pub(super) fn cited(&self, sections: &[Section]) -> Vec<Event> {
        let cited: BTreeSet<u64> =
            sections.iter().flat_map(|it| &it.rows).flat_map(|row| row.evidence.clone()).collect();
        let event = |it: &Entry| Event {
            event: it.number,
            time: it.time.to_rfc3339(),
            actor: it.actor.clone(),
            action: it.action.clone(),
            object: it.object.clone(),
        };
        self.all_events().into_iter().filter(|it| cited.contains(&it.number)).map(event).collect()
    }
}
