//! The commands and queries about suspect snapshots.
//!
//! An agent's report precedes the commit of its snapshot and takes effect with it, so that retention never sees a suspect
//! snapshot without its finding. A source has no rows here before its first report.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{RestoreId, SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_retention::Sequences;
use strongroom_retention::guard::{Guard, Now};
use strongroom_retention::suspects::{
    ComparisonContext, ComparisonReport, LISTED_MAX, LastGood, OpenFinding, SEQUENCES_MAX, StaleMarks, SuspectSummary,
    Suspects, WatchedRestore,
};

use super::{Findings, Forgotten, SEARCHED_MAX, SnapshotTags, Tracked, Tracking, newest, snapshot_at, tracking};
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::{Lookup, Rows, Unreadable};
use crate::state::base::tables::tables;
use crate::state::registry::sources::Sources;

/// Maximum number of recent restores into a source whose results later backups check.
const RESTORES_MAX: usize = 8;
/// The size limit for the marks of one restore: the keyed digests of the restored data.
const MARKS_BYTES_MAX: usize = 64 << 10;
/// The size limit for the tags of one snapshot. Larger tag lists are not stored.
const TAGS_BYTES_MAX: usize = 4 << 10;

tables! {
    /// The agent's comparison report on the snapshot that each source is about to commit.
    PendingComparisons = PENDING_COMPARISONS: SourceId => ComparisonReport;
    /// Each source's recent restores, the oldest first.
    WatchedRestores = WATCHED_RESTORES: SourceId => Vec<WatchedRestore>;
    /// The snapshots whose backups could not confirm that their data is current and complete.
    Unconfirmed = UNCONFIRMED_SNAPSHOTS: SourceId => Sequences;
    /// The expiry time of the credentials that each source's newest backup used.
    LoginExpiries = LOGIN_EXPIRIES: SourceId => WallTime;
    /// For each source: whether an audit of the source has found changes that backups missed and that incident is still
    /// open, and which snapshots may lack such changes.
    MissedChanges = MISSED_CHANGES: SourceId => (bool, Sequences);
}

/// Records how a snapshot compares with the one before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportComparison {
    /// The source.
    pub source: SourceId,
    /// The comparison report from the source's agent.
    pub report: ComparisonReport,
}

/// Confirms that the change which made a snapshot suspect was intended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptSnapshot {
    /// The source, registered or removed.
    pub source: SourceId,
    /// The snapshot's sequence number.
    pub sequence: u64,
}

/// Makes a source's subsequent backups check the result of a restore into it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchRestore {
    /// The source that was written to.
    pub source: SourceId,
    /// The restore.
    pub restore: RestoreId,
    /// Keyed digests of what was restored; `None` after an undo.
    pub marks: Option<Vec<u8>>,
    /// A keyed digest of the restore target's address. Set if only the source's agent can tell whether the target is
    /// the same database as the source.
    pub target: Option<[u8; 32]>,
}

/// Imports a source's findings about suspect snapshots into a room's rebuilt coordinator, from the copy that the room
/// keeps. The coordinator keeps its own findings if they are newer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportFindings {
    /// The source.
    pub source: SourceId,
    /// The source's findings as of an earlier backup.
    pub findings: Suspects,
    /// The source's snapshots that may be out of date.
    #[serde(default, deserialize_with = "strongroom_retention::suspects::appended")]
    pub stale: StaleMarks,
    /// Replaces the state of the source's retention guard, including any pause of deletions that the guard has imposed.
    #[serde(default, deserialize_with = "strongroom_retention::suspects::appended")]
    pub guard: Option<Guard>,
}

impl Effect for ImportFindings {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("retention.rebuild", &self.source))
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let known = cx.change.get::<Findings>(&self.source)?.unwrap_or_default().reported();
        let reported = self.findings.reported();
        if known < reported && reported <= newest(&cx.change, self.source)? {
            cx.put::<Findings>(&self.source, &self.findings)?;
        }
        let committed = Sequences::range(1, newest(&cx.change, self.source)?);
        if !self.stale.unconfirmed.is_empty() {
            let known = cx.change.get::<Unconfirmed>(&self.source)?.unwrap_or_default();
            cx.put::<Unconfirmed>(&self.source, &known.union(&self.stale.unconfirmed.within(&committed)))?;
        }
        if !self.stale.may_lack_changes.is_empty() {
            let (is_open, known) = cx.change.get::<MissedChanges>(&self.source)?.unwrap_or_default();
            let all = known.union(&self.stale.may_lack_changes.within(&committed));
            cx.put::<MissedChanges>(&self.source, &(is_open, all))?;
        }
        if let Some(guard) = self.guard {
            let now = tracking::now(cx, true)?;
            let mut tracked = Tracking { guard: guard.rebased(now), ..tracking::load(cx, self.source, now)? };
            tracking::index(cx, self.source, &mut tracked, usize::MAX)?;
            cx.put::<Tracked>(&self.source, &tracked)?;
        }
        Ok(Answer::Applied)
    }
}

impl Effect for ReportComparison {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let Self { source, report } = self;
        cx.need::<Sources>(source, ResourceKind::Source)?;
        require(
            report.open.len().max(report.repaired.len()) <= SEQUENCES_MAX,
            Refusal::TooMany(ResourceKind::Snapshot),
        )?;
        match snapshot_at(&cx.change, *source, report.sequence)? {
            None => cx.put::<PendingComparisons>(source, report)?,
            Some((committed, _)) if committed == report.snapshot => {
                record(cx, *source, report)?;
            }
            Some(_) => {}
        }
        Ok(Answer::Applied)
    }
}

impl Effect for AcceptSnapshot {
    fn audited(&self) -> Option<Audited> {
        Some(Audited { action: "snapshot.accept", object: format!("{} number {}", self.source, self.sequence) })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let mut findings = cx.need::<Findings>(&self.source, ResourceKind::Snapshot)?;
        require(findings.accept(self.sequence), Refusal::Changed(ResourceKind::Snapshot))?;
        cx.put::<Findings>(&self.source, &findings)?;
        end_pause(cx, self.source, &Sequences::range(self.sequence, self.sequence))?;
        Ok(Answer::Applied)
    }
}

impl Effect for WatchRestore {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        let after = newest(&cx.change, self.source)?;
        let mut restores = cx.change.get::<WatchedRestores>(&self.source)?.unwrap_or_default();
        restores.retain(|it| it.restore != self.restore && it.is_current(after, cx.wall));
        if let Some(marks) = &self.marks {
            require(marks.len() <= MARKS_BYTES_MAX, Refusal::TooLong)?;
            restores.push(WatchedRestore {
                restore: self.restore,
                marks: marks.clone(),
                target: self.target,
                ended: cx.wall,
                after,
            });
        }
        restores.drain(..restores.len().saturating_sub(RESTORES_MAX));
        cx.put::<WatchedRestores>(&self.source, &restores)?;
        Ok(Answer::Applied)
    }
}

/// Applies the pending comparison report on a snapshot that was just committed. Returns whether the snapshot closes a
/// finding without being suspect itself.
pub(super) fn committed(cx: &mut Context<'_>, source: SourceId) -> Result<bool, Fault> {
    let Some(report) = cx.change.get::<PendingComparisons>(&source)? else { return Ok(false) };
    let Some((snapshot, _)) = snapshot_at(&cx.change, source, report.sequence)? else { return Ok(false) };
    cx.change.remove::<PendingComparisons>(&source);
    Ok(snapshot == report.snapshot && record(cx, source, &report)? && report.anomalies.is_none())
}

/// Opens and closes findings about suspect snapshots according to an agent's comparison report. Returns whether any
/// finding was closed.
fn record(cx: &mut Context<'_>, source: SourceId, report: &ComparisonReport) -> Result<bool, Fault> {
    let mut findings = cx.change.get::<Findings>(&source)?.unwrap_or_default();
    let tombstones = cx.change.get::<Forgotten>(&source)?.unwrap_or_default().tombstones();
    // Record this flag even if the snapshot was reported before. A rebuilt coordinator needs the repeated report,
    // because its imported findings don't say which snapshots are unconfirmed.
    if report.is_unconfirmed {
        let known = cx.change.get::<Unconfirmed>(&source)?.unwrap_or_default().without(&tombstones.collected);
        cx.put::<Unconfirmed>(&source, &known.union(&Sequences::range(report.sequence, report.sequence)))?;
    }
    // Store the tags only from the first report on a snapshot. Retention can depend on tags, so an agent could
    // otherwise get a snapshot deleted by changing its tags.
    if let Some(tags) = &report.tags
        && report.sequence > findings.reported()
        && report.sequence == newest(&cx.change, source)?
        && tags.iter().map(|tag| tag.len() + 1).sum::<usize>() <= TAGS_BYTES_MAX
    {
        cx.put::<SnapshotTags>(&(source, report.sequence), tags)?;
    }
    if report.sequence >= findings.reported() {
        let (was_open, known) = cx.change.get::<MissedChanges>(&source)?.unwrap_or_default();
        if was_open || report.missed_changes.is_some() {
            let new = report.missed_changes.filter(|(first, last)| first <= last && *last < report.sequence);
            let all = known.union(&new.map_or_default(|(first, last)| Sequences::range(first, last)));
            cx.put::<MissedChanges>(&source, &(report.missed_changes.is_some(), all.without(&tombstones.collected)))?;
        }
        if let Some(time) = report.login_expires {
            cx.put::<LoginExpiries>(&source, &time)?;
        } else if cx.change.get::<LoginExpiries>(&source)?.is_some() {
            cx.change.remove::<LoginExpiries>(&source);
        }
    }
    if report.sequence <= findings.reported() {
        return Ok(false);
    }
    super::journal::record(cx, source, report)?;
    for sequence in findings.unknown(report).without(&tombstones.forgotten).numbers() {
        findings.add(sequence, baseline(&cx.change, source, sequence)?);
    }
    let repaired = findings.apply(report);
    findings.prune(&tombstones.collected);
    cx.put::<Findings>(&source, &findings)?;
    if report.anomalies.is_some() {
        cx.audit(("snapshot.suspect", format!("{source} number {}", report.sequence)));
    }
    if !repaired.is_empty() {
        cx.audit(("snapshot.repaired", format!("{source} {}", super::listed(&repaired))));
        end_pause(cx, source, &repaired)?;
    }
    Ok(!repaired.is_empty())
}

/// Resumes a source's deletions, if the retention guard paused them because of a snapshot in `closed`.
fn end_pause(cx: &mut Context<'_>, source: SourceId, closed: &Sequences) -> Result<(), Fault> {
    let Some(mut tracking) = cx.change.get::<Tracked>(&source)? else { return Ok(()) };
    tracking.guard.end_pause_of(closed);
    cx.put::<Tracked>(&source, &tracking)
}

/// The newest complete snapshot before `sequence` that is not forgotten.
fn baseline(rows: &impl Lookup, source: SourceId, sequence: u64) -> Result<Option<u64>, Unreadable> {
    let forgotten = rows.row::<Forgotten>(&source)?.unwrap_or_default().tombstones().forgotten;
    let earlier = Sequences::range(1, sequence.saturating_sub(1)).without(&forgotten);
    for candidate in earlier.numbers().rev().take(SEARCHED_MAX) {
        if snapshot_at(rows, source, candidate)?.is_some_and(|(_, row)| row.facts.is_complete) {
            return Ok(Some(candidate));
        }
    }
    Ok(None)
}

/// A source's findings about suspect snapshots.
pub fn state(rows: &Rows, source: SourceId) -> Result<Suspects, Unreadable> {
    Ok(rows.get::<Findings>(&source)?.unwrap_or_default())
}

/// A source's findings about suspect snapshots, with the snapshot ids that user messages show. The snapshot that caused
/// a pause of deletions is included only if `now` is given.
pub fn summary(rows: &Rows, source: SourceId, now: Option<Now>) -> Result<SuspectSummary, Unreadable> {
    let state = state(rows, source)?;
    let guard = rows.get::<Tracked>(&source)?.map(|it| it.guard);
    let paused_by = guard.zip(now).and_then(|(guard, now)| guard.pause(now)?.sequence());
    let id = |sequence| -> Result<Option<SnapshotId>, Unreadable> {
        Ok(snapshot_at(rows, source, sequence)?.map(|(id, _)| id))
    };
    let mut listed = Vec::new();
    for sequence in state.open().numbers().rev().take(LISTED_MAX) {
        let (totals, pauses_deletion) = (state.totals(sequence), paused_by == Some(sequence));
        listed.extend(id(sequence)?.map(|snapshot| OpenFinding { snapshot, sequence, totals, pauses_deletion }));
    }
    let selecting = |sequence: Option<u64>| -> Result<LastGood, Unreadable> {
        Ok(sequence.map(id).transpose()?.flatten().map_or(LastGood::Missing, LastGood::Snapshot))
    };
    // A snapshot whose mass change made the retention guard pause deletions is not "last good", even if the agent did
    // not report it as suspect.
    let last_good = match guard.and_then(|it| it.paused_by()).filter(|it| state.open().floor(*it).is_none()) {
        Some(sequence) => selecting(baseline(rows, source, sequence)?)?,
        None if listed.is_empty() => LastGood::Newest,
        None => selecting(state.last_good())?,
    };
    let (has_missed_changes, may_lack_changes) = rows.get::<MissedChanges>(&source)?.unwrap_or_default();
    let unconfirmed = rows.get::<Unconfirmed>(&source)?.unwrap_or_default().union(&may_lack_changes);
    Ok(SuspectSummary {
        state,
        listed,
        last_good,
        unconfirmed,
        has_missed_changes,
        may_lack_changes,
        login_expires: rows.get::<LoginExpiries>(&source)?,
    })
}

/// The data that a source's agent needs to compare its next snapshot with the previous snapshot.
pub fn context(rows: &Rows, source: SourceId, now: WallTime) -> Result<ComparisonContext, Unreadable> {
    let (mut restores, newest) = (rows.get::<WatchedRestores>(&source)?.unwrap_or_default(), newest(rows, source)?);
    restores.retain(|it| it.is_current(newest, now));
    Ok(state(rows, source)?.context(restores))
}
