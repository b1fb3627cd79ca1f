//! Replaces the contents of a database by those of the verified staging database, and keeps the previous ones.
//!
//! The server can't rename a database, but moves any number of tables between databases in one atomic statement. Views
//! and tables with triggers can't move, so views and stored programs are dropped and created again around it. The
//! target is marked meanwhile. A damaged table would fail that statement, so it is replaced afterwards.

use strongroom_connector::source::{Finding, SourceError};

use super::plan::RestorePlan;
use super::{programs, publication};
use crate::definitions::{Definitions, Kind, Object, set_database_collation, table_parts};
use crate::failure::Failure;
use crate::marker::{self, Stage};
use crate::quote;
use crate::session::Session;

/// Swaps the tables. After an error the target is as it was; a failure after the swap is a finding.
pub(super) fn swap(session: &mut Session, target: &str, plan: &RestorePlan) -> Result<Vec<Finding>, SourceError> {
    let staged = programs::list(session, &plan.loaded)?;
    programs::drop_all(session, staged.iter().filter(|object| object.kind == Kind::Trigger))?;
    let repairs = external_foreign_keys(session, target)?;
    let (listed, old) = (programs::list(session, target)?, programs::read(session, target, &plan.names)?);
    let is_unreadable = |it: &&Object| old.objects.iter().all(|read| (read.kind, &read.name) != (it.kind, &it.name));
    let unreadable: Vec<&Object> = listed.iter().filter(is_unreadable).collect();
    let is_blocked = |table: &Object| {
        unreadable.iter().any(|it| it.name == table.name && (it.kind.holds_data() || it.kind == Kind::View))
    };
    let (late, early): (Vec<Object>, Vec<Object>) = staged.iter().cloned().partition(is_blocked);
    let in_the_way = || old.objects.iter().filter(|object| matches!(object.kind, Kind::View | Kind::Trigger));
    let was_marked = marker::read(session, target)?.is_some();
    marker::create(session, target, Stage::Replacing)?;
    let moved = session
        .execute(format!("CREATE DATABASE {}", quote::name(&plan.replaced)))
        .and_then(|()| programs::drop_all(session, in_the_way()))
        .and_then(|()| rename(session, &[(&old.objects, target, &plan.replaced), (&early, &plan.loaded, target)]));
    if let Err(failure) = moved {
        // Those that still exist are refused, and stay as they are.
        in_the_way().try_for_each(|object| programs::create(session, object, &old.collation).map(drop))?;
        session.execute(format!("DROP DATABASE IF EXISTS {}", quote::name(&plan.replaced)))?;
        if !was_marked {
            marker::remove(session, target)?;
        }
        return Err(failure.into());
    }
    let message = format!("holds the previous contents of {target}. Drop it when you no longer need it");
    let mut findings = vec![Finding::note(&plan.replaced, message)];
    let replaced = Replaced { listed: &listed, unreadable, staged: &staged, late, repairs };
    if let Err(error) = complete(session, target, plan, &replaced, &mut findings) {
        findings.push(publication::interrupted(target, &error));
    } else if let Err(error) = complete_previous(session, target, plan, &old, &mut findings) {
        findings.push(Finding::warning(&plan.replaced, format!("may lack its views and stored programs: {error}")));
    }
    Ok(findings)
}

/// Moves all tables and sequences of each database to another one.
fn rename(session: &mut Session, moves: &[(&[Object], &str, &str)]) -> Result<(), Failure> {
    let mut pairs = Vec::new();
    for (contents, from, to) in moves {
        for Object { name, .. } in contents.iter().filter(|object| object.kind.holds_data()) {
            pairs.push(format!("{} TO {}", quote::qualified(from, name), quote::qualified(to, name)));
        }
    }
    if pairs.is_empty() { Ok(()) } else { session.execute(format!("RENAME TABLE {}", pairs.join(", "))) }
}

/// What was known before the swap.
struct Replaced<'a> {
    /// The previous objects.
    listed: &'a [Object],
    unreadable: Vec<&'a Object>,
    staged: &'a [Object],
    /// The staged tables whose names are held by unreadable objects.
    late: Vec<Object>,
    repairs: Vec<Vec<u8>>,
}

fn complete(
    session: &mut Session,
    target: &str,
    plan: &RestorePlan,
    replaced: &Replaced<'_>,
    findings: &mut Vec<Finding>,
) -> Result<(), SourceError> {
    findings.extend(programs::drop_previous(session, replaced.listed)?);
    for table in replaced.unreadable.iter().filter(|object| object.kind.holds_data()) {
        let Err(failure) = rename(session, &[(std::slice::from_ref(*table), target, &plan.replaced)]) else { continue };
        let message = format!("was damaged, and is not kept: {}", failure.object_fault()?);
        session.execute(format!("DROP TABLE IF EXISTS {}", quote::name(&table.name)))?;
        findings.push(Finding::note(format!("previous {}", table.label()), message));
    }
    // A previous table's foreign key to a dropped one would now restrict the restored table.
    for row in session.rows(&format!(
        "SELECT table_name, constraint_name FROM information_schema.referential_constraints \
         WHERE constraint_schema = {} AND CAST(unique_constraint_schema AS BINARY) = {}",
        quote::text(&plan.replaced),
        quote::text(target)
    ))? {
        let (table, key) = (quote::qualified(&plan.replaced, &row.text(0)), quote::name(&row.text(1)));
        findings.extend(publication::run_all(
            session,
            target,
            &[format!("ALTER TABLE {table} DROP FOREIGN KEY {key}").into()],
        )?);
    }
    rename(session, &[(&replaced.late, &plan.loaded, target)])?;
    findings.extend(publication::run_all(session, target, &replaced.repairs)?);
    findings.extend(publication::redefine(session, target, plan, replaced.staged)?);
    findings.extend(publication::open(session, target, plan)?);
    Ok(session.execute(format!("DROP DATABASE {}", quote::name(&plan.loaded)))?)
}

/// Gives the previous contents their views and stored programs back, as far as the login may create them.
fn complete_previous(
    session: &mut Session,
    target: &str,
    plan: &RestorePlan,
    old: &Definitions,
    findings: &mut Vec<Finding>,
) -> Result<(), SourceError> {
    let kept = old.objects_for(Some(&plan.replaced));
    session.select(&plan.replaced)?;
    session.execute(set_database_collation(&old.collation))?;
    for statement in publication::corrections(&kept, &old.objects_for(Some(target))) {
        session.attempt(statement)?;
    }
    for object in kept.iter().filter(|object| !object.kind.holds_data()) {
        let Some(refused) = programs::create(session, object, &old.collation)? else { continue };
        let message =
            format!("is not kept in {}. Its definition was: {}", plan.replaced, refused.expected.unwrap_or_default());
        findings.push(Finding::note(format!("previous {}", refused.object), message));
    }
    Ok(())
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
        let shown = session.optional_rows(&format!("SHOW CREATE TABLE {table}"))?.unwrap_or_default();
        let parts = table_parts("", shown.first().and_then(|row| row.bytes(1)).unwrap_or_default());
        for part in parts.iter().filter(|part| part.kind == "constraint" && part.own_name == name) {
            let again =
                format!("ALTER TABLE {table} DROP FOREIGN KEY {}; ALTER TABLE {table} ADD ", quote::name(&name));
            statements.push([again.as_bytes(), &part.sql].concat());
        }
    }
    Ok(statements)
}
