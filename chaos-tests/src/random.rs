//! Seeded random generators, the only source of randomness in a run.
//!
//! Each purpose has its own stream, so that changing one part of a run does not alter the random values of the rest.

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::SeededRng as Dice;

/// A seeded random generator.
#[derive(Debug, Clone)]
pub struct SeededRng {
    stream: ChaCha12Rng,
}

impl SeededRng {
    /// Creates the generator for a seed and a purpose.
    pub fn new(seed: u64, purpose: &str) -> Self {
        let mut key = [0; 32];
        let (number, name) = key.split_at_mut(8);
        number.copy_from_slice(&seed.to_le_bytes());
        for (place, byte) in name.iter_mut().zip(purpose.bytes()) {
            *place = byte;
        }
        Self { stream: ChaCha12Rng::from_seed(key) }
    }

    /// Returns a number below `bound`, or zero if `bound` is zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.stream.next_u64() % bound }
    }

    /// Returns a number from `low` to `high` inclusive.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    /// Returns true with a probability of `cases` per thousand.
    pub fn in_a_thousand(&mut self, cases: u64) -> bool {
        self.below(1_000) < cases
    }

    /// Picks a random element, or `None` if the slice is empty.
    pub fn one_of<'a, T>(&mut self, all: &'a [T]) -> Option<&'a T> {
        let at = usize::try_from(self.below(all.len() as u64)).unwrap_or_default();
        all.get(at)
    }
}
