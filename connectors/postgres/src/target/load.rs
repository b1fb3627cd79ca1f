//! Loads rows with `COPY` on several connections, while indexes of finished classes are built in parallel.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use strongroom_connector::comparison::Comparison;
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::source::{Finding, NativeBlob, Source, SourceError};
use strongroom_connector::target::{Ending, KeptSequences, Load, RecordFeed, RestoreOptions};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;
use tokio_postgres::error::SqlState;

use super::contents::Contents;
use super::location::Place;
use super::pool::{Pool, Task};
use super::post_data::Deferred;
use super::publish::Site;
use super::routing::Routing;
use super::schedule::Schedule;
use super::statement::{Runner, Statement};
use super::step::Step;
use super::table::{Origin, TargetTable, load_table, table_name};
use super::{finish, large_objects, post_data, publish, sequences, statistics};
use crate::large_objects::LARGE_OBJECT_CLASS;
use crate::options::PostgresOptions;
use crate::session::Session;
use crate::source::PostgresSource;

/// Errors by which the server refuses a row that the source held: a constraint that can't wait for the rows, or a value
/// such as a `regclass` that names an object which does not exist yet. `pg_restore` loses such a table too.
const REFUSED_ROW: [SqlState; 5] = [
    SqlState::NOT_NULL_VIOLATION,
    SqlState::CHECK_VIOLATION,
    SqlState::UNDEFINED_TABLE,
    SqlState::UNDEFINED_OBJECT,
    SqlState::UNDEFINED_FUNCTION,
];

/// Why a class has no table to take its rows.
const NO_TABLE: &str = "the table belongs to an extension, and is missing, has different columns, is not accessible \
                        to this login or already contains rows";

/// A class whose rows were not loaded.
pub(super) struct NotLoaded {
    pub(super) class: String,
    pub(super) records: u64,
    pub(super) reason: String,
}

/// A load under way.
pub(super) struct PostgresLoad {
    pub(super) site: Site,
    pub(super) options: PostgresOptions,
    pub(super) choices: RestoreOptions,
    /// The role that restores.
    pub(super) login: String,
    pub(super) source_version: i32,
    pub(super) contents: Contents,
    pub(super) classes: Vec<ClassSchema>,
    pub(super) schedule: Schedule,
    /// The objects that the place had before the load.
    pub(super) baseline: Fingerprint,
    /// The tables that take rows, by class.
    pub(super) tables: BTreeMap<String, TargetTable>,
    pub(super) not_loaded: Mutex<Vec<NotLoaded>>,
    pub(super) routing: Routing,
    pub(super) runner: Arc<Runner>,
    pub(super) main: Mutex<Session>,
    /// Closed once all rows are in, so that verification finds free connections.
    pub(super) lanes: Vec<Mutex<Option<Session>>>,
    pub(super) pool: Mutex<Pool>,
    pub(super) deferred: Deferred,
    /// Whether the grants have been given.
    pub(super) is_finished: AtomicBool,
}

/// Locks a mutex whose holder may have panicked; the restore then fails by that panic.
pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Load for PostgresLoad {
    fn load(&self, lane: usize, class: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<u64, SourceError> {
        let mut lane = self.lane(lane)?;
        let session = lane.as_mut().ok_or_else(|| self.ended())?;
        if class.name == LARGE_OBJECT_CLASS {
            return large_objects::load(session, class, feed);
        }
        let Some(table) = self.tables.get(&class.name) else { return self.skip(class, feed, NO_TABLE.to_owned()) };
        let loaded = self.routing.summing(class, feed, |feed| load_table(session, class, table, feed));
        let is_refused = session.take_copy_error().is_some_and(|state| REFUSED_ROW.contains(&state));
        let loaded = match loaded {
            Err(SourceError::Engine { message, .. }) if is_refused && table.origin == Origin::Created => {
                session.batch("ROLLBACK")?;
                self.skip(class, feed, message.trim_end_matches('.').to_owned())?
            }
            loaded => loaded.map_err(|error| error.about(&class.name))?,
        };
        if self.builds_early(&class.name) {
            let analyze = statistics::analyze_loaded(session, class, loaded)?;
            drop(lane);
            self.build_beside(&class.name, analyze);
        }
        Ok(loaded)
    }

    /// One connection freezes the rows as it loads them, which makes the later steps faster.
    fn shares(&self, class: &ClassSchema, is_dominant: bool) -> bool {
        let is_own = self.tables.get(&class.name).is_some_and(|table| table.origin == Origin::Created);
        is_dominant && is_own && self.builds_early(&class.name) && self.lanes.len() > 1
    }

    fn load_share(&self, lane: usize, class: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<bool, SourceError> {
        let mut lane = self.lane(lane)?;
        let (session, table) = lane.as_mut().zip(self.tables.get(&class.name)).ok_or_else(|| self.ended())?;
        let loaded = load_table(session, class, &TargetTable { origin: Origin::Shared, ..table.clone() }, feed);
        if session.take_copy_error().is_some_and(|state| REFUSED_ROW.contains(&state)) {
            return session.batch("ROLLBACK").map(|()| false);
        }
        loaded.map(|_| true).map_err(|error| error.about(&class.name))
    }

    fn end_shares(&self, lane: usize, class: &ClassSchema, records: Option<u64>) -> Result<(), SourceError> {
        let mut lane = self.lane(lane)?;
        let session = lane.as_mut().ok_or_else(|| self.ended())?;
        let Some(records) = records else { return session.batch(&format!("TRUNCATE ONLY {}", table_name(class))) };
        self.build_beside(&class.name, statistics::analyze_loaded(session, class, records)?);
        Ok(())
    }

    fn beside_verification(&self) -> Result<(), SourceError> {
        post_data::complete(self, &mut locked(&self.main))
    }

    fn after_data(&self) -> Result<Vec<Finding>, SourceError> {
        let mut notes = self.before_verification()?;
        self.beside_verification()?;
        notes.append(&mut self.runner.log().notes);
        Ok(notes)
    }

    fn before_verification(&self) -> Result<Vec<Finding>, SourceError> {
        self.lanes.iter().for_each(|lane| *locked(lane) = None);
        post_data::build(self, &mut locked(&self.main))?;
        Ok(std::mem::take(&mut self.runner.log().notes))
    }

    fn as_source(&self) -> Result<Box<dyn Source>, SourceError> {
        let loaded = self.tables.keys().cloned().collect();
        Ok(Box::new(PostgresSource::under_restore(self.site.at.clone(), self.options.clone(), loaded)))
    }

    fn finish(&self, expected: &[NativeBlob], found: &[NativeBlob]) -> Result<Comparison, SourceError> {
        finish::compare(self, &mut locked(&self.main), expected, found)
    }

    fn keep_sequences_ahead(&self) -> Result<KeptSequences, SourceError> {
        match self.site.place {
            Place::Staging { kept: Some(_), .. } => sequences::keep_ahead(&mut locked(&self.main), &self.site.target),
            _ => Ok(KeptSequences::default()),
        }
    }

    fn publish_unless_replacing(self: Box<Self>) -> Result<Ending, SourceError> {
        match self.site.place {
            Place::Staging { kept: Some(_), .. } => publish::set_aside(*self).map(Ending::SetAside),
            _ => self.publish().map(Ending::Published),
        }
    }

    fn publish(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        publish::publish(*self)
    }

    fn abandon(self: Box<Self>) -> Result<(), SourceError> {
        publish::abandon(*self)
    }
}

impl PostgresLoad {
    fn ended(&self) -> SourceError {
        SourceError::engine(Code::Internal, self.site.at.to_string(), "rows arrived after the end of the data")
    }

    /// Under a connection limit there are fewer connections than loaders.
    fn lane(&self, lane: usize) -> Result<MutexGuard<'_, Option<Session>>, SourceError> {
        self.lanes.get(lane % self.lanes.len().max(1)).map(locked).ok_or_else(|| self.ended())
    }

    /// Counts the records of a class that is not loaded, and returns the number written.
    fn skip(&self, class: &ClassSchema, feed: &mut RecordFeed<'_>, reason: String) -> Result<u64, SourceError> {
        let records = feed(&mut |_| Ok(()))?;
        locked(&self.not_loaded).push(NotLoaded { class: class.name.clone(), records, reason });
        Ok(0)
    }

    /// Whether a table has all its rows as soon as its own class is loaded.
    pub(super) fn builds_early(&self, class: &str) -> bool {
        self.tables.contains_key(class) && self.routing.root_of(class).is_none()
    }

    /// Queues keys and plain indexes of a class whose rows are in. What depends on other tables waits for all rows.
    fn build_beside(&self, class: &str, analyze: Task) {
        let own =
            self.schedule.after.iter().filter(|(step, _)| step.is_early() && step.class().as_deref() == Some(class));
        let (own, pool) = (own.filter(|(_, statement)| !self.deferred.has_index(statement)), locked(&self.pool));
        own.filter_map(|(step, statement)| task(step, statement)).for_each(|task| pool.submit(task));
        pool.submit(analyze);
    }
}

/// The step as a task for the pool, if it is a key or an index.
pub(super) fn task(step: &Step, statement: &Statement) -> Option<Task> {
    let is_shared = match step {
        Step::Index { is_shared, .. } => *is_shared,
        Step::Key { .. } => false,
        _ => return None,
    };
    Some(Task { table: step.class()?, is_shared, statement: statement.clone() })
}
