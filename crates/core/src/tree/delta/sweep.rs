//! Sweeps, which keep a leaf's delta small when nearly every record changes in the same way.
//!
//! Examples are a dropped column, a column added with a constant default, and a date that an application sets in all
//! rows. A *sweep* stores such a change once, as an operation on every record of the leaf's earlier version. For each
//! individual record, the delta then stores only what still differs after the sweep.
//!
//! Only classes with keys have sweeps. A record without a key is identified by its contents, so any change makes it a
//! different record.

use std::borrow::Cow;
use std::cmp::Reverse;

use crate::codec::Malformed;
use crate::record::{Cell, Cells, ColumnId, KeyError};

use super::Pair;
use super::operations::{self, Change, Operation};
use crate::tree::leaf::{Leaf, LeafBuilder, LeafContext};

/// The number of changed records that are sampled to find column operations that may be worth applying to every record
/// of a leaf.
const SAMPLES: usize = 3;

/// Finds the column operations that are worth applying to every record of `base`, because fewer per-record changes then
/// remain. `both` lists the records whose keys are in both `base` and `leaf`.
pub(super) fn find<'a>(
    context: &LeafContext,
    base: &Leaf,
    leaf: &'a Leaf,
    both: &[Pair],
) -> Result<Vec<Operation<'a>>, Malformed> {
    let differs = |pair: &&Pair| base.digest(pair.0) != leaf.digest(pair.1);
    let changed: Vec<Pair> = both.iter().filter(differs).copied().collect();
    let alike = both.len() - changed.len();
    if changed.len() <= alike.max(1) || context.key_plan.is_none() {
        return Ok(Vec::new());
    }
    let mut scored = candidates(base, leaf, &changed)?;
    for (old, new) in &changed {
        let (mut was, mut is) = (CellCursor::new(base.record(*old))?, CellCursor::new(leaf.record(*new))?);
        for candidate in &mut scored {
            let column = candidate.operation.column;
            candidate.count(was.at(column)?, is.at(column)?);
        }
    }
    scored.retain(|candidate| candidate.helped > 1 && candidate.helped > 2 * (candidate.hurt + alike));
    scored.sort_by_key(|candidate| (candidate.operation.column, Reverse(candidate.helped)));
    scored.dedup_by_key(|candidate| candidate.operation.column);
    Ok(scored.into_iter().map(|candidate| candidate.operation).collect())
}

/// Applies the operations to every record of the base.
pub(super) fn apply<'a>(
    context: &LeafContext,
    operations: &[Operation<'_>],
    base: &'a Leaf,
) -> Result<Cow<'a, Leaf>, KeyError> {
    if operations.is_empty() {
        return Ok(Cow::Borrowed(base));
    }
    if context.key_plan.is_none() {
        return Err(Malformed::new("delta leaf: a sweep without keys").into());
    }
    let mut swept = LeafBuilder::new(context, 0, base.empty_with_similar_capacity());
    for at in 0..base.len() {
        swept.push_new(&operations::apply(operations, base.record(at))?)?;
    }
    Ok(Cow::Owned(swept.finish()?))
}

/// Samples the changed records, and returns operations that give each changed column its new value, in column order.
/// These operations are the candidates for being applied to every record of the leaf.
fn candidates<'a>(base: &Leaf, leaf: &'a Leaf, changed: &[Pair]) -> Result<Vec<Candidate<'a>>, Malformed> {
    let mut scored: Vec<Candidate<'a>> = Vec::new();
    let mut found = Vec::new();
    for (old, new) in changed.iter().step_by(changed.len().div_ceil(SAMPLES)) {
        operations::between(base.record(*old), leaf.record(*new), &mut found)?;
        let mut is = CellCursor::new(leaf.record(*new))?;
        for Operation { column, .. } in &found {
            let change = is.at(*column)?.map_or(Change::Unset, |cell| Change::Set(cell.kind, cell.bytes));
            let operation = Operation { column: *column, change };
            if scored.iter().all(|candidate| candidate.operation != operation) {
                scored.push(Candidate { operation, helped: 0, hurt: 0 });
            }
        }
    }
    scored.sort_by_key(|candidate| candidate.operation.column);
    Ok(scored)
}

/// An operation that could be applied to every record of a leaf. `helped` counts the records that need this change, and
/// `hurt` counts the records that the operation would wrongly change.
struct Candidate<'a> {
    operation: Operation<'a>,
    helped: usize,
    hurt: usize,
}

impl Candidate<'_> {
    fn count(&mut self, was: Option<Cell<'_>>, is: Option<Cell<'_>>) {
        let right = match self.operation.change {
            Change::Set(kind, bytes) => is.is_some_and(|cell| cell.kind == kind && cell.bytes == bytes),
            _ => is.is_none(),
        };
        self.helped += usize::from(right && was != is);
        self.hurt += usize::from(!right && was == is);
    }
}

/// A cursor that looks up a record's cells in ascending column order.
struct CellCursor<'a> {
    cells: Cells<'a>,
    waiting: Option<Cell<'a>>,
}

impl<'a> CellCursor<'a> {
    fn new(record: &'a [u8]) -> Result<Self, Malformed> {
        let mut cells = Cells::new(record);
        let waiting = cells.next_cell()?;
        Ok(Self { cells, waiting })
    }

    fn at(&mut self, column: ColumnId) -> Result<Option<Cell<'a>>, Malformed> {
        while self.waiting.is_some_and(|cell| cell.column < column) {
            self.waiting = self.cells.next_cell()?;
        }
        Ok(self.waiting.filter(|cell| cell.column == column))
    }
}
