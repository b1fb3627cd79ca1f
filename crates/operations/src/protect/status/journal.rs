//! The findings about a continuous source's journal.

use strongroom_agent_state::history::{self, ReportedRun};
use strongroom_core::contract::QUOTA_REACHED;
use strongroom_model::text::{self, rough};
pub use strongroom_retention::journal::{GAP_ACTION, JournalState};
use strongroom_retention::{DAY_MS, elapsed_ms};

use super::model::{GapSeen, JournalSeen, Overview, SourceSeen};
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::finding::Finding;
use crate::protect::runs::Histories;

/// The kind of finding for a journal that did not lead to the snapshot after it. It lasts for a day.
pub const JOURNAL_MISMATCH: &str = "journal_mismatch";
/// The kind of finding for a journal that does not advance, while the source still meets its RPO.
pub const JOURNAL_INTERRUPTED: &str = "journal_interrupted";

impl JournalSeen {
    /// Why it does not advance, and what to do.
    fn problem(&self, source: &SourceSeen, is_room: bool) -> (String, String) {
        let name = &source.name;
        let check =
            format!("Read its agent's log, and check the server: strongroom source set {name} --continuous --plan");
        let snapshot = format!("If no run starts within a minute: strongroom backup {name}");
        let earlier = format!("The depots may have later transactions: strongroom log {name}");
        let (what, next) = match self.state {
            _ if source.paused => ("its journal is paused", format!("Resume it: strongroom schedule resume {name}")),
            _ if is_room => ("its journal is not kept while this host is stopped", "Run `strongroom up`.".to_owned()),
            JournalState::Stopped => {
                ("its agent does not report on its journal", format!("Start its agent. {earlier}"))
            }
            JournalState::Unknown => (
                "the new leader has no report on its journal yet",
                "Run `strongroom status` again in a few seconds.".to_owned(),
            ),
            JournalState::Starting => ("its journal waits for its first snapshot", snapshot),
            JournalState::Gap => ("its journal has a gap, and waits for a snapshot", snapshot),
            JournalState::Stalled if self.reason.as_ref().is_some_and(|it| it.contains(QUOTA_REACHED)) => (
                "its journal is stalled",
                format!("Journal segments count too. Raise the quota: strongroom source set {name} --quota SIZE"),
            ),
            JournalState::Stalled | JournalState::Following => ("its journal is stalled", check),
        };
        (self.reason.as_ref().map_or_else(|| what.to_owned(), |reason| format!("{what} ({reason})")), next)
    }
}

/// Extends the recovery windows of a stopped room, which has no heartbeats, by what its agent has saved.
pub fn add_saved_progress(client: &Client, overview: &mut Overview) {
    let Some(agent) = overview.is_room.then(|| client.local_agent().ok().flatten()).flatten() else { return };
    for source in overview.sources.iter_mut().filter(|it| it.protected && it.unprotected_ms.is_none()) {
        if let Some(journal) = &mut source.journal
            && let Some(until) = source.source.parse().ok().and_then(|id| agent.recovery_point(id))
            && journal.recoverable_until.is_some_and(|known| known < until)
        {
            let lag_ms = elapsed_ms(until, overview.now);
            (journal.recoverable_until, journal.lag_ms) = (Some(until), Some(lag_ms));
            source.debt_ms = source.debt_ms.min(lag_ms.saturating_sub(source.rpo_ms));
        }
    }
}

/// A class whose changes a source's journal lacks.
#[doc(hidden)]
#[derive(Clone, Debug, serde::Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct UncoveredClass {
    /// The source's name.
    pub source: String,
    /// The class; null without a key. At every recovery point it is as old as the preceding snapshot.
    pub class: Option<String>,
    /// Why the server's log does not describe it.
    pub reason: String,
}

/// The classes that the journals lack. The coordinator knows no class names, so each source's agent is asked.
#[doc(hidden)]
pub fn uncovered(client: &Client, overview: &Overview) -> Vec<UncoveredClass> {
    let mut found = Vec::new();
    for (source, newest) in newest_reports(client, overview).unwrap_or_default() {
        let entry = |class, reason| UncoveredClass { source: source.clone(), class, reason };
        if newest.uncovered.len() < newest.uncovered_count {
            let count = text::plural(newest.uncovered_count as u64, "class", "classes");
            found.push(entry(None, format!("{count}; --key shows the names")));
        }
        found.extend(newest.uncovered.into_iter().map(|(class, reason)| entry(Some(class), reason)));
    }
    found
}

fn newest_reports(client: &Client, overview: &Overview) -> Option<Vec<(String, ReportedRun)>> {
    let mut continuous = overview.sources.iter().filter(|it| it.journal.is_some()).peekable();
    continuous.peek()?;
    if overview.is_room {
        let agent = client.local_agent().ok()??;
        let newest = |it: &SourceSeen| Some((it.name.clone(), history::report(&agent, it.source.parse().ok()?).pop()?));
        return Some(continuous.filter_map(newest).collect());
    }
    let histories = Histories::new(client);
    let mut coordinator = Coordinator::look(client).ok()?;
    let rows = coordinator.sources().ok()?;
    let has_uncovered = |runs: &[ReportedRun]| runs.last().is_some_and(|it| it.uncovered_count > 0);
    let newest = |it: &SourceSeen| {
        Some((it.name.clone(), histories.report(&mut coordinator, rows.get(&it.name)?, has_uncovered)?.pop()?))
    };
    // Any other agent may be unreachable, and its source has a finding.
    let following = continuous.filter(|it| it.journal.as_ref().is_some_and(|it| it.state == JournalState::Following));
    Some(following.filter_map(newest).collect())
}

/// The message and the next step for a continuous source that exceeds its RPO.
pub(super) fn breach(source: &SourceSeen, is_room: bool) -> Option<(String, String)> {
    let journal = source.journal.as_ref().filter(|it| source.debt_ms > 0 && it.lag_ms.is_some())?;
    let (why, next) = journal.problem(source, is_room);
    Some((format!("its newest confirmed recovery point exceeds the RPO by {}: {why}", rough(source.debt_ms)), next))
}

/// The other findings about a source's journal.
pub(super) fn findings(source: &SourceSeen, overview: &Overview) -> Vec<Finding> {
    let Some(journal) = source.journal.as_ref().filter(|_| !source.disabled) else { return Vec::new() };
    let (name, mut findings) = (&source.name, Vec::new());
    let mut add = |kind, what: String, next: String| {
        findings.push(Finding::attention(kind, format!("source {name}"), what, next));
    };
    if journal.state != JournalState::Following && breach(source, overview.is_room).is_none() {
        let (what, next) = journal.problem(source, overview.is_room);
        add(JOURNAL_INTERRUPTED, what, next);
    } else if journal.snapshot_debt_ms > 0 && source.debt_ms == 0 {
        let what =
            format!("its next snapshot is {} overdue, so its journal grows unchecked", rough(journal.snapshot_debt_ms));
        add("snapshot_overdue", what, format!("Take a snapshot: strongroom backup {name}"));
    }
    if let Some(GapSeen { from, until: Some(until) }) = journal.mismatch
        && elapsed_ms(until, overview.now) < DAY_MS
    {
        let (from, until) = (text::time(from), text::time(until));
        let what =
            format!("its journal from {from} to {until} does not match the snapshot after it, so that time is a gap");
        let next = format!(
            "The snapshots are not affected. Look for writes that bypass the server's log: strongroom log {name}"
        );
        add(JOURNAL_MISMATCH, what, next);
    }
    findings
}
