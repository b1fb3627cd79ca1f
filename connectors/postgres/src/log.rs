//! Continuous protection: follows a logical replication slot with the `test_decoding` plugin.
//!
//! `pgoutput` would need a publication, which can make the application's `UPDATE` statements fail.
//!
//! ```text
//!   replication connection ─► test_decoding ─► tables, transcoder ─┐
//!                                                                  ├─► reader ─► journal entries
//!   ordinary connection ────► monitor: catalog stamp, sequences ───┘
//! ```

mod login;
mod monitor;
mod reader;
mod readiness;
mod replication;
pub(crate) mod slot;
pub(crate) mod stamp;
mod tables;
mod test_decoding;
mod transcoder;
mod wire;

use std::time::Duration;

use strongroom_connector::log::{FollowOptions, Following, Readiness, TransactionLog};
use strongroom_connector::source::SourceError;
use strongroom_core::id::SourceId;
use strongroom_journal::Gap;
pub use test_decoding::parse_test_decoding;

use crate::endpoint::Endpoint;
use crate::failure::Side;
use crate::options::PostgresOptions;
use crate::session::Session;
use crate::target::location::maintenance;

/// How long a server may stay silent before its connection counts as lost.
const RESPONSE_TIMEOUT: Duration = Duration::from_mins(2);

/// The write-ahead log of one PostgreSQL database.
#[derive(Clone, Debug)]
pub struct PostgresLog {
    endpoint: Endpoint,
    lock_wait: Duration,
}

impl PostgresLog {
    /// The log of the database at a URL. Nothing is connected yet.
    pub fn new(url: &str, options: &PostgresOptions) -> Result<Self, SourceError> {
        Ok(Self { endpoint: options.endpoint(url)?, lock_wait: options.lock_wait })
    }

    fn connect(&self) -> Result<Session, SourceError> {
        let mut session = Session::open(&self.endpoint, Side::Source)?;
        session.set_response_timeout(RESPONSE_TIMEOUT);
        session
            .batch(&format!("SET lock_timeout TO {}; SET statement_timeout TO '1min'", self.lock_wait.as_millis()))?;
        Ok(session)
    }
}

impl TransactionLog for PostgresLog {
    fn check(&self, source: SourceId) -> Result<Readiness, SourceError> {
        readiness::check(&mut self.connect()?, &self.endpoint, &slot::name(source))
    }

    fn create(&self, source: SourceId) -> Result<(), SourceError> {
        let (mut session, name) = (self.connect()?, slot::name(source));
        slot::remove(&mut session, &name)?;
        readiness::require(&self.endpoint, &readiness::missing(&mut session, &name)?)?;
        slot::create(&mut session, &self.endpoint, &name)
    }

    fn follow(&self, options: &FollowOptions) -> Result<Following, SourceError> {
        match reader::Reader::open(self.connect()?, &self.endpoint, options) {
            Ok(reader) => Ok(Following::Reader(Box::new(reader))),
            Err(stop) => stop.into_gap().map(Following::Gap),
        }
    }

    fn remove(&self, source: SourceId) -> Result<(), SourceError> {
        // A slot stays with its database when that is renamed.
        let mut session = self.connect().or_else(|error| maintenance(&self.endpoint).map_err(|_| error))?;
        slot::remove(&mut session, &slot::name(source))
    }
}

/// Why reading stops.
enum Stop {
    /// Reading again would stop at the same place.
    Gap(Gap),
    /// Reading again may succeed.
    Failed(SourceError),
}

impl Stop {
    fn into_gap(self) -> Result<Gap, SourceError> {
        match self {
            Self::Gap(gap) => Ok(gap),
            Self::Failed(error) => Err(error),
        }
    }
}

impl From<Gap> for Stop {
    fn from(gap: Gap) -> Self {
        Self::Gap(gap)
    }
}

impl From<SourceError> for Stop {
    fn from(error: SourceError) -> Self {
        Self::Failed(error)
    }
}
