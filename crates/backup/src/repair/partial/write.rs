//! Writes the steps of a plan, and reads the records back.

use std::mem::discriminant;

use strongroom_connector::live::{Change, LiveClass, LiveSession, RowUpdate};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_core::profile::RecordRule;
use strongroom_core::record::{Codec, Column, ColumnId};

use super::error::PartialError;
use super::keyless::{LiveCopies, is_copy};
use super::plan::{Action, Plan, PlannedClass, PlannedRecord, Step};
use super::planner::after;
use super::request::{RestoreContext, RestoreRequest};
use super::safety::SavedRecord;
use super::session::{CachedSession, LOOKUPS_AT_ONCE};
use crate::snapshot::values::is_equivalent;

/// Rows that are written, or read back, in one batch.
const ROWS_AT_ONCE: usize = 500;

/// The steps of a plan, grouped into those that one call writes.
pub(super) fn batches(plan: &Plan) -> impl Iterator<Item = &[Step]> {
    plan.steps.chunk_by(|one, other| is_together(plan, one, other)).flat_map(move |steps| {
        // Each deletion of rows without a key scans their table.
        let scans = steps.first().is_some_and(|step| deletes_copy(plan, step));
        steps.chunks(if scans { steps.len() } else { ROWS_AT_ONCE })
    })
}

fn deletes_copy(plan: &Plan, step: &Step) -> bool {
    matches!(step, Step::Delete { .. }) && record_of(plan, step).is_some_and(|it| is_copy(&it.triple.key))
}

fn record_of<'p>(plan: &'p Plan, step: &Step) -> Option<&'p PlannedRecord> {
    plan.records.get(step.record())
}

/// Whether two steps go into one batch: inserts, updates or deletes of one class.
fn is_together(plan: &Plan, one: &Step, other: &Step) -> bool {
    let (Some(a), Some(b)) = (record_of(plan, one), record_of(plan, other)) else { return false };
    let is_alike = match (one, other) {
        (Step::Write { late: x, .. }, Step::Write { late: y, .. }) => x.is_empty() && y.is_empty(),
        _ => discriminant(one) == discriminant(other),
    };
    is_alike
        && a.action == b.action
        && a.triple.class == b.triple.class
        && deletes_copy(plan, one) == deletes_copy(plan, other)
}

/// Writes one batch of steps, in their order.
pub(super) fn write_batch(cached: &mut CachedSession<'_>, plan: &Plan, steps: &[Step]) -> Result<(), PartialError> {
    let session = &mut *cached.session;
    let Some(first) = steps.first() else { return Ok(()) };
    let Some(record) = record_of(plan, first) else { return Ok(()) };
    let Some(class) = plan.class_of(&record.triple) else { return Ok(()) };
    let triples = steps.iter().filter_map(|step| record_of(plan, step)).map(|record| &record.triple);
    match first {
        Step::Delete { .. } => {
            let rows: Vec<&Row> = triples.filter_map(|it| it.live.as_ref()).collect();
            if deletes_copy(plan, first) {
                session.delete_keyless(&class.live, &rows, cached.ids)?;
            } else {
                session.apply(&class.live, &Change::Delete { rows: &rows })?;
            }
        }
        Step::Write { late, .. } if record.action == Action::Create => {
            let rows: Vec<Row> = triples.filter_map(|it| Some(without(it.wanted.as_ref()?, late))).collect();
            let rows: Vec<&Row> = rows.iter().collect();
            session.apply(&class.live, &Change::Insert { columns: &class.common, rows: &rows })?;
        }
        Step::Loosen { .. } | Step::Write { .. } | Step::Fill { .. } => {
            let updates: Vec<_> = steps.iter().filter_map(|step| Update::of(plan, class, step)).collect();
            write_updates(session, &class.live, &updates)?;
        }
    }
    Ok(())
}

/// The row with NULL in these columns.
fn without(row: &Row, columns: &[ColumnId]) -> Row {
    if columns.is_empty() { row.clone() } else { row.only(|column| !columns.contains(&column)) }
}

/// What a step changes in an existing row.
struct Update<'p> {
    row: &'p Row,
    columns: Vec<ColumnId>,
    to: Row,
}

impl<'p> Update<'p> {
    fn of(plan: &'p Plan, class: &PlannedClass, step: &Step) -> Option<Self> {
        let triple = &record_of(plan, step)?.triple;
        let (wanted, live) = (triple.wanted.as_ref(), triple.live.as_ref());
        match step {
            Step::Loosen { columns, .. } => {
                live.map(|row| Self { row, columns: columns.clone(), to: without(row, columns) })
            }
            Step::Fill { columns, .. } => wanted.map(|row| Self { row, columns: columns.clone(), to: row.clone() }),
            Step::Write { late, record } => {
                let (row, to) = (live?, without(wanted?, late));
                let mut columns = to.differing(row, &class.common);
                // References that were cleared first are NULL now, even where both states have the same value.
                columns.extend(cleared_columns(plan, *record));
                columns.sort_unstable();
                columns.dedup();
                Some(Self { row, columns, to })
            }
            Step::Delete { .. } => None,
        }
    }
}

/// The references of a record that are cleared first. Those steps begin the plan, in the order of their records.
fn cleared_columns(plan: &Plan, number: usize) -> &[ColumnId] {
    let at = plan.steps.partition_point(|step| matches!(step, Step::Loosen { record, .. } if *record < number));
    match plan.steps.get(at) {
        Some(Step::Loosen { record, columns }) if *record == number => columns,
        _ => &[],
    }
}

/// Makes one call for each run of updates that set the same columns.
fn write_updates(session: &mut dyn LiveSession, class: &LiveClass, updates: &[Update<'_>]) -> Result<(), PartialError> {
    for run in updates.chunk_by(|one, other| one.columns == other.columns) {
        let Some(first) = run.first() else { continue };
        let rows: Vec<_> = run.iter().map(|it| RowUpdate { row: it.row, to: &it.to }).collect();
        session.update_many(class, &first.columns, &rows)?;
    }
    Ok(())
}

/// Reads records from the target. A row that equals the planned one shares its memory.
fn current_rows(
    session: &mut CachedSession<'_>,
    class: &LiveClass,
    records: &[&PlannedRecord],
) -> Result<Vec<Option<Row>>, PartialError> {
    let mut current = Vec::with_capacity(records.len());
    for batch in records.chunks(LOOKUPS_AT_ONCE) {
        let rows = batch.iter().filter_map(|it| it.triple.wanted.as_ref().or(it.triple.live.as_ref()));
        let keys: Vec<Vec<Value>> = rows.filter_map(|row| row.values(key_columns(&class.schema))).collect();
        let mut found = session.by_keys(class, &keys)?;
        for record in batch {
            let row = found.remove(&record.triple.key);
            current.push(if row == record.triple.wanted { record.triple.wanted.clone() } else { row });
        }
    }
    Ok(current)
}

/// The written records, as the target has them.
pub(super) struct ReadBack {
    pub(super) saved: Vec<SavedRecord>,
    pub(super) context: RestoreContext,
    /// The records that differ from what was written, by their position in the plan.
    pub(super) altered: Vec<(usize, PartialError)>,
}

/// Reads the written records, and compares them with the plan in all but their derived columns.
/// `copies` is from before the first write.
pub(super) fn read_back(
    session: &mut CachedSession<'_>,
    plan: &Plan,
    request: &dyn RestoreRequest,
    copies: &LiveCopies,
) -> Result<ReadBack, PartialError> {
    let mut read = ReadBack { saved: Vec::new(), context: request.context(), altered: Vec::new() };
    read.context.relinked.clear();
    for (number, class) in plan.classes.iter().enumerate() {
        let schema = &class.live.schema;
        let rule = RecordRule::of(&read.context.rules, &schema.name);
        let is_compared = |it: &&Column| {
            !rule.is_derived(&it.name) && (it.codec == Codec::Integer || !request.is_user_value(&schema.name, &it.name))
        };
        let compared: Vec<&Column> =
            class.common.iter().filter_map(|id| schema.column(*id)).filter(is_compared).collect();
        let written =
            plan.records.iter().enumerate().filter(|(_, it)| it.triple.class == number && it.action.is_change());
        let written = written.filter(|(_, it)| !is_copy(&it.triple.key));
        let records: Vec<_> = written.clone().map(|(_, record)| record).collect();
        for ((at, planned), now) in written.zip(current_rows(session, &class.live, &records)?) {
            let (triple, wanted) = (&planned.triple, after(planned));
            let both = wanted.zip(now.as_ref()).filter(|(wanted, now)| wanted != now);
            let column = both.and_then(|(wanted, now)| compared.iter().find(|it| !is_equivalent(it, wanted, now)));
            if column.is_some() || wanted.is_some() != now.is_some() {
                let record = plan.name_of(triple);
                let before = |it: &Column| Some(&request.schema(&schema.name)?.column_named(&it.name)?.source_type);
                let error = match column
                    .filter(|it| before(it) != Some(&it.source_type) || request.is_user_value(&schema.name, &it.name))
                {
                    Some(it) => PartialError::Lossy {
                        record,
                        column: format!("{}.{}", schema.name, it.name),
                        declared: it.source_type.clone(),
                    },
                    None => PartialError::NotAsWritten { record },
                };
                read.altered.push((at, error));
            }
            read.context.relinked.extend(triple.is_by_field().then_some(read.saved.len()));
            let (key, key_text) = (triple.key.clone(), triple.key_text.clone());
            read.saved.push(SavedRecord { class: number, key, key_text, before: triple.live.clone(), after: now });
        }
    }
    let mut changes = copies.changes(&LiveCopies::read(session, plan, request)?, plan);
    for (at, record) in plan.records.iter().enumerate().filter(|(_, it)| it.action.is_change()) {
        if let Some(saved) = changes.remove(&at) {
            read.saved.push(saved);
        } else if is_copy(&record.triple.key) {
            read.altered.push((at, PartialError::NotAsWritten { record: plan.name_of(&record.triple) }));
        }
    }
    Ok(read)
}
