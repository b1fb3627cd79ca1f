//! Deletes rows that have no key. They are compared as records, because SQL equality ignores case under some collations
//! and does not exist for some types.

use std::collections::HashMap;

use strongroom_core::digest::IdFunctions;
use strongroom_core::record::{Codec, Column, ColumnId, KeySpec};

use crate::generated::GENERATED;
use crate::live::{Change, Hold, LiveClass, LiveSession, Lookup};
use crate::row::Row;
use crate::source::SourceError;

/// Addresses in one statement.
const ROWS_AT_ONCE: usize = 500;

/// A class with a last column that the engine computes, as its key. Returns that column's id too.
pub fn with_address(class: &LiveClass, name: &str, codec: Codec) -> (LiveClass, ColumnId) {
    let mut class = class.clone();
    let id = ColumnId(class.schema.columns.last().map_or(0, |column| column.id.0) + 1);
    let (name, source_type) = (name.to_owned(), format!("address{GENERATED}"));
    class.schema.columns.push(Column { id, name, source_type, codec, nullable: false, source_ordinal: 0 });
    class.schema.key = KeySpec::Columns(vec![id]);
    (class, id)
}

/// How often each row occurs.
pub fn count_rows<'r>(rows: &[&'r Row]) -> HashMap<&'r [u8], usize> {
    let mut counts = HashMap::new();
    for &row in rows {
        *counts.entry(row.as_bytes()).or_default() += 1;
    }
    counts
}

/// Deletes one equal row for each given one, with a single scan. `class` and `address` are from [`with_address`].
pub fn delete_by_address(
    session: &mut dyn LiveSession,
    class: &LiveClass,
    address: ColumnId,
    rows: &[&Row],
    ids: &IdFunctions,
) -> Result<(), SourceError> {
    let (mut left, mut found) = (count_rows(rows), Vec::<Row>::new());
    session.scan(class, ids, &mut |encoded| {
        let row = Row::of_encoded(encoded).map_err(|error| SourceError::Key(error.into()))?;
        let content = row.only(|column| column != address);
        if let Some((bytes, count)) = left.remove_entry::<[u8]>(content.as_bytes()) {
            left.extend((count > 1).then_some((bytes, count - 1)));
            found.push(row);
        }
        Ok(())
    })?;
    let columns = [address];
    for batch in found.chunks(ROWS_AT_ONCE) {
        // The scan took no locks, so another row may have got an address since.
        let values: Vec<_> = batch.iter().filter_map(|row| row.values(&columns)).collect();
        let lookup = Lookup { class, columns: &columns, values: &values, hold: Hold::Change, rows_max: ROWS_AT_ONCE };
        let locked = session.lookup(&lookup, ids)?;
        let unchanged: Vec<&Row> = locked.iter().filter(|row| batch.contains(row)).collect();
        if !unchanged.is_empty() {
            session.apply(class, &Change::Delete { rows: &unchanged })?;
        }
    }
    Ok(())
}
