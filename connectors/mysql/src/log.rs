//! The binlog as the transaction log of a continuous source.
//!
//! ```text
//!   base (same server?), its catalog ─► tables (decoders, foreign keys)
//!                                          │
//!   binlog ─► reader ─► transactions ─► records ─► journal entries
//!               ├─ probe (how current? still at the URL?) ─► marks
//!               └─ trail (GTIDs) ─► bookmark ─► divergence
//! ```
//!
//! The server keeps no state for a reader, so there is nothing to create, acknowledge or remove.

pub(crate) mod base;
pub(crate) mod catalog;
mod commit_times;
mod ddl;
mod divergence;
mod foreign_keys;
mod members;
mod probe;
mod reader;
mod records;
mod tables;
mod trail;
mod transactions;

use strongroom_connector::log::{
    Bookmark, CATALOG_KEY, Divergence, FollowOptions, Following, Prerequisite, Readiness, TransactionLog,
};
use strongroom_connector::source::SourceError;
use strongroom_core::id::SourceId;
use strongroom_journal::Gap;

use self::base::Base;
use self::catalog::Catalog;
use self::probe::Probe;
use self::reader::{BinlogReader, Start};
use self::tables::Tables;
use self::trail::Trail;
use self::transactions::Transactions;
use crate::binlog::state::LogState;
use crate::binlog::{self, AtEnd, Reader, replicas};
use crate::endpoint::Endpoint;
use crate::failure::{Failure, Side};
use crate::options::MysqlOptions;
use crate::place::Place;
use crate::place::identity::Identity;
use crate::session::{BINLOG_TIMEOUT, Session};

const REWOUND: &str = "the server lacks transactions that it had, as after a return to an earlier copy";

/// A session, and what it has read about its server.
struct Connection {
    session: Session,
    place: Place,
    state: LogState,
}

/// The binlog of one database.
#[derive(Clone)]
pub(crate) struct MysqlLog {
    endpoint: Endpoint,
    options: MysqlOptions,
}

impl MysqlLog {
    pub(crate) fn new(url: &str, options: MysqlOptions) -> Result<Self, SourceError> {
        Ok(Self { endpoint: Endpoint::parse(url, options.password.as_ref())?, options })
    }

    fn open(&self) -> Result<Session, Failure> {
        let mut session = Session::open_server(&self.endpoint, Side::Source)?;
        session.timeout = Some(BINLOG_TIMEOUT);
        session.set_lock_wait(self.options.lock_wait)?;
        Ok(session)
    }

    fn connect(&self) -> Result<Connection, SourceError> {
        let mut session = self.open()?;
        Ok(Connection { place: Place::read(&mut session)?, state: LogState::read(&mut session)?, session })
    }
}

/// The bookmark's transactions. Fails unless the server still has the binlog from which they were read.
fn continue_trail(bookmark: &Bookmark, place: &Place) -> Result<Trail, binlog::Gap> {
    let mut trail = Trail::default();
    if let Some(followed) = Identity::of_position(&bookmark.place) {
        place.identity.check_continues(&followed)?;
        trail = Trail::of(&bookmark.evidence);
    }
    // A virtual machine that is put back with its memory keeps its start time.
    if trail.count_after(|origin, numbers| place.history.executed.last_among(origin, numbers)) > 0 {
        return Err(binlog::Gap::new(REWOUND));
    }
    trail.follow(&place.history);
    Ok(trail)
}

impl TransactionLog for MysqlLog {
    fn check(&self, _source: SourceId) -> Result<Readiness, SourceError> {
        let Connection { mut session, place, state } = self.connect()?;
        let missing = state.missing_for_rows(&mut session, &place, &self.endpoint.database)?;
        let catalog = Catalog::read(&mut session, &self.endpoint.database)?;
        let tables = Tables::new(&mut session, &state, &catalog, &catalog.schemas())?;
        Ok(Readiness { missing, findings: tables.findings })
    }

    fn check_server(&self, _source: SourceId) -> Result<Vec<Prerequisite>, SourceError> {
        let Connection { mut session, place, state } = self.connect()?;
        Ok(state.missing_for_rows(&mut session, &place, &self.endpoint.database)?)
    }

    fn create(&self, _source: SourceId) -> Result<(), SourceError> {
        Ok(())
    }

    fn follow(&self, options: &FollowOptions) -> Result<Following, SourceError> {
        self.follow_from(options, &Bookmark::default())
    }

    fn follow_from(&self, options: &FollowOptions, bookmark: &Bookmark) -> Result<Following, SourceError> {
        let gap = |reason: &str| Ok(Following::Gap(Gap::new(reason)));
        let lost = |cause: binlog::Gap| Ok(Following::Gap(Gap::log_lost(cause.0)));
        let Connection { mut session, place, state } = self.connect()?;
        let trail = match continue_trail(bookmark, &place) {
            Ok(trail) => trail,
            Err(cause) => return lost(cause),
        };
        if let Some(missing) = state.missing_for_rows(&mut session, &place, &self.endpoint.database)?.into_iter().next()
        {
            return gap(&binlog::Gap::from(missing).0);
        }
        let Some(base) = Base::of(&options.base) else { return gap("the snapshot has no exact binlog position") };
        // A proxy may choose another server for each connection.
        let mut stream = self.open()?;
        let streaming = Identity::read(&mut stream)?;
        if let Err(cause) =
            place.identity.check_continues(&base.identity).and(streaming.check_continues(&base.identity))
        {
            return lost(cause);
        }
        let start = base.position.numbered().max(options.resume.unwrap_or_default());
        let from = base.position.moved_to(start);
        if let Err(cause) = binlog::bytes_since(&mut session, &from)? {
            return lost(cause);
        }
        let present = Catalog::read(&mut session, &self.endpoint.database)?;
        let recorded = || serde_json::from_str::<Catalog>(options.base.get(CATALOG_KEY)?).ok();
        let (expects_ddl, catalog) = if present.table_checksum() == base.table_checksum {
            (false, present)
        } else if let Some(mut recorded) = recorded() {
            recorded.counters.extend(present.counters.clone());
            (!recorded.fits(&present), recorded)
        } else {
            return gap(Gap::SCHEMA_CHANGED);
        };
        let tables = Tables::new(&mut session, &state, &catalog, &options.schemas)?;
        session.select(replicas::READER_DATABASE)?;
        let mut probe = Probe::new(self.clone(), Connection { session, place, state });
        let sample = match probe.sample()? {
            Ok(sample) => sample,
            Err(cause) => return lost(cause),
        };
        let log = Reader::start(stream, &from, u64::MAX, AtEnd::Wait)?;
        let from = Start { base, sample, trail, expects_ddl };
        let reader = BinlogReader::new(log, probe, Transactions::new(tables, start), from);
        Ok(Following::Reader(Box::new(reader)))
    }

    fn divergence(&self, bookmark: &Bookmark) -> Result<Option<Divergence>, SourceError> {
        let lost = divergence::lost(self, bookmark)?;
        Ok((lost > 0).then_some(Divergence::Last(lost)))
    }

    fn remove(&self, _source: SourceId) -> Result<(), SourceError> {
        Ok(())
    }
}
