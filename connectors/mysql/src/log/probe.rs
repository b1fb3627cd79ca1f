//! Finds out what a mark may claim: the server's time, the end of its log, how current it is, and whether the URL still
//! leads to it.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock as _, MonotonicTime, SystemClock};

use super::commit_times::{Sample, on_server};
use super::{Connection, MysqlLog};
use crate::binlog::{Gap, Position};
use crate::metadata;
use crate::place::currency::Currency;
use crate::place::identity::Identity;
use crate::place::role::Role;

/// A new connection is opened for the first mark after this interval.
const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// A second connection to the followed server.
///
/// Only the check of the address runs `SHOW STATUS`. On MariaDB, frequent ones could falsify the position that a concurrent
/// snapshot reads.
pub(super) struct Probe {
    log: MysqlLog,
    pub(super) connection: Connection,
    /// Whether the server has been a replica since the reader started, so that being read-only announces no switchover.
    is_standby: bool,
    address_checked: MonotonicTime,
    /// The result of the last sample.
    currency: Option<Currency>,
}

impl Probe {
    pub(super) fn new(log: MysqlLog, connection: Connection) -> Self {
        let is_standby = connection.place.role.is_read_only && connection.place.receives_commits();
        Self { log, connection, is_standby, address_checked: SystemClock.monotonic(), currency: None }
    }

    /// Fails if the server lacks commits of an unknown age. A gap means that its log is of no further use.
    pub(super) fn sample(&mut self) -> Result<Result<Sample, Gap>, SourceError> {
        let (Connection { session, place, state }, started) = (&mut self.connection, SystemClock.monotonic());
        place.role = Role::read(session)?;
        self.is_standby &= place.role.is_read_only;
        if let Some(missing) = state.unlogged_replication(place) {
            return Ok(Err(missing.into()));
        }
        let currency = Currency::check_after(self.currency.as_ref(), session, place)?;
        match &currency {
            Currency::Stalled(obstacle) => return Err(obstacle.error(&self.log.endpoint)),
            // A writable server is most likely a promoted replica. Its snapshots report the missing privilege.
            Currency::Unknown(obstacle) if place.role.is_read_only => return Err(obstacle.error(&self.log.endpoint)),
            _ => currency.enforce(self.log.options.replica_lag_max, &self.log.endpoint)?,
        }
        let sample = self.measure(currency.delay(), started)?;
        self.currency = Some(currency);
        // This comes last, so that it covers the sample's time.
        Ok(if self.has_address_moved()? { Err(Gap::another_server()) } else { Ok(sample) })
    }

    /// The server had every commit `delay` before `started`.
    fn measure(&mut self, delay: Option<Duration>, started: MonotonicTime) -> Result<Sample, SourceError> {
        let (session, mut measured) = (&mut self.connection.session, BTreeMap::new());
        metadata::measure_clock(session, &mut measured)?;
        let age = delay.map_or(Duration::ZERO, |delay| delay + SystemClock.monotonic().since(started));
        match (ServerClock::reported_time(&measured), ServerClock::of(&measured), Position::end(session)?) {
            (Some(time), Some(clock), Some(end)) => Ok(Sample {
                time,
                complete: WallTime(time.0.saturating_sub(i64::try_from(age.as_micros()).unwrap_or(i64::MAX))),
                finished: on_server(clock, SystemClock.wall()),
                clock,
                end: end.numbered(),
            }),
            _ => Err(self.lost("the server reports no time or no binlog position")),
        }
    }

    /// Open connections stay on a former primary, so only a new one shows a switchover.
    fn has_address_moved(&mut self) -> Result<bool, SourceError> {
        let (place, now) = (&self.connection.place, SystemClock.monotonic());
        let may_be_demoted = place.role.is_read_only && !self.is_standby;
        if !may_be_demoted && now.since(self.address_checked) < ADDRESS_CHECK_INTERVAL {
            return Ok(false);
        }
        self.address_checked = now;
        Ok(!Identity::read(&mut self.log.open()?)?.is_same_process(&place.identity))
    }

    pub(super) fn lost(&self, message: &str) -> SourceError {
        SourceError::engine(Code::SourceLost, self.log.endpoint.to_string(), message)
    }
}
