//! The linearizability checker's specification of an append-only list, in which each read returns the whole list.
//!
//! A read shows which appends took effect, in which order and how often. This specification therefore detects more bugs
//! than the others.
//!
//! A list only grows, so the longest list that any client read shows which value belongs at each position. The
//! specification immediately rejects an append that would put a different value there. The checker thus never tries an
//! order of appends that a later read rules out, and the state needs to track only the list's length.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::{Keyed, ObjectKey, Spec, Value};

/// The specification of lists that are initially empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct AppendList;

/// An operation on a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListAction {
    /// Reads all values.
    Read,
    /// Appends a value.
    Append(Value),
}

/// The response to a list operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListAnswer {
    /// A read returned these values, in order.
    Holds(Vec<Value>),
    /// An append succeeded.
    Appended,
}

/// The state of a list. Only the length varies, because the longest list that any read returned determines the values.
#[derive(Clone, Debug)]
pub struct ListState {
    len: usize,
    /// The longest list that any read in this history returned. No client observed values at later positions.
    longest: Arc<[Value]>,
}

impl ListState {
    /// Returns the state after appending `value`, or `None` if the history's longest read saw a different value at that
    /// position.
    fn append(&self, value: Value) -> Option<Self> {
        let is_possible = self.longest.get(self.len).is_none_or(|seen| *seen == value);
        is_possible.then(|| Self { len: self.len + 1, longest: Arc::clone(&self.longest) })
    }
}

// Compare only the lengths, because `longest` is the same in all states of one history.
impl PartialEq for ListState {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len
    }
}

impl Eq for ListState {}

impl Hash for ListState {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.len.hash(hasher);
    }
}

impl Spec for AppendList {
    type Key = ObjectKey;
    type State = ListState;
    type Input = Keyed<ListAction>;
    type Output = ListAnswer;

    fn key(&self, input: &Self::Input) -> ObjectKey {
        input.key.clone()
    }

    fn initial(&self, _key: &ObjectKey, answers: &[&ListAnswer]) -> ListState {
        let lists = answers.iter().filter_map(|answer| match answer {
            ListAnswer::Holds(values) => Some(values.as_slice()),
            ListAnswer::Appended => None,
        });
        let longest = lists.max_by_key(|values| values.len()).unwrap_or_default();
        ListState { len: 0, longest: longest.into() }
    }

    fn step(&self, state: &ListState, input: &Self::Input, output: &ListAnswer) -> Option<ListState> {
        match (input.action, output) {
            (ListAction::Read, ListAnswer::Holds(seen)) => {
                let is_seen = state.longest.get(..state.len).is_some_and(|list| list == seen.as_slice());
                is_seen.then(|| state.clone())
            }
            (ListAction::Append(value), ListAnswer::Appended) => state.append(value),
            _ => None,
        }
    }

    fn step_unseen(&self, state: &ListState, input: &Self::Input) -> Vec<ListState> {
        match input.action {
            ListAction::Read => vec![state.clone()],
            ListAction::Append(value) => state.append(value).into_iter().collect(),
        }
    }

    fn is_read(&self, input: &Self::Input, _output: Option<&Self::Output>) -> bool {
        input.action == ListAction::Read
    }

    fn describe(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        match (input.action, output) {
            (ListAction::Read, Some(ListAnswer::Holds(values))) => {
                let values: Vec<String> = values.iter().map(ToString::to_string).collect();
                format!("read: [{}]", values.join(" "))
            }
            (ListAction::Read, _) => "read".to_owned(),
            (ListAction::Append(value), _) => format!("append {value}"),
        }
    }
}
