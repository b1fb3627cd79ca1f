//! Records what the agent reports, with each snapshot, about the journal since the previous snapshot. Also decides
//! which journal segments depots may delete.

use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_retention::holds::Scope;
use strongroom_retention::journal::{BREACH_ACTION, GAP_ACTION, History, Span, bases_of};
use strongroom_retention::state::SourceState;
use strongroom_retention::suspects::ComparisonReport;
use strongroom_retention::{Sequences, elapsed_ms};

use super::{Forgotten, SEARCHED_MAX, SnapshotTimes, snapshot_at};
use crate::state::base::context::Context;
use crate::state::base::outcome::Fault;
use crate::state::base::rows::{Lookup, Rows, Unreadable};
use crate::state::catalog::damage::DamagedCopies;
use crate::state::catalog::pending::{PENDING_MAX, PendingSnapshots};
use crate::state::registry::contracts::{Contracts, Journals};

/// How far the snapshot time that an agent reports may lie before the start of the backup, or after the leader's
/// current time.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// The history of a source's journal.
pub fn history(rows: &Rows, source: SourceId) -> Result<History, Unreadable> {
    Ok(rows.get::<Journals>(&source)?.unwrap_or_default())
}

/// The time of a snapshot.
pub(crate) fn taken(rows: &impl Lookup, source: SourceId, sequence: u64) -> Result<Option<WallTime>, Unreadable> {
    let in_row = snapshot_at(rows, source, sequence)?.map(|(_, row)| row.cut_wall());
    Ok(rows.row::<SnapshotTimes>(&(source, sequence))?.or(in_row))
}

/// Updates the journal's history from an agent's report on a committed snapshot. Called only for the first report on
/// each snapshot.
pub(super) fn record(cx: &mut Context<'_>, source: SourceId, report: &ComparisonReport) -> Result<(), Fault> {
    let Some(mut history) = cx.change.get::<Journals>(&source)? else { return Ok(()) };
    let Some(policy) = cx.change.get::<Contracts>(&source)?.filter(|it| it.contract().is_continuous()) else {
        return Ok(());
    };
    let (sequence, journal) = (report.sequence, report.journal.as_ref());
    let started = taken(&cx.change, source, sequence)?.unwrap_or(cx.wall);
    // The catalog has the start time of the backup, but the recovery window begins when its consistent view opened.
    let is_plausible = |it: &WallTime| elapsed_ms(*it, started).max(elapsed_ms(cx.wall, *it)) <= CLOCK_TOLERANCE_MS;
    let until = journal.and_then(|it| it.taken).filter(is_plausible).unwrap_or(started);
    if until != started {
        cx.put::<SnapshotTimes>(&(source, sequence), &until)?;
    }
    let (rpo_s, had_started, last_gap) =
        (policy.contract().rpo_s, history.started.is_some(), history.gaps.last().copied());
    let from = taken(&cx.change, source, sequence.saturating_sub(1))?.unwrap_or(until);
    for breach in history.apply(sequence, Span { from, until }, journal, rpo_s) {
        cx.audit((BREACH_ACTION, format!("{source} {} {}", breach.from, breach.until)));
    }
    if journal.is_some_and(|it| it.is_mismatch) {
        cx.audit(("journal.mismatch", format!("{source} number {sequence}")));
    } else if let Some(gap) =
        history.gaps.last().filter(|it| had_started && Some(**it) != last_gap && it.exceeds(rpo_s))
    {
        cx.audit((GAP_ACTION, format!("{source} {} {}", gap.from, gap.until)));
    }
    history.absorbed = history.absorbed.without(&cx.change.get::<Forgotten>(&source)?.unwrap_or_default().collected);
    cx.put::<Journals>(&source, &history)
}

/// The earliest time to which the journal can restore the source. This is the time of the oldest snapshot that meets
/// two conditions: the journal continues from it, and it is newer than every forgotten snapshot.
pub fn window_start(rows: &Rows, source: SourceId, history: &History) -> Result<Option<WallTime>, Unreadable> {
    let Some((first, _)) = history.started.and(history.followed) else { return Ok(None) };
    let forgotten = rows.get::<Forgotten>(&source)?.unwrap_or_default().tombstones().forgotten;
    taken(rows, source, first.max(forgotten.last().unwrap_or(0).saturating_add(1)))
}

/// The snapshots whose following journal segments are to be deleted.
///
/// Every collected snapshot qualifies. A snapshot also qualifies once the next snapshot has absorbed the segments and
/// is intact, and has been protected for the trash period. This second rule does not apply to an interval that a
/// hold covers, or while the source's retention is inactive or paused.
pub fn obsolete_bases(rows: &Rows, state: &SourceState) -> Result<Sequences, Unreadable> {
    let (source, collected) = (state.source, &state.deletions.collected);
    let mut absorbed = history(rows, source)?.absorbed;
    if absorbed.is_empty() || !state.is_active || state.pause.is_some() {
        return Ok(collected.clone());
    }
    for (_, copy) in rows.get::<DamagedCopies>(&source)?.unwrap_or_default() {
        absorbed = absorbed.without(&copy.affected);
    }
    let pending = rows.list::<PendingSnapshots>(source.as_bytes(), None, PENDING_MAX)?;
    let absorbed = absorbed.without(&pending.into_iter().map(|(key, _)| key.1).collect());
    for sequence in absorbed.numbers().rev().take(SEARCHED_MAX) {
        let protected_ms = snapshot_at(rows, source, sequence)?.and_then(|(_, row)| row.protected_ms);
        if protected_ms.is_some_and(|ms| state.expiry.now.cluster_ms.saturating_sub(ms) >= state.expiry.trash_ms) {
            let due = absorbed.within(&Sequences::range(2, sequence));
            return Ok(collected.union(&bases_of(&due).without(&held_bases(rows, state, sequence)?)));
        }
    }
    Ok(collected.clone())
}

/// The bases of the intervals up to the snapshot `last` that a hold covers, at least in part.
fn held_bases(rows: &Rows, state: &SourceState, last: u64) -> Result<Sequences, Unreadable> {
    let mut held = Sequences::default();
    for hold in &state.holds {
        let (first, end) = match hold.scope {
            Scope::Source => (1, last),
            Scope::Snapshot(sequence) => (sequence.saturating_sub(1), sequence),
            Scope::Period { from, until } => {
                let newest_by = |time| newest_by(rows, state, last, time);
                (from.map_or(Ok(1), newest_by)?, until.map_or(Ok(last), newest_by)?)
            }
        };
        held = held.union(&Sequences::range(first, end));
    }
    Ok(held)
}

/// The newest snapshot up to `last` that was taken by a time, and is not collected; 0 if there is none.
fn newest_by(rows: &Rows, state: &SourceState, last: u64, time: WallTime) -> Result<u64, Unreadable> {
    let present = Sequences::range(1, last).without(&state.deletions.collected);
    let (mut low, mut high) = (0, last);
    while low < high {
        let middle = high - (high - low) / 2;
        let taken = present.floor(middle).map(|sequence| taken(rows, state.source, sequence)).transpose()?.flatten();
        (low, high) = if taken <= Some(time) { (middle, high) } else { (low, middle - 1) };
    }
    Ok(present.floor(low).unwrap_or(0))
}
