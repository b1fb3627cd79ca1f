//! Converts the requests and replies about retention.

use strongroom_core::id::SourceId;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::operators::v1::{self as wire, GetRetentionRequest, RetentionSummary};
use strongroom_retention::change::Change;
use strongroom_retention::guard::Now;
use strongroom_retention::state::StateDocument;
use strongroom_retention::suspects::SuspectSummary;

use super::commands::Malformed;
use super::listings::source_of;
use crate::server::failure::{rejected, unreadable};
use crate::state::catalog::retention::erasures::{self, ChangeErasure};
use crate::state::catalog::retention::{ChangeRetention, suspects};
use crate::state::{Command, Rows, Unreadable, query, retention};

pub(super) fn command(source: SourceId, message: &wire::ChangeRetention) -> Result<Command, Malformed> {
    match serde_json::from_slice(&message.change).map_err(|_| "the change is not valid")? {
        Change::Import(_) => Err("only the rebuild of a room imports tombstones"),
        change => Ok(ChangeRetention { source, change, is_stopped_room: false }.into()),
    }
}

pub(super) fn erasure(source: SourceId, message: &wire::ChangeErasure) -> Result<Command, Malformed> {
    let details = serde_json::from_slice(&message.details).map_err(|_| "the erasure's details are not valid")?;
    Ok(ChangeErasure { source, id: message.id, encrypted: message.encrypted.clone(), details }.into())
}

/// Returns a source's retention state, its erasures, or a page of its snapshot history as JSON, depending on the
/// request.
pub(super) fn document(rows: &Rows, request: &GetRetentionRequest, now: Now) -> Result<Vec<u8>, Failure> {
    let source = source_of(rows, &request.source)?;
    let json = if request.erasures {
        serde_json::to_vec(&erasures::list(rows, source).map_err(|error| unreadable(&error))?)
    } else if let Some(after) = request.after {
        serde_json::to_vec(&retention::history(rows, source, after).map_err(|error| unreadable(&error))?)
    } else {
        let state = retention::state(rows, source, now).map_err(|error| unreadable(&error))?;
        let state = state.ok_or_else(|| rejected("missing", "there is no such source"))?;
        let state = retention::sets::with_set_shares(rows, state).map_err(|error| unreadable(&error))?;
        let absorbing = retention::absorbing(rows, source).map_err(|error| unreadable(&error))?;
        serde_json::to_vec(&StateDocument { state, absorbing })
    };
    json.map_err(|error| rejected("malformed", &error.to_string()))
}

/// A source's suspect snapshots as JSON.
pub(super) fn findings(rows: &Rows, source: SourceId, now: Now) -> Result<Vec<u8>, Unreadable> {
    let summary = Some(suspects::summary(rows, source, Some(now))?).filter(|it| *it != SuspectSummary::default());
    Ok(summary.and_then(|it| serde_json::to_vec(&it).ok()).unwrap_or_default())
}

pub(super) fn summary(rows: &Rows, source: SourceId, now: Now) -> Result<Option<RetentionSummary>, Unreadable> {
    let Some(state) = retention::state(rows, source, now)? else { return Ok(None) };
    let (stored_bytes, quota_bytes) = retention::usage(rows, source)?;
    let mut summary = RetentionSummary {
        is_active: state.is_active,
        pause: state.pause.map_or_default(|pause| pause.to_string()),
        has_erasures: !erasures::list(rows, source)?.is_empty(),
        has_tombstones: state.deletions.version > 0,
        holds: u32::try_from(state.holds.len()).unwrap_or(u32::MAX),
        stored_bytes,
        quota_bytes,
        ..RetentionSummary::default()
    };
    for (depot, report, _) in state.reports {
        let failed = query::depot(rows, &depot)?.zip(report.failure);
        summary.failed_depots.extend(failed.map(|(row, code)| (row.name.to_string(), code.into())));
    }
    Ok(Some(summary))
}
