//! Restores the pause of a source's deletions to a coordinator that was rebuilt without a state backup of that source.
//!
//! A stopped room saves the guard whenever it changes, so a pause stays as it was, resumed or not. Where that copy is
//! missing or out of date, deletion pauses on doubt.

use strongroom_coordinator::state::catalog::retention::Tracked;
use strongroom_coordinator::state::catalog::retention::suspects::{self, ImportFindings};
use strongroom_coordinator::state::cluster::features::EnableFeatures;
use strongroom_coordinator::state::{Command, Rows, Unreadable, query, retention};
use strongroom_core::id::SourceId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_retention::guard::{Guard, Size};
use strongroom_retention::rules::Entry;
use strongroom_retention::suspects::{StaleMarks, Suspects};

use crate::room::coordinator::{RoomCoordinator, state_unreadable};

impl RoomCoordinator<'_> {
    /// Replaces what the guard has observed during the rebuild. The findings must be restored first.
    pub(super) fn restore_pause(&mut self, source: SourceId) -> Result<(), Failure> {
        let Some(guard) = self.restored_guard(source).attempt(state_unreadable)? else { return Ok(()) };
        let (findings, stale) = (Suspects::default(), StaleMarks::default());
        let import = Command::from(ImportFindings { source, findings, stale, guard: Some(guard) });
        let what = || "can't restore the state of retention";
        self.submit(vec![EnableFeatures { level: import.feature_level() }.into()], what)?;
        self.submit(vec![import], what).map(drop)
    }

    /// `None` if the source needs no guard yet.
    fn restored_guard(&self, source: SourceId) -> Result<Option<Guard>, Unreadable> {
        let (room, rows) = (self.room(), self.rows());
        let now = retention::now(rows, self.member().accrued_ms(), room.clock().wall(), true)?;
        let (saved, observed) = room.saved_findings(source).map_or((None, 0), |it| (it.guard, it.newest));
        let mut guard = saved.map_or_else(|| Guard::new(now, 0, 0), |it| it.rebased(now));
        observe_after(rows, source, observed, &mut guard)?;
        if !room.imported_names.is_empty() {
            // A new room for an existing depot has no pause to lose.
            guard.resume(now);
        } else if room.daemons().is_some() {
            // Daemons save no copy, so they may have begun or ended any pause.
            guard.resume(now);
            guard.pause_on_doubt();
        }
        let is_needed = saved.is_some() || guard.pause(now).is_some() || rows.get::<Tracked>(&source)?.is_some();
        Ok(is_needed.then_some(guard))
    }
}

/// Shows a guard the snapshots after a sequence number. A change that was accepted or repaired pauses nothing.
fn observe_after(rows: &Rows, source: SourceId, mut after: u64, guard: &mut Guard) -> Result<(), Unreadable> {
    let findings = suspects::state(rows, source)?;
    let closed = findings.flagged().without(findings.open());
    loop {
        let page = retention::history(rows, source, after)?;
        if page.is_empty() {
            return Ok(());
        }
        for Entry { sequence, snapshot, pack_bytes, is_full, is_complete, .. } in page {
            let records = query::snapshot(rows, &snapshot)?.map_or(0, |row| row.facts.records);
            let size = Size { sequence, records, pack_bytes, is_full, is_complete };
            guard.observe_reported(size, findings.is_compared(sequence), findings.open());
            guard.end_pause_of(&closed);
            after = sequence;
        }
    }
}
