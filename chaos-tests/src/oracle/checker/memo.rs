//! Remembers the nodes that the linearizability search has visited, so that it does not repeat work.
//!
//! The search puts operations in order one at a time. A *node* describes its progress, and consists of:
//!
//! - the completed operations ordered so far;
//! - the *lost* operations (those without a response) ordered so far;
//! - the resulting state of the object under test.
//!
//! Node A *subsumes* node B if they differ only in that A's lost operations are a subset of B's. Every continuation
//! from B is then also possible from A. Each search step stores at most one node, so the step limit also bounds memory.

use std::collections::HashMap;
use std::collections::hash_map::DefaultHasher;
use std::hash::{BuildHasherDefault, Hash};

use super::bits::BitsKey;

/// The nodes that the linearizability search has visited. The search stays deterministic: the hasher has a fixed key,
/// and nothing depends on the table's iteration order.
pub(super) struct Memo<T> {
    visited: HashMap<(BitsKey, T), Vec<BitsKey>, BuildHasherDefault<DefaultHasher>>,
}

/// Whether a search node had not been visited before, and the number of comparisons needed to find out.
pub(super) struct Visit {
    pub(super) is_new: bool,
    pub(super) comparisons: u64,
}

impl<T: Eq + Hash> Memo<T> {
    pub(super) fn new() -> Self {
        Self { visited: HashMap::default() }
    }

    /// Records a search node as visited, unless an earlier node makes it redundant. Such a node has the same `taken`
    /// and `state`, and a subset of `lost_taken`.
    pub(super) fn visit(&mut self, taken: BitsKey, state: T, lost_taken: BitsKey) -> Visit {
        let known = self.visited.entry((taken, state)).or_default();
        let comparisons = known.len() as u64;
        if known.iter().any(|fewer| fewer.is_subset(&lost_taken)) {
            return Visit { is_new: false, comparisons };
        }
        known.retain(|more| !lost_taken.is_subset(more));
        known.push(lost_taken);
        Visit { is_new: true, comparisons }
    }
}

#[cfg(test)]
mod tests {
    use super::super::bits::Bits;
    use super::*;

    fn set(numbers: &[usize]) -> BitsKey {
        let mut bits = Bits::new(8);
        for number in numbers {
            bits.insert(*number);
        }
        bits.key()
    }

    #[test]
    fn a_node_with_fewer_lost_operations_subsumes_one_with_more() {
        let mut memo = Memo::new();
        assert!(memo.visit(set(&[0]), 'a', set(&[1, 2])).is_new);
        assert!(!memo.visit(set(&[0]), 'a', set(&[1, 2, 3])).is_new);
        assert!(memo.visit(set(&[0]), 'a', set(&[1, 3])).is_new);
        assert!(!memo.visit(set(&[0]), 'a', set(&[1, 2])).is_new);
        assert!(memo.visit(set(&[0]), 'a', set(&[1])).is_new);
        assert!(!memo.visit(set(&[0]), 'a', set(&[1, 2])).is_new);
    }

    #[test]
    fn a_different_state_is_a_different_node() {
        let mut memo = Memo::new();
        assert!(memo.visit(set(&[0]), 'a', set(&[])).is_new);
        assert!(memo.visit(set(&[0]), 'b', set(&[])).is_new);
        assert!(memo.visit(set(&[1]), 'a', set(&[])).is_new);
    }
}
