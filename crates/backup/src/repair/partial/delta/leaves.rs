//! Compares a class of a snapshot with the sorted keys and digests of a target's rows.
//!
//! The rows in the key range of a leaf give the id of a leaf. If that is the id which the class root covers, the leaf is
//! not read. So the depot is read in proportion to the damage.

use std::cmp::Ordering;

use strongroom_connector::row::Row;
use strongroom_core::id::RecordDigest;
use strongroom_core::record::{Key, KeySpec, keyless_key};
use strongroom_core::tree::leaf::Leaf;
use strongroom_core::tree::params::{PartId, Top};
use strongroom_core::tree::reader::TreeReader;

use super::budget::Budget;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::session::RECORDS_MAX;
use crate::snapshot::integrity::IntegrityError;
use crate::snapshot::spill::SpillError;
use crate::snapshot::tree_builder::Merged;
use crate::snapshot::view::parallel::in_order;
use crate::snapshot::view::{ClassView, ObjectStore, ViewError};

/// Leaves that one thread reads at a time. Neighbours share compressed frames.
const LEAVES_AT_ONCE: usize = 128;

/// Rows of the target that may wait until their leaves are read.
const WAITING_ROWS_MAX: usize = 1 << 18;

/// A row that only the target has.
pub(super) struct Surplus {
    /// Absent if it does not identify the row.
    pub(super) key: Option<Key>,
    pub(super) digest: RecordDigest,
}

/// How a class of the target differs. It is incomplete if the budget is exceeded.
#[derive(Default)]
pub(super) struct Mismatch {
    pub(super) wanted: Vec<Row>,
    pub(super) surplus: Vec<Surplus>,
}

/// A leaf of the snapshot, and the target's keys and digests in its range. An empty class has no leaf.
type Range = (Option<Top>, Leaf);

pub(super) fn spill_failure(error: SpillError) -> PartialError {
    IntegrityError::Spill(error).into()
}

/// The target's rows in key order.
struct TargetRows {
    rows: Merged,
    is_keyless: bool,
    /// In a keyless class: the previous row's digest and ordinal.
    previous: Option<(RecordDigest, u32)>,
}

impl TargetRows {
    /// Moves the rows before a key into a leaf without contents, until that has `most`.
    fn take(&mut self, end: Option<&[u8]>, most: usize, leaf: &mut Leaf) -> Result<(), SpillError> {
        while let Some(row) = self.rows.peek()?.filter(|_| leaf.len() < most) {
            let ordinal = self.previous.filter(|it| it.0 == row.digest).map_or(0, |it| it.1.saturating_add(1));
            let numbered = self.is_keyless.then(|| keyless_key(row.digest, ordinal));
            let key = numbered.as_ref().map_or(row.key, |it| it.as_slice());
            if end.is_some_and(|end| key >= end) {
                break;
            }
            leaf.push(key, row.digest, &[]);
            self.previous = Some((row.digest, ordinal));
            self.rows.advance()?;
        }
        Ok(())
    }
}

/// Finds the records in which the target's rows differ from a class.
pub(super) fn compare_class<S: ObjectStore>(
    class: &ClassView<'_, S>,
    rows: Merged,
    budget: &Budget,
) -> Result<Mismatch, PartialError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let (leaves, ids) = (class.keyed_leaves()?, class.context().ids);
    let mut target = TargetRows { rows, is_keyless: class.schema().key == KeySpec::Keyless, previous: None };
    let (mut mismatch, mut found) = (Mismatch::default(), Leaf::default());
    let (mut waiting, mut waiting_rows) = (Vec::new(), 0);
    for at in 0..leaves.len().max(1) {
        let (leaf, end) = (leaves.get(at).map(|it| it.1), leaves.get(at + 1).map(|it| &*it.0));
        // One row more than this exceeds the budget.
        let most = leaf.map_or(0, |it| usize::try_from(it.records).unwrap_or_default()).saturating_add(RECORDS_MAX);
        found.clear();
        target.take(end, most.saturating_add(1), &mut found).map_err(spill_failure)?;
        if leaf.map_or(found.is_empty(), |it| it.id == PartId::from(found.id(&ids))) {
            continue;
        }
        waiting_rows += found.len();
        waiting.push((leaf, found.clone()));
        if waiting_rows >= WAITING_ROWS_MAX {
            read_ranges(class, &std::mem::take(&mut waiting), budget, &mut mismatch)?;
            waiting_rows = 0;
        }
        if budget.is_exceeded() {
            break;
        }
    }
    read_ranges(class, &waiting, budget, &mut mismatch)?;
    Ok(mismatch)
}

/// Reads the leaves of ranges that differ, on several threads.
fn read_ranges<S: ObjectStore>(
    class: &ClassView<'_, S>,
    ranges: &[Range],
    budget: &Budget,
    all: &mut Mismatch,
) -> Result<(), ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let worker = || {
        let mut reader = class.reader();
        move |ranges: &&[Range]| {
            let (mut mismatch, mut ranges) = (Mismatch::default(), ranges.iter().take_while(|_| !budget.is_exceeded()));
            ranges.try_for_each(|it| read_range(class, &mut reader, it, budget, &mut mismatch)).map(|()| mismatch)
        }
    };
    in_order(&ranges.chunks(LEAVES_AT_ONCE).collect::<Vec<_>>(), worker, |mismatch: Result<Mismatch, ViewError>| {
        let Mismatch { wanted, surplus } = mismatch?;
        all.wanted.extend(wanted);
        all.surplus.extend(surplus);
        Ok(())
    })
}

fn read_range<S: ObjectStore>(
    class: &ClassView<'_, S>,
    reader: &mut TreeReader<'_, S>,
    (top, found): &Range,
    budget: &Budget,
    mismatch: &mut Mismatch,
) -> Result<(), ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let mut visit = |stored: &Leaf| {
        let (missing, surplus) = differing(stored, found);
        if !budget.admit_rows(missing.len(), surplus.len()) {
            return Ok(());
        }
        for at in missing {
            let row = class.row(stored.record(at))?;
            if !budget.admit(row.as_bytes().len()) {
                break;
            }
            mismatch.wanted.push(row);
        }
        let is_keyed = class.schema().key != KeySpec::Keyless;
        mismatch.surplus.extend(surplus.into_iter().filter_map(|at| {
            // A damaged unique index admits a key twice.
            let is_unique =
                [at.wrapping_sub(1), at + 1].iter().all(|it| *it >= found.len() || found.key(*it) != found.key(at));
            Some(Surplus {
                key: (is_keyed && is_unique).then(|| Key::from_bytes(found.key(at))),
                digest: found.digest(at)?,
            })
        }));
        Ok(())
    };
    if top.is_none() {
        return visit(&Leaf::default());
    }
    reader.for_each_leaf(*top, &mut visit).map_err(|error| ViewError::read::<S>(class.name(), error))?
}

/// The positions of the records that only the first leaf has, and of those that only the second has.
fn differing(stored: &Leaf, found: &Leaf) -> (Vec<usize>, Vec<usize>) {
    let (mut missing, mut surplus, mut own, mut other) = (Vec::new(), Vec::new(), 0, 0);
    while own < stored.len() && other < found.len() {
        match stored.key(own).cmp(found.key(other)) {
            Ordering::Equal if stored.digest(own) == found.digest(other) => (own, other) = (own + 1, other + 1),
            Ordering::Less => {
                missing.push(own);
                own += 1;
            }
            Ordering::Equal | Ordering::Greater => {
                surplus.push(other);
                other += 1;
            }
        }
    }
    missing.extend(own..stored.len());
    surplus.extend(other..found.len());
    (missing, surplus)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaf(records: &[(u8, u8)]) -> Leaf {
        let mut leaf = Leaf::default();
        for (key, digest) in records {
            leaf.push(&[*key], RecordDigest([*digest; 16]), &[]);
        }
        leaf
    }

    #[test]
    fn removed_changed_added_and_doubled_records_differ() {
        let stored = leaf(&[(1, 1), (2, 2), (3, 3), (5, 5), (7, 7)]);
        let found = leaf(&[(0, 0), (2, 9), (3, 3), (5, 9), (5, 5), (6, 6)]);
        assert_eq!(differing(&stored, &found), (vec![0, 1, 4], vec![0, 1, 3, 5]));
        assert_eq!(differing(&stored, &stored), (vec![], vec![]));
    }
}
