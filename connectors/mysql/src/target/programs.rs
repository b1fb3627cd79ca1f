//! Creates and drops views and stored programs in the current database.

use strongroom_connector::comparison::Difference;
use strongroom_connector::source::{Finding, SourceError};

use crate::definitions::{Definitions, Kind, Object};
use crate::failure::{Failure, number};
use crate::session::Session;
use crate::staged::Names;
use crate::{catalog, definitions};

/// Creates an object. If the server refuses, returns its reason and the script.
pub(super) fn create(
    session: &mut Session,
    object: &Object,
    collation: &str,
) -> Result<Option<Difference>, SourceError> {
    let (before, after) = object.surroundings(collation);
    let mut reason = session.attempt(before.join(";"))?;
    if reason.is_none() {
        reason = match session.execute(&object.sql) {
            Err(failure)
                if object.kind == Kind::View
                    && failure.is(&number::FUNCTION_DENIED)
                    && super::definers::create_view_with_functions(session, &object.sql)? =>
            {
                None
            }
            created => created.err().map(Failure::reason).transpose()?,
        };
    }
    after.iter().try_for_each(|statement| session.attempt(statement).map(drop))?;
    Ok(reason.map(|reason| Difference {
        object: object.label(),
        expected: Some(String::from_utf8_lossy(&object.sql).into_owned()),
        found: None,
        reason: Some(reason),
        sql: Some(String::from_utf8_lossy(&object.script(collation)).trim_end().to_owned()),
    }))
}

/// Drops the views and stored programs that a restore replaces. Triggers have gone with their tables.
pub(super) fn drop_previous(session: &mut Session, objects: &[Object]) -> Result<Vec<Finding>, SourceError> {
    let mut findings = Vec::new();
    for object in objects.iter().rev().filter(|object| !object.kind.holds_data() && object.kind != Kind::Trigger) {
        let refusal = session.attempt(object.drop_statement())?;
        findings.extend(
            refusal.map(|it| {
                Finding::incomplete(object.label(), format!("could not be dropped, and stays as it was: {it}"))
            }),
        );
    }
    Ok(findings)
}

/// Drops objects, the last first.
pub(super) fn drop_all<'o>(
    session: &mut Session,
    objects: impl DoubleEndedIterator<Item = &'o Object>,
) -> Result<(), Failure> {
    objects.rev().try_for_each(|object| session.execute(object.drop_statement()))
}

/// The objects of a database, which becomes the current one, without their statements.
pub(super) fn list(session: &mut Session, database: &str) -> Result<Vec<Object>, Failure> {
    session.select(database)?;
    let tables = catalog::list(session, database)?;
    definitions::list(session, database, &tables)
}

/// The readable definitions of a database, which becomes the current one, under the snapshot's names.
pub(super) fn read(session: &mut Session, database: &str, names: &Names) -> Result<Definitions, Failure> {
    session.select(database)?;
    let mut tables = catalog::list(session, database)?;
    tables.retain(|table| names.covers(&table.name));
    catalog::probe(session, &mut tables)?;
    let found = definitions::read(session, &tables, |name| names.covers(name))?.0;
    Ok(Definitions { objects: found.objects.iter().map(|object| names.revert(object)).collect(), ..found })
}
