//! Follows the binlog, dates its transactions, and confirms them with marks.

use std::collections::BTreeMap;
use std::time::Duration;

use mysql_async::binlog::events::Event;
use strongroom_connector::log::LogReader;
use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_journal::{Coverage, Entry, Gap, Mark, Position, TransactionId};
use strongroom_platform::clock::{Clock as _, SystemClock};

use super::base::Base;
use super::transactions::Transactions;
use crate::binlog::state::LogState;
use crate::binlog::{self, LoggedTime, Reader};
use crate::endpoint::Endpoint;
use crate::failure::number;
use crate::metadata;
use crate::session::{BINLOG_TIMEOUT, Session};

const SECOND_US: i64 = 1_000_000;

/// A second connection, which asks for the server's time and the end of its log.
///
/// It never runs `SHOW STATUS`, which on MariaDB can falsify the position that a concurrent snapshot reads.
pub(super) struct Probe {
    pub(super) session: Session,
    pub(super) state: LogState,
    pub(super) endpoint: Endpoint,
    pub(super) lag_max: Option<Duration>,
}

/// Everything that was committed by `time` precedes `end`.
#[derive(Clone, Copy)]
struct Sample {
    time: WallTime,
    clock: ServerClock,
    end: Position,
}

impl Probe {
    fn sample(&mut self) -> Result<Sample, SourceError> {
        if self.lag_max.is_some() {
            metadata::replication_lag(&mut self.session, &self.endpoint, self.lag_max)?;
        }
        let mut measured = BTreeMap::new();
        metadata::measure_clock(&mut self.session, &mut measured)?;
        match (
            ServerClock::reported_time(&measured),
            ServerClock::of(&measured),
            binlog::Position::end(&mut self.session)?,
        ) {
            (Some(time), Some(clock), Some(end)) => Ok(Sample { time, clock, end: end.numbered() }),
            _ => Err(self.lost("the server reports no time or no binlog position")),
        }
    }

    fn lost(&self, message: &str) -> SourceError {
        SourceError::engine(Code::SourceLost, self.endpoint.to_string(), message)
    }
}

/// What is known about the server's clock at the reader's position.
struct Times {
    sample: Sample,
    /// That of the last mark or commit.
    latest: WallTime,
    /// The widest range of an estimated commit time since the last mark.
    error_us: u64,
}

impl Times {
    /// A time by which the log had reached a position that has been read.
    fn reached(&self, position: Position) -> WallTime {
        if position <= self.sample.end {
            return self.sample.time;
        }
        WallTime(SystemClock.wall().0.saturating_add(self.sample.clock.ahead_us))
    }

    /// An estimate is as late as its second allows, so that a restore to a time excludes statements that began after it.
    fn commit(&mut self, logged: LoggedTime, position: Position) -> WallTime {
        self.latest = match logged {
            LoggedTime::Exact(time) => time,
            LoggedTime::Second(second) => {
                let earliest = second.max(self.latest).0;
                let time = self.reached(position).min(WallTime(earliest - earliest % SECOND_US + SECOND_US - 1));
                self.error_us = self.error_us.max((time.0 % SECOND_US).unsigned_abs());
                time
            }
        };
        self.latest
    }
}

/// The [`LogReader`] for MySQL and MariaDB.
pub(super) struct BinlogReader {
    log: Reader,
    probe: Probe,
    transactions: Transactions,
    times: Times,
    is_mark_requested: bool,
    /// See [`Base::locked_at`].
    locked_at: Position,
    /// [`Reader::bytes`] at the last position between two transactions.
    boundary_bytes: u64,
    /// How long the reader has waited for an event that the server is known to have.
    stalled: Duration,
}

impl BinlogReader {
    pub(super) fn new(
        log: Reader,
        mut probe: Probe,
        transactions: Transactions,
        base: &Base,
    ) -> Result<Self, SourceError> {
        let times = Times { sample: probe.sample()?, latest: base.time, error_us: 0 };
        Ok(Self {
            log,
            probe,
            transactions,
            times,
            is_mark_requested: false,
            locked_at: base.locked_at,
            boundary_bytes: 0,
            stalled: Duration::ZERO,
        })
    }

    fn is_behind(&self) -> bool {
        self.transactions.open.is_some() || self.transactions.boundary < self.times.sample.end
    }

    fn pending(&mut self) -> Option<Entry> {
        if self.transactions.entries.is_empty() && self.is_mark_requested && !self.is_behind() {
            self.mark(self.times.sample.time);
        }
        self.transactions.entries.pop_front()
    }

    /// DDL is in the log, so a mark needs no look at the catalog.
    fn mark(&mut self, time: WallTime) {
        let Times { sample, latest, error_us } = &mut self.times;
        (self.is_mark_requested, *latest) = (false, time);
        self.transactions.entries.push_back(Entry::Mark(Mark {
            position: self.transactions.boundary,
            time,
            ahead_us: sample.clock.ahead_us,
            error_us: sample.clock.error_us + std::mem::take(error_us),
            sequences: self.transactions.tables.sequences(),
        }));
    }

    fn receive(&mut self, timeout: Duration) -> Result<(), SourceError> {
        let started = SystemClock.monotonic();
        match self.log.poll(timeout) {
            Ok(Some(event)) => {
                self.stalled = Duration::ZERO;
                self.interpret(&event).unwrap_or_else(|gap| self.interrupt(gap));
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
        self.log.interpret(event, |event| self.transactions.add(event)).map_err(|gap| Gap::new(gap.0))?.transpose()?;
        let (_, start) = self.transactions.boundary.file_and_offset();
        if u32::try_from(u64::from(start) + self.log.bytes - self.boundary_bytes).is_err() {
            return Err(Gap::new("a binlog file has grown beyond 4 GiB, where the protocol has no positions"));
        }
        let position = self.log.position.numbered();
        self.transactions.reach(position, |logged| self.times.commit(logged, position));
        if self.transactions.open.is_none() {
            self.boundary_bytes = self.log.bytes;
        }
        Ok(())
    }

    /// Ends the interval at a transaction that can't be journalled. Those before it remain recovery points.
    fn interrupt(&mut self, gap: Gap) {
        if let Some(open) = &self.transactions.open
            && self.transactions.boundary >= self.locked_at
        {
            let (LoggedTime::Exact(began) | LoggedTime::Second(began)) = open.time;
            let before = WallTime(began.0 - 1).min(self.times.reached(self.log.position.numbered()));
            self.mark(before.max(self.times.latest));
        }
        let reason = format!("at {}, {}", TransactionId::Binlog(self.transactions.boundary), gap.reason);
        self.transactions.entries.push_back(Entry::Gap(Gap { reason, ..gap }));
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
        let sample = self.probe.sample()?;
        if sample.end < self.transactions.boundary {
            self.lose(binlog::Gap::new(binlog::RESET));
        } else if let Some(missing) = self.probe.state.unlogged_replication(&mut self.probe.session)? {
            self.lose(missing.into());
        } else {
            (self.times.sample, self.is_mark_requested) = (sample, true);
        }
        Ok(())
    }

    fn acknowledge(&mut self, _position: Position) -> Result<(), SourceError> {
        Ok(())
    }
}
