//! Describes an event for a list: its root, and a bounded sample of its parts.

use std::collections::BTreeMap;

use strongroom_backup::repair::events::{ChangeId, Event, Events};

use crate::read::vocabulary::{Named, Vocabulary};

/// The most parts of one class and kind that are named.
const EXAMPLES_MAX: usize = 10;

/// An event with names for its records.
#[non_exhaustive]
pub struct EventOutline {
    /// What `revert --event` takes for it.
    pub selector: String,
    /// The record on which most others depend.
    pub root: Named,
    /// What happened to the root, as a participle.
    pub verb: &'static str,
    /// The root's edited fields.
    pub fields: Vec<String>,
    /// The number of its other records.
    pub part_count: usize,
    /// Those records, by class and kind of change.
    pub parts: Vec<Parts>,
}

/// The records of one class that an event changed in the same way.
#[non_exhaustive]
pub struct Parts {
    /// The class.
    pub class: String,
    /// What happened to them, as a participle.
    pub verb: &'static str,
    /// Their number.
    pub count: usize,
    /// The first few.
    pub examples: Vec<Named>,
}

impl EventOutline {
    /// `vocabulary` is that of the earlier snapshot.
    pub(crate) fn new(events: &Events, event: &Event, vocabulary: &Vocabulary<'_>) -> Self {
        let named = |id: ChangeId| {
            let terms = vocabulary.terms(events[id].schema());
            vocabulary.describe(&terms, &events[id].row).named()
        };
        let mut kinds: BTreeMap<(&str, &'static str), Vec<ChangeId>> = BTreeMap::new();
        for id in event.members.iter().copied().filter(|id| *id != event.root) {
            kinds.entry((events[id].schema().name.as_str(), events.verb(id))).or_default().push(id);
        }
        let parts = kinds.into_iter().map(|((class, verb), ids)| Parts {
            class: class.to_owned(),
            verb,
            count: ids.len(),
            examples: ids.into_iter().take(EXAMPLES_MAX).map(named).collect(),
        });
        Self {
            selector: events.selector(event.root),
            root: named(event.root),
            verb: events.verb(event.root),
            fields: events[event.root].fields.clone(),
            part_count: events.parts(event),
            parts: parts.collect(),
        }
    }
}
