//! Helpers for the rows of the coordinator's listings.

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::operators::v1::{SnapshotRow, SourceRow};
use strongroom_retention::journal::JournalStatus;
use strongroom_retention::suspects::SuspectSummary;

/// The name of a source, or its id if it has none.
pub fn name(row: &SourceRow) -> &str {
    row.facts.as_ref().map_or(row.source.as_str(), |facts| facts.name.as_str())
}

/// Decodes an id that the coordinator has returned.
pub fn bytes(id: &str) -> Result<Vec<u8>, Failure> {
    hex::decode(id).map_err(|_| Failure::new(Code::GroupRefused, "the cluster returned an invalid id"))
}

/// Parses the source id in a row.
pub fn id_of(row: &SourceRow) -> Result<SourceId, Failure> {
    row.source.parse().map_err(|_| Failure::new(Code::GroupRefused, "the cluster returned an invalid source id"))
}

/// Decodes the suspect snapshots in a row.
pub fn suspects(row: &SourceRow) -> Result<SuspectSummary, Failure> {
    if row.suspects.is_empty() {
        return Ok(SuspectSummary::default());
    }
    serde_json::from_slice(&row.suspects).attempt(|| format!("can't read the suspect snapshots of {}", name(row)))
}

/// The status of a source's journal, if it has one.
pub fn journal(row: &SourceRow) -> Option<JournalStatus> {
    is_continuous(row).then(|| serde_json::from_slice(&row.journal).unwrap_or_default())
}

/// Whether a source's policy is continuous, or ever was if the source is removed.
pub const fn is_continuous(row: &SourceRow) -> bool {
    !row.journal.is_empty()
}

/// The base snapshot and number of the agent's last reported segment, and the time until which nothing else happened.
pub fn journal_tip(row: &SourceRow) -> Option<(u64, u64, strongroom_core::time::WallTime)> {
    journal(row)?.progress.tip
}

/// Whether a text is the name or the id of a source.
pub(crate) fn is_named(row: &SourceRow, text: &str) -> bool {
    name(row) == text || row.source == text
}

/// Whether the catalog has a snapshot in a depot, even if that is unreachable or its copy is damaged.
pub fn is_in(snapshot: &SnapshotRow, depot: &str) -> bool {
    snapshot
        .places
        .iter()
        .chain(&snapshot.unreachable_places)
        .chain(&snapshot.damaged_places)
        .any(|place| place == depot)
}

/// The same without damaged copies.
pub fn is_intact_in(snapshot: &SnapshotRow, depot: &str) -> bool {
    snapshot.places.iter().chain(&snapshot.unreachable_places).any(|place| place == depot)
}

/// Whether every copy of a snapshot needs a corrupt or missing file.
pub(crate) const fn is_damaged(row: &SnapshotRow) -> bool {
    !row.damaged_places.is_empty() && row.places.is_empty() && row.unreachable_places.is_empty()
}

/// The error for a source without snapshots.
pub fn no_snapshots(name: &str) -> Failure {
    Failure::new(Code::NotFound, format!("the source {name} has no snapshots yet"))
        .advise(format!("Take one: strongroom backup {name}"))
}

/// The failure for a name that is not among the `known` ones.
pub fn unknown(name: &str, known: &[String]) -> Failure {
    let failure = Failure::new(Code::NotFound, format!("there is no source {name}"));
    if known.is_empty() {
        failure.advise("Register it first: strongroom source add NAME URL")
    } else {
        failure.advise(format!("The sources are: {}.", known.join(", ")))
    }
}

/// Refuses an action, such as `start a run`, for a source of imported dumps.
pub(crate) fn require_live(row: &SourceRow, action: &str) -> Result<(), Failure> {
    if !row.is_imported {
        return Ok(());
    }
    let cause = strongroom_agent_state::imports::no_database(name(row));
    Err(Failure::because(cause.code(), format!("can't {action}"), cause))
}
