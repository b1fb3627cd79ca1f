//! Deletes rows that have no key. The server exposes no row address, so they are selected by a digest of their values.

use std::collections::BTreeMap;

use strongroom_connector::keyless::{count_rows, with_address};
use strongroom_connector::live::{Change, LiveClass, LiveSession as _};
use strongroom_connector::row::Row;
use strongroom_connector::source::{RowWriter, SourceError};
use strongroom_core::digest::IdFunctions;
use strongroom_core::record::{Codec, Encoded};

use super::guards::Guards;
use super::{MysqlSession, note_rejection, table_name};
use crate::quote;
use crate::rows::malformed;
use crate::values::ValueType;

/// Digests in one statement, which stays below 1 MB.
const DIGESTS_AT_ONCE: usize = 10_000;

/// A `DELETE … LIMIT` scans the table for one value. With more values than this of which copies stay, all copies are
/// deleted, and those are inserted again.
const LIMITED_DELETES_MAX: usize = 16;

/// Equal rows of the table.
struct Copies {
    row: Row,
    found: usize,
    deleted: usize,
}

/// Deletes one equal row for each given one.
pub(super) fn delete(
    live: &mut MysqlSession,
    class: &LiveClass,
    rows: &[&Row],
    ids: &IdFunctions,
) -> Result<(), SourceError> {
    let (schema, found) = (&class.schema, find(live, class, rows, ids)?);
    let reinserts = class.triggers.is_empty()
        && class.referrers.is_empty()
        && found.values().filter(|it| it.found > it.deleted).count() > LIMITED_DELETES_MAX;
    let (mut conditions, mut digests, mut kept) = (Vec::new(), Vec::new(), Vec::new());
    for (digest, copies) in &found {
        if copies.found > copies.deleted && !reinserts {
            conditions.push(format!("= {} LIMIT {}", quote::text(digest), copies.deleted));
        } else {
            digests.push(quote::text(digest));
            kept.extend(std::iter::repeat_n(&copies.row, copies.found.saturating_sub(copies.deleted)));
        }
    }
    conditions.extend(digests.chunks(DIGESTS_AT_ONCE).map(|batch| format!("IN ({})", batch.join(","))));
    let guards = Guards::new(class, live.tables.get(&schema.name), &Change::Delete { rows });
    for condition in conditions {
        let sql = format!("DELETE FROM {} WHERE {} {condition}", table_name(&schema.name), digest_expression(class));
        let done = guards.execute(&mut live.session, sql.as_bytes());
        done.map_err(|failure| note_rejection(&mut live.rejection, failure, schema))?;
    }
    if kept.is_empty() {
        return Ok(());
    }
    let columns: Vec<_> = schema.columns.iter().map(|column| column.id).collect();
    live.apply(class, &Change::Insert { columns: &columns, rows: &kept })
}

/// The expressions that select a row's values without loss.
fn expressions(class: &LiveClass) -> Vec<String> {
    class.schema.columns.iter().map(|it| ValueType::of(&it.source_type).select(&quote::name(&it.name))).collect()
}

fn digest_expression(class: &LiveClass) -> String {
    let parts: Vec<String> = expressions(class).iter().map(|it| format!("IFNULL(SHA2({it}, 256), '-')")).collect();
    format!("SHA2(CONCAT({}), 256)", parts.join(", "))
}

/// Locks the table's rows, and returns the copies of some of them by their digests.
fn find(
    live: &mut MysqlSession,
    class: &LiveClass,
    rows: &[&Row],
    ids: &IdFunctions,
) -> Result<BTreeMap<String, Copies>, SourceError> {
    let (extended, address) = with_address(class, "digest", Codec::Text);
    let (schema, counts, mut found) = (&extended.schema, count_rows(rows), BTreeMap::<String, Copies>::new());
    let mut take = |encoded: &Encoded<'_>| -> Result<(), SourceError> {
        let read = Row::of_encoded(encoded).map_err(malformed)?;
        let row = read.only(|column| column != address);
        let count = counts.get::<[u8]>(row.as_bytes()).copied();
        if let Some((deleted, digest)) = count.zip(read.value(address)) {
            let digest = String::from_utf8_lossy(&digest.bytes).into_owned();
            found.entry(digest).or_insert(Copies { row, found: 0, deleted }).found += 1;
        }
        Ok(())
    };
    let types: Vec<ValueType> = schema.columns.iter().map(|column| ValueType::of(&column.source_type)).collect();
    let (list, table) = (expressions(class).join(", "), table_name(&schema.name));
    let sql = format!("SELECT {list}, {} FROM {table} FOR UPDATE", digest_expression(class));
    let (mut writer, mut scratch) = (RowWriter::new(ids.clone(), schema, &mut take), Vec::new());
    let read = live.session.stream(sql.as_bytes(), &mut |row| {
        writer.begin();
        for (at, value_type) in types.iter().enumerate() {
            if let Some(value) = row.bytes(at) {
                writer.text(at, value_type.canonical(value, &mut scratch));
            }
        }
        writer.end()
    });
    read.map_err(|failure| failure.about(&schema.name))?;
    Ok(found)
}
