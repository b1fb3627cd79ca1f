//! Shrinks a non-linearizable history of client operations to a counterexample that is short enough to read.
//!
//! There are two reductions. Neither can introduce a violation into a linearizable history:
//!
//! - Truncate the history. Operations that completed after the truncation point count as still in flight.
//! - Drop operations that change nothing. A write is never dropped, because later reads of its value would be
//!   unexplained.
//!
//! After each reduction, a new search checks whether the history is still non-linearizable. These searches share one
//! budget of steps. When it is exhausted, the result is the smallest history known to be non-linearizable.

use super::Calls;
use super::call::Call;
use super::search::{Found, search};
use crate::oracle::spec::Spec;

/// Shrinks the non-linearizable operations of one key.
pub(super) fn shrink<'a, S: Spec>(spec: &S, key: &S::Key, calls: Calls<'a, S>, steps_max: u64) -> Calls<'a, S> {
    let mut checker = Checker { spec, key, steps_left: steps_max };
    let calls = cut(&mut checker, calls);
    drop_reads(&mut checker, calls)
}

/// Checks whether a reduced history is still a violation, within the remaining step budget.
struct Checker<'s, S: Spec> {
    spec: &'s S,
    key: &'s S::Key,
    steps_left: u64,
}

impl<S: Spec> Checker<'_, S> {
    fn is_violation(&mut self, calls: &Calls<'_, S>) -> bool {
        let searched = search(self.spec, self.key, calls, self.steps_left);
        self.steps_left = self.steps_left.saturating_sub(searched.steps);
        searched.found == Found::NoOrder
    }
}

/// Truncates the history after the first response that makes it non-linearizable. All longer prefixes are
/// non-linearizable too, so bisection finds that response.
fn cut<'a, S: Spec>(checker: &mut Checker<'_, S>, calls: Calls<'a, S>) -> Calls<'a, S> {
    let mut answers: Vec<usize> = calls.iter().filter_map(|call| call.answer).map(|answer| answer.order).collect();
    answers.sort_unstable();
    let (mut right, mut wrong) = (0, answers.len());
    let mut least = calls;
    while right + 1 < wrong {
        let middle = usize::midpoint(right, wrong);
        let cut_at = middle.checked_sub(1).and_then(|at| answers.get(at)).copied().unwrap_or(0);
        let shorter: Calls<'a, S> = least.iter().filter_map(|call| call.as_of(cut_at)).collect();
        if checker.is_violation(&shorter) {
            (least, wrong) = (shorter, middle);
        } else {
            right = middle;
        }
    }
    // Truncate even if bisection found no shorter failing prefix, to drop the events after the last response.
    let cut_at = wrong.checked_sub(1).and_then(|at| answers.get(at)).copied().unwrap_or(0);
    least.iter().filter_map(|call| call.as_of(cut_at)).collect()
}

/// Shrinks a counterexample by dropping operations that don't change the state. It first tries chunks of half the
/// history, and then halves the chunk size repeatedly.
fn drop_reads<'a, S: Spec>(checker: &mut Checker<'_, S>, calls: Calls<'a, S>) -> Calls<'a, S> {
    let spec = checker.spec;
    let is_read = |call: &Call<'a, S::Input, S::Output>| spec.is_read(call.input(), call.output());
    let mut least: Calls<'a, S> = calls.into_iter().filter(|call| call.answer.is_some() || !is_read(call)).collect();
    let mut run = least.len().div_ceil(2);
    while run > 0 {
        // Work backwards, so that the reads before the chunk keep their indices.
        let mut end = least.iter().filter(|call| is_read(call)).count();
        while end > 0 {
            let start = end.saturating_sub(run);
            let mut number = 0;
            let mut fewer = least.clone();
            fewer.retain(|call| {
                let is_dropped = is_read(call) && (start..end).contains(&number);
                number += usize::from(is_read(call));
                !is_dropped
            });
            if checker.is_violation(&fewer) {
                least = fewer;
            }
            end = start;
        }
        run /= 2;
    }
    least
}
