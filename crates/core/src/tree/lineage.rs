//! Chooses the earlier version of a leaf or inner node on which a new delta is based, so that delta chains stay short.
//!
//! Versions are numbered as *generations*. A leaf or node that is stored in full restarts at generation 0. To find the
//! generation on which n is based, write n in base 4 and subtract one from its lowest non-zero digit. For example,
//! generation 9 is based on 8, 8 on 4, and 4 on 0.
//!
//! Reading generation n therefore applies at most three deltas per base-4 digit of n. Most deltas repeat the changes of
//! only a few generations.

use super::params::PartId;

/// The generation (version) of a leaf or node on which the delta of generation `n` is based. Returns `None` for
/// generation 0, which is always stored in full.
pub const fn base_generation(n: u32) -> Option<u32> {
    if n == 0 {
        return None;
    }
    let mut digit = 1_u32;
    while (n / digit).is_multiple_of(4) {
        digit *= 4;
    }
    Some(n - digit)
}

/// The current generation (version) of a leaf or node, and the earlier generations on which future deltas may be based.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lineage {
    generations: Vec<(u32, PartId)>,
}

impl Lineage {
    /// The lineage of a leaf or node that is stored in full, which makes it generation 0.
    pub fn full(id: PartId) -> Self {
        Self { generations: vec![(0, id)] }
    }

    /// Creates a lineage from its generations, newest first. Returns `None` if the list is empty or out of order.
    pub fn from_generations(generations: Vec<(u32, PartId)>) -> Option<Self> {
        (!generations.is_empty() && generations.windows(2).all(|pair| matches!(pair, [a, b] if a.0 > b.0)))
            .then_some(Self { generations })
    }

    /// The number and id of each listed version of the leaf or node, newest first.
    pub fn generations(&self) -> &[(u32, PartId)] {
        &self.generations
    }

    /// The number of the newest version of the leaf or node.
    pub fn generation(&self) -> u32 {
        self.generations.first().map_or(0, |(generation, _)| *generation)
    }

    /// The id of the newest version of the leaf or node.
    pub fn id(&self) -> Option<PartId> {
        self.generations.first().map(|(_, id)| *id)
    }

    /// The number of the next generation, and the id of the earlier generation on which its delta must be based.
    /// Returns `None` if the lineage does not list that earlier generation.
    pub fn next_base(&self) -> Option<(u32, PartId)> {
        let next = self.generation().checked_add(1)?;
        let base = base_generation(next)?;
        self.generations.iter().find(|(generation, _)| *generation == base).map(|(_, id)| (next, *id))
    }

    /// Rewinds the lineage to the listed generation with this id, if there is one. This is for a leaf or node that has
    /// returned to earlier contents, so that nothing new needs to be stored.
    pub fn back_to(&self, id: PartId) -> Option<Self> {
        let at = self.generations.iter().position(|(_, known)| *known == id)?;
        self.generations.get(at..).map(|kept| Self { generations: kept.to_vec() })
    }

    /// Returns the lineage with `id` added as the next generation, stored as a delta. Drops the generations on which no
    /// future delta can be based.
    #[must_use]
    pub fn extend(&self, id: PartId) -> Self {
        let next = self.generation() + 1;
        let mut wanted = Vec::new();
        let mut digit = 1_u32;
        while digit <= next {
            wanted.push(next - next % digit);
            digit = digit.saturating_mul(4);
        }
        wanted.push(0);
        let kept = self.generations.iter().filter(|(generation, _)| wanted.contains(generation)).copied();
        Self { generations: std::iter::once((next, id)).chain(kept).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u32) -> PartId {
        let mut bytes = [0; 32];
        bytes[..4].copy_from_slice(&n.to_be_bytes());
        PartId(bytes)
    }

    #[test]
    fn the_base_has_its_lowest_digit_reduced_by_one() {
        let bases: Vec<_> = (0..=20).map(base_generation).collect();
        let want = [0, 1, 2, 0, 4, 5, 6, 4, 8, 9, 10, 8, 12, 13, 14, 0, 16, 17, 18, 16].map(Some);
        assert_eq!(bases[0], None);
        assert_eq!(bases[1..], want);
    }

    #[test]
    fn every_later_generation_finds_its_base_and_chains_stay_short() {
        let mut lineage = Lineage::full(id(0));
        for n in 1..5000 {
            let (next, base) = lineage.next_base().expect("the base is remembered");
            assert_eq!((next, base), (n, id(base_generation(n).unwrap())));
            lineage = lineage.extend(id(n));
            assert!(lineage.generations().len() <= 9);
        }
        let forms = |mut n: u32| {
            let mut forms = 1;
            while let Some(base) = base_generation(n) {
                n = base;
                forms += 1;
            }
            forms
        };
        assert!((0..=31).all(|n| forms(n) <= 8));
        assert!((0..4096).all(|n| forms(n) <= 19));
    }
}
