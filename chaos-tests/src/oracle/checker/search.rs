//! Searches for a *linearization*: a sequential order of one object's operations that explains their responses.
//!
//! An operation is *completed* if it has a response, and *lost* otherwise. The search builds the order by backtracking:
//!
//! 1. The candidates are the remaining operations that were invoked before the first remaining response. Completed ones
//!    are tried first, in invocation order. Lost ones come last, so most are never examined; few of them explain any
//!    response.
//! 2. If a candidate is valid and leads to an unvisited node, append it to the order and return to step 1. A *node* is
//!    a set of ordered operations, together with the object's resulting state.
//! 3. If no candidate is left, remove the last operation from the order, and continue with the candidate after it.
//!
//! Three pruning rules limit the cost of lost operations. None of them can hide a valid order:
//!
//! - A lost operation that would not change the state is never appended.
//! - Among lost operations with equal inputs, the earliest is appended first.
//! - A node is skipped if it was already reached with a subset of its lost operations (see [`Memo`]).

use std::mem;

use super::bits::Bits;
use super::call::Call;
use super::entries::{Entries, Entry, EntryAt};
use super::memo::Memo;
use crate::oracle::spec::Spec;

/// The outcome of a search and the number of steps it took.
pub(super) struct Searched {
    pub(super) found: Found,
    pub(super) steps: u64,
}

/// The outcome of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// Some sequential order of the operations produces all recorded responses.
    Order,
    /// No sequential order of the operations produces the recorded responses.
    NoOrder,
    /// The step budget was exhausted.
    OutOfSteps,
}

/// Searches for a linearization of `calls`, which must all be on `key` and in invocation order.
pub(super) fn search<S: Spec>(
    spec: &S,
    key: &S::Key,
    calls: &[Call<'_, S::Input, S::Output>],
    steps_max: u64,
) -> Searched {
    let mut search = Search::new(spec, key, calls);
    let found = search.run(steps_max);
    Searched { found, steps: search.steps }
}

struct Search<'a, S: Spec> {
    spec: &'a S,
    answered: Vec<(&'a S::Input, &'a S::Output)>,
    lost: Vec<Lost<'a, S::Input>>,
    entries: Entries,
    taken: Bits,
    lost_taken: Bits,
    state: S::State,
    path: Vec<Taken<S::State>>,
    memo: Memo<S::State>,
    steps: u64,
}

/// An operation that got no response. `previous_equal` is the index of the previous such operation with the same input.
struct Lost<'a, I> {
    input: &'a I,
    invoked: usize,
    previous_equal: Option<usize>,
}

/// An operation that the search has linearized, and the object's state before that operation, for backtracking.
struct Taken<T> {
    candidate: Candidate,
    before: T,
}

/// An operation that the search may linearize next.
#[derive(Clone, Copy)]
enum Candidate {
    /// The completed operation whose call event is at this position in the event list. If the event there is a
    /// response, the search moves on to the operations that got no response.
    Answered(EntryAt),
    /// An operation that got no response. `lost` is its index, and `choice` selects one of the states that it can lead
    /// to. It is eligible only if it was invoked before the event `first_answer`.
    Lost { lost: usize, choice: usize, first_answer: usize },
}

/// The result of trying a candidate.
enum Tried<T> {
    /// The candidate is valid and leads to this state.
    Leads(T),
    /// The candidate is invalid. The value is the candidate to try next.
    Next(Candidate),
    /// No operation is left to try at this point of the search.
    Exhausted,
}

impl<'a, S: Spec> Search<'a, S> {
    fn new(spec: &'a S, key: &S::Key, calls: &[Call<'a, S::Input, S::Output>]) -> Self {
        let (mut answered, mut spans, mut lost) = (Vec::new(), Vec::new(), Vec::<Lost<'a, S::Input>>::new());
        let all: Vec<_> = calls.iter().map(|call| (call.input(), call.answer.map(|answer| answer.output))).collect();
        for call in calls {
            let input = call.input();
            match call.answer {
                Some(answer) => {
                    answered.push((input, answer.output));
                    spans.push((call.invoked(), answer.order));
                }
                None if spec.is_read(input, None) || spec.is_unobserved(input, &all) => {}
                None => {
                    let previous_equal = lost.iter().rposition(|earlier| earlier.input == input);
                    lost.push(Lost { input, invoked: call.invoked(), previous_equal });
                }
            }
        }
        let answers: Vec<&S::Output> = answered.iter().map(|(_, output)| *output).collect();
        let initial = spec.initial(key, &answers);
        let (taken, lost_taken) = (Bits::new(answered.len()), Bits::new(lost.len()));
        let mut memo = Memo::new();
        memo.visit(taken.key(), initial.clone(), lost_taken.key());
        Self {
            spec,
            entries: Entries::new(&spans),
            taken,
            lost_taken,
            answered,
            lost,
            state: initial,
            path: Vec::new(),
            memo,
            steps: 0,
        }
    }

    fn run(&mut self, steps_max: u64) -> Found {
        let mut candidate = Candidate::Answered(self.entries.first());
        while !self.entries.is_empty() {
            if self.steps >= steps_max {
                return Found::OutOfSteps;
            }
            self.steps += 1;
            candidate = match self.attempt(candidate) {
                Tried::Leads(state) => {
                    if self.take(candidate, state) {
                        Candidate::Answered(self.entries.first())
                    } else {
                        self.next_candidate(candidate)
                    }
                }
                Tried::Next(next) => next,
                Tried::Exhausted => match self.backtrack() {
                    Some(next) => next,
                    None => return Found::NoOrder,
                },
            };
        }
        Found::Order
    }

    /// Tries one candidate.
    fn attempt(&self, candidate: Candidate) -> Tried<S::State> {
        match candidate {
            Candidate::Answered(at) => match self.entries.get(at) {
                Entry::Answer { order } => Tried::Next(Candidate::Lost { lost: 0, choice: 0, first_answer: order }),
                Entry::Call { call } => {
                    let known = self.answered.get(call);
                    let state = known.and_then(|(input, output)| self.spec.step(&self.state, input, output));
                    state.map_or_else(|| Tried::Next(self.next_candidate(candidate)), Tried::Leads)
                }
            },
            Candidate::Lost { lost, choice, first_answer } => match self.lost.get(lost) {
                Some(entry) if entry.invoked < first_answer => self.attempt_lost(entry, lost, choice, first_answer),
                _ => Tried::Exhausted,
            },
        }
    }

    fn attempt_lost(
        &self,
        entry: &Lost<'_, S::Input>,
        lost: usize,
        choice: usize,
        first_answer: usize,
    ) -> Tried<S::State> {
        let is_waiting = entry.previous_equal.is_some_and(|previous_equal| !self.lost_taken.contains(previous_equal));
        let other = Tried::Next(Candidate::Lost { lost: lost + 1, choice: 0, first_answer });
        if is_waiting || self.lost_taken.contains(lost) {
            return other;
        }
        match self.spec.step_unseen(&self.state, entry.input).into_iter().nth(choice) {
            None => other,
            Some(state) if state == self.state => {
                Tried::Next(Candidate::Lost { lost, choice: choice + 1, first_answer })
            }
            Some(state) => Tried::Leads(state),
        }
    }

    /// Linearizes `candidate` as the next operation, unless the search has already visited the resulting node.
    fn take(&mut self, candidate: Candidate, state: S::State) -> bool {
        self.mark(candidate, true);
        let visit = self.memo.visit(self.taken.key(), state.clone(), self.lost_taken.key());
        self.steps += visit.comparisons;
        if !visit.is_new {
            self.mark(candidate, false);
            return false;
        }
        if let Candidate::Answered(at) = candidate {
            self.entries.lift(at);
        }
        self.path.push(Taken { candidate, before: mem::replace(&mut self.state, state) });
        true
    }

    /// Undoes the most recently linearized operation, and returns the next candidate to try in its place.
    fn backtrack(&mut self) -> Option<Candidate> {
        let Taken { candidate, before } = self.path.pop()?;
        self.state = before;
        if let Candidate::Answered(at) = candidate {
            self.entries.put_back(at);
        }
        self.mark(candidate, false);
        Some(self.next_candidate(candidate))
    }

    fn next_candidate(&self, candidate: Candidate) -> Candidate {
        match candidate {
            Candidate::Answered(at) => Candidate::Answered(self.entries.after(at)),
            Candidate::Lost { lost, choice, first_answer } => {
                Candidate::Lost { lost, choice: choice + 1, first_answer }
            }
        }
    }

    fn mark(&mut self, candidate: Candidate, is_taken: bool) {
        let (set, number) = match candidate {
            Candidate::Lost { lost, .. } => (&mut self.lost_taken, lost),
            Candidate::Answered(at) => match self.entries.get(at) {
                Entry::Call { call } => (&mut self.taken, call),
                Entry::Answer { .. } => return,
            },
        };
        if is_taken { set.insert(number) } else { set.remove(number) }
    }
}
