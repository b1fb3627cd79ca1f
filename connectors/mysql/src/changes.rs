//! Finds the rows that may have changed since the previous snapshot, by their keys in the binlog.
//!
//! Values never come from the log, so a surplus key is harmless, such as one of a rolled-back row. The log is read past
//! the view's position to its end, because the view also shows DDL that ran before it locked the tables.

mod keys;
pub(crate) mod table_times;
mod touched;

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock, PoisonError};

use strongroom_connector::changes::{Baseline, ClassChanges, Stamp};
use strongroom_connector::source::{RowWriter, SourceClass, SourceError};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use self::keys::KeyFormat;
use self::table_times::{LastWrite, TableTimes};
use self::touched::{KEY_BYTES_MAX, Touched};
use crate::binlog::cascades::{self, Cascade};
use crate::binlog::state::LogState;
use crate::binlog::{self, AtEnd, Event, Gap, Position, Reader, statements};
use crate::catalog::TableKind;
use crate::definitions::Definitions;
use crate::endpoint::Endpoint;
use crate::failure::{Failure, Side};
use crate::open::Snapshots;
use crate::place::identity::Identity;
use crate::quote;
use crate::session::Session;

/// This much of the log is read even for a smaller database.
const LOG_BYTES_MIN: u64 = 64 << 20;

/// The amount of log between two checks for sessions that wait for the view.
const CHECK_BYTES: u64 = 16 << 20;

const DEFINITION: &str = "definition";
const TIME: &str = "time";
const LOG_TOO_LARGE: &str = "the binlog has grown by more than the size of the database";

/// A table whose changes the log accounts for.
struct Followed {
    key: Result<KeyFormat, &'static str>,
    /// The checksum of its statement.
    definition: String,
    /// From before the view was opened, and from after it.
    times: Option<(TableTimes, TableTimes)>,
}

/// The changes of each followed table.
type Changes = BTreeMap<String, Touched>;

/// Plans the increment of one view.
pub(crate) struct Tracker {
    endpoint: Endpoint,
    state: LogState,
    identity: Identity,
    /// The server's clock after the view was opened, in Unix seconds.
    time: u64,
    position: Position,
    /// By [`Self::fold`] of their names.
    tables: BTreeMap<String, Followed>,
    cascades: Vec<Cascade>,
    log_bytes_max: u64,
    /// Read when the first class is planned.
    changes: OnceLock<Result<Changes, Gap>>,
}

impl Tracker {
    /// Fails if the binlog can't serve this view.
    pub(crate) fn new(
        endpoint: &Endpoint,
        snapshots: &mut Snapshots,
        definitions: &Definitions,
        classes: &[SourceClass],
    ) -> Result<Self, Gap> {
        let state = LogState::read(&mut snapshots.first)?;
        if let Some(missing) =
            state.missing(&mut snapshots.first, &snapshots.place, &endpoint.database)?.into_iter().next()
        {
            return Err(missing.into());
        }
        let position = Position::of(&snapshots.position).ok_or_else(|| {
            let cause = snapshots.inexact.as_deref().unwrap_or("the server reported none that can be used");
            Gap(format!("the snapshot has no exact binlog position: {cause}"))
        })?;
        let mut tracker = Self {
            endpoint: endpoint.clone(),
            state,
            identity: snapshots.place.identity.clone(),
            time: snapshots.first.unix_time()?,
            position,
            tables: BTreeMap::new(),
            cascades: Vec::new(),
            log_bytes_max: LOG_BYTES_MIN.max(classes.iter().map(|class| class.bytes_estimate).sum()),
            changes: OnceLock::new(),
        };
        let (objects, later) = (definitions.tables(), table_times::read(&mut snapshots.first, &endpoint.database)?);
        let schemas: BTreeMap<_, _> = classes.iter().map(|class| (&class.schema.name, &class.schema)).collect();
        for table in &snapshots.tables {
            if table.kind == TableKind::Base
                && table.engine.eq_ignore_ascii_case("innodb")
                && let Some(sql) = objects.get(table.name.as_str())
                && let Some(schema) = schemas.get(&quote::class_of(&table.name))
            {
                let (key, definition) = (KeyFormat::of(table, schema), crc32c::crc32c(sql).to_string());
                let times = snapshots.times.get(&table.name).copied().zip(later.get(&table.name).copied());
                tracker.tables.insert(tracker.fold(&table.name), Followed { key, definition, times });
                tracker.cascades.extend(cascades::into_table(table, sql, &snapshots.tables));
            }
        }
        Ok(tracker)
    }

    /// A name in the form in which the server compares it.
    fn fold(&self, name: &str) -> String {
        self.state.fold(name).into_owned()
    }

    pub(crate) fn stamp(&self, class: &str) -> Stamp {
        let mut stamp = self.identity.to_stamp();
        stamp.insert(TIME.to_owned(), self.time.to_string());
        let table = self.tables.get(&self.fold(&quote::table_of(class)));
        stamp.extend(table.map(|table| (DEFINITION.to_owned(), table.definition.clone())));
        stamp.extend(table.and_then(|table| table.times).into_iter().flat_map(|(before, _)| before.to_stamp()));
        stamp
    }

    /// `session` is one of the view's. `must_end` says whether other sessions have waited too long for the view.
    pub(crate) fn plan(
        &self,
        session: &Mutex<Session>,
        class: &str,
        baseline: &Baseline<'_>,
        must_end: &dyn Fn() -> bool,
    ) -> ClassChanges {
        let read_all = |reason: &str| ClassChanges::ReadAll(reason.to_owned());
        let collect = || {
            let reader = self.open_log(baseline)?;
            self.collect(reader, &mut session.lock().unwrap_or_else(PoisonError::into_inner), must_end)
        };
        let changes = match self.changes.get_or_init(collect) {
            Ok(changes) => changes,
            Err(gap) => return read_all(&gap.0),
        };
        let name = self.fold(&quote::table_of(class));
        let Some((table, touched)) = self.tables.get(&name).zip(changes.get(&name)) else {
            return read_all("the binlog is used only for InnoDB tables without system versioning");
        };
        let unlogged = table.times.and_then(|(_, after)| after.unlogged_change(baseline.stamp, touched.last_write));
        match touched.rescan.or(unlogged) {
            _ if baseline.stamp.get(DEFINITION) != Some(&table.definition) => read_all("the definition has changed"),
            Some(reason) => read_all(reason),
            None if touched.keys.is_empty() => ClassChanges::Unchanged,
            None => ClassChanges::ByKey,
        }
    }

    fn open_log(&self, baseline: &Baseline<'_>) -> Result<Reader, Gap> {
        let time = baseline.stamp.get(TIME).and_then(|time| time.parse().ok());
        let (Some(from), Some(time), Some(earlier)) =
            (Position::of(baseline.position), time, Identity::of_stamp(baseline.stamp))
        else {
            return Err(Gap::new("the previous snapshot has no usable binlog position"));
        };
        self.identity.check_continues(&earlier)?;
        let mut session = Session::open_server(&self.endpoint, Side::Source)?;
        // A proxy may have chosen another server for this connection.
        Identity::read(&mut session)?.check_continues(&earlier)?;
        if binlog::bytes_since(&mut session, &from)?? > self.log_bytes_max {
            return Err(Gap::new(LOG_TOO_LARGE));
        }
        Ok(Reader::start(session, &from, time, AtEnd::Stop)?)
    }

    fn collect(&self, mut reader: Reader, session: &mut Session, must_end: &dyn Fn() -> bool) -> Result<Changes, Gap> {
        let mut changes: Changes = self.tables.keys().map(|name| (name.clone(), Touched::default())).collect();
        let (own, mut budget, mut write) = (self.fold(&self.endpoint.database), KEY_BYTES_MAX, LastWrite::Undated);
        let mut visit = |event: &Event<'_>| match event {
            Event::Statement { database, sql } => statements::check(sql, database, &own).map(drop),
            Event::Begin(begin) => {
                write = begin.local_time.map_or(LastWrite::Undated, LastWrite::At);
                Ok(())
            }
            Event::Commit => Ok(()),
            Event::Rows { table, rows } => {
                let name = self.fold(&table.name);
                if self.fold(&table.database) == own
                    && let Some((followed, touched)) = self.tables.get(&name).zip(changes.get_mut(&name))
                {
                    touched.last_write = write;
                    touched.add(&followed.key, table, rows, &mut budget);
                }
                Ok(())
            }
        };
        let (mut covers_view, mut checked) = (false, 0);
        while reader.advance(session, &mut visit)? {
            covers_view |= reader.position.file == self.position.file && reader.position.offset >= self.position.offset;
            if reader.bytes - checked > CHECK_BYTES {
                checked = reader.bytes;
                // The log may grow faster than it is read.
                if reader.bytes / 2 > self.log_bytes_max {
                    return Err(Gap::new(LOG_TOO_LARGE));
                }
                if must_end() {
                    return Err(Gap::new("DDL was waiting while the binlog was read"));
                }
            }
        }
        if !covers_view {
            return Err(Gap::new("the binlog ends before the snapshot's position"));
        }
        let reached = cascades::reached(&self.cascades, |name| changes.get(&self.fold(name)).map(|it| &it.writes));
        for name in reached {
            if let Some(touched) = changes.get_mut(&self.fold(name)) {
                touched.rescan = Some("a foreign key action may have changed rows, which the binlog does not show");
            }
        }
        Ok(changes)
    }

    /// Reads a class that was planned as [`ClassChanges::ByKey`]. Returns the number of bytes read.
    pub(crate) fn fetch(
        &self,
        session: &mut Session,
        schema: &ClassSchema,
        touched: &mut RowWriter<'_>,
        rows: &mut RowWriter<'_>,
    ) -> Result<u64, Failure> {
        let name = self.fold(&quote::table_of(&schema.name));
        let changes = self.changes.get().and_then(|changes| changes.as_ref().ok()?.get(&name));
        let (Some(Followed { key: Ok(key), .. }), Some(changes)) = (self.tables.get(&name), changes) else {
            return Err(SourceError::engine(Code::Internal, &schema.name, "its changed keys are not known").into());
        };
        key.fetch(session, schema, &changes.keys, touched, rows)
    }
}
