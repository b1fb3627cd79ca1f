//! Replaces the contents of a database by those of the verified staging database, and keeps the previous ones.
//!
//! The server can't rename a database, but moves any number of tables between databases in one atomic statement. Views
//! and tables with triggers can't move, so views and stored programs are dropped and created again around it. The
//! target is marked meanwhile.

use strongroom_connector::source::{Finding, SourceError};

use super::plan::RestorePlan;
use super::{accounts, programs};
use crate::definitions::{Definitions, Kind, Object, set_database_collation, table_parts};
use crate::failure::Failure;
use crate::marker::{self, Stage};
use crate::quote;
use crate::session::Session;

/// Swaps the tables. After an error the target is as it was; a failure after the swap is a finding.
pub(super) fn swap(session: &mut Session, target: &str, plan: &RestorePlan) -> Result<Vec<Finding>, SourceError> {
    let staged = programs::read(session, &plan.loaded)?;
    programs::drop_all(session, staged.objects.iter().filter(|object| object.kind == Kind::Trigger))?;
    let repairs = external_foreign_keys(session, target)?;
    let old = programs::read(session, target)?;
    let in_the_way = || old.objects.iter().filter(|object| matches!(object.kind, Kind::View | Kind::Trigger));
    let was_marked = marker::read(session, target)?.is_some();
    marker::create(session, target, Stage::Replacing)?;
    let moved = session
        .execute(format!("CREATE DATABASE {}", quote::name(&plan.replaced)))
        .and_then(|()| programs::drop_all(session, in_the_way()))
        .and_then(|()| rename(session, &[(&old, target, &plan.replaced), (&staged, &plan.loaded, target)]));
    if let Err(failure) = moved {
        // Those that still exist are refused, and stay as they are.
        programs::create(session, in_the_way(), &old.collation)?;
        session.execute(format!("DROP DATABASE IF EXISTS {}", quote::name(&plan.replaced)))?;
        if !was_marked {
            marker::remove(session, target)?;
        }
        return Err(failure.into());
    }
    let message = format!("holds the previous contents of {target}. Drop it when you no longer need it");
    let mut findings = vec![Finding::note(&plan.replaced, message)];
    let replaced = Replaced { old: &old, staged: &staged, repairs };
    if let Err(error) = complete(session, target, plan, &replaced, &mut findings) {
        let message = format!("has the restored tables, but its restore failed afterwards: {error}. Restore it again");
        findings.push(Finding::warning(target, message));
    }
    Ok(findings)
}

/// Moves all tables and sequences of each database to another one.
fn rename(session: &mut Session, moves: &[(&Definitions, &str, &str)]) -> Result<(), Failure> {
    let mut pairs = Vec::new();
    for (contents, from, to) in moves {
        for Object { name, .. } in contents.objects.iter().filter(|object| object.kind.holds_data()) {
            pairs.push(format!("{} TO {}", quote::qualified(from, name), quote::qualified(to, name)));
        }
    }
    if pairs.is_empty() { Ok(()) } else { session.execute(format!("RENAME TABLE {}", pairs.join(", "))) }
}

/// What was known before the swap.
struct Replaced<'a> {
    old: &'a Definitions,
    staged: &'a Definitions,
    repairs: Vec<Vec<u8>>,
}

fn complete(
    session: &mut Session,
    target: &str,
    plan: &RestorePlan,
    replaced: &Replaced<'_>,
    findings: &mut Vec<Finding>,
) -> Result<(), SourceError> {
    let definitions = &plan.definitions;
    let objects = definitions.objects_for(Some(target));
    session.execute(set_database_collation(&definitions.collation))?;
    programs::drop_all(session, replaced.old.objects.iter().filter(|object| !object.kind.holds_data()))?;
    let defaults = sequence_defaults(&objects, &definitions.objects_for(Some(&plan.loaded)));
    for statement in defaults.iter().chain(&replaced.repairs) {
        let refusal = session.attempt(statement)?;
        let sql = String::from_utf8_lossy(statement);
        findings
            .extend(refusal.map(|reason| Finding::warning(target, format!("this statement failed: {sql}: {reason}"))));
    }
    // The others are reported as differences already.
    let was_staged =
        |object: &&Object| replaced.staged.objects.iter().any(|it| it.label().eq_ignore_ascii_case(&object.label()));
    let wanted = objects.iter().filter(|object| !object.kind.holds_data()).filter(was_staged);
    for refused in programs::create(session, wanted, &definitions.collation)? {
        let (reason, sql) = (refused.reason.unwrap_or_default(), refused.sql.unwrap_or_default());
        findings.push(Finding::warning(refused.object, format!("could not be created: {reason}. Run:\n{sql}")));
    }
    findings.extend(accounts::grant(session, target, &definitions.grants)?);
    marker::remove(session, target)?;
    session.execute(format!("DROP DATABASE {}", quote::name(&plan.loaded)))?;
    // The previous contents get their views and stored programs back, as far as the login may create them.
    let (old, kept) = (replaced.old, replaced.old.objects_for(Some(&plan.replaced)));
    session.select(&plan.replaced)?;
    session.execute(set_database_collation(&old.collation))?;
    for statement in sequence_defaults(&kept, &old.objects_for(Some(target))) {
        session.attempt(statement)?;
    }
    for refused in programs::create(session, kept.iter().filter(|object| !object.kind.holds_data()), &old.collation)? {
        let message =
            format!("is not kept in {}. Its definition was: {}", plan.replaced, refused.expected.unwrap_or_default());
        findings.push(Finding::note(format!("previous {}", refused.object), message));
    }
    Ok(())
}

/// Statements that point column defaults at the sequences' new database.
fn sequence_defaults(wanted: &[Object], staged: &[Object]) -> Vec<Vec<u8>> {
    let mut statements = Vec::new();
    for (table, staged) in
        wanted.iter().zip(staged).filter(|(it, staged)| it.kind == Kind::Table && it.sql != staged.sql)
    {
        let columns = table_parts(&table.name, &table.sql).into_iter().zip(table_parts(&table.name, &staged.sql));
        let differing = columns.filter(|(part, staged)| part.kind == "column" && part.sql != staged.sql);
        let changes: Vec<Vec<u8>> = differing.map(|(part, _)| [b"MODIFY ".as_slice(), &part.sql].concat()).collect();
        if !changes.is_empty() {
            statements.push(
                [format!("ALTER TABLE {} ", quote::name(&table.name)).into_bytes(), changes.join(&b',')].concat(),
            );
        }
    }
    statements
}

/// Statements that define again the foreign keys from other databases into this one, which follow a table that moves.
fn external_foreign_keys(session: &mut Session, target: &str) -> Result<Vec<Vec<u8>>, Failure> {
    let sql = format!(
        "SELECT constraint_schema, table_name, constraint_name FROM information_schema.referential_constraints \
         WHERE CAST(unique_constraint_schema AS BINARY) = {0} AND CAST(constraint_schema AS BINARY) <> {0}",
        quote::text(target)
    );
    let mut statements = Vec::new();
    for row in session.rows(&sql)? {
        let (table, name) = (quote::qualified(&row.text(0), &row.text(1)), row.text(2));
        let shown = session.rows(&format!("SHOW CREATE TABLE {table}"))?;
        let parts = table_parts("", shown.first().and_then(|row| row.bytes(1)).unwrap_or_default());
        for part in parts.iter().filter(|part| part.kind == "constraint" && part.name == format!(".{name}")) {
            let again =
                format!("ALTER TABLE {table} DROP FOREIGN KEY {}; ALTER TABLE {table} ADD ", quote::name(&name));
            statements.push([again.as_bytes(), &part.sql].concat());
        }
    }
    Ok(statements)
}
