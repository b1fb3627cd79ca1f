//! Writes the steps of a plan, and reads the records back.

use strongroom_connector::live::{Change, LiveSession};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_core::profile::RecordRule;
use strongroom_core::record::{Codec, Column, ColumnId};

use super::error::PartialError;
use super::plan::{Action, Origin, Plan, PlannedRecord, Step};
use super::planner::after;
use super::request::{RestoreContext, RestoreRequest};
use super::safety::SavedRecord;
use super::session::CachedSession;
use super::values::is_equivalent;

/// Rows that are inserted, or deleted, with one call.
const ROWS_AT_ONCE: usize = 500;

/// The steps of a plan, grouped into those that one call writes.
pub(super) fn batches(plan: &Plan) -> impl Iterator<Item = &[Step]> {
    plan.steps.chunk_by(|one, other| is_together(plan, one, other)).flat_map(|steps| steps.chunks(ROWS_AT_ONCE))
}

fn record_of<'p>(plan: &'p Plan, step: &Step) -> Option<&'p PlannedRecord> {
    plan.records.get(step.record())
}

/// Whether two steps go into one call: inserts, or deletes, of one class.
fn is_together(plan: &Plan, one: &Step, other: &Step) -> bool {
    let (Some(a), Some(b)) = (record_of(plan, one), record_of(plan, other)) else { return false };
    let is_alike = match (one, other) {
        (Step::Write { late: x, .. }, Step::Write { late: y, .. }) => x.is_empty() && y.is_empty(),
        (Step::Delete { .. }, Step::Delete { .. }) => true,
        _ => false,
    };
    is_alike && a.action == b.action && a.action != Action::Overwrite && a.triple.class == b.triple.class
}

/// Writes one batch of steps.
pub(super) fn write_batch(session: &mut dyn LiveSession, plan: &Plan, steps: &[Step]) -> Result<(), PartialError> {
    let Some(first) = steps.first() else { return Ok(()) };
    let Some(record) = record_of(plan, first) else { return Ok(()) };
    let Some(class) = plan.class_of(&record.triple) else { return Ok(()) };
    let (wanted, live) = (record.triple.wanted.as_ref(), record.triple.live.as_ref());
    let without = |late: &[ColumnId]| wanted.map(|row| row.only(|column| !late.contains(&column))).unwrap_or_default();
    match first {
        Step::Loosen { columns, .. } => {
            let Some(row) = live else { return Ok(()) };
            let to = row.only(|column| !columns.contains(&column));
            session.apply(&class.live, &Change::Update { row, columns, to: &to })?;
        }
        Step::Delete { .. } => {
            let rows: Vec<&Row> = steps.iter().filter_map(|step| record_of(plan, step)?.triple.live.as_ref()).collect();
            session.apply(&class.live, &Change::Delete { rows: &rows })?;
        }
        Step::Write { late, .. } if record.action == Action::Create => {
            let single = [without(late)];
            let rows: Vec<&Row> = if late.is_empty() {
                steps.iter().filter_map(|step| record_of(plan, step)?.triple.wanted.as_ref()).collect()
            } else {
                single.iter().collect()
            };
            session.apply(&class.live, &Change::Insert { columns: &class.common, rows: &rows })?;
        }
        Step::Write { late, record: number } => {
            let (Some(row), to) = (live, without(late)) else { return Ok(()) };
            let mut columns = to.differing(row, &class.common);
            // References that were cleared first are NULL now, even where both states have the same value.
            let loosened = plan.steps.iter().map_while(|step| match step {
                Step::Loosen { record, columns } => Some((record, columns)),
                _ => None,
            });
            let loose = loosened.filter(|(at, _)| *at == number).map(|(_, columns)| columns);
            columns.extend(loose.flatten().filter(|id| !columns.contains(id)).copied().collect::<Vec<_>>());
            session.apply(&class.live, &Change::Update { row, columns: &columns, to: &to })?;
        }
        Step::Fill { columns, .. } => {
            let Some(to) = wanted else { return Ok(()) };
            session.apply(&class.live, &Change::Update { row: to, columns, to })?;
        }
    }
    Ok(())
}

/// The written records, as the target has them.
pub(super) struct ReadBack {
    pub(super) saved: Vec<SavedRecord>,
    pub(super) context: RestoreContext,
    /// The records that differ from what was written, by their position in the plan.
    pub(super) altered: Vec<(usize, PartialError)>,
}

/// Reads the written records, and compares them with the plan in all but their derived columns.
pub(super) fn read_back(
    session: &mut CachedSession<'_>,
    plan: &Plan,
    request: &dyn RestoreRequest,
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
        let rows = written.clone().filter_map(|(_, it)| it.triple.wanted.as_ref().or(it.triple.live.as_ref()));
        let keys: Vec<Vec<Value>> = rows.filter_map(|row| row.values(key_columns(schema))).collect();
        let mut found = session.by_keys(&class.live, &keys)?;
        for (at, planned) in written {
            let (triple, wanted) = (&planned.triple, after(planned));
            let now = found.remove(&triple.key);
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
            read.context.relinked.extend((triple.origin == Origin::Relinked).then_some(read.saved.len()));
            let (key, key_text) = (triple.key.clone(), triple.key_text.clone());
            read.saved.push(SavedRecord { class: number, key, key_text, before: triple.live.clone(), after: now });
        }
    }
    Ok(read)
}
