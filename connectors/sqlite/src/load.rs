//! Loads a snapshot into the staging file: tables, rows, dependent objects, then the checks.
//!
//! There is one writing connection, so workers take turns. Rows arrive in key order, which matches the table's B-tree
//! for row numbers and binary keys, so pages fill sequentially. Indexes are built after the rows are loaded.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use rusqlite::{Connection, ErrorCode};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::comparison::{Comparison, Difference, Exemption};
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::source::{Finding, NativeBlob, Source, SourceError};
use strongroom_connector::target::{Ending, FeedRecord, KeptSequences, Load, LoadPlan, RecordFeed};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;
use strongroom_platform::clock::Clock;

use super::catalog::Catalog;
use super::connect::cause;
use super::insert::Inserter;
use super::location::SqliteLocation;
use super::native::{DdlObject, Pragmas, parse_ddl};
use super::occupancy::{Occupancy, refuse_side_files, set_wal};
use super::source::SqliteSource;
use super::staging::{Staging, load_failed};
use super::stand_ins::StandIns;
use super::target::blob_of;
use super::utf16::ByteOrder;
use super::{checks, counters, native, publish, quote};

/// A restore that has begun.
pub(super) struct SqliteLoad {
    path: PathBuf,
    occupancy: Occupancy,
    token: String,
    staging: Staging,
    /// The connection that loads; gone once everything is in.
    connection: Mutex<Option<Connection>>,
    pragmas: Pragmas,
    after: Vec<DdlObject>,
    sequences: Option<String>,
    clock: Arc<dyn Clock>,
    stand_ins: StandIns,
    /// What was skipped, or computed with a stand-in.
    differences: Mutex<Vec<Difference>>,
    /// The tables whose rows SQLite rejected.
    not_loaded: Mutex<Vec<String>>,
    /// The definitions as SQLite stored them when it ran the snapshot's statements.
    created: OnceLock<Fingerprint>,
}

impl SqliteLoad {
    /// Creates the tables in the staging file.
    pub(super) fn create(
        path: PathBuf,
        occupancy: Occupancy,
        staging: Staging,
        plan: &LoadPlan<'_>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, SourceError> {
        let pragmas = Pragmas::from_blob(blob_of(plan, "pragmas")?)?;
        let tables = parse_ddl(blob_of(plan, "ddl-before")?)?;
        let after = parse_ddl(blob_of(plan, "ddl-after")?)?;
        let sequences = blob_of(plan, "sequences").ok().map(|sql| String::from_utf8_lossy(sql).into_owned());
        let connection = staging.connect().map_err(|error| load_failed(&super::occupancy::shown(&path), error))?;
        prepare(&connection, &pragmas).map_err(|error| load_failed("pragmas", error))?;
        let mut stand_ins = StandIns::default();
        for table in &tables {
            stand_ins.execute(&connection, &table.sql).map_err(|error| load_failed(&table.name, error))?;
        }
        connection.execute_batch("COMMIT").map_err(|error| load_failed("tables", error))?;
        let connection = Mutex::new(Some(connection));
        let token = plan.token.into();
        let differences = Mutex::default();
        Ok(Self {
            path,
            occupancy,
            token,
            staging,
            connection,
            pragmas,
            after,
            sequences,
            clock,
            stand_ins,
            differences,
            not_loaded: Mutex::default(),
            created: OnceLock::new(),
        })
    }

    fn with<T>(&self, work: impl FnOnce(&Connection) -> Result<T, SourceError>) -> Result<T, SourceError> {
        let slot = self.connection.lock().unwrap_or_else(PoisonError::into_inner);
        let ended = || SourceError::engine(Code::Internal, "load", "rows arrived after the end of the data");
        work(slot.as_ref().ok_or_else(ended)?)
    }

    fn differences(&self) -> MutexGuard<'_, Vec<Difference>> {
        self.differences.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Builds what stands upon the rows; what SQLite refuses is skipped.
    fn build(&self, connection: &Connection) -> Result<(), SourceError> {
        for object in &self.after {
            match connection.execute_batch(&object.sql) {
                Ok(()) => {}
                Err(error)
                    if matches!(error.sqlite_error_code(), Some(ErrorCode::DiskFull | ErrorCode::SystemIoFailure)) =>
                {
                    return Err(load_failed(&object.name, error));
                }
                Err(error) => self.differences().push(Difference {
                    object: format!("{} {}", object.kind, object.name),
                    expected: Some(object.sql.clone()),
                    found: None,
                    reason: Some(if let rusqlite::Error::SqlInputError { msg, .. } = error {
                        msg
                    } else {
                        error.to_string()
                    }),
                    sql: Some(format!("{};", object.sql)),
                }),
            }
        }
        if let Some(sequences) = &self.sequences {
            restore_sequences(connection, sequences).map_err(|error| load_failed("sqlite_sequence", error))?;
        }
        Ok(())
    }

    /// Whether an object is exactly what SQLite made of the snapshot's statement, such as one without `IF NOT EXISTS`.
    fn is_reworded(&self, Difference { object, expected, found, .. }: &Difference) -> bool {
        let created = self.created.get().and_then(|created| created.objects.get(object));
        expected.is_some() && found.is_some() && found.as_ref() == created
    }

    /// Takes the connection away, so that nothing can be loaded any more.
    fn end(&self) -> Result<Connection, SourceError> {
        let taken = self.connection.lock().unwrap_or_else(PoisonError::into_inner).take();
        taken.ok_or_else(|| SourceError::engine(Code::Internal, "load", "the data was ended twice"))
    }

    fn is_loading(&self) -> bool {
        self.connection.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Everything but the change of names: the file as it will be, durable.
    fn seal(&self) -> Result<(), SourceError> {
        if self.is_loading() {
            return Err(SourceError::engine(Code::Internal, "load", "it was published before its data ended"));
        }
        if self.pragmas.journal_mode == "wal" {
            set_wal(self.staging.path()).map_err(|error| load_failed("journal_mode", error))?;
        }
        refuse_side_files(self.staging.path(), Code::Busy)?;
        self.staging.sync()
    }

    /// Publishes, asking before each step that changes names.
    pub(super) fn publish_with(mut self, before: &mut publish::BeforeStep<'_>) -> Result<Vec<Finding>, SourceError> {
        self.seal()?;
        publish::publish(&self.path, self.occupancy, &self.token, &mut self.staging, before)
    }
}

impl Load for SqliteLoad {
    fn load(&self, _lane: usize, class: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<u64, SourceError> {
        let failed = |error| load_failed(&class.name, error);
        self.with(|connection| {
            connection.execute_batch("BEGIN").map_err(failed)?;
            let order = ByteOrder::of_encoding(&self.pragmas.encoding);
            let mut inserter = Inserter::new(connection, class, order)?;
            let mut take = |record: &FeedRecord<'_>| inserter.insert(record);
            self.stand_ins.begin_table(connection, &class.name).map_err(failed)?;
            let outcome = feed(&mut take);
            connection.execute_batch("COMMIT").map_err(failed)?;
            if let Some(reason) = outcome.as_ref().err().and_then(rejection) {
                connection.execute_batch(&format!("DELETE FROM main.{}", quote::name(&class.name))).map_err(failed)?;
                self.not_loaded.lock().unwrap_or_else(PoisonError::into_inner).push(class.name.clone());
                let expected = Some(format!("{} rows", feed(&mut |_| Ok(()))?));
                let reason = Some(format!("{reason}. `strongroom export --class` writes the rows as SQL"));
                let object = format!("content of {}", class.name);
                self.differences().push(Difference { object, expected, reason, ..Difference::default() });
                return Ok(0);
            }
            if outcome.as_ref().is_ok_and(|records| *records > 0) {
                let miscomputed = self.stand_ins.end_table(connection, &class.name, &self.after).map_err(failed)?;
                self.differences().extend(miscomputed);
            }
            outcome
        })
    }

    fn after_data(&self) -> Result<Vec<Finding>, SourceError> {
        let failed = |error| load_failed("schema", error);
        self.end()?.close().map_err(|(_, error)| failed(error))?;
        // A new connection has no stand-ins, so it refuses what it would build wrongly.
        let connection = self.staging.connect().map_err(failed)?;
        connection.query_row("PRAGMA main.journal_mode = MEMORY", [], |_| Ok(())).map_err(failed)?;
        self.build(&connection)?;
        connection.close().map_err(|(_, error)| failed(error))?;
        // A new connection reads the schema again, virtual tables included.
        let connection = self.staging.connect().map_err(failed)?;
        let catalog = Catalog::read(&connection).map_err(failed)?;
        self.created.get_or_init(|| native::fingerprint(&catalog, &self.pragmas));
        let findings = checks::run(&connection, &self.pragmas);
        connection.close().map_err(|(_, error)| load_failed("schema", error))?;
        Ok(findings)
    }

    fn as_source(&self) -> Result<Box<dyn Source>, SourceError> {
        let location = SqliteLocation::new(self.staging.path());
        Ok(Box::new(SqliteSource::new(location, Arc::clone(&self.clock)).restored()))
    }

    fn finish(&self, expected: &[NativeBlob], found: &[NativeBlob]) -> Result<Comparison, SourceError> {
        let (mut comparison, known) = (Comparison::exact(expected, found), self.differences().clone());
        comparison.differences.retain(|difference| known.iter().all(|known| known.object != difference.object));
        let reworded = comparison.differences.extract_if(.., |difference| self.is_reworded(difference));
        let message = "SQLite stores its statement with another spelling, as it does when it loads a dump";
        comparison.notes.extend(reworded.map(|difference| Caveat::Adapted.note(difference.object, message)));
        comparison.differences.splice(0..0, known);
        let not_loaded = self.not_loaded.lock().unwrap_or_else(PoisonError::into_inner).clone();
        comparison.exemptions.extend(not_loaded.into_iter().map(Exemption::NotLoaded));
        Ok(comparison)
    }

    fn keep_sequences_ahead(&self) -> Result<KeptSequences, SourceError> {
        if matches!(self.occupancy, Occupancy::Missing | Occupancy::Empty) {
            return Ok(KeptSequences::default());
        }
        let kept = self.staging.connect().and_then(|restored| counters::keep_ahead(&restored, &self.path));
        kept.map_err(|error| SourceError::engine(Code::TargetFailed, "sqlite_sequence", error.to_string()))
    }

    fn publish_unless_replacing(mut self: Box<Self>) -> Result<Ending, SourceError> {
        if matches!(self.occupancy, Occupancy::Missing | Occupancy::Empty) {
            return self.publish().map(Ending::Published);
        }
        self.seal()?;
        publish::set_aside(&self.path, &self.token, &mut self.staging).map(Ending::SetAside)
    }

    fn publish(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        self.publish_with(&mut |_| Ok(()))
    }

    fn abandon(self: Box<Self>) -> Result<(), SourceError> {
        drop(self.end());
        self.staging.remove()
    }
}

/// Why SQLite rejected a row that the source held, for example a duplicate behind a corrupt unique index.
fn rejection(error: &SourceError) -> Option<String> {
    let cause = cause(error)?;
    matches!(cause.sqlite_error_code()?, ErrorCode::ConstraintViolation | ErrorCode::TypeMismatch)
        .then(|| cause.to_string())
}

/// Sets what must be set before the first table, and begins the transaction that makes the tables.
fn prepare(connection: &Connection, pragmas: &Pragmas) -> rusqlite::Result<()> {
    connection.execute_batch(&format!(
        "PRAGMA page_size = {}; PRAGMA encoding = '{}'; PRAGMA auto_vacuum = {};",
        pragmas.page_size, pragmas.encoding, pragmas.auto_vacuum
    ))?;
    connection.query_row("PRAGMA main.journal_mode = OFF", [], |_| Ok(()))?;
    connection.execute_batch(&format!(
        "PRAGMA application_id = {}; PRAGMA user_version = {}; BEGIN;",
        pragmas.application_id, pragmas.user_version
    ))
}

/// Sets the counters of AUTOINCREMENT. The table that holds them comes into being with the first table that needs it.
pub(super) fn restore_sequences(connection: &Connection, sql: &str) -> rusqlite::Result<()> {
    let is_there = "SELECT EXISTS (SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_sequence')";
    if !connection.query_row(is_there, [], |row| row.get::<_, bool>(0))? {
        connection.execute_batch(
            "CREATE TABLE \"strongroom sequence\"(id INTEGER PRIMARY KEY AUTOINCREMENT); DROP TABLE \"strongroom sequence\";",
        )?;
    }
    connection.execute_batch(sql)
}
