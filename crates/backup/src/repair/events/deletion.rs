//! Finds what the deletion of one record took and cleared. That is less than its event: one device of a deleted site does
//! not bring back the others. Pure.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::grouping::Events;
use super::interval::{Bookkeeping, ChangeId, Fate, is_count_name};
use super::links::{Basis, Link};

/// A change that a deletion caused.
#[derive(Default)]
pub(crate) struct Consequence {
    /// The change through which it was found.
    pub cause: Option<ChangeId>,
    /// The fields to put back, if the record survived.
    pub fields: Vec<String>,
    /// The deleted records that must exist again before it is taken back.
    pub needs: Vec<ChangeId>,
    /// The added rows that go once it is taken back.
    pub replacements: Vec<ChangeId>,
}

impl Events {
    /// The consequences of deleting some records. `with_dependants` adds the records that can't exist without one of their
    /// parts, and `with_references` the deleted records that any of these refer to without a foreign key.
    pub(crate) fn consequences(
        &self,
        records: &[ChangeId],
        with_dependants: bool,
        with_references: bool,
    ) -> BTreeMap<ChangeId, Consequence> {
        let named: Vec<ChangeId> = records.iter().copied().filter(|id| self[*id].fate <= Fate::Hidden).collect();
        let ancestors = self.ancestors(&named, &|_| true);
        let is_cleared = |it: &&Link| self[it.parent].fate == Fate::Removed && self[it.child].fate == Fate::Edited;
        let clearing: HashSet<_> = self.links.iter().filter(is_cleared).map(|it| it.kind(&self.interval)).collect();
        let (mut found, mut pending) = (BTreeMap::<_, Consequence>::new(), Vec::new());
        pending.extend(named.iter().map(|id| (*id, None)));
        while !pending.is_empty() {
            let mut above = BTreeMap::new();
            while let Some((id, cause)) = pending.pop() {
                if found.contains_key(&id) {
                    continue;
                }
                found.insert(id, Consequence { cause, ..Consequence::default() });
                // If the deletion only cleared this reference in other records, it did not delete this one.
                let is_part = |it: &&Link| {
                    let child = &self[it.child];
                    let is_loose = if it.is_embedded {
                        child.name().is_some()
                    } else {
                        clearing.contains(&it.kind(&self.interval))
                    };
                    child.fate <= Fate::Hidden
                        && (child.bookkeeping.is_none() || self.is_lost_history(it.child, id))
                        && (it.is_required || !is_loose && (it.is_embedded || !ancestors.contains(&it.child)))
                };
                pending.extend(self.children(id).filter(is_part).map(|it| (it.child, Some(id))));
                above.extend(
                    self.parents(id).filter(|it| !it.is_embedded).map(|it| ((it.parent, it.kind(&self.interval)), it)),
                );
            }
            above.retain(|(id, _), _| with_dependants && !found.contains_key(id) && !ancestors.contains(id));
            pending.extend(
                above.values().filter(|it| self.is_dependant(it, &found)).map(|it| (it.parent, Some(it.child))),
            );
        }
        let deleted: Vec<ChangeId> = found.keys().copied().collect();
        for id in &deleted {
            self.add_edits(*id, &mut found);
        }
        let is_needed = |it: &Link| {
            with_references
                && !it.is_embedded
                && (it.basis == Basis::Inferred
                    || it.basis == Basis::Profiled && self[it.parent].bookkeeping != Some(Bookkeeping::Profiled))
        };
        let deleted_later = self.ancestors(&deleted, &|it| is_needed(it) && self[it.parent].is_later());
        for id in &self.ancestors(&named, &is_needed) | &deleted_later {
            found.entry(id).or_insert_with(|| Consequence { cause: named.first().copied(), ..Consequence::default() });
        }
        for (id, consequence) in found.iter_mut().filter(|(id, _)| self[**id].fate <= Fate::Hidden) {
            let needs = self.parents(*id).filter(|it| self[it.parent].fate == Fate::Removed && !it.is_embedded);
            let is_unchecked = |it: &&Link| it.is_required || it.basis == Basis::Inferred || !with_references;
            consequence.needs.extend(needs.filter(is_unchecked).map(|it| it.parent));
            consequence.fields.clone_from(&self[*id].fields);
            consequence.replacements.extend(self.replacements.get(id).filter(|_| self[*id].schema().is_keyless()));
        }
        found
    }

    /// The deleted records that some records refer to, directly or not.
    fn ancestors(&self, records: &[ChangeId], is_followed: &dyn Fn(&Link) -> bool) -> BTreeSet<ChangeId> {
        let (mut found, mut pending) = (BTreeSet::new(), records.to_vec());
        while let Some(id) = pending.pop() {
            let links = self.parents(id).filter(|it| self[it.parent].fate <= Fate::Hidden && is_followed(it));
            pending.extend(links.map(|it| it.parent).filter(|it| found.insert(*it)));
        }
        found
    }

    /// Whether a link's parent was deleted because it lost its child.
    fn is_dependant(&self, link: &Link, found: &BTreeMap<ChangeId, Consequence>) -> bool {
        let (child, parent) = (&self[link.child], &self[link.parent]);
        let alike = self.children(link.parent).filter(|it| it.kind(&self.interval) == link.kind(&self.interval));
        let (own, others): (Vec<&Link>, Vec<&Link>) = alike.partition(|it| found.contains_key(&it.child));
        let has_other_cause = |it: &&Link| {
            self.parents(it.child).any(|other| other.parent != link.parent && self[other.parent].fate == Fate::Removed)
        };
        parent.fate == Fate::Removed
            && parent.bookkeeping.is_none()
            && (parent.name().is_none()
                || self.essential.contains(&(child.class.name().to_owned(), link.columns.clone())))
            && own.len() * 2 >= others.len()
            && !others.iter().any(has_other_cause)
    }

    /// The nameless row that the application computed for one record, in place of a part that the deletion took.
    fn successor(&self, holder: ChangeId, deleted: ChangeId, fields: &[String]) -> Option<ChangeId> {
        let is_part = self.parents(deleted).any(|it| self[it.parent].fate == Fate::Removed);
        let links = self.parents(holder).filter(|it| is_part && !it.is_embedded && it.fields(&self.interval) == fields);
        links
            .map(|it| it.parent)
            .find(|id| self[*id].fate == Fate::Added && self[*id].name().is_none() && self.children(*id).count() == 1)
    }

    /// Adds the surviving records that lost their reference to a deleted one, or whose state followed its deletion.
    fn add_edits(&self, deleted: ChangeId, found: &mut BTreeMap<ChangeId, Consequence>) {
        let is_edited = |id: ChangeId| self[id].fate == Fate::Edited && self[id].bookkeeping.is_none();
        let is_removed = |id: &ChangeId| self[*id].fate == Fate::Removed;
        let is_intact =
            |it: &&Link| !it.is_embedded || self[it.child].name().is_none() || !it.has_new_item(&self.interval);
        let children =
            self.children(deleted).filter(is_intact).map(|it| (it.child, it.fields(&self.interval), it.is_embedded));
        let parents = self.parents(deleted).filter(|it| !it.is_embedded).map(|it| (it.parent, Vec::new(), false));
        for (id, mut fields, is_embedded) in children.chain(parents).filter(|it| is_edited(it.0)) {
            let change = &self[id];
            let is_emptied =
                |it: &String| matches!(change.values(it).each_ref().map(Option::as_deref), [_, None | Some("0" | "f")]);
            // An application hands children on to their grandparent. Any other move may be somebody's work.
            let is_handed_on = |it: &String| matches!((change.values(it), self[deleted].values(it)), ([_, new], [old, _]) if new == old);
            let successor = self.successor(id, deleted, &fields);
            let is_caused =
                is_embedded || successor.is_some() || fields.iter().all(|it| is_emptied(it) || is_handed_on(it));
            if !is_caused || fields.is_empty() && found.contains_key(&id) {
                continue;
            }
            let mut needs = Vec::new();
            if fields.is_empty() {
                let parts =
                    || self.children(id).filter(|it| !it.is_embedded && !self.replacements.contains_key(&it.child));
                if parts().any(|it| self[it.child].fate == Fate::Added && self[it.child].bookkeeping.is_none()) {
                    continue;
                }
                fields.extend(change.fields.iter().filter(|it| !change.is_prose(it) || is_emptied(it)).cloned());
                if fields.iter().any(|it| is_count_name(it)) {
                    fields.retain(|it| is_count_name(it));
                }
                needs.extend(parts().map(|it| it.child).filter(is_removed));
            }
            let own = fields.clone();
            fields.extend(
                change
                    .fields
                    .iter()
                    .filter(|it| !change.is_prose(it) && (is_emptied(it) || is_embedded && change.name().is_none()))
                    .cloned(),
            );
            for link in self.parents(id).filter(|it| is_removed(&it.parent)) {
                let held = link.fields(&self.interval);
                if held.iter().any(|it| own.contains(it)) {
                    needs.push(link.parent);
                } else {
                    fields.retain(|it| !held.contains(it));
                }
            }
            let known = found.entry(id).or_default();
            known.cause = Some(deleted);
            known.fields.extend(fields);
            known.needs.extend(needs);
            known.replacements.extend(successor);
        }
    }
}
