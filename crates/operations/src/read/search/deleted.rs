//! Finds deleted records: those that are marked as deleted, are gone, or have lost their key to another record.

use std::collections::HashSet;

use strongroom_backup::snapshot::identity::Likeness;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{ViewError, compare, not_compared};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::decryptor::OpenSnapshot;

use super::matcher::{ClassMatcher, Query};
use super::ranking::Best;
use super::{Basis, Deletion, Match};

/// A search for deleted records, from the newest snapshot to the oldest.
pub(super) struct DeletedSearch<'a, 'v> {
    query: &'a Query<'v>,
    /// The classes of the selected snapshot.
    selected: &'a [ClassMatcher<'v>],
    /// The records that have matched, so that only the last deletion of each is reported.
    seen: HashSet<(String, Option<String>, String)>,
    best: &'a mut Best,
}

impl<'a, 'v> DeletedSearch<'a, 'v> {
    pub(super) fn new(query: &'a Query<'v>, selected: &'a [ClassMatcher<'v>], best: &'a mut Best) -> Self {
        Self { query, selected, seen: HashSet::new(), best }
    }

    /// Adds the matching records that the selected snapshot marks as deleted.
    pub(super) fn add_marked(&mut self) -> Result<(), Failure> {
        for it in self.selected.iter().filter(|it| it.flag.is_some()) {
            let select = |record: &[u8]| Ok(it.matching(record)?.filter(|found| !found.active));
            it.class.scan(select, |found| self.add(found)).attempt(|| format!("can't search {}", it.class.name()))?;
        }
        Ok(())
    }

    /// Adds the matching records that were deleted between two neighbouring snapshots.
    pub(super) fn between(
        &mut self,
        earlier: &OpenSnapshot,
        later: &OpenSnapshot,
        progress: &Progress,
    ) -> Result<(), Failure> {
        let head = earlier.manifest.head();
        if head.root == later.manifest.head().root {
            return Ok(());
        }
        let (before, after) = (earlier.view()?, later.view()?);
        let (skipped, next) = (not_compared(&before, &after), self.query.classes(&after, later.manifest.head())?);
        for it in self.query.classes(&before, head)? {
            let name = it.class.name();
            if skipped.iter().any(|skipped| skipped == name) {
                continue;
            }
            let (next, mut groups, mut outcome) = (named(&next, name), Best::new(0), Ok(()));
            let mut examine = |old: &[u8], new: Option<&[u8]>| {
                let Some(found) = it.matching(old)? else { return Ok(()) };
                match (found.group.is_some(), new, next) {
                    (true, None, _) => groups.add(found),
                    (false, None, _) => self.add_unless_back(found, Deletion::Removed)?,
                    (false, Some(new), Some(next)) => {
                        if let Some(deletion) = deletion_by_change(next, &found, new)? {
                            self.add_unless_back(found, deletion)?;
                        }
                    }
                    _ => {}
                }
                Ok::<_, ViewError>(())
            };
            let mut visit = |_: &str, _, old: Option<&[u8]>, new: Option<&[u8]>| {
                if let (Some(old), Ok(())) = (old, &outcome) {
                    outcome = examine(old, new);
                }
            };
            compare(&before, &after, Some(name), progress, Some(&mut visit))
                .and(outcome)
                .and_then(|()| self.add_missing_groups(name, groups.finish().0))
                .attempt(|| format!("can't search {name} in snapshot {}", head.snapshot))?;
        }
        Ok(())
    }

    /// Adds a record with its state in the selected snapshot, unless that has it again.
    fn add_unless_back(&mut self, found: Match, event: Deletion) -> Result<(), ViewError> {
        let mut deletion = Deletion::Removed;
        if let Some(class) = named(self.selected, &found.class)
            && let Some(now) = class.record_of(&found)?
        {
            let has_value = class.matching(&now)?.is_some_and(|it| it.value == found.value);
            let is_by_key = found.order.1 == Basis::Key;
            deletion = match (class.likeness(&found.record, &now), event) {
                (Likeness::Different, _) => Deletion::KeyReused,
                (_, Deletion::SoftDeleted) if class.is_marked(&now)? => event,
                (Likeness::Same, _) | (_, Deletion::SoftDeleted) => return Ok(()),
                _ if has_value && !is_by_key => return Ok(()),
                (_, Deletion::RenamedOrKeyReused) => event,
                // A snapshot in between lacked the key.
                _ => Deletion::KeyReused,
            };
        }
        self.add(Match { deletion: Some(deletion), ..found });
        Ok(())
    }

    /// Adds the groups of which the selected snapshot has no record.
    fn add_missing_groups(&mut self, class: &str, groups: Vec<Match>) -> Result<(), ViewError> {
        let names = groups.iter().filter_map(|it| it.selector.clone()).collect();
        let present = named(self.selected, class).map(|it| it.group_keys(&names)).transpose()?.unwrap_or_default();
        for found in
            groups.into_iter().filter(|it| it.selector.as_ref().is_some_and(|name| !present.contains_key(name)))
        {
            self.add(Match { deletion: Some(Deletion::Removed), ..found });
        }
        Ok(())
    }

    fn add(&mut self, found: Match) {
        if self.seen.insert((found.class.clone(), found.selector.clone(), found.value.clone())) {
            self.best.add(found);
        }
    }
}

fn named<'a, 'v>(classes: &'a [ClassMatcher<'v>], name: &str) -> Option<&'a ClassMatcher<'v>> {
    classes.iter().find(|it| it.class.name() == name)
}

/// The deletion that a change amounts to, unless the new version leads to the same match.
fn deletion_by_change(next: &ClassMatcher<'_>, old: &Match, new: &[u8]) -> Result<Option<Deletion>, ViewError> {
    let now = next.matching(new)?;
    Ok(match next.likeness(&old.record, new) {
        Likeness::Different => Some(Deletion::KeyReused),
        // Some applications rename a record when they mark it.
        _ if old.active && next.is_marked(new)? => now.is_none().then_some(Deletion::SoftDeleted),
        Likeness::Doubtful if now.as_ref().is_none_or(|it| it.value != old.value) => Some(Deletion::RenamedOrKeyReused),
        // Without a creation stamp or a serial number, a rename is only likely.
        Likeness::Renamed if now.is_none() => Some(Deletion::RenamedOrKeyReused),
        _ => None,
    })
}
