//! Creates and drops views and stored programs in the current database.

use strongroom_connector::comparison::Difference;
use strongroom_connector::source::SourceError;

use crate::definitions::{Definitions, Object};
use crate::failure::Failure;
use crate::session::Session;
use crate::{catalog, definitions};

/// Creates objects in order. Returns those that the server refused, each with its reason and script.
pub(super) fn create<'o>(
    session: &mut Session,
    objects: impl IntoIterator<Item = &'o Object>,
    collation: &str,
) -> Result<Vec<Difference>, SourceError> {
    let mut refused = Vec::new();
    for object in objects {
        let (before, after) = object.surroundings(collation);
        let mut reason = session.attempt(before.join(";"))?;
        if reason.is_none() {
            reason = session.attempt(&object.sql)?;
        }
        after.iter().try_for_each(|statement| session.attempt(statement).map(drop))?;
        refused.extend(reason.map(|reason| Difference {
            object: object.label(),
            expected: Some(String::from_utf8_lossy(&object.sql).into_owned()),
            found: None,
            reason: Some(reason),
            sql: Some(String::from_utf8_lossy(&object.script(collation)).trim_end().to_owned()),
        }));
    }
    Ok(refused)
}

/// Drops objects, the last first.
pub(super) fn drop_all<'o>(
    session: &mut Session,
    objects: impl DoubleEndedIterator<Item = &'o Object>,
) -> Result<(), Failure> {
    objects.rev().try_for_each(|object| session.execute(object.drop_statement()))
}

/// The definitions of a database, which becomes the current one.
pub(super) fn read(session: &mut Session, database: &str) -> Result<Definitions, Failure> {
    session.select(database)?;
    let tables = catalog::list(session, database)?;
    Ok(definitions::read(session, &tables)?.0)
}
