//! Runs the post-data phase: remaining indexes and keys, checks, foreign keys, sequence values, triggers and policies.

use std::collections::BTreeSet;

use strongroom_connector::source::{Finding, SourceError};

use super::load::{PostgresLoad, analyze, locked, task};
use super::pool::{Pool, Task};
use super::state;
use super::statement::Statement;
use super::step::Step;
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

/// Builds what stands on the rows, and closes the pool.
pub(super) fn build(load: &PostgresLoad, main: &mut Session) -> Result<(), SourceError> {
    let (runner, mut pool) = (&load.runner, locked(&load.pool));
    late_indexes(load, &pool);
    pool.wait(runner, main)?;
    for checks in &load.schedule.checks {
        if checks.each.len() == 1 || runner.attempt(main, &checks.together)?.is_some() {
            checks.each.iter().try_for_each(|check| runner.run(main, check))?;
        }
    }
    runner.run_all(main, &statements_of(load, |step| *step == Step::Attach))?;
    foreign_keys(load, main, &pool)?;
    runner.run_all(main, &state::sequences(&load.contents))?;
    advance_uncaptured_sequences(load, main)?;
    pool.wait(runner, main)?;
    pool.close();
    let is_unplaced = |step: &Step| *step != Step::Attach && step.class().is_none();
    runner.run_all(main, &statements_of(load, is_unplaced))
}

fn statements_of(load: &PostgresLoad, is_meant: impl Fn(&Step) -> bool) -> Vec<Statement> {
    load.schedule.after.iter().filter(|(step, _)| is_meant(step)).map(|(_, statement)| statement.clone()).collect()
}

/// Indexes over expressions may read other tables through functions, and some tables get no rows from a class of their
/// own.
fn late_indexes(load: &PostgresLoad, pool: &Pool) {
    let mut unanalysed: BTreeSet<String> =
        load.tables.keys().filter(|class| !load.builds_early(class)).cloned().collect();
    for (step, statement) in &load.schedule.after {
        if let Some(task) = task(step, statement).filter(|task| !(step.is_early() && load.builds_early(&task.table))) {
            unanalysed.extend(load.tables.contains_key(&task.table).then(|| task.table.clone()));
            pool.submit(task);
        }
    }
    for class in &unanalysed {
        pool.submit(analyze(class));
    }
}

/// Adds foreign keys unchecked, which takes no time, and then checks them in parallel. One that rows violate stays
/// `NOT VALID`.
fn foreign_keys(load: &PostgresLoad, main: &mut Session, pool: &Pool) -> Result<(), SourceError> {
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
    for task in validations {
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
