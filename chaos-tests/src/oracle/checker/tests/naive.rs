//! A brute-force reference checker that tries every order with every subset of the operations that got no response.
//!
//! It shares nothing with the real checker: no partitioning by key, linked list, memoisation, pruning or lookahead
//! state. It is therefore only practical for a few operations.

use std::collections::BTreeMap;

use crate::oracle::spec::Spec;
use crate::oracle::{Operation, Outcome};

/// Whether some sequential order of the operations produces all recorded responses.
pub(super) fn is_linearizable<S: Spec>(spec: &S, operations: &[Operation<S::Input, S::Output>]) -> bool {
    arrange(spec, operations, &mut Vec::new())
}

/// Whether appending further operations to the sequence `order` can yield a valid linearization. Tries every
/// possibility.
fn arrange<S: Spec>(spec: &S, operations: &[Operation<S::Input, S::Output>], order: &mut Vec<usize>) -> bool {
    let is_whole = (0..operations.len()).all(|at| answered(&operations[at]).is_none() || order.contains(&at));
    if is_whole && respects_real_time(operations, order) && explains(spec, operations, order) {
        return true;
    }
    (0..operations.len()).any(|at| {
        if order.contains(&at) {
            return false;
        }
        order.push(at);
        let is_found = arrange(spec, operations, order);
        order.pop();
        is_found
    })
}

/// Whether `order` respects real time: if operation A completed before B was invoked, A comes before B.
fn respects_real_time<I, O>(operations: &[Operation<I, O>], order: &[usize]) -> bool {
    order.iter().enumerate().all(|(place, earlier)| {
        let invoked = operations[*earlier].invoked.order;
        order[place..].iter().all(|later| answered(&operations[*later]).is_none_or(|answer| answer > invoked))
    })
}

/// Whether running the operations in `order` can produce the recorded responses. An operation without a response may
/// have any of its possible outcomes.
fn explains<S: Spec>(spec: &S, operations: &[Operation<S::Input, S::Output>], order: &[usize]) -> bool {
    let mut worlds: Vec<BTreeMap<S::Key, S::State>> = vec![BTreeMap::new()];
    for at in order {
        let operation = &operations[*at];
        let key = spec.key(&operation.input);
        let mut next = Vec::new();
        for world in &worlds {
            let state = world.get(&key).cloned().unwrap_or_else(|| spec.initial(&key, &[]));
            let states = match &operation.outcome {
                Outcome::Answered { output, .. } => spec.step(&state, &operation.input, output).into_iter().collect(),
                Outcome::Indeterminate => spec.step_unseen(&state, &operation.input),
            };
            for state in states {
                let mut world = world.clone();
                world.insert(key.clone(), state);
                next.push(world);
            }
        }
        worlds = next;
    }
    !worlds.is_empty()
}

fn answered<I, O>(operation: &Operation<I, O>) -> Option<usize> {
    match &operation.outcome {
        Outcome::Answered { when, .. } => Some(when.order),
        Outcome::Indeterminate => None,
    }
}
