//! Runs the post-data phase: remaining indexes and keys, checks, foreign keys, sequence values, triggers and policies.
//!
//! Plain indexes and the validation of foreign keys take no lock that conflicts with reading, so they run beside the
//! verification of the rows.

use std::collections::BTreeSet;
use std::sync::Mutex;

use strongroom_connector::source::{Finding, SourceError};

use super::lexer::tokens;
use super::load::{PostgresLoad, locked, task};
use super::pool::{Pool, Task};
use super::schedule::Schedule;
use super::state;
use super::statement::Statement;
use super::statistics::analyze;
use super::step::Step;
use crate::names::class_name;
use crate::session::Session;

/// For each sequence that an extension declares as data: a statement that moves it past the column that uses it.
const EXTENSION_SEQUENCES: &str = "SELECT n.nspname, s.relname,
        format('SELECT pg_catalog.setval(%1$L, max(%2$I)) FROM %3$s HAVING max(%2$I) >= (SELECT last_value FROM %1$s);',
            s.oid::regclass, a.attname, a.attrelid::regclass)
    FROM pg_extension e JOIN pg_class s ON s.oid = ANY (e.extconfig) AND s.relkind = 'S'
    JOIN pg_namespace n ON n.oid = s.relnamespace
    JOIN pg_depend d ON d.classid = 'pg_attrdef'::regclass AND d.refclassid = 'pg_class'::regclass AND d.refobjid = s.oid
    JOIN pg_attrdef f ON f.oid = d.objid JOIN pg_attribute a ON a.attrelid = f.adrelid AND a.attnum = f.adnum
    WHERE a.atttypid IN (20, 21, 23) AND has_table_privilege(s.oid, 'UPDATE')";

/// The foreign keys whose columns an index-only scan returns in order. A merge join validates them several times faster
/// than the hash join that the planner prefers. For the others it would have to sort.
const ORDERED_FOREIGN_KEYS: &str = "SELECT n.nspname, t.relname, k.conname FROM pg_constraint k
    JOIN pg_class t ON t.oid = k.conrelid JOIN pg_namespace n ON n.oid = t.relnamespace
    WHERE k.contype = 'f' AND t.relallvisible > t.relpages / 2 AND EXISTS (
        SELECT FROM pg_index i WHERE i.indrelid = t.oid AND i.indpred IS NULL
            AND pg_index_column_has_property(i.indexrelid, 1, 'orderable')
            AND (i.indkey::int2[])[0:cardinality(k.conkey) - 1] @> k.conkey)";

/// The work that runs beside the verification.
#[derive(Default)]
pub(super) struct Deferred {
    is_allowed: bool,
    /// The statements of the indexes.
    indexes: BTreeSet<String>,
    validations: Mutex<Vec<Task>>,
}

impl Deferred {
    /// Nothing is deferred if the pool needs its connections back, or if row security would hide rows from a validation.
    pub(super) fn of(schedule: &Schedule, has_connections: bool) -> Self {
        let others = schedule.after.iter().filter(|(step, _)| step.class().is_none()).map(|(_, it)| &it.sql);
        if !has_connections || others.clone().any(|sql| sql.contains("ROW LEVEL SECURITY")) {
            return Self::default();
        }
        let mentioned: BTreeSet<_> =
            others.flat_map(|sql| tokens(sql)).map(|token| token.name().into_owned()).collect();
        let is_needed = |sql: &str| tokens(sql).get(2).is_none_or(|name| mentioned.contains(&*name.name()));
        let plain = schedule.after.iter().filter(|(step, _)| matches!(step, Step::Index { is_plain: true, .. }));
        let indexes =
            plain.map(|(_, it)| &it.sql).filter(|sql| sql.trim_start().starts_with("CREATE INDEX ") && !is_needed(sql));
        Self { is_allowed: true, indexes: indexes.cloned().collect(), validations: Mutex::default() }
    }

    pub(super) fn has_index(&self, statement: &Statement) -> bool {
        self.indexes.contains(&statement.sql)
    }
}

/// Builds what stands on the rows, except what is deferred.
pub(super) fn build(load: &PostgresLoad, main: &mut Session) -> Result<(), SourceError> {
    let (runner, pool) = (&load.runner, locked(&load.pool));
    late_indexes(load, &pool);
    pool.wait(runner, main)?;
    for checks in &load.schedule.checks {
        if checks.each.len() == 1 || runner.attempt(main, &checks.together)?.is_some() {
            checks.each.iter().try_for_each(|check| runner.run(main, check))?;
        }
    }
    runner.run_all(main, &statements_of(load, |step| *step == Step::Attach))?;
    *locked(&load.deferred.validations) = foreign_keys(load, main)?;
    runner.run_all(main, &state::sequences(&load.contents))?;
    advance_uncaptured_sequences(load, main)?;
    drop(pool);
    if !load.deferred.is_allowed {
        complete(load, main)?;
    }
    let is_unplaced = |step: &Step| *step != Step::Attach && step.class().is_none();
    runner.run_all(main, &statements_of(load, is_unplaced))
}

/// Builds the deferred indexes, validates the foreign keys, and closes the pool.
pub(super) fn complete(load: &PostgresLoad, main: &mut Session) -> Result<(), SourceError> {
    let mut pool = locked(&load.pool);
    let indexes = load.schedule.after.iter().filter(|(_, statement)| load.deferred.has_index(statement));
    indexes.filter_map(|(step, statement)| task(step, statement)).for_each(|task| pool.submit(task));
    pool.wait(&load.runner, main)?;
    validate(load, main, &pool)?;
    pool.wait(&load.runner, main)?;
    pool.close();
    Ok(())
}

fn statements_of(load: &PostgresLoad, is_meant: impl Fn(&Step) -> bool) -> Vec<Statement> {
    load.schedule.after.iter().filter(|(step, _)| is_meant(step)).map(|(_, statement)| statement.clone()).collect()
}

/// Indexes over expressions may read other tables through functions, and some tables get no rows from a class of their
/// own.
fn late_indexes(load: &PostgresLoad, pool: &Pool) {
    let mut unanalysed: BTreeSet<String> =
        load.tables.keys().filter(|class| !load.builds_early(class)).cloned().collect();
    for (step, statement) in load.schedule.after.iter().filter(|(_, it)| !load.deferred.has_index(it)) {
        if let Some(task) = task(step, statement).filter(|task| !(step.is_early() && load.builds_early(&task.table))) {
            unanalysed.extend(load.tables.contains_key(&task.table).then(|| task.table.clone()));
            pool.submit(task);
        }
    }
    for class in &unanalysed {
        pool.submit(analyze(class));
    }
}

/// Adds foreign keys unchecked, which takes no time. Returns the tasks that check them.
fn foreign_keys(load: &PostgresLoad, main: &mut Session) -> Result<Vec<Task>, SourceError> {
    let mut validations = Vec::new();
    for (step, statement) in &load.schedule.after {
        let (Step::ForeignKey { in_two, .. }, Some(table)) = (step, step.class()) else { continue };
        match in_two {
            Some((add, validate)) if load.runner.attempt(main, &statement.with_sql(add))?.is_none() => {
                validations.push(Task { table, is_shared: false, statement: statement.validation(validate) });
            }
            _ => load.runner.run(main, statement)?,
        }
    }
    Ok(validations)
}

/// Checks the foreign keys in parallel. One that rows violate stays `NOT VALID`.
fn validate(load: &PostgresLoad, main: &mut Session, pool: &Pool) -> Result<(), SourceError> {
    let (validations, mut ordered) = (std::mem::take(&mut *locked(&load.deferred.validations)), BTreeSet::new());
    // Names that have no form in UTF-8 would make the query fail.
    let rows =
        if load.contents.dialect.encoding.is_none() { main.rows(ORDERED_FOREIGN_KEYS, &[])? } else { Vec::new() };
    for row in rows {
        ordered.insert((class_name(&main.text(&row, 0)?, &main.text(&row, 1)?), main.text(&row, 2)?));
    }
    for mut task in validations {
        // The statement ends with the constraint's name and a semicolon.
        let constraint = tokens(&task.statement.sql).iter().nth_back(1).map(|token| token.name().into_owned());
        if constraint.is_some_and(|constraint| ordered.contains(&(task.table.clone(), constraint))) {
            task.statement.settings.push("SET LOCAL enable_hashjoin TO off;".to_owned());
        }
        pool.submit(task);
    }
    Ok(())
}

/// Snapshots of release 0.1.0 lack the sequences of extensions, so these are moved past the restored rows.
fn advance_uncaptured_sequences(load: &PostgresLoad, main: &mut Session) -> Result<(), SourceError> {
    for row in main.rows(EXTENSION_SEQUENCES, &[])? {
        let (schema, name) = (main.text(&row, 0)?, main.text(&row, 1)?);
        if !load.contents.sequences.iter().any(|captured| captured.schema == schema && captured.name == name) {
            let subject = format!("sequence {schema}.{name}");
            let statement = Statement { is_optional: true, ..Statement::new(&subject, main.text(&row, 2)?) };
            load.runner.run(main, &statement)?;
            load.runner
                .log()
                .notes
                .push(Finding::note(subject, "is not in the snapshot, and continues after the restored rows"));
        }
    }
    Ok(())
}
