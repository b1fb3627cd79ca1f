//! Finds deleted records: those that are marked as deleted, are gone, or have lost their key to another record.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use strongroom_backup::snapshot::identity::Likeness;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{ViewError, compare, not_compared};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::decryptor::OpenSnapshot;

use super::matcher::{ClassMatcher, Query};
use super::ranking::Best;
use super::{Basis, Deletion, Match};

/// A record that is marked as deleted.
enum Marked {
    Match(Box<Match>),
    /// A group's name and the record with its flag. Another record of the group may match.
    Group(String, Vec<u8>),
}

/// A search for deleted records, from the newest snapshot to the oldest.
pub(super) struct DeletedSearch<'a, 'v> {
    query: &'a Query<'v>,
    /// The classes of the selected snapshot.
    selected: &'a [ClassMatcher<'v>],
    /// The records that have matched, so that only the last deletion of each is reported.
    seen: HashSet<(String, Option<String>, String)>,
    /// Those that are marked as deleted, and match outside their names. The mark may have changed the name.
    marked: HashSet<(String, Option<String>)>,
    best: &'a mut Best,
}

impl<'a, 'v> DeletedSearch<'a, 'v> {
    pub(super) fn new(query: &'a Query<'v>, selected: &'a [ClassMatcher<'v>], best: &'a mut Best) -> Self {
        Self { query, selected, seen: HashSet::new(), marked: HashSet::new(), best }
    }

    /// Adds the matching records that the selected snapshot marks as deleted.
    pub(super) fn add_marked(&mut self) -> Result<(), Failure> {
        for it in self.selected.iter().filter(|it| it.flag.is_some()) {
            self.add_marked_of(it).attempt(|| format!("can't search {}", it.class.name()))?;
        }
        Ok(())
    }

    fn add_marked_of(&mut self, it: &ClassMatcher<'_>) -> Result<(), ViewError> {
        let select = |record: &[u8]| {
            if !it.is_marked(record)? {
                return Ok(None);
            }
            Ok(match it.matching_deleted(record)? {
                Some(found) => Some(Marked::Match(Box::new(found))),
                None => it.marked_group(record)?.map(|name| Marked::Group(name, record.to_vec())),
            })
        };
        let mut flags = BTreeMap::new();
        it.class.scan(select, |marked| match marked {
            Marked::Match(found) => self.add(*found),
            Marked::Group(name, record) => flags.extend([(name, record)]),
        })?;
        for found in it.matching_groups(flags)? {
            self.add(found);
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
            let mut flags = BTreeMap::new();
            let mut examine = |old: &[u8], new: Option<&[u8]>| {
                if new.is_some_and(|new| it.gains_flag(old, new)) {
                    return self.add_flagged(&it, old);
                }
                let found = if is_gone(&it, next, old, new)? { it.matching_deleted(old) } else { it.matching(old) }?;
                let Some(found) = found else {
                    if new.is_none() {
                        flags.extend(it.marked_group(old)?.map(|name| (name, old.to_vec())));
                    }
                    return Ok(());
                };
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
                .and_then(|()| self.add_missing_groups(&it, groups.finish().0, flags))
                .attempt(|| format!("can't search {name} in snapshot {}", head.snapshot))?;
        }
        Ok(())
    }

    /// Adds the last version of a record before it gained an inferred deletion flag. If the record was purged with
    /// that flag, this version replaces the purged one.
    fn add_flagged(&mut self, class: &ClassMatcher<'_>, record: &[u8]) -> Result<(), ViewError> {
        let Some(found) = class.matching_deleted(record)?.filter(|it| it.group.is_none()) else { return Ok(()) };
        if let Some(later) = self.best.oldest_with_key(&found)
            && class.gains_flag(record, &later.record)
        {
            self.seen.insert((found.class.clone(), found.selector.clone(), found.value.clone()));
            *later = Match { deletion: later.deletion, ..found };
            return Ok(());
        }
        self.add_unless_back(found, Deletion::SoftDeleted)
    }

    /// Adds a record with its state in the selected snapshot, unless that has it again.
    fn add_unless_back(&mut self, found: Match, event: Deletion) -> Result<(), ViewError> {
        let mut deletion = Deletion::Removed;
        if let Some(class) = named(self.selected, &found.class)
            && let Some(now) = class.record_of(&found)?
        {
            let current =
                if found.order.basis == Basis::Text { class.matching_deleted(&now) } else { class.matching(&now) }?;
            let has_value = current.is_some_and(|it| it.value == found.value);
            let is_by_key = found.order.basis == Basis::Key;
            deletion = match (class.likeness(&found.record, &now), event) {
                (Likeness::Different, _) => Deletion::KeyReused,
                (_, Deletion::SoftDeleted) if class.is_marked(&now)? || class.gains_flag(&found.record, &now) => event,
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

    /// Adds the groups of which the selected snapshot has no record. `flags` has the removed records that marked a
    /// group as deleted, and don't match themselves.
    fn add_missing_groups(
        &mut self,
        earlier: &ClassMatcher<'_>,
        matches: Vec<Match>,
        mut flags: BTreeMap<String, Vec<u8>>,
    ) -> Result<(), ViewError> {
        let names: BTreeSet<String> = matches.iter().filter_map(|it| it.selector.clone()).collect();
        flags.retain(|name, _| names.contains(name));
        // The first match of a group is kept.
        let mut groups = earlier.matching_groups(flags)?;
        groups.extend(matches);
        let class = named(self.selected, earlier.class.name());
        let present = class.map(|it| it.group_keys(&names)).transpose()?.unwrap_or_default();
        for found in
            groups.into_iter().filter(|it| it.selector.as_ref().is_some_and(|name| !present.contains_key(name)))
        {
            self.add(Match { deletion: Some(Deletion::Removed), ..found });
        }
        Ok(())
    }

    fn add(&mut self, found: Match) {
        let value = if found.group.is_some() { String::new() } else { found.value.clone() };
        let record = (found.class.clone(), found.selector.clone());
        let is_new = self.seen.insert((record.0.clone(), record.1.clone(), value));
        if found.active && (is_new || found.order.basis != Basis::Text) && self.marked.remove(&record) {
            self.best.withdraw_marked(&found);
        } else if !is_new {
            return;
        } else if !found.active && found.order.basis == Basis::Text {
            self.marked.insert(record);
        }
        self.best.add(found);
    }
}

/// Whether a difference is a deletion, whatever the record's name. Only then is all its text searched.
fn is_gone(
    class: &ClassMatcher<'_>,
    next: Option<&ClassMatcher<'_>>,
    old: &[u8],
    new: Option<&[u8]>,
) -> Result<bool, ViewError> {
    let Some(next) = next else { return Ok(new.is_none()) };
    let Some(new) = new else {
        // Without a key, an edit is a removal and an addition.
        return Ok(!class.class.schema().is_keyless() || next.class.entry().records < class.class.entry().records);
    };
    Ok(next.likeness(old, new) == Likeness::Different || next.is_marked(new)? && !class.is_marked(old)?)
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
