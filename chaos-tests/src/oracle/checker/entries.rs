//! Tracks the completed operations that the linearizability search has not yet put in order.
//!
//! Each operation has two events: its call and its response. A doubly linked list holds the events in recorded order.
//! An operation may be ordered next if its call comes before the first response in that list.
//!
//! When the search takes an operation, it unlinks both events. Backtracking relinks them in LIFO order, at the cost of
//! four pointer updates (Lowe 2017).

/// The index of an event in the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntryAt(usize);

/// An event: a call or a response.
#[derive(Clone, Copy, Debug)]
pub(super) enum Entry {
    /// Operation `call` was invoked.
    Call { call: usize },
    /// A response at position `order` among the history's events. Operations invoked after the list's first response
    /// can't be linearized yet.
    Answer { order: usize },
}

/// A circular linked list of the calls and responses that are not yet linearized. Event 0 is the sentinel, which
/// precedes the first event and follows the last.
#[derive(Debug)]
pub(super) struct Entries {
    events: Vec<Entry>,
    /// For each event, the index of the other event of the same operation.
    partners: Vec<usize>,
    previous: Vec<usize>,
    next: Vec<usize>,
}

const SENTINEL: usize = 0;

#[expect(clippy::indexing_slicing, reason = "every place was handed out by this list, which never gets shorter")]
impl Entries {
    /// Builds the list from each operation's invocation and response positions.
    pub(super) fn new(spans: &[(usize, usize)]) -> Self {
        let calls = spans.iter().enumerate().map(|(call, (invoked, _))| (*invoked, call, Entry::Call { call }));
        let answers =
            spans.iter().enumerate().map(|(call, (_, order))| (*order, call, Entry::Answer { order: *order }));
        let mut events: Vec<_> = calls.chain(answers).collect();
        events.sort_unstable_by_key(|(order, ..)| *order);
        let len = events.len() + 1;
        let mut list = Self {
            events: Vec::with_capacity(len),
            partners: vec![SENTINEL; len],
            previous: (0..len).map(|at| (at + len - 1) % len).collect(),
            next: (0..len).map(|at| (at + 1) % len).collect(),
        };
        list.events.push(Entry::Answer { order: usize::MAX });
        let mut calls_at = vec![SENTINEL; spans.len()];
        for (_, call, entry) in events {
            let at = list.events.len();
            match entry {
                Entry::Call { .. } => calls_at[call] = at,
                Entry::Answer { .. } => {
                    list.partners[calls_at[call]] = at;
                    list.partners[at] = calls_at[call];
                }
            }
            list.events.push(entry);
        }
        list
    }

    /// Whether every completed operation has been linearized.
    pub(super) fn is_empty(&self) -> bool {
        self.next[SENTINEL] == SENTINEL
    }

    pub(super) fn first(&self) -> EntryAt {
        EntryAt(self.next[SENTINEL])
    }

    pub(super) fn after(&self, at: EntryAt) -> EntryAt {
        EntryAt(self.next[at.0])
    }

    pub(super) fn get(&self, at: EntryAt) -> Entry {
        self.events[at.0]
    }

    /// Unlinks the operation whose call event is `call`.
    pub(super) fn lift(&mut self, call: EntryAt) {
        self.unlink(call.0);
        self.unlink(self.partners[call.0]);
    }

    /// Relinks the most recently unlinked operation.
    pub(super) fn put_back(&mut self, call: EntryAt) {
        self.link(self.partners[call.0]);
        self.link(call.0);
    }

    fn unlink(&mut self, at: usize) {
        let (previous, next) = (self.previous[at], self.next[at]);
        self.next[previous] = next;
        self.previous[next] = previous;
    }

    fn link(&mut self, at: usize) {
        let (previous, next) = (self.previous[at], self.next[at]);
        self.next[previous] = at;
        self.previous[next] = at;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn walk(list: &Entries) -> Vec<String> {
        let mut at = list.first();
        let mut seen = Vec::new();
        while at != EntryAt(SENTINEL) {
            seen.push(match list.get(at) {
                Entry::Call { call } => format!("call {call}"),
                Entry::Answer { order } => format!("answer {order}"),
            });
            at = list.after(at);
        }
        seen
    }

    #[test]
    fn relinking_restores_the_original_order() {
        let mut list = Entries::new(&[(0, 5), (1, 3), (4, 9)]);
        let whole = walk(&list);
        assert_eq!(whole, ["call 0", "call 1", "answer 3", "call 2", "answer 5", "answer 9"]);
        let (first, second) = (list.first(), list.after(list.first()));
        list.lift(second);
        assert_eq!(walk(&list), ["call 0", "call 2", "answer 5", "answer 9"]);
        list.lift(first);
        assert_eq!(walk(&list), ["call 2", "answer 9"]);
        list.lift(list.first());
        assert!(list.is_empty());
        list.put_back(EntryAt(4));
        list.put_back(first);
        list.put_back(second);
        assert_eq!(walk(&list), whole);
    }
}
