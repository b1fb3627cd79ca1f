//! Keeps the pseudonym of a short value, such as a staff number, from equalling another record's value.
//!
//! A unique constraint would reject the whole restore. Schemas don't list these, so any column without duplicates counts.

use std::collections::{BTreeMap, HashSet};

use strongroom_connector::row::{Row, Value};
use strongroom_core::record::Column;

use super::class::ClassEraser;
use crate::snapshot::replay::Replacement;
use crate::snapshot::values::column_text;
use crate::snapshot::values::{parse, text, with_fields};
use crate::snapshot::view::{ClassView, ObjectStore, ViewError};

/// A value with more possible pseudonyms is assumed not to collide.
const BITS_MAX: usize = 40;
/// How many further pseudonyms are tried.
const ATTEMPTS_MAX: usize = 32;

/// A field's text in lower case, if it is short.
fn short(column: &Column, record: &[u8]) -> Option<String> {
    let bits = |c: char| if c.is_ascii_digit() { 3 } else { 5 * usize::from(c.is_alphabetic()) };
    column_text(column, record).filter(|it| it.chars().map(bits).sum::<usize>() < BITS_MAX).map(|it| it.to_lowercase())
}

fn short_pseudonym(column: &Column, Replacement { old, new }: &Replacement) -> Option<String> {
    let new = new.as_ref().filter(|new| text(column, new) != column_text(column, old))?;
    short(column, new.as_bytes())
}

/// Changes the pseudonyms that another record has as its value.
pub(super) fn avoid_collisions<S: ObjectStore>(
    class: &ClassView<'_, S>,
    eraser: &ClassEraser<'_>,
    replacements: &mut [Replacement],
) -> Result<(), ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let is_at_risk = |column: &&Column| replacements.iter().any(|it| short_pseudonym(column, it).is_some());
    let columns: Vec<&Column> = class.schema().columns.iter().filter(is_at_risk).collect();
    if columns.is_empty() {
        return Ok(());
    }
    let mut unique: BTreeMap<_, HashSet<String>> = columns.iter().map(|it| (it.id, HashSet::new())).collect();
    class.scan(
        |record| Ok(Some(columns.iter().filter_map(|it| Some((it.id, short(it, record)?))).collect::<Vec<_>>())),
        |values| {
            for (column, value) in values {
                if unique.get_mut(&column).is_some_and(|taken| !taken.insert(value)) {
                    unique.remove(&column);
                }
            }
        },
    )?;
    for column in columns {
        let Some(taken) = unique.get_mut(&column.id) else { continue };
        for replacement in &mut *replacements {
            let collides = short_pseudonym(column, replacement).is_some_and(|value| !taken.insert(value));
            if let Some(row) = replacement.new.as_mut().filter(|_| collides) {
                *row = with_fields(row, [(column.id, free_value(eraser, column, row, taken)?)]);
                taken.extend(short(column, row.as_bytes()));
            }
        }
    }
    Ok(())
}

/// Another pseudonym, or else NULL, or else the next number.
fn free_value(
    eraser: &ClassEraser<'_>,
    column: &Column,
    row: &Row,
    taken: &HashSet<String>,
) -> Result<Option<Value>, ViewError> {
    for attempt in 1..=ATTEMPTS_MAX {
        let next = eraser.mask_again(row, attempt)?;
        if short(column, next.as_bytes()).is_none_or(|value| !taken.contains(&value)) {
            return Ok(next.value(column.id));
        }
    }
    let highest = taken.iter().filter_map(|it| it.parse::<i64>().ok()).max();
    let number = highest.map(|it| parse(column, &(it + 1).to_string()));
    Ok(number.or_else(|| row.value(column.id)).filter(|_| !column.nullable))
}
