//! Follows the binlog, dates its transactions, and confirms them with marks.

use std::time::Duration;

use mysql_async::binlog::events::Event;
use strongroom_connector::log::{Bookmark, LogReader};
use strongroom_connector::source::SourceError;
use strongroom_core::time::WallTime;
use strongroom_journal::{Coverage, Entry, Gap, Mark, Position, TransactionId};
use strongroom_platform::clock::{Clock as _, SystemClock};

use super::base::Base;
use super::commit_times::{CommitTimes, Sample};
use super::probe::Probe;
use super::trail::Trail;
use super::transactions::Transactions;
use crate::binlog::{self, Reader};
use crate::failure::number;
use crate::session::BINLOG_TIMEOUT;

/// What a reader continues from.
pub(super) struct Start {
    pub(super) base: Base,
    pub(super) sample: Sample,
    pub(super) trail: Trail,
    /// Whether the present tables differ from the base snapshot's in more than harmless ways.
    pub(super) expects_ddl: bool,
}

/// The [`LogReader`] for MySQL and MariaDB.
pub(super) struct BinlogReader {
    log: Reader,
    probe: Probe,
    transactions: Transactions,
    times: CommitTimes,
    trail: Trail,
    is_mark_requested: bool,
    /// See [`Start::expects_ddl`]. If the backlog has no such DDL, it was not logged.
    expects_ddl: bool,
    /// See [`Base::locked_at`].
    locked_at: Position,
    /// [`Reader::bytes`] at the last position between two transactions.
    boundary_bytes: u64,
    /// How long the reader has waited for an event that the server is known to have.
    stalled: Duration,
}

impl BinlogReader {
    pub(super) fn new(log: Reader, probe: Probe, transactions: Transactions, start: Start) -> Self {
        let Start { base, sample, trail, expects_ddl } = start;
        Self {
            log,
            probe,
            transactions,
            times: CommitTimes::new(sample, base.view_requested, base.time),
            trail,
            is_mark_requested: false,
            expects_ddl,
            locked_at: base.locked_at,
            boundary_bytes: 0,
            stalled: Duration::ZERO,
        }
    }

    fn is_behind(&self) -> bool {
        self.transactions.open.is_some() || self.transactions.boundary < self.times.sample.end
    }

    fn pending(&mut self) -> Option<Entry> {
        if self.transactions.entries.is_empty() && self.is_mark_requested && !self.is_behind() {
            if self.expects_ddl {
                return Some(Entry::Gap(Gap::new(Gap::SCHEMA_CHANGED)));
            }
            self.mark(self.times.sample.complete);
        }
        let entry = self.transactions.entries.pop_front();
        if let Some(Entry::Commit(commit)) = entry {
            self.trail.push(commit, self.transactions.committed.take());
        }
        entry
    }

    /// DDL is in the log, so a mark needs no look at the catalog.
    fn mark(&mut self, time: WallTime) {
        self.is_mark_requested = false;
        self.transactions.entries.push_back(Entry::Mark(Mark {
            position: self.transactions.boundary,
            time,
            ahead_us: self.times.sample.clock.ahead_us,
            error_us: self.times.mark(time),
            sequences: self.transactions.tables.sequences(),
        }));
    }

    fn receive(&mut self, timeout: Duration) -> Result<(), SourceError> {
        let started = SystemClock.monotonic();
        match self.log.poll(timeout) {
            Ok(Some(event)) => {
                self.stalled = Duration::ZERO;
                if let Err(gap) = self.interpret(&event) {
                    self.interrupt(gap);
                } else if let Err(gap) = self.log.check_next(&mut self.probe.connection.session)? {
                    self.interrupt(Gap::new(gap.0));
                }
            }
            Ok(None) if self.is_behind() => self.stalled += SystemClock.monotonic().since(started),
            Ok(None) => {}
            Err(failure) if failure.is(&[number::BINLOG_UNREADABLE]) => self.lose(failure.into()),
            Err(failure) => return Err(failure.into()),
        }
        if self.stalled > BINLOG_TIMEOUT {
            return Err(self.probe.lost("the server has stopped sending its binlog"));
        }
        Ok(())
    }

    fn interpret(&mut self, event: &Event) -> Result<(), Gap> {
        let is_first = self.transactions.open.is_none();
        self.log.interpret(event, |event| self.transactions.add(event)).map_err(|gap| Gap::new(gap.0))?.transpose()?;
        for probe in self.transactions.take_probes() {
            if !self.probe.connection.session.rows(&probe).is_ok_and(|rows| rows.is_empty()) {
                return Err(Gap::new(format!("{}: a new partition has rows", Gap::SCHEMA_CHANGED)));
            }
        }
        let (_, start) = self.transactions.boundary.file_and_offset();
        if u32::try_from(u64::from(start) + self.log.bytes - self.boundary_bytes).is_err() {
            return Err(Gap::new("a binlog file has grown beyond 4 GiB, where the protocol has no positions"));
        }
        let position = self.log.position.numbered();
        if is_first && let Some(open) = &self.transactions.open {
            self.times.begin(open.time, position, SystemClock.wall());
        }
        self.transactions.reach(position, || self.times.commit());
        if self.transactions.open.is_none() {
            self.boundary_bytes = self.log.bytes;
        }
        Ok(())
    }

    /// Ends the interval at a transaction that can't be journalled. Those before it remain recovery points.
    fn interrupt(&mut self, gap: Gap) {
        let id = TransactionId::Binlog(self.transactions.boundary);
        let gap = if self.transactions.open.is_some() && self.transactions.boundary >= self.locked_at {
            self.mark(self.times.before_open());
            gap.at(id)
        } else {
            Gap { reason: format!("at {id}, {}", gap.reason), ..gap }
        };
        self.transactions.entries.push_back(Entry::Gap(gap));
    }

    fn lose(&mut self, cause: binlog::Gap) {
        self.transactions.entries.push_back(Entry::Gap(Gap::log_lost(cause.0)));
    }
}

impl LogReader for BinlogReader {
    fn coverage(&self) -> Coverage {
        self.transactions.tables.coverage.clone()
    }

    fn next(&mut self, timeout: Duration) -> Result<Option<Entry>, SourceError> {
        if let Some(entry) = self.pending() {
            return Ok(Some(entry));
        }
        let (started, mut remaining) = (SystemClock.monotonic(), timeout);
        loop {
            self.receive(remaining)?;
            remaining = timeout.saturating_sub(SystemClock.monotonic().since(started));
            let entry = self.pending();
            if entry.is_some() || remaining.is_zero() {
                return Ok(entry);
            }
        }
    }

    fn request_mark(&mut self) -> Result<(), SourceError> {
        match self.probe.sample()? {
            Err(gap) => self.lose(gap),
            Ok(sample) if sample.end < self.transactions.boundary => self.lose(binlog::Gap::new(binlog::RESET)),
            Ok(mut sample) => {
                // A replica's lag estimate jumps, but what it had before is still there.
                if sample.complete < sample.time {
                    sample.complete = sample.complete.max(self.times.sample.complete).min(sample.time);
                }
                self.times.resample(sample);
                self.is_mark_requested = true;
            }
        }
        Ok(())
    }

    fn bookmark(&self) -> Bookmark {
        let mut bookmark = Bookmark::default();
        (bookmark.place, bookmark.evidence) =
            (self.probe.connection.place.identity.to_position(), self.trail.to_evidence());
        bookmark
    }

    fn acknowledge(&mut self, _position: Position) -> Result<(), SourceError> {
        Ok(())
    }
}
