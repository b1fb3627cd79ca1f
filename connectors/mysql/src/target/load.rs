//! A restore in progress: creates the tables, loads them on several connections, and publishes or removes the result.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_connector::comparison::{Comparison, Difference, Exemption};
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::source::{Finding, NativeBlob, Source, SourceError};
use strongroom_connector::target::{Ending, KeptSequences, Load, LoadPlan, RecordFeed, SetAside};
use strongroom_core::record::ClassSchema;

use super::insertion::Insertion;
use super::plan::{Placement, RestorePlan};
use super::{compare, overwrite, programs, publication, references, swap, tables};
use crate::catalog::{self, Table};
use crate::definitions::{Kind, set_database_collation};
use crate::endpoint::Endpoint;
use crate::failure::{Failure, Side};
use crate::marker::{self, Stage};
use crate::options::MysqlOptions;
use crate::session::Session;
use crate::source::MysqlSource;
use crate::staged::{self, is_staged};
use crate::{counters, history, quote};

/// How long a restore waits for the application's transactions on the tables that it replaces.
const LOCK_WAIT: Duration = Duration::from_secs(30);

/// Settings under which the server creates and loads exactly what the source had. Not every server has each, and some
/// need privileges. Unique keys stay checked, because a substituted collation can make two values equal.
const OPTIONAL_SETTINGS: [&str; 7] = [
    "explicit_defaults_for_timestamp = 1",
    "sql_generate_invisible_primary_key = 0",
    "sql_require_primary_key = 0",
    "restrict_fk_on_non_standard_key = 0",
    "innodb_strict_mode = 0",
    "check_constraint_checks = 0",
    "system_versioning_alter_history = KEEP",
];

pub(super) struct MysqlLoad {
    target: Endpoint,
    options: MysqlOptions,
    plan: RestorePlan,
    schemas: Vec<ClassSchema>,
    /// The tables as the target has created them.
    tables: Vec<Table>,
    /// Their definitions before anything else touched them.
    created: Fingerprint,
    packet_bytes_max: usize,
    /// Holds the restore's lock.
    control: Mutex<Session>,
    /// Further loaders; closed before the rows are read back.
    workers: Vec<Mutex<Option<Session>>>,
    references_broken: AtomicU64,
    /// The tables, and parts of tables, that the server did not create.
    refused: Vec<Difference>,
    /// The classes that are not loaded, with the reason unless their table is among the refused.
    rejected: Mutex<BTreeMap<String, Option<String>>>,
    findings: Mutex<Vec<Finding>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn configure(session: &mut Session) -> Result<(), SourceError> {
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
        for leftover in &plan.leftovers {
            session.execute(format!("DROP DATABASE {}", quote::name(leftover)))?;
        }
        if plan.placement.replaces() {
            clear(&mut session, &target.database, is_staged)?;
        }
        if matches!(plan.placement, Placement::Create | Placement::Replace) {
            session.execute(format!("CREATE DATABASE {}", quote::name(&plan.loaded)))?;
        }
        let mut load = Self {
            target: target.clone(),
            options: options.clone(),
            plan,
            schemas: request.classes.to_vec(),
            tables: Vec::new(),
            created: Fingerprint::default(),
            packet_bytes_max: session.value("SELECT @@max_allowed_packet")?.parse().unwrap_or(usize::MAX),
            control: Mutex::new(session),
            workers: Vec::new(),
            references_broken: AtomicU64::new(0),
            refused: Vec::new(),
            rejected: Mutex::default(),
            findings: Mutex::default(),
        };
        if let Err(error) = load.create_tables(request.loaders) {
            // The next restore removes what this fails to.
            drop(load.remove());
            return Err(error);
        }
        Ok(load)
    }

    fn create_tables(&mut self, loaders: usize) -> Result<(), SourceError> {
        let (session, loaded) = (&mut *lock(&self.control), &self.plan.loaded.clone());
        if self.plan.placement != Placement::Overwrite {
            marker::create(session, loaded, Stage::Loading)?;
            clear(session, loaded, |_| true)?;
            session.execute(set_database_collation(&self.plan.definitions.collation))?;
        }
        self.refused = tables::create(session, &mut self.plan)?;
        self.created = programs::read(session, loaded, &self.plan.names)?.fingerprint();
        self.tables = catalog::describe(session, loaded)?;
        self.tables.retain(|table| self.plan.names.covers(&table.name));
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

    /// The classes whose rows were loaded.
    fn loaded_classes(&self) -> Vec<ClassSchema> {
        let rejected = lock(&self.rejected);
        self.schemas.iter().filter(|class| !rejected.contains_key(&class.name)).cloned().collect()
    }

    /// Completes the verified tables with their history and their generated values.
    fn complete_tables(&self, session: &mut Session) -> Result<Vec<Finding>, SourceError> {
        let (RestorePlan { definitions, names, .. }, classes) = (&self.plan, self.loaded_classes());
        let mut findings = Vec::new();
        for table in history::tables(definitions) {
            match table.columns(&classes) {
                Some(columns) => findings.extend(table.merge(session, &columns, names)?),
                None if classes.iter().any(|class| class.name == quote::class_of(&table.versions)) => {}
                None => {
                    session.execute(format!("DROP TABLE IF EXISTS {}", quote::name(&names.loaded(&table.versions))))?;
                }
            }
        }
        let has_rows =
            |table: &&Table| classes.iter().any(|it| it.name == quote::class_of(names.original(&table.name)));
        for table in self.tables.iter().filter(has_rows) {
            findings.extend(definitions.computed.restore(session, table, names)?);
        }
        Ok(findings)
    }

    /// Creates the views and stored programs, and compares all definitions.
    fn compare(&self, session: &mut Session) -> Result<Comparison, SourceError> {
        let RestorePlan { loaded, definitions, names, .. } = &self.plan;
        let mut refused = self.refused.clone();
        for object in definitions.objects.iter().filter(|object| !object.kind.holds_data()) {
            let Some(it) = programs::create(session, &self.plan.as_loaded(object), &definitions.collation)? else {
                continue;
            };
            let [expected, reason, sql] =
                [it.expected, it.reason, it.sql].map(|text| text.map(|text| names.in_message(text)));
            refused.push(Difference { object: object.label(), expected, found: None, reason, sql });
        }
        let (mut expected, mut found) = (definitions.clone(), programs::read(session, loaded, names)?);
        for table in history::tables(definitions) {
            expected.objects.retain(|object| object.name != table.versions);
            found.objects.retain(|object| object.name != table.versions);
        }
        let stages = compare::Stages { expected: &expected, created: &self.created, found: &found };
        Ok(compare::compare(&stages, refused, self.plan.is_same_series))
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
            let (broken, more) = references::check(session, table, &self.plan.names)?;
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
        let loaded = &self.plan.loaded;
        Ok(match self.plan.placement {
            Placement::Create | Placement::Replace => session.execute(format!("DROP DATABASE {}", quote::name(loaded))),
            Placement::Overwrite => clear(session, loaded, is_staged),
            Placement::InPlace => clear(session, loaded, |_| true).and_then(|()| marker::remove(session, loaded)),
        }?)
    }
}

/// Drops the selected objects of a database but not its marker, and makes it the current one.
fn clear(session: &mut Session, database: &str, is_selected: fn(&str) -> bool) -> Result<(), Failure> {
    let objects = programs::list(session, database)?;
    programs::drop_all(
        session,
        objects.iter().filter(|object| object.kind != Kind::Trigger && is_selected(&object.name)),
    )
}

impl MysqlLoad {
    /// The table of a class, if its rows can be inserted in any order and deleted again, and change no definition.
    fn plain_table(&self, class: &ClassSchema) -> Option<&Table> {
        let name = quote::table_of(&class.name);
        let object = self.plan.definitions.objects.iter().find(|it| it.kind == Kind::Table && it.name == name)?;
        let (sql, loaded) = (String::from_utf8_lossy(&object.sql), self.plan.names.loaded(&name));
        let is_plain = sql.contains("ENGINE=InnoDB") && !sql.contains("SYSTEM VERSIONING") && !sql.contains('?');
        let is_refused = self.refused.iter().any(|it| it.object == format!("table {name}"));
        self.tables.iter().find(|table| table.name == loaded).filter(|_| is_plain && !is_refused && !class.is_keyless())
    }
}

impl Load for MysqlLoad {
    fn load(&self, lane: usize, class: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<u64, SourceError> {
        let name = self.plan.names.loaded(&quote::table_of(&class.name));
        let named = |name: &str| self.tables.iter().find(|table| table.name == name);
        let is_refused = self.refused.iter().any(|it| it.object == format!("table {}", quote::table_of(&class.name)));
        let Some(table) = named(&name).or_else(|| named(&name.to_lowercase())).filter(|_| !is_refused) else {
            let reason = (!is_refused).then(|| "the snapshot has no definition of its table".to_owned());
            lock(&self.rejected).insert(class.name.clone(), reason);
            return Ok(0);
        };
        let execute = &|statement: &[u8]| self.on_connection(lane, |session| session.execute(statement));
        let insertion = Insertion { plan: &self.plan, class, table, packet_bytes_max: self.packet_bytes_max, execute };
        match insertion.run(feed) {
            Ok((records, findings)) => {
                lock(&self.findings).extend(findings);
                Ok(records)
            }
            Err(error) => {
                let Some(reason) = error.class_failure() else { return Err(error) };
                self.on_connection(lane, |session| {
                    session.attempt(format!("DELETE FROM {}", quote::name(&table.name)))
                })?;
                lock(&self.rejected).insert(class.name.clone(), Some(reason));
                Ok(0)
            }
        }
    }

    /// InnoDB has no faster way for one connection.
    fn shares(&self, class: &ClassSchema, _is_dominant: bool) -> bool {
        !self.workers.is_empty() && self.plain_table(class).is_some()
    }

    fn load_share(&self, lane: usize, class: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<bool, SourceError> {
        let Some(table) = self.plain_table(class) else { return Ok(false) };
        let execute = &|statement: &[u8]| self.on_connection(lane, |session| session.execute(statement));
        let insertion = Insertion { plan: &self.plan, class, table, packet_bytes_max: self.packet_bytes_max, execute };
        match insertion.run(feed) {
            // One connection alone meets no deadlock, and reports any other cause.
            Err(SourceError::Stopped) => Err(SourceError::Stopped),
            inserted => Ok(inserted.is_ok()),
        }
    }

    fn end_shares(&self, lane: usize, class: &ClassSchema, records: Option<u64>) -> Result<(), SourceError> {
        let Some(table) = self.plain_table(class).filter(|_| records.is_none()) else { return Ok(()) };
        Ok(self.on_connection(lane, |session| session.execute(format!("DELETE FROM {}", quote::name(&table.name))))?)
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
        findings.append(&mut lock(&self.findings));
        findings.sort_by(|a, b| a.subject.cmp(&b.subject));
        Ok(findings)
    }

    fn as_source(&self) -> Result<Box<dyn Source>, SourceError> {
        let endpoint = self.target.with_database(&self.plan.loaded);
        Ok(Box::new(MysqlSource::under_restore(
            endpoint,
            self.options.clone(),
            self.loaded_classes(),
            self.plan.names.clone(),
        )))
    }

    fn finish(&self, _expected: &[NativeBlob], _found: &[NativeBlob]) -> Result<Comparison, SourceError> {
        let session = &mut *lock(&self.control);
        let notes = [self.complete_tables(session)?, self.plan.accounts.create(session)?].concat();
        let mut comparison = self.compare(session)?;
        for (class, reason) in lock(&self.rejected).iter() {
            comparison.exemptions.push(Exemption::NotLoaded(class.clone()));
            let difference = Difference {
                object: format!("content of table {class}"),
                reason: reason.clone(),
                ..Difference::default()
            };
            comparison.differences.extend(reason.is_some().then_some(difference));
        }
        comparison.notes.extend(notes);
        comparison.references_broken = Some(self.references_broken.load(Ordering::Relaxed));
        Ok(comparison)
    }

    fn keep_sequences_ahead(&self) -> Result<KeptSequences, SourceError> {
        if !self.plan.placement.replaces() {
            return Ok(KeptSequences::default());
        }
        counters::keep_ahead(
            &mut lock(&self.control),
            &self.tables,
            &self.plan.names,
            &self.plan.loaded,
            &self.target.database,
        )
    }

    fn publish_unless_replacing(self: Box<Self>) -> Result<Ending, SourceError> {
        let loaded = &self.plan.loaded;
        match self.plan.placement {
            Placement::Create | Placement::InPlace => self.publish().map(Ending::Published),
            // No command of the server's own tools gives temporary objects their names.
            Placement::Overwrite => {
                Ok(Ending::SetAside(SetAside { name: format!("{loaded}.{}*", staged::PREFIX), swap: String::new() }))
            }
            Placement::Replace => {
                let session = &mut *lock(&self.control);
                marker::remove(session, loaded)?;
                let has_history =
                    session.server.series >= (10, 11) && !history::tables(&self.plan.definitions).is_empty();
                let (dump, client) = match (session.server.is_mariadb, has_history) {
                    (true, true) => ("mariadb-dump --dump-history", "mariadb"),
                    (true, false) => ("mariadb-dump", "mariadb"),
                    (false, _) => ("mysqldump --set-gtid-purged=OFF", "mysql"),
                };
                let from = self.target.with_database(loaded).client_command(&format!("{dump} --routines --events"));
                let swap = format!("{from} > {loaded}.sql && {} < {loaded}.sql", self.target.client_command(client));
                Ok(Ending::SetAside(SetAside { name: loaded.clone(), swap }))
            }
        }
    }

    fn publish(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        let database = &self.target.database;
        let replaced = match self.plan.placement {
            Placement::Create | Placement::InPlace => {
                return publication::open(&mut lock(&self.control), database, &self.plan);
            }
            Placement::Replace => swap::swap(&mut lock(&self.control), database, &self.plan),
            Placement::Overwrite => overwrite::overwrite(&mut lock(&self.control), &self.plan),
        };
        replaced.inspect_err(|_| drop(self.remove()))
    }

    fn abandon(self: Box<Self>) -> Result<(), SourceError> {
        self.remove()
    }
}
