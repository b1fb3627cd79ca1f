//! The core's interface to a source of random bytes.
//!
//! Keys, nonces and ids come from this trait, so that a simulated run is determined by its seed. The exception is the
//! FIPS suite's nonces, which the cryptographic module generates. The `platform` crate has two implementations: the
//! operating system's generator and a seeded one.

use std::error::Error;

/// A source of random bytes.
pub trait Entropy: Send + Sync {
    /// Fills all of `bytes`, or fails.
    fn fill(&self, bytes: &mut [u8]) -> Result<(), EntropyError>;
}

/// Random bytes are unavailable. Nothing may be encrypted until they are available again.
#[derive(Debug, thiserror::Error)]
#[error("failed to get random bytes from the operating system")]
pub struct EntropyError {
    #[source]
    source: Box<dyn Error + Send + Sync>,
}

impl EntropyError {
    /// Wraps an error of the underlying source.
    pub fn new(source: impl Error + Send + Sync + 'static) -> Self {
        Self { source: Box::new(source) }
    }
}

/// Returns a random array, for a key or an id.
pub fn random_array<const N: usize>(entropy: &dyn Entropy) -> Result<[u8; N], EntropyError> {
    let mut bytes = [0; N];
    entropy.fill(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
pub(crate) mod testing {
    //! Seeded entropy for the core's own tests. Simulations use the implementation in `platform`.

    use std::sync::atomic::{AtomicU64, Ordering};

    use super::{Entropy, EntropyError};

    /// Returns BLAKE3 output derived from the seed and a call counter.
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
    /// A seeded random generator (`SplitMix64`: Steele, Lea and Flood, 2014).
    pub(crate) struct SeededRng(u64);

    impl SeededRng {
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
