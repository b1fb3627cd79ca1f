//! Chooses the changes that a revert takes back: the events behind a finding, and those that the user names. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::causes::count_edits;
use super::grouping::{Event, Events};
use super::interval::{Bookkeeping, Change, ChangeId, Fate};
use super::links::Basis;
use crate::repair::changeset::{ChangeFilter, ChangeSet, ClassChanges, ClassFilter, overlaps};
use crate::snapshot::row_merge::changed_fields;
use crate::snapshot::view::RecordChange;

/// At most this share of the counted changes is taken for ordinary work.
const OUTLIER_PERCENT_MAX: usize = 15;

/// What was unusual about a class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// Records were deleted.
    Removed,
    /// Records were added.
    Added,
    /// Both.
    Replaced,
    /// This field lost its value.
    Blanked(String),
    /// This field changed.
    Overwritten(String),
}

/// A count that crossed its threshold.
#[derive(Clone, Debug)]
pub struct Suspicion {
    /// The class.
    pub class: String,
    /// What happened in it.
    pub symptom: Symptom,
    /// A column and its value, if only one kind of record is affected.
    pub condition: Option<(String, String)>,
}

impl Suspicion {
    fn field(&self) -> Option<&str> {
        match &self.symptom {
            Symptom::Blanked(field) | Symptom::Overwritten(field) => Some(field),
            _ => None,
        }
    }

    const fn kinds(&self) -> &'static [RecordChange] {
        match self.symptom {
            Symptom::Removed => &[RecordChange::Removed],
            Symptom::Added => &[RecordChange::Added],
            Symptom::Replaced => &[RecordChange::Removed, RecordChange::Added],
            _ => &[],
        }
    }

    fn counts(&self, change: &Change) -> bool {
        let has_value =
            |(column, value): &(String, String)| change.values(column).iter().flatten().any(|it| it == value);
        let is_edited = |field: &str| {
            let mut states = change.delta.before.iter().zip(&change.delta.after);
            (change.fields.iter().any(|it| overlaps(it, field))
                || states.any(|(a, b)| changed_fields(change.schema(), a, b).iter().any(|it| overlaps(it, field))))
                && (!matches!(self.symptom, Symptom::Blanked(_)) || matches!(change.values(field), [_, None]))
        };
        change.class.name() == self.class
            && !change.is_later()
            && self.field().map_or_else(|| self.kinds().contains(&change.delta.kind()), is_edited)
            && self.condition.as_ref().is_none_or(has_value)
            && !change.class.rules.is_history(&change.delta)
    }
}

/// How a revert treats a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Group {
    /// It made the snapshot suspect.
    Suspect,
    /// It belongs to a suspect event, or to one that the user named.
    Connected,
    /// It is not reverted.
    LeftAlone,
}

/// Some changes of an interval.
#[derive(Default)]
pub struct Choice {
    /// Each with its chosen fields, if it is an edit.
    pub(crate) changes: BTreeMap<ChangeId, Vec<String>>,
    /// The suspect changes, each with its suspect fields.
    pub(crate) suspect: BTreeMap<ChangeId, Vec<String>>,
    /// The changes that a threshold counted, but that have another cause than the rest.
    pub(crate) outliers: BTreeSet<ChangeId>,
    /// The positions of the suspicions that nothing but bookkeeping caused.
    pub(crate) unfounded: BTreeSet<usize>,
    suspicions: Vec<Suspicion>,
}

impl Choice {
    /// The group of a change.
    pub fn group(&self, id: ChangeId) -> Group {
        match (self.changes.contains_key(&id), self.suspect.contains_key(&id)) {
            (false, _) => Group::LeftAlone,
            (true, true) => Group::Suspect,
            (true, false) => Group::Connected,
        }
    }

    /// The group of an event.
    pub fn group_of(&self, event: &Event) -> Group {
        event.members.iter().map(|id| self.group(*id)).min().unwrap_or(Group::LeftAlone)
    }

    /// Adds an event with all its fields.
    pub fn include(&mut self, events: &Events, event: &Event) {
        for id in &event.members {
            self.changes.entry(*id).or_default().extend(events[*id].fields.iter().cloned());
        }
    }

    /// Leaves an event out.
    pub fn exclude(&mut self, event: &Event) {
        for id in &event.members {
            self.changes.remove(id);
        }
    }
}

impl Events {
    /// The events that contain suspect changes.
    pub fn suspect(&self, suspicions: &[Suspicion]) -> Choice {
        let mut choice = Choice { suspicions: suspicions.to_vec(), ..Choice::default() };
        let counted: Vec<Vec<ChangeId>> =
            suspicions.iter().map(|it| self.interval.ids().filter(|id| it.counts(&self[*id])).collect()).collect();
        let has_data = counted.iter().flatten().any(|id| self[*id].bookkeeping.is_none());
        let edits = suspicions.iter().zip(&counted).filter(|it| it.0.field().is_some());
        let edits: HashSet<ChangeId> = edits.flat_map(|it| it.1).copied().collect();
        for (at, (suspicion, mut ids)) in suspicions.iter().zip(counted).enumerate() {
            let had_any = !ids.is_empty();
            ids.retain(|id| match self[*id].bookkeeping {
                Some(Bookkeeping::Counter | Bookkeeping::Later) => false,
                Some(Bookkeeping::Log) => suspicion.symptom == Symptom::Removed,
                Some(Bookkeeping::PossibleLog) => !has_data,
                Some(Bookkeeping::Profiled) | None => true,
            });
            choice.unfounded.extend((had_any && ids.is_empty()).then_some(at));
            // Rows that merely follow a suspect edit of their parents go where those go.
            let follows =
                |id: &&ChangeId| self.is_rewritten(**id) && self.parents(**id).any(|it| edits.contains(&it.parent));
            let is_secondary = suspicion.field().is_none() && ids.iter().filter(follows).count() * 3 > ids.len() * 2;
            let outliers = if is_secondary { ids.iter().copied().collect() } else { self.outliers(suspicion, &ids) };
            for id in ids.into_iter().filter(|id| !outliers.contains(id)) {
                choice.suspect.entry(id).or_default().extend(suspicion.field().map(str::to_owned));
            }
            choice.outliers.extend(outliers);
        }
        choice.changes = choice.suspect.clone();
        let requests = self.suspect_requests(&choice);
        let is_seed = |id: &ChangeId| {
            choice.suspect.contains_key(id)
                || self[*id].authors.iter().filter_map(|it| it.change.as_deref()).any(|it| requests.contains(it))
        };
        for id in self.all().iter().filter(|it| it.members.iter().any(is_seed)).flat_map(|it| &it.members) {
            choice.changes.entry(*id).or_default();
        }
        self.choose_fields(&mut choice);
        choice.outliers.retain(|id| !choice.changes.contains_key(id));
        choice
    }

    /// The few counted changes that differ from nearly all others in their author, their root, their new value or the
    /// parts that they came with.
    fn outliers(&self, suspicion: &Suspicion, ids: &[ChangeId]) -> HashSet<ChangeId> {
        let root = |id: ChangeId| self.event_of(id).map_or(id, |it| it.root);
        let shape = |id: ChangeId| {
            let parts = self.children(id).map(|it| &self[it.child]).filter(|it| it.bookkeeping.is_none());
            Vec::from_iter(parts.map(|it| it.class.name()).collect::<BTreeSet<_>>()).join(" ")
        };
        let value = |id: ChangeId| match suspicion.symptom {
            Symptom::Added => Some(shape(id)),
            _ => Some(written_text(&self[id], suspicion.field()?)),
        };
        let cause = |id: ChangeId| {
            let is_plain_edit = suspicion.field().is_some() && self[root(id)].fate > Fate::Hidden;
            Some(if is_plain_edit {
                String::new()
            } else {
                format!("{} {}", self[root(id)].class.name(), self.verb(root(id)))
            })
        };
        let author = |id: ChangeId| {
            let mut users = self[id].authors.iter().map(|it| it.user.as_ref());
            users.next()?.filter(|first| users.all(|it| it == Some(first))).cloned()
        };
        let few = (ids.len() / 50).max(2);
        let mut outliers = HashSet::new();
        for (describe, events_max) in
            [(&cause as &dyn Fn(ChangeId) -> Option<String>, few), (&value, few), (&author, usize::MAX)]
        {
            let mut groups: HashMap<String, Vec<ChangeId>> = HashMap::new();
            for (description, id) in ids.iter().filter_map(|id| Some((describe(*id)?, *id))) {
                groups.entry(description).or_default().push(id);
            }
            let is_small = |count: usize| count * 100 <= ids.len() * OUTLIER_PERCENT_MAX;
            let is_rare = |group: &Vec<ChangeId>| {
                is_small(group.len()) && group.iter().map(|id| root(*id)).collect::<HashSet<_>>().len() <= events_max
            };
            let (rare, usual): (Vec<_>, Vec<_>) = groups.into_values().partition(is_rare);
            if is_small(ids.len() - usual.concat().len()) {
                outliers.extend(rare.concat());
            }
        }
        outliers
    }

    /// The requests and runs in the product's change log that mostly made suspect changes.
    fn suspect_requests(&self, choice: &Choice) -> HashSet<&str> {
        let mut balance: HashMap<&str, i64> = HashMap::new();
        for id in self.interval.ids().filter(|id| self[*id].bookkeeping.is_none()) {
            for request in self[id].authors.iter().filter_map(|it| it.change.as_deref()) {
                *balance.entry(request).or_default() += if choice.suspect.contains_key(&id) { 1 } else { -1 };
            }
        }
        balance.into_iter().filter(|(_, it)| *it > 1).map(|(request, _)| request).collect()
    }

    /// Adds the fields that the same cause wrote. Somebody's edit of one of many damaged records is not among them.
    fn choose_fields(&self, choice: &mut Choice) {
        let all = count_edits(&self.interval, self.interval.ids());
        let chosen = count_edits(&self.interval, choice.changes.keys().copied());
        let mut totals: HashMap<&str, usize> = HashMap::new();
        for change in choice.changes.keys().map(|id| &self[*id]).filter(|it| !it.fields.is_empty()) {
            *totals.entry(change.class.name()).or_default() += 1;
        }
        for (id, fields) in choice.changes.iter_mut().filter(|(id, _)| !self[**id].fields.is_empty()) {
            let (change, class) = (&self[*id], self[*id].class.name());
            fields.extend(self.parents(*id).flat_map(|link| link.fields(&self.interval)));
            let total = totals.get(class).map_or(0, |it| *it) as u64;
            let is_written_too = |field: &&String| {
                let [all, own] = [&all, &chosen].map(|it| it.get(&(class, field.as_str())).map_or(0, |it| *it) as u64);
                let others = change.class.records.saturating_sub(total);
                // Routine work edits the other records of the class just as often.
                let is_frequent = own >= 3 && own * 20 >= total && own * others >= (all - own) * total * 4;
                // In a minority of the damaged records, a new text or a common edit may well be somebody's work.
                let is_telling = own * 2 >= total
                    || change.is_blanked(field)
                    || !change.is_prose(field) && own * others >= total * 3;
                let is_alike = |it: &String| {
                    it.rsplit('.').next() == field.rsplit('.').next()
                        || change.is_blanked(it) && change.is_blanked(field)
                };
                by_same_user(change, fields, field).unwrap_or_else(|| {
                    let is_state = change.fate == Fate::Hidden || !change.is_prose(field);
                    is_frequent && is_telling
                        || is_state && (own * 2 >= total || fields.is_empty())
                        || fields.iter().any(is_alike)
                })
            };
            let further: Vec<String> = change.fields.iter().filter(is_written_too).cloned().collect();
            fields.extend(further);
            if fields.is_empty() {
                fields.clone_from(&change.fields);
            }
        }
    }

    /// The filter that selects a choice, with the history that was deleted together with its records.
    pub fn filter(&self, choice: &Choice) -> ChangeFilter {
        let (mut filter, mut classes) = (ChangeFilter::default(), BTreeMap::<String, ClassFilter>::new());
        let (mut changes, mut pending) = (choice.changes.clone(), choice.changes.keys().copied().collect::<Vec<_>>());
        while let Some(id) = pending.pop() {
            let lost = self
                .children(id)
                .map(|it| it.child)
                .filter(|it| self.is_lost_history(*it, id) && !self[*it].is_later());
            pending.extend(lost.filter(|it| changes.insert(*it, Vec::new()).is_none()));
        }
        for (id, fields) in changes {
            let name = self[id].class.name();
            classes.entry(name.to_owned()).or_default();
            filter.records.entry(name.to_owned()).or_default().insert(self[id].key.clone(), fields);
        }
        for suspicion in &choice.suspicions {
            // A class that was too large to be grouped is selected by its counts alone.
            if self.interval.unread.contains(&suspicion.class) || self.interval.incomparable.contains(&suspicion.class)
            {
                let class = classes.entry(suspicion.class.clone()).or_default();
                class.kinds.extend(suspicion.kinds());
                if let Some((column, value)) = suspicion.condition.clone() {
                    class.conditions.entry(column).or_default().push(value);
                }
            }
            if let Some(class) = classes.get_mut(&suspicion.class) {
                class.is_named = true;
                class.fields.extend(suspicion.field().map(str::to_owned));
            }
        }
        ChangeFilter { classes: Some(classes), ..filter }
    }

    /// Adds to a revert the parts of its deleted records that were purged after the interval.
    pub fn add_purged_parts(&self, set: &mut ChangeSet) {
        let is_reverted = |set: &ChangeSet, id: ChangeId| {
            set.classes.get(self[id].class.name()).is_some_and(|it| it.records.contains_key(&self[id].key))
        };
        let mut pending: Vec<ChangeId> =
            self.interval.ids().filter(|id| self[*id].fate == Fate::Removed && is_reverted(set, *id)).collect();
        while let Some(id) = pending.pop() {
            for part in self.children(id).filter(|it| self[it.child].is_later() && !it.is_embedded).map(|it| it.child) {
                if !is_reverted(set, part) && self.parents(part).all(|it| it.is_embedded || is_reverted(set, it.parent))
                {
                    let change = &self[part];
                    let class = set.classes.entry(change.class.name().to_owned()).or_insert_with(|| ClassChanges {
                        class: change.class.rules.clone(),
                        records: BTreeMap::new(),
                        reused: BTreeSet::new(),
                    });
                    class.records.insert(change.key.clone(), change.delta.clone());
                    pending.push(part);
                }
            }
        }
    }

    pub(super) fn is_lost_history(&self, id: ChangeId, parent: ChangeId) -> bool {
        let change = &self[id];
        [change.fate, self[parent].fate] == [Fate::Removed; 2]
            && change.bookkeeping.is_some()
            && !change.class.rules.is_computed()
    }

    /// Takes the counters, logs and queues that the user did not name out of a revert. An entry stays in it if it has a
    /// foreign key to a record that the revert deletes or brings back.
    pub fn spare_bookkeeping(&self, set: &mut ChangeSet) {
        let is_reverted = |id: ChangeId| {
            set.classes.get(self[id].class.name()).is_some_and(|it| it.records.contains_key(&self[id].key))
        };
        let is_spared = |id: &ChangeId| {
            let is_bound = |basis, parent: ChangeId| {
                (basis == Basis::Declared || self[*id].fate == Fate::Removed)
                    && self[parent].fate == self[*id].fate
                    && self[parent].bookkeeping.is_none()
            };
            matches!(self[*id].bookkeeping, Some(Bookkeeping::Counter | Bookkeeping::Log))
                && !self.parents(*id).any(|it| is_bound(it.basis, it.parent) && is_reverted(it.parent))
        };
        for id in self.interval.ids().filter(is_spared).collect::<Vec<_>>() {
            if let Some(class) = set.classes.get_mut(self[id].class.name()).filter(|it| !it.class.is_named()) {
                class.records.remove(&self[id].key);
            }
        }
        set.classes.retain(|_, it| !it.records.is_empty());
    }
}

/// Whether a field was written by the request that wrote some others; `None` if the change log does not settle that.
fn by_same_user(change: &Change, fields: &[String], field: &str) -> Option<bool> {
    let writers = |wanted: &[&str]| {
        let wrote = |logged: &String| wanted.iter().any(|it| overlaps(it, logged));
        change.authors.iter().filter(|it| it.fields.iter().flatten().any(wrote)).collect::<Vec<_>>()
    };
    let (known, own) = (writers(&fields.iter().map(String::as_str).collect::<Vec<_>>()), writers(&[field]));
    if own.iter().any(|it| known.contains(it)) {
        return Some(true);
    }
    let is_other = own.iter().all(|own| known.iter().all(|it| it.user != own.user));
    (is_other && !own.is_empty() && !known.is_empty()).then_some(false)
}

/// The new value of a field or, in a document, the part of it that differs.
fn written_text(change: &Change, field: &str) -> String {
    let [old, new] = change.values(field).map(Option::unwrap_or_default);
    if !new.starts_with(['{', '[']) {
        return new;
    }
    let start = old.bytes().zip(new.bytes()).take_while(|(a, b)| a == b).count();
    let shared = old.bytes().skip(start).rev().zip(new.bytes().skip(start).rev()).take_while(|(a, b)| a == b).count();
    String::from_utf8_lossy(new.as_bytes().get(start..new.len() - shared).unwrap_or_default()).into_owned()
}
