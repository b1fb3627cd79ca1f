//! Divides the changes of an interval into connected parts, and names each by its root.

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;
use std::ops::Index;

use strongroom_core::graph::ReferenceGraph;
use strongroom_core::profile::{Profile, unqualified};
use strongroom_core::record::ColumnId;
use strongroom_model::text::{plural, shown};

use super::interval::{Change, ChangeId, Fate, Interval, Snapshot};
use super::links::Link;
use super::{bookkeeping, causes, links, replacements};
use crate::repair::changeset::ChangeSetError;
use crate::snapshot::entity::{self, Entities};
use crate::snapshot::integrity::snapshot_graph;
use crate::snapshot::progress::Progress;
use crate::snapshot::view::{ObjectStore, SnapshotView, ViewError, parse_key};

/// The search for an event's root visits each member about so many times at most.
const VISITS_PER_MEMBER: usize = 20;

/// A connected part of the difference between two snapshots.
pub struct Event {
    /// The change on which most others depend.
    pub root: ChangeId,
    /// All its changes, the root among them.
    pub members: Vec<ChangeId>,
}

/// The events between two snapshots. Bookkeeping, and records of which only stamps changed, belong to none.
pub struct Events {
    pub(super) interval: Interval,
    /// Ordered by child.
    pub(super) links: Vec<Link>,
    by_parent: HashMap<ChangeId, Vec<usize>>,
    /// For a row that was replaced or that replaces, the other one.
    pub(super) replacements: HashMap<ChangeId, ChangeId>,
    /// The references, by class and columns, that are one to one, or without which hardly any of their parents exists.
    pub(super) essential: HashSet<(String, Vec<ColumnId>)>,
    list: Vec<Event>,
    positions: HashMap<ChangeId, usize>,
}

impl Index<ChangeId> for Events {
    type Output = Change;

    fn index(&self, id: ChangeId) -> &Change {
        &self.interval[id]
    }
}

impl Events {
    /// Computes the events. All rows get the schemas of the earlier snapshot. `newest` shows what was deleted afterwards.
    pub fn between<S: ObjectStore>(
        before: &SnapshotView<'_, S>,
        after: &SnapshotView<'_, S>,
        newest: Option<&SnapshotView<'_, S>>,
        profile: Option<&Profile>,
        progress: &Progress,
    ) -> Result<Self, ChangeSetError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let graph = snapshot_graph(before, &profile.map_or_default(|it| it.references.clone()))?;
        let entities = Entities::new(before, profile).into_links().links;
        let mut interval = Interval::read(before, after, profile, progress)?;
        if let Some(newest) = newest {
            super::sequel::add(&mut interval, [before, after, newest], progress)?;
        }
        Ok(Self::of(interval, before, &graph, &entities)?)
    }

    fn of(
        mut interval: Interval,
        snapshot: &dyn Snapshot,
        graph: &ReferenceGraph,
        entities: &[entity::Link],
    ) -> Result<Self, ViewError> {
        let links = links::find(&interval, snapshot, graph, entities)?;
        let pairs = replacements::find(&interval, &links);
        bookkeeping::mark(&mut interval, snapshot, &links, &pairs)?;
        let links = causes::select(&interval, snapshot, &links)?;
        let mut by_parent: HashMap<_, Vec<_>> = HashMap::new();
        for (at, link) in links.iter().enumerate() {
            by_parent.entry(link.parent).or_default().push(at);
        }
        let replacements = pairs.into_iter().flat_map(|[one, other]| [(one, other), (other, one)]).collect();
        let essential = essential_references(&interval, snapshot, &links)?;
        let (list, positions) = (Vec::new(), HashMap::new());
        let mut events = Self { interval, links, by_parent, replacements, essential, list, positions };
        events.divide();
        Ok(events)
    }

    fn divide(&mut self) {
        let (mut seen, mut list) = (HashSet::new(), Vec::new());
        let is_data = |id: &ChangeId| self[*id].bookkeeping.is_none() && self[*id].fate != Fate::Touched;
        for first in self.interval.ids().filter(is_data) {
            let (mut pending, mut members) = (vec![first], Vec::new());
            while let Some(id) = pending.pop() {
                if is_data(&id) && seen.insert(id) {
                    members.push(id);
                    pending.extend(self.parents(id).map(|it| it.parent).chain(self.children(id).map(|it| it.child)));
                    pending.extend(self.replacements.get(&id));
                }
            }
            members.sort_unstable();
            list.extend(self.root_of(&members).map(|root| Event { root, members }));
        }
        list.sort_unstable_by_key(|it| (std::cmp::Reverse(it.members.len()), it.root));
        self.positions = list.iter().zip(0..).flat_map(|(it, at)| it.members.iter().map(move |id| (*id, at))).collect();
        self.list = list;
    }

    /// A deletion comes before other changes, and then the record with the most descendants.
    fn root_of(&self, members: &[ChangeId]) -> Option<ChangeId> {
        if members.len() < 2 {
            return members.first().copied();
        }
        let mut budget = members.len() * VISITS_PER_MEMBER;
        members.iter().rev().copied().max_by_key(|id| {
            let change = &self[*id];
            let is_top = !self
                .parents(*id)
                .any(|it| it.is_required && self[it.parent].fate == change.fate && !self[it.parent].is_later());
            let (mut reached, mut pending) = (HashSet::from([*id]), vec![*id]);
            while let Some(next) = pending.pop().filter(|_| is_top && budget > 0) {
                budget -= 1;
                let children = self.children(next).map(|it| it.child).filter(|it| self[*it].bookkeeping.is_none());
                pending.extend(children.filter(|it| reached.insert(*it)));
            }
            (
                change.fate <= Fate::Hidden && !self.is_rewritten(*id),
                is_top,
                change.name().is_some() && reached.len() * 2 >= members.len(),
                reached.len(),
            )
        })
    }

    /// Whether a row is among those that the application writes again with each edit of their parent, as in a search index.
    pub(super) fn is_rewritten(&self, id: ChangeId) -> bool {
        self.parents(id).filter(|it| self[it.parent].fate == Fate::Edited).any(|link| {
            let alike = self
                .children(link.parent)
                .take(VISITS_PER_MEMBER)
                .filter(|it| it.kind(&self.interval) == link.kind(&self.interval));
            alike.map(|it| it.child).chain([id]).any(|it| self.replacements.contains_key(&it))
        })
    }

    pub(super) fn parents(&self, id: ChangeId) -> impl Iterator<Item = &Link> {
        self.links.iter().skip(self.links.partition_point(|it| it.child < id)).take_while(move |it| it.child == id)
    }

    pub(super) fn children(&self, id: ChangeId) -> impl Iterator<Item = &Link> {
        self.by_parent.get(&id).into_iter().flatten().filter_map(|at| self.links.get(*at))
    }

    /// All events, the largest first.
    pub fn all(&self) -> &[Event] {
        &self.list
    }

    /// The event that a change belongs to.
    pub fn event_of(&self, id: ChangeId) -> Option<&Event> {
        self.list.get(*self.positions.get(&id)?)
    }

    /// The change of the record with an encoded key.
    pub fn find(&self, class: &str, key: &[u8]) -> Option<ChangeId> {
        self.interval.find(class, key)
    }

    /// A changed record as `CLASS:KEY`. One without a key has its number in the interval instead.
    pub fn selector(&self, id: ChangeId) -> String {
        let (change, schema) = (&self[id], self[id].schema());
        let key = if schema.is_keyless() { format!("row-{}", id.0) } else { change.row.key_text(schema) };
        format!("{}:{key}", schema.name)
    }

    /// The event of the record that a selector names. The class may lack its SQL schema.
    pub fn named(&self, selector: &str) -> Option<&Event> {
        self.interval.classes.values().find_map(|class| {
            let names = [class.name(), unqualified(class.name())];
            let key = names.into_iter().find_map(|it| selector.strip_prefix(it)?.strip_prefix(':'))?;
            let id = match parse_key(class.schema(), key) {
                Ok(keys) => keys.iter().find_map(|key| self.find(class.name(), key))?,
                Err(_) => ChangeId(key.strip_prefix("row-")?.parse().ok()?),
            };
            self.event_of(id).filter(|_| self[id].class.name() == class.name())
        })
    }

    /// What happened to a record, as a participle.
    pub fn verb(&self, id: ChangeId) -> &'static str {
        match self[id].fate {
            _ if self.replacements.contains_key(&id) => "replaced",
            Fate::Removed => "deleted",
            Fate::Hidden => "marked as deleted",
            Fate::Added => "added",
            Fate::Edited | Fate::Touched => "changed",
        }
    }

    /// The number of an event's records beside its root.
    pub fn parts(&self, event: &Event) -> usize {
        let is_replacement = |id: &&ChangeId| self[**id].fate == Fate::Added && self.replacements.contains_key(id);
        (event.members.len() - event.members.iter().filter(is_replacement).count()).saturating_sub(1)
    }

    /// An event in words: "site Albany deleted, with 180 parts".
    pub fn title(&self, event: &Event) -> String {
        let root = &self[event.root];
        let label = root.class.label.as_deref().unwrap_or_else(|| unqualified(root.class.name()));
        let name = root.name().unwrap_or_else(|| root.row.key_text(root.schema()));
        let name: String = if name.is_empty() { "row".to_owned() } else { name.chars().take(120).collect() };
        let mut title = format!("{label} {name} {}", self.verb(event.root));
        if let parts @ 1.. = self.parts(event) {
            let _ = write!(title, ", with {}", plural(parts as u64, "part", "parts"));
        }
        shown(&title)
    }
}

/// An application deletes a record together with its last part of such a kind, as it does a graph with its last item.
fn essential_references(
    interval: &Interval,
    snapshot: &dyn Snapshot,
    links: &[Link],
) -> Result<HashSet<(String, Vec<ColumnId>)>, ViewError> {
    let (mut seen, mut essential) = (HashSet::new(), HashSet::new());
    for link in links {
        let (child, parent) = (&interval[link.child], &interval[link.parent]);
        if [child.fate, parent.fate] == [Fate::Removed; 2] && !link.is_embedded && seen.insert(link.kind(interval)) {
            let rows = child.class.sample(snapshot)?;
            let parents: HashSet<_> = rows.iter().filter_map(|row| row.values(&link.columns)).collect();
            if child.class.estimate(parents.len()) * 10 >= parent.class.records * 9 || parents.len() == rows.len() {
                essential.insert((child.class.name().to_owned(), link.columns.clone()));
            }
        }
    }
    Ok(essential)
}
