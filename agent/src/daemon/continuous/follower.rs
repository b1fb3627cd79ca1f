//! Follows one source's transaction log, on a dedicated thread.
//!
//! Any failure ends the follower's `Session`. The next session starts from the saved state, as after a process restart.

mod slot;

use std::time::Duration;

use strongroom_backup::snapshot::profile::is_masking;
use strongroom_connector::log::{FollowOptions, Following, LogReader, TransactionLog};
use strongroom_connector::source::SourceError;
use strongroom_core::codec::Malformed;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_host::CorrectedClock;
use strongroom_host::segments::SegmentName;
use strongroom_journal::{Change, Entry, Gap, Mark, Position};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::clock::MonotonicTime;

use super::control::{Control, Signals, Stop};
use super::interval::Interval;
use super::state::{Observed, State, Step};
use super::store::{Offer, Store};
use crate::daemon::job::JobContext;
use crate::registered::RegisteredSource;
use crate::spool::{SegmentSpool, SourceSpool, SpoolPosition, spooled_snapshot};

/// The time between the journal's `Mark` entries, which serve as recovery points. It bounds the data loss if the site
/// is lost.
const MARK_INTERVAL: Duration = Duration::from_secs(3);
/// How often an idle source's log position is saved and acknowledged to the database server.
const IDLE_SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// How many marks an idle member of a recovery set stores in each RPO. Without them, the set could not be recovered
/// beyond that member's last change once its agent and the leader are lost.
const SET_MARKS_PER_RPO: u64 = 4;
const READ_TIMEOUT: Duration = Duration::from_millis(100);
const RETRY_DELAY_MIN: Duration = Duration::from_millis(500);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
const READ_FAILED: &str = "the agent can't read the server's transaction log";

/// The spools to which a follower writes.
pub(super) struct Outlet {
    pub segments: SegmentSpool,
    pub snapshots: SourceSpool,
}

pub(super) struct Follower<'a> {
    pub context: &'a JobContext,
    pub control: &'a Control,
    pub source: SourceId,
    pub policy: &'a BackupPolicy,
    /// The spools to write to. `None` during a backup in a stopped room, because such a backup writes no journal
    /// segments.
    pub outlet: Option<&'a Outlet>,
}

impl Follower<'_> {
    /// The time between the marks that are stored although nothing has changed; `None` if none are.
    fn stored_mark_interval_us(&self) -> Option<i64> {
        let interval_us = self.policy.rpo_s.saturating_mul(1_000_000) / SET_MARKS_PER_RPO;
        self.policy.set.as_ref().and(self.outlet).and_then(|_| i64::try_from(interval_us).ok())
    }

    /// Follows the log until a stop is requested.
    pub(super) fn run(&self) {
        let (control, mut delay, mut logged) = (self.control, RETRY_DELAY_MIN, String::new());
        loop {
            let signals = control.signals();
            let result = Session::open(self).and_then(|mut session| session.run(signals));
            // Also stop if the source is gone: `source rm` on this host drops the replication slot and deletes the
            // source's files without waiting for the follower.
            if signals.stop.is_some() || matches!(self.context.folder.source(self.source), Ok(None)) {
                return;
            }
            let Err(failure) = result else { continue };
            let previous = control.update(|shared| {
                (shared.answered, shared.awaits_snapshot) = (shared.answered.max(signals.sync), None);
                shared.failure.replace((failure.code(), failure.to_string()))
            });
            let why = failure.chain().join(": ");
            if previous.is_none() || why != logged {
                let (source, code) = (self.source, failure.code());
                tracing::warn!(%source, %code, why, next = failure.next(), "continuous protection is interrupted");
            }
            (logged, delay) = (why, previous.map_or(RETRY_DELAY_MIN, |_| (delay * 2).min(RETRY_DELAY_MAX)));
            control.wait(delay, |shared| shared.signals != signals);
        }
    }
}

/// Unblocks the backups that are waiting for this follower, even after a panic.
impl Drop for Follower<'_> {
    fn drop(&mut self) {
        self.control.update(|shared| shared.is_running = false);
    }
}

/// A request to the transaction log reader to emit a `Mark` entry.
#[derive(Clone, Copy)]
struct MarkRequest {
    at: MonotonicTime,
    /// The number of the sync request ([`Signals::sync`]) that the requested mark will answer.
    sync: u64,
}

struct Session<'a> {
    follower: &'a Follower<'a>,
    source: RegisteredSource,
    store: Store<'a>,
    state: State,
    /// The newest encrypted journal segment, kept until it is written to the spool. A segment is encrypted only once,
    /// so that a segment name always refers to the same bytes.
    unspooled: Vec<u8>,
    saved_at: Option<MonotonicTime>,
}

impl<'a> Session<'a> {
    fn open(follower: &'a Follower<'a>) -> Result<Self, Failure> {
        let source =
            follower.context.registered(follower.source).attempt(|| "the agent can't read the source's login")?;
        let store = Store::open(follower.context, &source)?;
        let (state, unspooled) = store.load()?;
        let session = Self { follower, source, store, state, unspooled, saved_at: None };
        session.publish_losses();
        Ok(session)
    }

    /// Chooses and performs the follower's next step, such as creating a replication slot or reading the log.
    fn run(&mut self, signals: Signals) -> Result<(), Failure> {
        match signals.stop {
            Some(Stop::Suspend) => return Ok(()),
            Some(Stop::Retire) => return self.end(Gap::log_lost("continuous protection was stopped")),
            None if is_masking(&self.source.facts.profile) => {
                return Err(Failure::new(Code::Usage, "the source is masked at capture, so it can't have a journal"));
            }
            None => {}
        }
        if self.is_newly_forked()
            && let Some(interval) = &mut self.state.interval
        {
            interval.is_forked = true;
            return self.end(Gap::log_lost("the agent's directory was reset to an earlier state"));
        }
        let (control, interval) = (self.follower.control, self.state.interval.as_ref());
        let gap = interval.and_then(|it| Some((it.reach(), it.gap.clone()?.0)));
        control.update(|shared| (shared.gap, shared.is_outdated) = (gap, false));
        match self.next_step(signals)? {
            Step::Begin(base) => {
                let newest = base.sequence;
                self.state.begin(base);
                let sequence = self.state.earlier.as_ref().map_or(newest, |it| it.base.sequence);
                self.store.save(&self.state, &[])?;
                self.store.remove_before(sequence);
                Ok(())
            }
            Step::End(gap) => self.end(gap),
            Step::CreateSlot => self.create_slot(),
            Step::AwaitSnapshot => {
                self.spool_parts()?;
                control.update(|shared| {
                    (shared.answered, shared.awaits_snapshot, shared.failure) =
                        (signals.sync, Some(signals.captures), None);
                });
                control.wait(RETRY_DELAY_MAX, |shared| shared.signals != signals);
                Ok(())
            }
            Step::Follow => {
                control.lock().awaits_snapshot = None;
                self.spool_parts()?;
                let Some(gap) = self.follow(signals)? else { return Ok(()) };
                // If this fails, it is repeated before the new slot is used.
                let loss = gap.is_log_lost.then(|| self.note_loss(self.log().ok()?.as_ref()).ok()?).flatten();
                let loss = loss.map_or_default(|it| format!(", and {}", it.describe(&self.source.name)));
                self.end(Gap { reason: format!("{}{loss}", gap.reason), ..gap })
            }
        }
    }

    fn next_step(&self, signals: Signals) -> Result<Step, Failure> {
        let (disk, id) = (self.follower.context.folder.disk().as_ref(), self.follower.source);
        let sequence = SpoolPosition::read(disk, id).attempt(|| "the agent can't read its spool")?.newest;
        let offer = self.store.offer(sequence)?;
        Ok(self.state.next_step(Observed {
            url: &self.source.facts.url,
            newest: spooled_snapshot(disk, id, sequence),
            offered: offer.as_ref().map(|offer| &offer.base),
            is_capturing: signals.is_capturing,
        }))
    }

    fn log(&self) -> Result<Box<dyn TransactionLog>, Failure> {
        self.follower.context.transaction_log(&self.source).attempt(|| READ_FAILED)
    }

    /// Whether a depot has turned out to have segments of this interval that the agent does not know.
    fn is_newly_forked(&self) -> bool {
        let (outlet, interval) = (self.follower.outlet, self.state.interval.as_ref().filter(|it| !it.is_forked));
        outlet.zip(interval).is_some_and(|(outlet, Interval { base, segments, .. })| {
            outlet.segments.is_forked(SegmentName {
                base_sequence: base.sequence,
                base: base.snapshot,
                number: *segments,
            })
        })
    }

    /// Reads the transaction log until the journal has a gap, or the follower must choose its next step again. Returns
    /// the gap, if any.
    fn follow(&mut self, signals: Signals) -> Result<Option<Gap>, Failure> {
        let log = self.log()?;
        let Some(interval) = &mut self.state.interval else { return Ok(None) };
        let Some(Offer { position, schemas, omitted, .. }) = self.store.offer(interval.base.sequence)? else {
            return Ok(Some(Gap::new("the source was readopted, or the agent's cache is damaged")));
        };
        let options = FollowOptions { source: self.follower.source, base: position, schemas, resume: interval.resume };
        match log.follow_from(&options, &self.state.bookmark).map_err(read_failure)? {
            Following::Gap(gap) => Ok(Some(gap)),
            Following::Reader(mut reader) => match interval.connected(reader.coverage()) {
                Ok(()) => self.read(reader.as_mut(), signals.captures, &|it| omitted.remove_from(it, &options.schemas)),
                Err(error) => Ok(Some(Gap::new(error.to_string()))),
            },
        }
    }

    fn read(
        &mut self,
        reader: &mut dyn LogReader,
        captures: u64,
        omit_columns: &dyn Fn(&mut Change) -> Result<(), Malformed>,
    ) -> Result<Option<Gap>, Failure> {
        let Follower { context, control, .. } = *self.follower;
        control.lock().recovery.uncovered = reader.coverage().uncovered;
        let ids = IdFunctions::new(context.folder.profile(), &self.source.secrets.id_key());
        let (mut request, mut is_pending, mut unconfirmed) = (None::<MarkRequest>, false, None);
        loop {
            let (signals, now) = (control.signals(), context.machine.clock.monotonic());
            let is_due =
                !is_pending && request.is_none_or(|it| it.sync < signals.sync || now.since(it.at) >= MARK_INTERVAL);
            let has_changed = is_due && (self.has_source_changed() || self.is_newly_forked());
            if signals.stop.is_some() || signals.captures != captures || has_changed {
                return self.save().map(|()| None);
            }
            if is_due {
                (request, is_pending) = (Some(MarkRequest { at: now, sync: signals.sync }), true);
                reader.request_mark().or_else(|error| self.fail(error))?;
            }
            let timeout = if unconfirmed.is_some() { Duration::from_millis(1) } else { READ_TIMEOUT };
            let entry = reader.next(timeout).or_else(|error| self.fail(error))?;
            // Don't confirm a `Mark` entry that is directly followed by a gap. The log reader can emit such a mark
            // without a request, so the mark does not show that the reader has caught up.
            if let Some((request, saved)) = unconfirmed.take().filter(|_| !matches!(entry, Some(Entry::Gap(_)))) {
                self.confirm(reader, request, saved, captures)?;
                is_pending = false;
            }
            let Some(mut entry) = entry else { continue };
            if let Entry::Change(change) = &mut entry
                && let Err(error) = omit_columns(change)
            {
                return Ok(Some(Gap::new(error.to_string())));
            }
            let Some(interval) = &mut self.state.interval else { return Ok(None) };
            let (marked, part) = match entry {
                Entry::Gap(gap) => return Ok(Some(gap)),
                Entry::Mark(mark) => {
                    let (position, part) = (mark.position, interval.mark(corrected(context, mark), &ids));
                    let mut idle_part = || interval.cut_idle_mark(self.follower.stored_mark_interval_us()?);
                    (Some(position), part.map(|part| part.or_else(&mut idle_part)))
                }
                entry => (None, interval.push(&entry)),
            };
            if marked.is_some() || matches!(part, Ok(Some(_))) {
                self.state.bookmark = reader.bookmark();
            }
            match &part {
                Ok(None) => {}
                Ok(Some(part)) => self.store_part(part)?,
                Err(error) => return Ok(Some(Gap::new(error.to_string()))),
            }
            if let Some((position, request)) = marked.zip(request) {
                let is_saved = matches!(part, Ok(Some(_))) || self.save_idle_mark(request)?;
                unconfirmed = Some((request, is_saved.then_some(position)));
            }
        }
    }

    /// Saves the follower's state, and then returns the read error. While the source is idle, the newest `Mark` entry
    /// may be unsaved although `status` has already shown it as a recovery point.
    fn fail<T>(&mut self, error: SourceError) -> Result<T, Failure> {
        self.save()?;
        Err(read_failure(error))
    }

    fn has_source_changed(&self) -> bool {
        let current = self.follower.context.registered(self.follower.source);
        !current.is_ok_and(|it| it.has_login_of(&self.source) && !is_masking(&it.facts.profile))
    }

    /// Handles a `Mark` entry with no change since the previous mark: saves the follower's state if a save is due.
    /// Returns whether the state was saved.
    fn save_idle_mark(&mut self, request: MarkRequest) -> Result<bool, Failure> {
        let is_awaited = request.sync > self.follower.control.lock().synced;
        let is_due = is_awaited || self.saved_at.is_none_or(|at| request.at.since(at) >= IDLE_SAVE_INTERVAL);
        if is_due {
            self.save()?;
        }
        Ok(is_due)
    }

    /// Tells the database server, the uploader and any waiting backup that the journal has reached a requested `Mark`
    /// entry.
    fn confirm(
        &self,
        reader: &mut dyn LogReader,
        request: MarkRequest,
        saved: Option<Position>,
        captures: u64,
    ) -> Result<(), Failure> {
        let Follower { context, control, outlet, .. } = *self.follower;
        // Check for a running backup only after the `Mark` entry has arrived. A backup that opens its consistent view
        // later sees everything before the mark, so the log position is then safe to acknowledge.
        let signals = control.signals();
        if let Some(position) = saved.filter(|_| !signals.is_capturing && signals.captures == captures) {
            reader.acknowledge(position).attempt(|| READ_FAILED)?;
        }
        let Some(interval) = &self.state.interval else { return Ok(()) };
        let Interval { base, segments, until, has_catalog_change, .. } = interval;
        // The mark of a lagging replica is older than its request.
        if let Some(outlet) = outlet.filter(|it| base.is_complete && it.snapshots.delivered() >= base.sequence) {
            control.lock().recovery.tip = until.map(|until| (base.sequence, *segments, until));
            // A set is recovered to one time, so `status` promises no more of a member than its depots can show.
            let until = if self.follower.policy.set.is_some() { Some(interval.stored_until()) } else { *until };
            outlet.segments.note_caught_up(until.map_or(request.at, |until| request.at.min(monotonic(context, until))));
        }
        control.update(|shared| {
            (shared.answered, shared.synced) = (request.sync, request.sync);
            shared.is_outdated = *has_catalog_change;
            shared.awaits_snapshot = (*has_catalog_change || shared.is_damaged).then_some(captures);
            shared.failure =
                (!base.is_complete).then(|| (Code::Incomplete, "the newest snapshot is incomplete".to_owned()));
        });
        Ok(())
    }

    fn end(&mut self, gap: Gap) -> Result<(), Failure> {
        let reason = gap.to_string();
        let Some(part) = self.state.end(gap) else { return self.save() };
        if self.follower.control.signals().stop != Some(Stop::Retire) {
            tracing::warn!(source = %self.follower.source, reason, "the journal has a gap until the next snapshot");
        }
        self.store_part(&part)
    }

    fn save(&mut self) -> Result<(), Failure> {
        self.saved_at = Some(self.follower.context.machine.clock.monotonic());
        self.store.save(&self.state, &self.unspooled)
    }

    /// Durably saves the newest batch of journal entries (`part`) and the follower's state. Then spools the batch as a
    /// segment.
    fn store_part(&mut self, part: &[u8]) -> Result<(), Failure> {
        let Follower { context, policy, outlet, .. } = *self.follower;
        let reserve = context.settings.spool_free_bytes_min;
        if outlet.is_some() && context.folder.disk().free_space().is_ok_and(|free| free < reserve) {
            return Err(Failure::new(Code::NoSpace, "the agent's volume is full"));
        }
        let Some(interval) = &self.state.interval else { return Ok(()) };
        self.store.save_part(interval, part, policy)?;
        if outlet.is_some() { self.spool_parts() } else { self.save() }
    }

    /// Turns each locally saved part of the journal into an encrypted segment in the spool, unless that was already
    /// done.
    fn spool_parts(&mut self) -> Result<(), Failure> {
        let Some(outlet) = self.follower.outlet else { return Ok(()) };
        loop {
            if !self.unspooled.is_empty() {
                let spooled = outlet.segments.put(&self.unspooled);
                spooled.map_err(|error| {
                    Failure::because(error.code, "the agent can't add the journal to its spool", error)
                })?;
                self.unspooled = Vec::new();
            }
            let Some(interval) = self.state.interval.as_mut().filter(|it| it.segments < it.parts) else {
                return Ok(());
            };
            let (part, until) = match self.store.part(&interval.base, interval.segments + 1) {
                Ok(read) => read,
                // A saved part of the journal is unreadable, so the chain of segments can't continue. Reset the state,
                // to start again with a new replication slot and snapshot.
                Err(failure) => return self.store.save(&State::default(), &[]).and(Err(failure)),
            };
            let segment = self.store.next_segment(interval, &part, until, self.follower.policy)?;
            (interval.segments, interval.last_segment) = (interval.segments + 1, Some(segment.hash));
            self.unspooled = segment.bytes;
            self.save()?;
        }
    }
}

/// `status` shows only the outermost message. That of a server which is behind names no address, so it is included.
fn read_failure(error: SourceError) -> Failure {
    let what = match &error {
        SourceError::Engine { code: Code::SourceBehind, message, .. } => {
            format!("the server is not current: {message}")
        }
        _ => READ_FAILED.to_owned(),
    };
    Failure::because(error.code(), what, error)
}

/// Converts a corrected time in the past to this host's monotonic clock.
fn monotonic(context: &JobContext, time: WallTime) -> MonotonicTime {
    let (ahead_us, _) = context.corrected.as_ref().and_then(CorrectedClock::ahead).unwrap_or_default();
    let now = context.machine.clock.reading();
    let age_us = u64::try_from(now.wall.0.saturating_sub(ahead_us).saturating_sub(time.0)).unwrap_or_default();
    MonotonicTime::from_nanos(now.monotonic.nanos().saturating_sub(age_us.saturating_mul(1_000)))
}

/// Adds this host's clock offset and error bound to the database server's offset and error bound, which `mark` already
/// contains.
fn corrected(context: &JobContext, mark: Mark) -> Mark {
    let (ahead_us, error_us) = context.corrected.as_ref().and_then(CorrectedClock::ahead).unwrap_or_default();
    Mark { ahead_us: mark.ahead_us.saturating_add(ahead_us), error_us: mark.error_us.saturating_add(error_us), ..mark }
}
