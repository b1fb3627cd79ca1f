//! Rows without a key, or with NULL in their unique key, as a multiset.
//!
//! Each copy of a row is a record of its own, which is created or deleted and never updated. Its key is a hash of its
//! values and an ordinal. Copy `n` exists while the table has more than `n` equal rows.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use strongroom_connector::live::{Hold, LiveClass};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_connector::source::SourceError;
use strongroom_core::limits::VALUE_INLINE_BYTES_MAX;
use strongroom_core::profile::RecordRule;
use strongroom_core::record::{Cells, ClassSchema, Column, ColumnId, KeySpec};

use super::error::PartialError;
use super::plan::{Plan, Triple};
use super::request::RestoreRequest;
use super::safety::SavedRecord;
use super::session::{CachedSession, VALUES_AT_ONCE};
use crate::snapshot::values::text;

/// Starts the key of a copy, and no encoded key.
const COPY_TAG: u8 = 0xFF;

/// Rows of the target by their [`content`], each list in byte order.
type ByContent = HashMap<Vec<u8>, Vec<Row>>;

/// Whether no key identifies a row.
pub(super) fn lacks_key(schema: &ClassSchema, row: &Row) -> bool {
    schema.is_keyless() || row.values(key_columns(schema)).is_none()
}

/// The encoded values of a row in some columns.
pub(super) fn content(row: &Row, columns: &[ColumnId]) -> Vec<u8> {
    row.only(|column| columns.contains(&column)).as_bytes().to_vec()
}

/// A hash of some columns that is equal for a row and its stored record, because it leaves large values out.
pub(super) fn fingerprint(record: &[u8], columns: &[ColumnId]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for cell in Cells::new(record).map_while(Result::ok).filter(|cell| columns.contains(&cell.column)) {
        if cell.bytes.len() <= VALUE_INLINE_BYTES_MAX && matches!(cell.blob(), Ok(None)) {
            (cell.column, cell.bytes).hash(&mut hasher);
        }
    }
    hasher.finish()
}

/// The key of one copy. The hash only keeps the keys of one plan apart, so it may differ between releases.
pub(super) fn copy_key(content: &[u8], ordinal: usize) -> Vec<u8> {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    [COPY_TAG].into_iter().chain(hasher.finish().to_be_bytes()).chain((ordinal as u64).to_be_bytes()).collect()
}

/// Whether a record's key is that of a copy.
pub(super) fn is_copy(key: &[u8]) -> bool {
    key.first() == Some(&COPY_TAG)
}

/// A row's key for display. Without one, its references stand for it, because other values may be secret.
pub(super) fn label(schema: &ClassSchema, row: &Row) -> String {
    if !lacks_key(schema, row) {
        return row.key_text(schema);
    }
    let is_shown = |column: &&Column| {
        key_columns(schema).contains(&column.id) || schema.references.iter().any(|it| it.columns.contains(&column.id))
    };
    let shown = schema.columns.iter().filter(is_shown);
    let values: Vec<String> = shown.filter_map(|it| Some(format!("{}={}", it.name, text(it, row)?))).collect();
    if values.is_empty() { "(no key)".to_owned() } else { format!("({})", values.join(", ")) }
}

/// The target's rows that equal one of some rows in `columns`. It takes one lookup or one scan.
pub(super) fn live_copies(
    session: &mut CachedSession<'_>,
    class: &LiveClass,
    columns: &[ColumnId],
    rows: &[&Row],
) -> Result<ByContent, PartialError> {
    let mut found: ByContent = rows.iter().map(|row| (content(row, columns), Vec::new())).collect();
    if found.is_empty() {
        return Ok(found);
    }
    let mut add = |row: Row| {
        if let Some(copies) = found.get_mut(&content(&row, columns)) {
            // Equal rows share their bytes.
            let shared = copies.last().filter(|last| **last == row).cloned();
            copies.push(shared.unwrap_or(row));
        }
    };
    let mut class = class.clone();
    class.schema.key = KeySpec::Keyless;
    if let Some(siblings) = siblings(session, &class, columns, rows)? {
        for row in siblings {
            add(row);
        }
    } else {
        let wanted: HashSet<u64> = rows.iter().map(|row| fingerprint(row.as_bytes(), columns)).collect();
        session.scan(&class, &mut |row| {
            if wanted.contains(&fingerprint(row.record, columns)) {
                add(Row::of_encoded(row).map_err(|error| SourceError::Key(error.into()))?);
            }
            Ok(())
        })?;
    }
    for copies in found.values_mut() {
        copies.sort_by(|one, other| one.as_bytes().cmp(other.as_bytes()));
    }
    Ok(found)
}

/// The target's rows that have the same parents as some rows; `None` if one statement can't find them.
fn siblings(
    session: &mut CachedSession<'_>,
    class: &LiveClass,
    columns: &[ColumnId],
    rows: &[&Row],
) -> Result<Option<Vec<Row>>, PartialError> {
    let references = class.references.iter().filter(|it| it.columns.iter().all(|id| columns.contains(id)));
    let lookups = references.filter_map(|reference| {
        let values = rows.iter().map(|row| row.values(&reference.columns)).collect::<Option<HashSet<Vec<Value>>>>()?;
        (values.len() <= VALUES_AT_ONCE).then_some((reference, values))
    });
    let Some((reference, values)) = lookups.max_by_key(|(_, values)| values.len()) else { return Ok(None) };
    match session.look_up(class, &reference.columns, &Vec::from_iter(values), Hold::Nothing) {
        Err(PartialError::TooMuch { .. }) => Ok(None),
        found => found.map(Some),
    }
}

/// The target's rows for some records of a safety copy, by their keys. Copies are compared in `columns`.
pub(super) fn saved_rows(
    session: &mut CachedSession<'_>,
    class: &LiveClass,
    columns: &[ColumnId],
    records: &[&SavedRecord],
) -> Result<HashMap<Vec<u8>, Row>, PartialError> {
    let rows = records.iter().filter_map(|it| Some((&it.key, it.before.as_ref().or(it.after.as_ref())?)));
    let (copies, keyed): (Vec<_>, Vec<_>) = rows.partition(|(key, _)| is_copy(key));
    let values: Vec<_> = keyed.iter().filter_map(|(_, row)| row.values(key_columns(&class.schema))).collect();
    let mut found = session.by_keys(class, &values)?;
    let live = live_copies(session, class, columns, &copies.iter().map(|(_, row)| *row).collect::<Vec<_>>())?;
    found.extend(copies.into_iter().filter_map(|(key, row)| {
        let ordinal = usize::try_from(u64::from_be_bytes(*key.last_chunk::<8>()?)).ok()?;
        Some((key.clone(), live.get(&content(row, columns))?.get(ordinal)?.clone()))
    }));
    Ok(found)
}

/// The keys of the copies that a plan deletes from one class, by their rows.
pub(super) fn deleted_copies(triples: &[Triple], class: Option<usize>) -> HashMap<Vec<u8>, Vec<Vec<u8>>> {
    let mut keys: HashMap<Vec<u8>, Vec<Vec<u8>>> = HashMap::new();
    for triple in triples.iter().filter(|it| Some(it.class) == class && is_copy(&it.key)) {
        if let (None, Some(row)) = (&triple.wanted, &triple.live) {
            keys.entry(row.as_bytes().to_vec()).or_default().push(triple.key.clone());
        }
    }
    keys
}

/// The target's copies of the rows that a plan writes: for each class, the compared columns and the rows.
pub(super) struct LiveCopies(Vec<(Vec<ColumnId>, ByContent)>);

impl LiveCopies {
    pub(super) fn read(
        session: &mut CachedSession<'_>,
        plan: &Plan,
        request: &dyn RestoreRequest,
    ) -> Result<Self, PartialError> {
        let (context, mut classes) = (request.context(), Vec::new());
        for (number, class) in plan.classes.iter().enumerate() {
            let schema = &class.live.schema;
            let (rule, stored) = (RecordRule::of(&context.rules, &schema.name), request.schema(&schema.name));
            let is_compared = |it: &&Column| {
                stored.is_none_or(|stored| stored.column(it.id).is_some() || stored.column_named(&it.name).is_some())
                    && !rule.is_derived(&it.name)
                    && !request.is_user_value(&schema.name, &it.name)
            };
            let columns: Vec<ColumnId> =
                class.common.iter().filter_map(|id| schema.column(*id)).filter(is_compared).map(|it| it.id).collect();
            let rows: Vec<&Row> = written_copies(plan, number).into_iter().map(|(.., row)| row).collect();
            let found = live_copies(session, &class.live, &columns, &rows)?;
            classes.push((columns, found));
        }
        Ok(Self(classes))
    }

    /// What has happened to each written copy by a later reading, by its position in the plan. A copy is left out if
    /// the target does not show its change.
    pub(super) fn changes(&self, later: &Self, plan: &Plan) -> HashMap<usize, SavedRecord> {
        let mut saved = HashMap::new();
        for (class, ((columns, old), (_, new))) in self.0.iter().zip(&later.0).enumerate() {
            let (mut created, mut deleted) = (surplus(new, old), surplus(old, new));
            for (at, triple, row) in written_copies(plan, class) {
                let changed = if triple.wanted.is_some() { &mut created } else { &mut deleted };
                let Some((ordinal, row)) = changed.get_mut(&content(row, columns)).and_then(Vec::pop) else { continue };
                let (key, key_text) = (copy_key(row.as_bytes(), ordinal), triple.key_text.clone());
                let (before, after) = if triple.wanted.is_some() { (None, Some(row)) } else { (Some(row), None) };
                saved.insert(at, SavedRecord { class, key, key_text, before, after });
            }
        }
        saved
    }
}

/// The copies that a plan writes in one class, each with its position and its row.
fn written_copies(plan: &Plan, class: usize) -> Vec<(usize, &Triple, &Row)> {
    let written = plan.records.iter().enumerate().filter(|(_, it)| it.triple.class == class && it.action.is_change());
    let copies = written.map(|(at, it)| (at, &it.triple)).filter(|(_, it)| is_copy(&it.key));
    copies.filter_map(|(at, it)| Some((at, it, it.wanted.as_ref().or(it.live.as_ref())?))).collect()
}

/// The rows that only the first of two readings has, each with its ordinal among the rows that equal it in all columns.
fn surplus(more: &ByContent, fewer: &ByContent) -> HashMap<Vec<u8>, Vec<(usize, Row)>> {
    let mut found: HashMap<Vec<u8>, Vec<(usize, Row)>> = HashMap::new();
    for (values, rows) in more {
        let others = fewer.get(values).map_or_default(Vec::as_slice);
        for equal in rows.chunk_by(|one, other| one == other) {
            let bytes = equal.first().map_or_default(Row::as_bytes);
            let start = others.partition_point(|it| it.as_bytes() < bytes);
            let shared = others.partition_point(|it| it.as_bytes() <= bytes) - start;
            found.entry(values.clone()).or_default().extend(equal.iter().cloned().enumerate().skip(shared));
        }
    }
    found
}
