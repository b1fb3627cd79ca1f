//! A restore in progress: creates the tables, loads them on several connections, and publishes or removes the result.

use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_connector::comparison::Comparison;
use strongroom_connector::source::{Finding, NativeBlob, Source, SourceError};
use strongroom_connector::target::{Ending, KeptSequences, Load, LoadPlan, RecordFeed, SetAside, shell_word};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use super::plan::{Placement, RestorePlan};
use super::{accounts, compare, programs, references, swap};
use crate::catalog::{self, Table};
use crate::definitions::set_database_collation;
use crate::endpoint::Endpoint;
use crate::failure::{Failure, LARGER_PACKETS, Side, number};
use crate::marker::{self, Stage};
use crate::options::MysqlOptions;
use crate::rows::Inserter;
use crate::session::Session;
use crate::source::MysqlSource;
use crate::values::Bytes;
use crate::{counters, quote};

/// How long a restore waits for the application's transactions on the tables that it replaces.
const LOCK_WAIT: Duration = Duration::from_secs(30);

/// Settings under which the server creates and loads exactly what the source had. Not every server has each, and some
/// need privileges. Unique keys stay checked, because a substituted collation can make two values equal.
const OPTIONAL_SETTINGS: [&str; 6] = [
    "explicit_defaults_for_timestamp = 1",
    "sql_generate_invisible_primary_key = 0",
    "sql_require_primary_key = 0",
    "restrict_fk_on_non_standard_key = 0",
    "innodb_strict_mode = 0",
    "check_constraint_checks = 0",
];

pub(super) struct MysqlLoad {
    target: Endpoint,
    options: MysqlOptions,
    plan: RestorePlan,
    schemas: Vec<ClassSchema>,
    /// The tables as the target has created them.
    tables: Vec<Table>,
    packet_bytes_max: usize,
    /// Holds the restore's lock.
    control: Mutex<Session>,
    /// Further loaders; closed before the rows are read back.
    workers: Vec<Mutex<Option<Session>>>,
    references_broken: AtomicU64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn configure(session: &mut Session) -> Result<(), SourceError> {
    session.set_lock_wait(LOCK_WAIT)?;
    session.execute("SET foreign_key_checks = 0")?;
    OPTIONAL_SETTINGS.iter().try_for_each(|setting| session.attempt(format!("SET SESSION {setting}")).map(drop))
}

impl MysqlLoad {
    /// Creates the database and its tables.
    pub(super) fn begin(
        mut session: Session,
        target: &Endpoint,
        options: &MysqlOptions,
        plan: RestorePlan,
        request: &LoadPlan<'_>,
    ) -> Result<Self, SourceError> {
        configure(&mut session)?;
        for leftover in &plan.leftovers {
            session.execute(format!("DROP DATABASE {}", quote::name(leftover)))?;
        }
        if plan.placement != Placement::InPlace {
            session.execute(format!("CREATE DATABASE {}", quote::name(&plan.loaded)))?;
        }
        let mut load = Self {
            target: target.clone(),
            options: options.clone(),
            plan,
            schemas: request.classes.to_vec(),
            tables: Vec::new(),
            packet_bytes_max: session.value("SELECT @@max_allowed_packet")?.parse().unwrap_or(usize::MAX),
            control: Mutex::new(session),
            workers: Vec::new(),
            references_broken: AtomicU64::new(0),
        };
        if let Err(error) = load.create_tables(request.loaders) {
            // The next restore removes what this fails to.
            drop(load.remove());
            return Err(error);
        }
        Ok(load)
    }

    fn create_tables(&mut self, loaders: usize) -> Result<(), SourceError> {
        let (session, RestorePlan { loaded, definitions, .. }) = (&mut *lock(&self.control), &self.plan);
        marker::create(session, loaded, Stage::Loading)?;
        clear(session, loaded)?;
        session.execute(set_database_collation(&definitions.collation))?;
        for object in definitions.objects_for(Some(loaded)).iter().filter(|object| object.kind.holds_data()) {
            session.execute(&object.sql).map_err(|failure| failure.about(&object.label()))?;
        }
        definitions.sequence_positions().try_for_each(|statement| session.execute(statement))?;
        self.tables = catalog::describe(session, loaded)?;
        for mut worker in
            Session::open_more(&self.target.with_database(loaded), Side::Target, loaders.saturating_sub(1))?
        {
            configure(&mut worker)?;
            self.workers.push(Mutex::new(Some(worker)));
        }
        Ok(())
    }

    /// Runs `work` on a loader's connection. Under a connection limit, loaders share one.
    fn on_connection<T>(&self, loader: usize, work: impl FnOnce(&mut Session) -> T) -> T {
        match self.workers.get(loader % (self.workers.len() + 1)).map(lock).as_deref_mut() {
            Some(Some(worker)) => work(worker),
            _ => work(&mut lock(&self.control)),
        }
    }

    fn insert(&self, session: &mut Session, class: &str, statement: &[u8]) -> Result<(), SourceError> {
        // The server would drop the connection, often before its error arrives.
        if statement.len() + 1 >= self.packet_bytes_max {
            let message = format!(
                "a row needs {} bytes, and the target's max_allowed_packet is {}",
                statement.len(),
                self.packet_bytes_max
            );
            return Err(SourceError::engine(Code::TargetFailed, class, message).advise(LARGER_PACKETS));
        }
        session.execute(statement).map_err(|failure| {
            let is_duplicate = failure.is(&[number::DUPLICATE_KEY]);
            let error = failure.about(class).error;
            let next = "The target's collation treats two keys as equal. Restore into the product and version that the snapshot is of.";
            if is_duplicate { error.advise(next) } else { error }
        })
    }

    /// Analyses and checks tables until none is left.
    fn check_tables(&self, session: &mut Session, next: &AtomicUsize) -> Result<Vec<Finding>, SourceError> {
        let mut findings = Vec::new();
        while let Some(table) = self.tables.get(next.fetch_add(1, Ordering::Relaxed)) {
            let table_name = quote::name(&table.name);
            if !table.has_rows() || session.value(&format!("SELECT 1 FROM {table_name} LIMIT 1"))?.is_empty() {
                continue;
            }
            session.execute(format!("ANALYZE TABLE {table_name}"))?;
            let (broken, more) = references::check(session, table)?;
            self.references_broken.fetch_add(broken, Ordering::Relaxed);
            findings.extend(more);
        }
        Ok(findings)
    }

    /// Removes everything that was loaded.
    fn remove(&self) -> Result<(), SourceError> {
        self.workers.iter().for_each(|worker| *lock(worker) = None);
        let session = &mut *lock(&self.control);
        if !session.is_open() {
            *session = Session::open_server(&self.target, Side::Target)?;
            configure(session)?;
        }
        if self.plan.placement != Placement::InPlace {
            return Ok(session.execute(format!("DROP DATABASE {}", quote::name(&self.plan.loaded)))?);
        }
        clear(session, &self.plan.loaded)?;
        Ok(marker::remove(session, &self.plan.loaded)?)
    }
}

/// Drops everything in a database but its marker, and makes it the current one.
fn clear(session: &mut Session, database: &str) -> Result<(), Failure> {
    let contents = programs::read(session, database)?;
    programs::drop_all(session, contents.objects.iter())
}

impl Load for MysqlLoad {
    fn load(&self, lane: usize, class: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<u64, SourceError> {
        let name = quote::table_of(&class.name);
        let table = self.tables.iter().find(|table| table.name == name || table.name == name.to_lowercase());
        let mut inserter = Inserter::new(class, table, Bytes::Escaped);
        let mut send =
            |statement: &[u8]| self.on_connection(lane, |session| self.insert(session, &class.name, statement));
        let records = feed(&mut |record| inserter.push(record, &mut send))?;
        inserter.flush(&mut send).map(|()| records)
    }

    fn after_data(&self) -> Result<Vec<Finding>, SourceError> {
        let next = &AtomicUsize::new(0);
        let results: Vec<_> = std::thread::scope(|scope| {
            let check =
                |loader| scope.spawn(move || self.on_connection(loader, |session| self.check_tables(session, next)));
            let threads: Vec<_> = (0..=self.workers.len()).map(check).collect();
            threads.into_iter().map(|thread| thread.join().unwrap_or(Err(SourceError::Stopped))).collect()
        });
        self.workers.iter().for_each(|worker| *lock(worker) = None);
        let mut findings = results.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
        findings.sort_by(|a, b| a.subject.cmp(&b.subject));
        Ok(findings)
    }

    fn as_source(&self) -> Result<Box<dyn Source>, SourceError> {
        let endpoint = self.target.with_database(&self.plan.loaded);
        Ok(Box::new(MysqlSource::under_restore(endpoint, self.options.clone(), self.schemas.clone())))
    }

    fn finish(&self, _expected: &[NativeBlob], _found: &[NativeBlob]) -> Result<Comparison, SourceError> {
        let (session, RestorePlan { loaded, definitions, .. }) = (&mut *lock(&self.control), &self.plan);
        let notes = self.plan.accounts.create(session)?;
        let objects = definitions.objects_for(Some(loaded));
        let refused =
            programs::create(session, objects.iter().filter(|it| !it.kind.holds_data()), &definitions.collation)?;
        let found = programs::read(session, loaded)?;
        let mut comparison = compare::compare(definitions, &found, refused, self.plan.is_same_series);
        comparison.notes.extend(notes);
        comparison.references_broken = Some(self.references_broken.load(Ordering::Relaxed));
        Ok(comparison)
    }

    fn keep_sequences_ahead(&self) -> Result<KeptSequences, SourceError> {
        if self.plan.placement != Placement::Replace {
            return Ok(KeptSequences::default());
        }
        counters::keep_ahead(&mut lock(&self.control), &self.tables, &self.plan.loaded, &self.target.database)
    }

    fn publish_unless_replacing(self: Box<Self>) -> Result<Ending, SourceError> {
        if self.plan.placement != Placement::Replace {
            return self.publish().map(Ending::Published);
        }
        marker::remove(&mut lock(&self.control), &self.plan.loaded)?;
        let (name, target) = (self.plan.loaded.clone(), shell_word(Path::new(&self.target.database)));
        Ok(Ending::SetAside(SetAside { swap: format!("mysqldump --routines --events {name} | mysql {target}"), name }))
    }

    fn publish(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        let database = &self.target.database;
        if self.plan.placement == Placement::Replace {
            let swapped = swap::swap(&mut lock(&self.control), database, &self.plan);
            return swapped.inspect_err(|_| drop(self.remove()));
        }
        let session = &mut *lock(&self.control);
        let findings = accounts::grant(session, database, &self.plan.definitions.grants)?;
        marker::remove(session, database)?;
        Ok(findings)
    }

    fn abandon(self: Box<Self>) -> Result<(), SourceError> {
        self.remove()
    }
}
