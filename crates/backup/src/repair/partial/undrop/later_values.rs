//! Adds to an undo the rows and values that others have written into re-created tables and columns.
//!
//! They would be lost with the table or column. As records of the plan they are conflicts, and the undo's own safety copy
//! keeps them.

use std::collections::HashMap;

use strongroom_connector::row::Row;
use strongroom_connector::source::SourceError;
use strongroom_core::record::KeyPlan;

use super::Undrop;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::plan::{Base, Origin, Triple};
use crate::repair::partial::request::Gathered;
use crate::repair::partial::session::{CachedSession, RECORDS_MAX, too_much};

pub(in crate::repair::partial) fn add_later_values(
    undrop: &Undrop,
    session: &mut CachedSession<'_>,
    gathered: &mut Gathered,
) -> Result<(), PartialError> {
    let Gathered { classes, triples, refusals, .. } = gathered;
    for (number, class) in classes.iter().enumerate().filter(|(_, it)| undrop.schema(&it.live.schema.name).is_some()) {
        let schema = &class.live.schema;
        let (is_table, columns) = (undrop.has_table(&schema.name), undrop.columns_in(schema));
        let has_value = |row: &Row| is_table || columns.iter().any(|id| row.value(*id).is_some());
        let mut rows = Vec::new();
        session.scan(&class.live, &mut |encoded| {
            let row = Row::of_encoded(encoded).map_err(|error| SourceError::Key(error.into()))?;
            rows.extend(Some(row).filter(|row| has_value(row) && rows.len() <= RECORDS_MAX));
            Ok(())
        })?;
        if rows.len() > RECORDS_MAX {
            return Err(too_much());
        }
        for column in schema.columns.iter().filter(|it| undrop.is_later_column(&schema.name, it)) {
            if rows.iter().any(|row| row.value(column.id).is_some()) {
                refusals.push(format!(
                    "{}: its column {} was added after the restore, and no safety copy could bring its values back. \
                     Drop that column first",
                    schema.name, column.name
                ));
            }
        }
        let own = triples.iter().enumerate().filter(|(_, it)| it.class == number && it.live.is_some());
        let known: HashMap<Vec<u8>, usize> = own.map(|(at, it)| (it.key.clone(), at)).collect();
        let Some(plan) = KeyPlan::new(schema) else {
            if rows.len() > known.len() {
                refusals.push(format!("{}: it has no key, and rows were added since the restore", schema.name));
            }
            continue;
        };
        let without = |row: &Row| (!is_table).then(|| row.only(|id| !columns.contains(&id)));
        let mut later = Vec::new();
        for row in rows {
            match row.key(&plan) {
                Ok(key) => match known.get(&key).and_then(|at| triples.get_mut(*at)) {
                    Some(triple) => triple.wanted = triple.wanted.as_ref().and_then(without),
                    None => later.push((key, row)),
                },
                Err(_) => refusals.push(format!("{}: it has a row with NULL in its key", schema.name)),
            }
        }
        later.sort_by(|one, other| one.0.cmp(&other.0));
        // The restore gave a required column's default to the rows that the snapshot lacks.
        let is_required = |id| undrop.schema(&schema.name).and_then(|it| it.column(id)).is_some_and(|it| !it.nullable);
        let (required, optional): (Vec<_>, Vec<_>) = columns.iter().copied().partition(|id| is_required(*id));
        let are_equal =
            later.windows(2).all(|pair| matches!(pair, [a, b] if a.1.differing(&b.1, &required).is_empty()));
        let is_default = |row: &Row| !is_table && are_equal && optional.iter().all(|id| row.value(*id).is_none());
        triples.extend(later.into_iter().map(|(key, row)| Triple {
            class: number,
            key,
            key_text: row.key_text(schema),
            origin: Origin::Asked,
            wanted: without(&row),
            base: Base::Known(if is_default(&row) { Some(row.clone()) } else { without(&row) }),
            live: Some(row),
        }));
    }
    Ok(())
}
