//! A table of the old tree's tokens, which identifies unchanged rows in a full scan.
//!
//! The table has a fixed size, taken from the run's memory budget. Records that do not fit are sorted and merged like
//! new rows and found equal there, so the budget never changes the result. A token has 96 bits of the keyed digest, or
//! 64 bits and the row's version, which limits the comparison to the few rows at one location. The probability of
//! mistaking a changed row for an old one is below 2^-52, and an attacker can't raise it without the id key.

use super::budget::Share;
use super::seen::Seen;
use crate::snapshot::cache::Token;

/// Slots that are looked at for one record. What finds no place is not known: many equal rows cost no more than others.
const PROBES_MAX: usize = 64;

#[derive(Clone, Copy, Default)]
struct Slot {
    digest: [u32; 3],
    /// Position in the old tree plus one; 0 for an empty slot.
    position: u32,
}

/// Fewest slots of a table.
const SLOTS_MIN: usize = 16;

/// The records of one class of the old tree.
pub(super) struct Known {
    slots: Vec<Slot>,
    records: u64,
    /// Given back with the table.
    _memory: Share,
}

impl Known {
    /// The memory that a table for so many records wants: a quarter of its slots stays empty.
    pub(super) fn bytes_wanted(records: u64) -> usize {
        let slots = usize::try_from(records).unwrap_or(usize::MAX).saturating_mul(4) / 3 + SLOTS_MIN;
        slots.saturating_mul(size_of::<Slot>())
    }

    /// A table as large as its share of memory.
    pub(super) fn new(memory: Share) -> Self {
        let slots = (memory.bytes() / size_of::<Slot>()).max(SLOTS_MIN);
        Self { slots: vec![Slot::default(); slots], records: 0, _memory: memory }
    }

    /// Adds the next record of the old tree.
    pub(super) fn push(&mut self, token: Token) {
        let position = self.records;
        self.records += 1;
        let full = self.records.saturating_mul(4) > self.slots.len() as u64 * 3;
        let Ok(position) = u32::try_from(position + 1) else { return };
        if full {
            return;
        }
        let (mut at, digest) = self.start(token);
        for _ in 0..PROBES_MAX {
            let Some(slot) = self.slots.get_mut(at) else { return };
            if slot.position == 0 {
                *slot = Slot { digest, position };
                return;
            }
            at = self.after(at);
        }
    }

    /// Brings the memory that [`Self::mark`] will look at closer, and gives something of it, so that the load is made.
    #[inline]
    pub(super) fn touch(&self, token: Token) -> u32 {
        self.slots.get(self.start(token).0).map_or(0, |slot| slot.position)
    }

    /// Marks a record as seen and says true, if it is one of the old tree that was not seen yet.
    #[inline]
    pub(super) fn mark(&self, token: Token, seen: &Seen) -> bool {
        let (mut at, digest) = self.start(token);
        for _ in 0..PROBES_MAX {
            let Some(slot) = self.slots.get(at) else { return false };
            if slot.position == 0 {
                return false;
            }
            if slot.digest == digest && seen.mark(u64::from(slot.position - 1)) {
                return true;
            }
            at = self.after(at);
        }
        false
    }

    #[inline]
    const fn after(&self, at: usize) -> usize {
        if at + 1 == self.slots.len() { 0 } else { at + 1 }
    }

    fn start(&self, token: Token) -> (usize, [u32; 3]) {
        let words = token.words();
        // The first word, scaled to the number of slots.
        let at = (u64::from(words[0]) * self.slots.len() as u64) >> 32;
        (usize::try_from(at).unwrap_or(0), words)
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::id::RecordDigest;

    use super::super::budget::Budget;
    use super::*;

    fn token(n: u32) -> Token {
        let digest = u128::from(n).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        Token::new(RecordDigest(digest.to_be_bytes()), None)
    }

    #[test]
    fn equal_records_are_seen_once_each() {
        let (mut known, seen) =
            (Known::new(Budget::new(1 << 16).share(Known::bytes_wanted(4), &|| false)), Seen::new(4));
        for n in [1, 7, 7, 9] {
            known.push(token(n));
        }
        assert_eq!([7, 7, 7, 9, 8].map(|n| known.mark(token(n), &seen)), [true, true, false, true, false]);
        assert_eq!([0, 1, 2, 3].map(|at| seen.contains(at)), [false, true, true, true]);
    }

    #[test]
    fn what_exceeds_the_budget_is_merely_unknown() {
        let mut known = Known::new(Budget::new(1024).share(Known::bytes_wanted(10_000), &|| false));
        let seen = Seen::new(10_000);
        (0..10_000).for_each(|n| known.push(token(n)));
        let found = (0..10_000).filter(|n| known.mark(token(*n), &seen)).count();
        assert!((32..=64).contains(&found), "{found}");
        assert!(!known.mark(token(123_456), &seen));
    }
}
