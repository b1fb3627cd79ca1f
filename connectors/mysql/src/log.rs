//! The binlog as the transaction log of a continuous source.
//!
//! ```text
//!   base (same server, same tables?) ─► tables (decoders, foreign keys)
//!                                          │
//!   binlog ─► reader (marks) ─► transactions ─► records ─► journal entries
//! ```
//!
//! The server keeps no state for a reader, so there is nothing to create, acknowledge or remove.

pub(crate) mod base;
mod commit_times;
mod foreign_keys;
mod members;
mod reader;
mod records;
mod tables;
mod transactions;

use strongroom_connector::log::{FollowOptions, Following, Readiness, TransactionLog};
use strongroom_connector::source::SourceError;
use strongroom_core::id::SourceId;
use strongroom_journal::Gap;

use self::base::Base;
use self::reader::{BinlogReader, Probe};
use self::tables::{Catalog, Tables};
use self::transactions::Transactions;
use crate::binlog::state::LogState;
use crate::binlog::{self, AtEnd, Reader, replicas};
use crate::endpoint::Endpoint;
use crate::failure::{Failure, Side};
use crate::options::MysqlOptions;
use crate::session::{BINLOG_TIMEOUT, Session};

/// The binlog of one database.
pub(crate) struct MysqlLog {
    endpoint: Endpoint,
    options: MysqlOptions,
}

impl MysqlLog {
    pub(crate) fn new(url: &str, options: MysqlOptions) -> Result<Self, SourceError> {
        Ok(Self { endpoint: Endpoint::parse(url, options.password.as_ref())?, options })
    }

    fn connect(&self) -> Result<(Session, LogState), Failure> {
        let mut session = Session::open_server(&self.endpoint, Side::Source)?;
        session.timeout = Some(BINLOG_TIMEOUT);
        session.set_lock_wait(self.options.lock_wait)?;
        let state = LogState::read(&mut session)?;
        Ok((session, state))
    }
}

impl TransactionLog for MysqlLog {
    fn check(&self, _source: SourceId) -> Result<Readiness, SourceError> {
        let (mut session, state) = self.connect()?;
        let missing = state.missing_for_rows(&mut session, &self.endpoint.database)?;
        let catalog = Catalog::read(&mut session, &self.endpoint.database)?;
        let tables = Tables::new(&mut session, &state, &catalog, &catalog.schemas())?;
        Ok(Readiness { missing, findings: tables.findings })
    }

    fn create(&self, _source: SourceId) -> Result<(), SourceError> {
        Ok(())
    }

    fn follow(&self, options: &FollowOptions) -> Result<Following, SourceError> {
        let gap = |reason: &str| Ok(Following::Gap(Gap::new(reason)));
        let lost = |cause: binlog::Gap| Ok(Following::Gap(Gap::log_lost(cause.0)));
        let (mut session, state) = self.connect()?;
        if let Some(missing) = state.missing_for_rows(&mut session, &self.endpoint.database)?.into_iter().next() {
            return gap(&binlog::Gap::from(missing).0);
        }
        let Some(base) = Base::of(&options.base) else { return gap("the snapshot has no exact binlog position") };
        // A proxy may choose another server for each connection.
        let (stream, stream_state) = self.connect()?;
        if let Err(cause) = state.check_same(&base.identity).and(stream_state.check_same(&base.identity)) {
            return lost(cause);
        }
        let start = base.position.numbered().max(options.resume.unwrap_or_default());
        let from = base.position.moved_to(start);
        if let Err(cause) = binlog::bytes_since(&mut session, &from)? {
            return lost(cause);
        }
        let catalog = Catalog::read(&mut session, &self.endpoint.database)?;
        if catalog.definitions.table_checksum() != base.table_checksum {
            return gap("the schema changed");
        }
        let tables = Tables::new(&mut session, &state, &catalog, &options.schemas)?;
        session.select(replicas::READER_DATABASE)?;
        let log = Reader::start(stream, &from, u64::MAX, AtEnd::Wait)?;
        let probe = Probe { session, state, endpoint: self.endpoint.clone(), lag_max: self.options.replica_lag_max };
        let reader = BinlogReader::new(log, probe, Transactions::new(tables, start), &base)?;
        Ok(Following::Reader(Box::new(reader)))
    }

    fn remove(&self, _source: SourceId) -> Result<(), SourceError> {
        Ok(())
    }
}
