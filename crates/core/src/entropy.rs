//! Where random bytes come from, as the core sees it.
//!
//! Keys, nonces and ids are drawn through this trait and never from the machine, so that a run is a function of its
//! seed. The package `platform` implements it: once over the operating system, once over a seed.

use std::error::Error;

/// A source of random bytes.
pub trait Entropy: Send + Sync {
    /// Fills `bytes`, whole or not at all.
    fn fill(&self, bytes: &mut [u8]) -> Result<(), EntropyError>;
}

/// No random bytes are to be had; nothing may be sealed until they are.
#[derive(Debug, thiserror::Error)]
#[error("failed to get random bytes from the operating system")]
pub struct EntropyError {
    #[source]
    source: Box<dyn Error + Send + Sync>,
}

impl EntropyError {
    /// An error of the source below.
    pub fn new(source: impl Error + Send + Sync + 'static) -> Self {
        Self { source: Box::new(source) }
    }
}

/// Draws an array, for a key or an id.
pub fn random_array<const N: usize>(entropy: &dyn Entropy) -> Result<[u8; N], EntropyError> {
    let mut bytes = [0; N];
    entropy.fill(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
pub(crate) mod testing {
    //! Entropy from a seed, for the core's own tests; `platform` has the one that simulations use.

    use std::sync::atomic::{AtomicU64, Ordering};

    use super::{Entropy, EntropyError};

    /// BLAKE3 output under a seed, one stretch a call.
    pub(crate) struct Seeded {
        seed: u64,
        calls: AtomicU64,
    }

    impl Seeded {
        pub(crate) fn new(seed: u64) -> Self {
            Self { seed, calls: AtomicU64::new(0) }
        }
    }

    impl Entropy for Seeded {
        fn fill(&self, bytes: &mut [u8]) -> Result<(), EntropyError> {
            let mut hasher = blake3::Hasher::new();
            hasher.update(&self.seed.to_be_bytes());
            hasher.update(&self.calls.fetch_add(1, Ordering::Relaxed).to_be_bytes());
            hasher.finalize_xof().fill(bytes);
            Ok(())
        }
    }
    /// Numbers that follow from a seed (`SplitMix64`: Steele, Lea and Flood, 2014).
    pub(crate) struct Dice(u64);

    impl Dice {
        pub(crate) fn new(seed: u64) -> Self {
            Self(seed)
        }

        pub(crate) fn below(&mut self, bound: u64) -> u64 {
            self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut mixed = self.0;
            mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            (mixed ^ (mixed >> 31)) % bound
        }

        pub(crate) fn is_one_in(&mut self, chances: u64) -> bool {
            self.below(chances) == 0
        }

        pub(crate) fn pick<T: Copy>(&mut self, from: &[T]) -> T {
            from[usize::try_from(self.below(from.len() as u64)).unwrap()]
        }
    }
}
