//! Connects one backup to its source's journal.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use strongroom_backup::capture::backup::{BackupOutcome, ClosedInterval, OpenJournal};
use strongroom_backup::capture::checkpoint::Checkpoint;
use strongroom_backup::capture::scan::ScanMode;
use strongroom_backup::snapshot::profile::{OmittedColumns, is_masking};
use strongroom_backup::snapshot::recovery_set::corrected;
use strongroom_backup::snapshot::replay::{Parts, data_time};
use strongroom_connector::log::{Bookmark, CATALOG_KEY};
use strongroom_connector::source::Finding;
use strongroom_connector::view_time;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::{AbsorbedJournal, JournalCheck, ManifestBody};
use strongroom_core::time::WallTime;
use strongroom_platform::disk::Disk;
use strongroom_retention::journal::{IntervalReport, Span};
use strongroom_retention::suspects::ComparisonContext;

use super::control::{Control, Stop};
use super::follower::Follower;
use super::interval::Interval;
use super::state::{Base, State};
use super::store::{Offer, Store};
use crate::daemon::job::{JobContext, JobError, JobOptions};
use crate::spool::{SpoolPosition, spooled_snapshot};

/// How long a backup waits for the log follower to catch up: `OPEN_TIMEOUT` before opening the consistent view, and
/// `CLOSE_TIMEOUT` after reading the source.
const OPEN_TIMEOUT: Duration = Duration::from_secs(15);
const CLOSE_TIMEOUT: Duration = Duration::from_mins(2);

/// One backup's access to its source's journal. While this value exists, the log follower acknowledges no position to
/// the database server.
pub(in crate::daemon) struct SnapshotJournal<'a> {
    control: &'a Control,
    cancel: &'a AtomicBool,
    /// The log follower's files; `None` unless the source is continuous.
    store: Option<Store<'a>>,
    /// The log follower's saved state from before the backup opened its consistent view.
    before: State,
    /// The snapshot that this backup follows.
    parent: Option<SnapshotId>,
    closed: OnceCell<(Interval, Bookmark)>,
    catalog: OnceCell<String>,
}

impl<'a> SnapshotJournal<'a> {
    /// Starts a backup. First gives the follower time to create or advance its replication slot, which back-to-back
    /// snapshots would otherwise prevent.
    pub(in crate::daemon) fn begin(context: &'a JobContext, options: &JobOptions<'a>, control: &'a Control) -> Self {
        let (cancel, source) = (&options.progress.stop, options.source);
        control.sync(OPEN_TIMEOUT, cancel);
        control.update(|shared| shared.signals.is_capturing = true);
        let store = store_of(context, options);
        let (mut before, _) = store.as_ref().and_then(|store| store.load().ok()).unwrap_or_default();
        before.slot.take_if(|slot| slot.url != source.facts.url);
        let (disk, id) = (context.folder.disk().as_ref(), source.facts.id);
        let position = store.as_ref().and_then(|_| SpoolPosition::read(disk, id).ok());
        let parent = position.and_then(|it| spooled_snapshot(disk, id, it.newest));
        Self { control, cancel, store, before, parent, closed: OnceCell::new(), catalog: OnceCell::new() }
    }

    pub(in crate::daemon) const fn needs_full_scan(&self) -> bool {
        self.before.needs_full_scan && self.before.slot.is_some()
    }
}

impl Drop for SnapshotJournal<'_> {
    fn drop(&mut self) {
        self.control.update(|shared| {
            shared.signals.is_capturing = false;
            shared.signals.captures += 1;
        });
    }
}

impl OpenJournal for SnapshotJournal<'_> {
    fn close(&self) -> Option<ClosedInterval> {
        let store = self.store.as_ref()?;
        let has_caught_up = self.control.sync(CLOSE_TIMEOUT, self.cancel);
        let State { interval, bookmark, .. } = store.load().ok()?.0;
        let interval = interval?;
        let (interval, _) = self.closed.get_or_init(|| (interval, bookmark));
        if interval.is_forked {
            return None;
        }
        let gap = (!has_caught_up).then(|| {
            let ended = interval.gap.clone().map(|(_, with_class)| with_class);
            let failed = || self.control.lock().failure.clone().map(|(_, what)| what);
            ended.or_else(failed).unwrap_or_else(|| "the agent had not caught up with the server's log".to_owned())
        });
        Some(ClosedInterval { base: interval.base.snapshot, until: interval.until, gap })
    }

    fn is_history_of(&self, position: &BTreeMap<String, String>) -> bool {
        self.closed.get().is_none_or(|(_, bookmark)| bookmark.matches(position))
    }

    fn parts(&self) -> Parts<'_> {
        Box::new(self.store.iter().zip(self.closed.get()).flat_map(|(store, (interval, _))| {
            let stored =
                (1..=interval.parts).map(move |number| store.part(&interval.base, number).map(|(part, _)| part));
            stored.chain(Some(interval.tail()).filter(|tail| !tail.is_empty()).map(Ok))
        }))
    }

    fn note_catalog(&self, catalog: String) {
        self.catalog.get_or_init(|| catalog);
    }

    fn offer(&self, snapshot: &Checkpoint, body: &ManifestBody, is_complete: bool) -> Option<IntervalReport> {
        let (store, previous) = (self.store.as_ref()?, self.closed.get().map(|(interval, _)| interval));
        let opened = view_time::of(&body.source_position).map(|it| corrected(it, &body.clock).hi);
        let started = WallTime(body.clock.wall?.0.saturating_add(body.clock.offset_us.unwrap_or_default()));
        let time = opened.unwrap_or(started);
        // A forked interval, or one on a base that `readopt` discarded, shows nothing about the depots' journal.
        let absorbed = body.journal();
        let is_in_depots = |it: &Interval| !it.is_forked && Some(it.base.snapshot) == self.parent;
        let interval = previous.filter(|it| absorbed.is_some() || is_in_depots(it));
        let report = report(interval, absorbed.as_ref(), time);
        let report = IntervalReport { breaches: self.control.lock().recovery.breaches.spans(), ..report };
        let Some(slot) = self.before.slot.clone() else { return previous.map(|_| report) };
        let base = Base {
            snapshot: snapshot.snapshot,
            sequence: snapshot.sequence,
            slot,
            time: data_time(body, time),
            is_complete,
            sequences: body.blobs.iter().find(|blob| blob.role == "sequences").map(|blob| blob.id),
        };
        let captured = body.classes.iter().filter(|class| class.captured);
        let schemas = captured.filter_map(|it| Some((it.name.clone(), snapshot.classes.get(&it.name)?.schema.clone())));
        let mut position = body.source_position.clone();
        position.extend(self.catalog.get().map(|catalog| (CATALOG_KEY.to_owned(), catalog.clone())));
        let offer = Offer { base, position, schemas: schemas.collect(), omitted: OmittedColumns::of(body) };
        if let Err(failure) = store.save_offer(&offer) {
            // A warning is enough: without the saved `Offer`, the log follower reports a gap and requests another
            // snapshot.
            tracing::warn!(why = failure.chain().join(": "), "the journal can't continue from this snapshot");
        }
        Some(report)
    }
}

/// Builds the report on the journal interval that precedes the snapshot taken at `time`.
pub(super) fn report(
    interval: Option<&Interval>,
    absorbed: Option<&AbsorbedJournal>,
    time: WallTime,
) -> IntervalReport {
    let is_mismatch = absorbed.is_some_and(|it| matches!(it.check, JournalCheck::Failed(_)));
    let gap_start = interval.and_then(|interval| {
        if is_mismatch || !interval.base.is_complete {
            return Some(interval.base.time);
        }
        absorbed.is_none_or(|it| it.gap.is_some()).then(|| interval.reach())
    });
    let gaps = gap_start.map(|from| Span { from: from.min(time), until: time }).into_iter().collect();
    IntervalReport { is_absorbed: absorbed.is_some(), is_mismatch, gaps, breaches: Vec::new(), taken: Some(time) }
}

fn store_of<'a>(context: &'a JobContext, options: &JobOptions<'_>) -> Option<Store<'a>> {
    let is_continuous =
        options.policy.is_some_and(BackupPolicy::is_continuous) && !is_masking(&options.source.facts.profile);
    is_continuous.then(|| Store::open(context, options.source).ok())?
}

impl JobContext {
    /// Takes a snapshot without a daemon. Follows the transaction log of a continuous source during the backup, so that
    /// the snapshot absorbs the transactions committed since the daemon stopped, and the replication slot advances.
    pub fn take_embedded(
        &self,
        options: &JobOptions<'_>,
        known: &ComparisonContext,
        scan: ScanMode,
        markers: &Arc<dyn Disk>,
        on_findings: &dyn Fn(&[Finding]),
    ) -> Result<BackupOutcome, JobError> {
        let (control, source) = (&Control::default(), options.source.facts.id);
        let has_journal =
            store_of(self, options).is_some_and(|store| !store.load().is_ok_and(|it| it.0 == State::default()));
        let mut outcome = std::thread::scope(|scope| {
            let _suspend = SuspendOnDrop(control);
            if let Some(policy) = options.policy.filter(|_| has_journal) {
                control.lock().is_running = true;
                scope.spawn(move || Follower { context: self, control, source, policy, outlet: None }.run());
                // Use the long timeout, because the log can hold days of changes.
                control.sync(CLOSE_TIMEOUT, &options.progress.stop);
            }
            self.take_snapshot(options, known, scan, markers, on_findings, Some(control))
        })?;
        let now = self.machine.clock.wall();
        let losses = std::mem::take(&mut control.lock().losses).into_iter().filter(|(loss, _)| loss.is_recent(now));
        outcome.findings.extend(losses.map(|(_, message)| Finding::warning("continuous protection", message)));
        let is_removed = |id| matches!(self.folder.source(id), Ok(None));
        for id in self.folder.sources_with_slots().into_iter().filter(|id| *id == source || is_removed(*id)) {
            if let Err(failure) = self.release_unused_slots(id, id == source && has_journal) {
                let message = format!("{}. {}", failure.chain().join(": "), failure.next());
                outcome.findings.push(Finding::warning("continuous protection", message));
            }
        }
        Ok(outcome)
    }
}

/// Stops the log follower when dropped, even if the backup panics.
struct SuspendOnDrop<'a>(&'a Control);

impl Drop for SuspendOnDrop<'_> {
    fn drop(&mut self) {
        self.0.update(|shared| shared.signals.stop = Some(Stop::Suspend));
    }
}
