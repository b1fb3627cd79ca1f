//! The observed state of a continuous source's journal.

use serde::Serialize;
use strongroom_core::time::WallTime;
use strongroom_model::text::time_or_null;
use strongroom_retention::journal::{JournalState, JournalStatus, Span};

use super::time;

/// The journal of a continuous source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct JournalSeen {
    /// What it is doing.
    pub state: JournalState,
    /// The start of the recovery window; null before the journal's first snapshot.
    #[serde(serialize_with = "time_or_null")]
    #[schemars(with = "Option<String>", extend("format" = "date-time"))]
    pub recoverable_from: Option<WallTime>,
    /// The newest recovery point that is known to have all its copies.
    #[serde(serialize_with = "time_or_null")]
    #[schemars(with = "Option<String>", extend("format" = "date-time"))]
    pub recoverable_until: Option<WallTime>,
    /// The age of that point.
    pub lag_ms: Option<u64>,
    /// The newest gaps in the window, the oldest first.
    pub gaps: Vec<GapSeen>,
    /// Whether the window may have other gaps too, which `log` lists.
    pub has_more_gaps: bool,
    /// The newest interval that failed its check.
    pub mismatch: Option<GapSeen>,
    /// The cause of an open gap or a failure.
    pub reason: Option<String>,
    /// By how much the next snapshot is overdue.
    pub snapshot_debt_ms: u64,
}

/// A time to which a source can't be recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct GapSeen {
    /// The last recovery point before it.
    #[serde(serialize_with = "time")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub from: WallTime,
    /// The first one after it; null while the gap is open.
    #[serde(serialize_with = "time_or_null")]
    #[schemars(with = "Option<String>", extend("format" = "date-time"))]
    pub until: Option<WallTime>,
}

impl From<JournalStatus> for JournalSeen {
    fn from(JournalStatus { state, window, lag_ms, snapshot_debt_ms, history, progress, .. }: JournalStatus) -> Self {
        let is_in_window = |end: WallTime| window.is_some_and(|it| end > it.from);
        let closed = |it: Span| GapSeen { from: it.from, until: Some(it.until) };
        // The heartbeat may be older than the snapshot that closed its gap.
        let open = progress.gap_since.filter(|from| history.gaps.last().is_none_or(|it| it.until <= *from));
        let open = open.filter(|_| window.is_some()).map(|from| GapSeen { from, until: None });
        let code = progress.failure.map(|code| format!("SR{code:04}"));
        let reason = code.into_iter().chain(Some(progress.reason).filter(|it| !it.is_empty()));
        Self {
            state,
            recoverable_from: window.map(|it| it.from),
            recoverable_until: window.map(|it| it.until),
            lag_ms,
            gaps: history.gaps.into_iter().filter(|it| is_in_window(it.until)).map(closed).chain(open).collect(),
            has_more_gaps: history.unlisted_until.is_some_and(is_in_window),
            mismatch: history.mismatch.map(closed),
            reason: reason.reduce(|code, text| format!("{code}: {text}")),
            snapshot_debt_ms,
        }
    }
}
