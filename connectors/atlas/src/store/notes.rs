//! Collects what a restore has to say about links, as one finding for each class and kind.

use std::collections::BTreeMap;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::Finding;

use crate::entities::{Entity, Link};

const EXAMPLES_MAX: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Note {
    Removed,
    Kept,
    /// In a plan: the link comes back only together with the other entity.
    Conditional,
    Unavailable,
}

/// By class and kind, then by entity: the number of links, and the first of them.
#[derive(Default)]
pub(super) struct Notes(BTreeMap<(String, Note), BTreeMap<String, (usize, String)>>);

impl Notes {
    /// Replaces what an earlier pass has noted about the entity.
    pub(super) fn set<'l, 't: 'l>(
        &mut self,
        note: Note,
        entity: &Entity<'_>,
        mut links: impl Iterator<Item = &'l Link<'t>>,
    ) {
        let entities = self.0.entry((entity.class().to_owned(), note)).or_default();
        if let Some(first) = links.next() {
            let example = format!("{}:{} in {} of {}", first.type_name(), first.guid, first.attribute, entity.guid);
            entities.insert(entity.guid.to_string(), (1 + links.count(), example));
        } else {
            entities.remove(&*entity.guid);
        }
    }

    pub(super) fn forget(&mut self, note: Note) {
        self.0.retain(|(_, own), _| *own != note);
    }

    pub(super) fn into_findings(self) -> impl Iterator<Item = Finding> {
        self.0.into_iter().filter(|(_, entities)| !entities.is_empty()).map(|((class, note), entities)| {
            let examples: Vec<&str> = entities.values().take(EXAMPLES_MAX).map(|(_, it)| it.as_str()).collect();
            let list = match entities.values().map(|(count, _)| count).sum::<usize>() - examples.len() {
                0 => examples.join(", "),
                more => format!("{} and {more} more", examples.join(", ")),
            };
            match note {
                Note::Removed => Finding::warning(class, format!("these relationships are deleted: {list}")),
                Note::Kept => {
                    Finding::note(class, format!("newer members stay, unless they are deleted or restored too: {list}"))
                }
                Note::Conditional => Finding::note(
                    class,
                    format!("these links come back only if the other entity is restored too: {list}"),
                ),
                Note::Unavailable => {
                    Caveat::LeftOut.finding(class, format!("links to entities that are deleted or have moved: {list}"))
                }
            }
        })
    }
}
