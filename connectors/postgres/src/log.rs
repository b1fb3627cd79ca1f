//! Continuous protection: follows a logical replication slot with the `test_decoding` plugin.
//!
//! `pgoutput` would need a publication, which can make the application's `UPDATE` statements fail.
//!
//! ```text
//!   replication connection ─► test_decoding ─► tables, transcoder ────────────────┐
//!                                                                                 ├─► reader ─► journal entries
//!   ordinary connection ────► monitor ─► stamp ─► shape ─► suspicions ─► survey ──┘
//! ```

mod history;
mod location;
mod login;
mod monitor;
mod reader;
mod readiness;
mod replication;
mod sequences;
mod shape;
pub(crate) mod slot;
pub(crate) mod stamp;
mod survey;
mod suspicion;
mod tables;
mod test_decoding;
mod transcoder;
mod wire;

use std::time::Duration;

use strongroom_connector::log::{
    Bookmark, Divergence, FollowOptions, Following, Prerequisite, Readiness, TransactionLog,
};
use strongroom_connector::source::SourceError;
use strongroom_core::id::SourceId;
use strongroom_journal::Gap;
pub use test_decoding::parse_test_decoding;

use self::history::{Seen, Server};
use crate::endpoint::Endpoint;
use crate::failure::Side;
use crate::options::PostgresOptions;
use crate::place::Place;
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
        self.with_timeouts(Session::open(&self.endpoint, Side::Source)?)
    }

    /// Connects to each server of the URL, in any database: a slot stays with its database when that is renamed.
    fn connect_to_each(&self) -> impl Iterator<Item = Result<Session, SourceError>> {
        self.endpoint.each_server().map(|server| {
            let session = Session::open(&server, Side::Source).or_else(|error| maintenance(&server).map_err(|_| error));
            self.with_timeouts(session?)
        })
    }

    fn with_timeouts(&self, mut session: Session) -> Result<Session, SourceError> {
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

    fn check_server(&self, source: SourceId) -> Result<Vec<Prerequisite>, SourceError> {
        let session = Session::open(&self.endpoint, Side::Source).or_else(|_| maintenance(&self.endpoint))?;
        readiness::check_server(&mut self.with_timeouts(session)?, &self.endpoint, &slot::name(source))
    }

    fn create(&self, source: SourceId) -> Result<(), SourceError> {
        self.create_waiting(source, &mut |_| false)
    }

    fn create_waiting(
        &self,
        source: SourceId,
        waiting: &mut dyn FnMut(SourceError) -> bool,
    ) -> Result<(), SourceError> {
        let (mut session, name) = (self.connect()?, slot::name(source));
        slot::remove(&mut session, &name)?;
        readiness::require(&self.endpoint, &readiness::missing(&mut session, &self.endpoint, &name)?)?;
        let creator = Session::open(&self.endpoint.along(session.route()), Side::Source)?;
        let request = slot::Creation { endpoint: &self.endpoint, name: &name, quiet: self.lock_wait };
        slot::create(&mut session, creator, &request, waiting)
    }

    fn follow(&self, options: &FollowOptions) -> Result<Following, SourceError> {
        self.follow_from(options, &Bookmark::default())
    }

    fn follow_from(&self, options: &FollowOptions, bookmark: &Bookmark) -> Result<Following, SourceError> {
        match reader::Reader::open(self.connect()?, &self.endpoint, options, bookmark) {
            Ok(reader) => Ok(Following::Reader(Box::new(reader))),
            Err(stop) => stop.into_gap().map(Following::Gap),
        }
    }

    fn divergence(&self, bookmark: &Bookmark) -> Result<Option<Divergence>, SourceError> {
        let Some(seen) = Seen::of(bookmark) else { return Ok(None) };
        let mut session = self.connect()?;
        let place = Place::read(&mut session)?;
        let server = Server { session: &mut session, endpoint: &self.endpoint, slot: "strongroom", place: &place };
        if server.is_unrelated_to(&bookmark.place) {
            return Ok(None);
        }
        Ok(server.branch_point(&bookmark.place)?.filter(|branch| *branch < seen.until).map(Divergence::After))
    }

    fn remove_elsewhere(&self, source: SourceId) -> Result<(), SourceError> {
        // A server that is down retains no further WAL, and is tried again by the next call.
        let selected = (self.endpoint.addresses().len() > 1).then(|| Place::read(&mut self.connect().ok()?).ok());
        let Some(selected) = selected.flatten().filter(|it| it.timeline.is_some()) else { return Ok(()) };
        let mut result = Ok(());
        for mut session in self.connect_to_each().flatten() {
            if Place::read(&mut session).is_ok_and(|place| !place.is_same_server(&selected)) {
                result = result.and(slot::remove(&mut session, &slot::name(source)));
            }
        }
        result
    }

    fn remove(&self, source: SourceId) -> Result<(), SourceError> {
        let removed = self.connect_to_each().map(|session| slot::remove(&mut session?, &slot::name(source)));
        removed.collect::<Vec<_>>().into_iter().collect()
    }

    fn remove_after_move(&self, source: SourceId) -> Result<(), SourceError> {
        let name = slot::name(source);
        let removed = self.connect_to_each().map(|session| slot::remove_unless_taken(&mut session?, &name));
        removed.collect::<Vec<_>>().into_iter().collect()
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
