//! Splits a sorted sequence of items (records or child entries) into the leaves or inner nodes of a Merkle tree.
//!
//! Each leaf or node is a *part*, and ends at a *border*. For a target size T, a part holds between T/2 and 3T/2 items.
//! Of the items at which the part could end, the one with the smallest keyed hash is chosen. Because a hash chooses
//! every border, and none is forced at a fixed size, a change moves only nearby borders.
//!
//! If fewer than 3T/2 items remain, they all form the last part. Appending an item therefore changes only that part.

use std::collections::VecDeque;

struct Item<T> {
    hash: u64,
    value: T,
}

/// Splits an ordered stream of items into groups, each of which becomes one tree leaf or node.
pub struct Cutter<T> {
    shortest: usize,
    longest: usize,
    waiting: VecDeque<Item<T>>,
}

impl<T> Cutter<T> {
    /// Creates a cutter with a target of `target` items per leaf or node.
    pub fn new(target: u32) -> Self {
        let target = target.max(2) as usize;
        Self { shortest: target / 2, longest: target + target / 2, waiting: VecDeque::with_capacity(target * 2) }
    }

    /// Adds the next item, with the hash by which borders are chosen. Once enough items are buffered to choose a
    /// border, returns the items of the completed leaf or node.
    #[inline]
    pub fn push(&mut self, hash: u64, value: T) -> Option<Vec<T>> {
        self.waiting.push_back(Item { hash, value });
        (self.waiting.len() >= self.longest).then(|| self.cut())
    }

    /// The number of buffered items that are not yet assigned to a leaf or node.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the remaining items, if any, which form the last leaf or node.
    pub fn finish(self) -> Option<Vec<T>> {
        (!self.waiting.is_empty()).then(|| self.waiting.into_iter().map(|item| item.value).collect())
    }

    fn cut(&mut self) -> Vec<T> {
        let window = self.waiting.iter().enumerate().skip(self.shortest.saturating_sub(1));
        let end = window.min_by_key(|(at, item)| (item.hash, *at)).map_or(self.longest, |(at, _)| at + 1);
        self.waiting.drain(..end).map(|item| item.value).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn parts(hashes: &[u64], target: u32) -> Vec<Vec<u64>> {
        let mut cutter = Cutter::new(target);
        let mut out: Vec<_> = hashes.iter().filter_map(|hash| cutter.push(*hash, *hash)).collect();
        out.extend(cutter.finish());
        out
    }

    fn scattered(n: u64) -> u64 {
        n.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29).wrapping_mul(0xbf58_476d_1ce4_e5b9)
    }

    proptest! {
        #[test]
        fn parts_respect_their_size_bounds_and_keep_every_item(n in 0_u64..3000, target in 8_u32..100) {
            let hashes: Vec<_> = (0..n).map(scattered).collect();
            let cut = parts(&hashes, target);
            prop_assert_eq!(cut.concat(), hashes);
            let (shortest, longest) = (target as usize / 2, target as usize + target as usize / 2);
            for (at, part) in cut.iter().enumerate() {
                prop_assert!(part.len() <= longest);
                prop_assert!(part.len() >= shortest || at + 1 == cut.len());
            }
        }
    }

    #[test]
    fn an_insert_touches_few_parts() {
        let hashes: Vec<_> = (0..40_000).map(scattered).collect();
        let before: std::collections::BTreeSet<_> = parts(&hashes, 72).into_iter().collect();
        let (mut touched, mut worst) = (0, 0);
        for trial in 0..400_u64 {
            let mut changed = hashes.clone();
            changed.insert(((trial * 97) % 39_000) as usize, scattered(1_000_000 + trial));
            let new = parts(&changed, 72).into_iter().filter(|part| !before.contains(part)).count();
            touched += new;
            worst = worst.max(new);
        }
        assert!(touched < 400 * 3 / 2, "{touched} parts for 400 inserts");
        assert!(worst <= 8, "{worst} parts for one insert");
    }

    #[test]
    fn an_append_touches_the_last_part_only() {
        let mut hashes: Vec<_> = (0..10_000).map(scattered).collect();
        let before = parts(&hashes, 72);
        hashes.push(scattered(77_777));
        let after = parts(&hashes, 72);
        assert_eq!(before[..before.len() - 1], after[..before.len() - 1]);
    }
}
