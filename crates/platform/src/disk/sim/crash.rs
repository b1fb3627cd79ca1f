//! The effect of a crash on a simulated volume.
//!
//! Every choice comes from the volume's own random stream, in an order that depends only on paths and earlier
//! operations. The same operations with the same seed therefore always leave the same state.

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::Rng;

use super::lock;
use super::volume::{Node, Volume, apply};

/// What happens to unsynced data in a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unsynced {
    /// All unsynced data is lost: the machine died before any write-back.
    Lost,
    /// All unsynced data is kept: only the process died.
    Kept,
    /// Only the process died, after a failed sync. The kernel treats the unwritten pages as clean and still returns
    /// them to readers, but the next power failure loses them unless they are rewritten.
    Shown,
    /// The disk's random seed decides what survives, separately for each file and each directory.
    BySeed,
}

impl Volume {
    /// Crashes every process that uses the volume.
    pub(super) fn crash(&mut self, unsynced: Unsynced) {
        for (_, steps) in std::mem::take(&mut self.pending) {
            let kept = match unsynced {
                Unsynced::Lost => 0,
                Unsynced::Kept | Unsynced::Shown => steps.len(),
                Unsynced::BySeed => up_to(&mut self.stream, steps.len()),
            };
            for step in steps.iter().take(kept) {
                apply(&mut self.durable, step);
            }
        }
        for node in self.durable.values() {
            if let Node::File(file) = node {
                lock(file).apply_crash(unsynced, &mut self.stream);
            }
        }
        self.names.clone_from(&self.durable);
        self.generation += 1;
        self.unlock_all();
        self.ignores_syncs = false;
    }
}

/// A random number from zero to `most`, inclusive.
pub(super) fn up_to(stream: &mut ChaCha12Rng, most: usize) -> usize {
    let choices = (most as u64).saturating_add(1);
    usize::try_from(stream.next_u64() % choices).unwrap_or(most)
}
