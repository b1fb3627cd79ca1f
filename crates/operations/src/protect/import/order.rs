//! Keeps the snapshots of a source in the order of their dates, which selectors, searches and retention rely on. Pure.
//!
//! A chain only grows at its end. So after an older dump, each later one is stored again, and its earlier snapshot is
//! forgotten. The steps follow from the snapshots alone, so an import that was interrupted continues.

use std::collections::BTreeMap;

use strongroom_core::time::WallTime;
use strongroom_retention::rules::Entry;

/// What brings the snapshots into order.
#[derive(Debug, Default)]
pub(super) struct Reordering {
    /// The snapshots to store again, oldest first.
    pub(super) copies: Vec<Entry>,
    /// Those whose dump has a later snapshot in the right place, with that one.
    pub(super) replaced: Vec<(Entry, Entry)>,
}

impl Reordering {
    /// `snapshots` ascend by sequence number, and those of the same date hold the same dump. `inserted` is the date of the
    /// oldest dump that will be added.
    pub(super) fn of(snapshots: &[Entry], inserted: Option<WallTime>) -> Self {
        let mut by_date: BTreeMap<WallTime, Vec<Entry>> = BTreeMap::new();
        for entry in snapshots {
            by_date.entry(entry.taken).or_default().push(*entry);
        }
        let (mut plan, mut last) = (Self::default(), 0);
        for (taken, entries) in by_date {
            let can_stay = plan.copies.is_empty() && inserted.is_none_or(|it| taken < it);
            if let Some(kept) = entries.iter().find(|it| can_stay && it.sequence > last) {
                last = kept.sequence;
                plan.replaced.extend(entries.iter().filter(|it| *it != kept).map(|it| (*it, *kept)));
            } else {
                plan.copies.extend(entries.first());
            }
        }
        plan
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::id::SnapshotId;

    use super::*;

    fn entry(day: i64, sequence: u64) -> Entry {
        let (snapshot, taken) = (SnapshotId([0; 16]), WallTime(day));
        let (is_complete, is_protected, is_ordered, is_full) = (true, true, true, false);
        Entry { sequence, snapshot, taken, is_complete, is_protected, is_ordered, is_full, pack_bytes: 0 }
    }

    #[test]
    fn later_dumps_are_stored_again_from_wherever_an_import_has_stopped() {
        for (days, inserted, copies, replaced) in [
            (&[1, 3, 4][..], Some(5), &[][..], &[][..]),
            (&[1, 3, 4], Some(2), &[2, 3], &[]),
            (&[1, 3, 4, 2], None, &[2, 3], &[]),
            (&[1, 3, 4, 2, 3], None, &[3], &[2]),
            (&[1, 3, 4, 2, 3, 4], None, &[], &[2, 3]),
        ] {
            let snapshots: Vec<Entry> = days.iter().zip(1..).map(|(day, sequence)| entry(*day, sequence)).collect();
            let plan = Reordering::of(&snapshots, inserted.map(WallTime));
            assert_eq!(plan.copies.iter().map(|it| it.sequence).collect::<Vec<_>>(), copies, "{days:?}");
            assert_eq!(plan.replaced.iter().map(|it| it.0.sequence).collect::<Vec<_>>(), replaced, "{days:?}");
        }
    }
}
