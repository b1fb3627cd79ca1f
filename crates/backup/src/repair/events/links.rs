//! Finds all pairs of changed records of which one holds the other's key.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use strongroom_connector::row::Row;
use strongroom_core::graph::{Kind, RecordName, ReferenceGraph, Target, Tuple};
use strongroom_core::record::ColumnId;

use super::inference::Inference;
use super::interval::{Bookkeeping, Change, ChangeId, Fate, Interval, Snapshot};
use super::tokens::{is_distinctive, tokens};
use crate::repair::changeset::overlaps;
use crate::snapshot::entity;
use crate::snapshot::values::text;
use crate::snapshot::view::ViewError;

/// The most records that one value leads to, such as the aspects of an entity.
const PARENTS_MAX: usize = 32;

/// How a link is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Basis {
    Declared,
    Profiled,
    /// Both records are parts of one entity, and neither owns the other.
    Peer,
    Inferred,
}

/// A changed record that holds the key of another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Link {
    pub child: ChangeId,
    pub parent: ChangeId,
    /// The child's columns; the key is in the last.
    pub columns: Vec<ColumnId>,
    pub basis: Basis,
    /// Whether the child can't exist without a parent.
    pub is_required: bool,
    pub is_embedded: bool,
    /// Whether the child held the key before, and after.
    pub held: [bool; 2],
}

/// The links of one kind: the classes of child and parent, and the child's columns.
pub(super) type LinkKind<'a> = (&'a str, &'a str, &'a [ColumnId]);

impl Link {
    pub(super) fn kind<'a>(&'a self, interval: &'a Interval) -> LinkKind<'a> {
        (interval[self.child].class.name(), interval[self.parent].class.name(), &self.columns)
    }

    /// Whether a new record of its own refers to an older one, as opposed to sharing its key.
    pub(super) fn is_mention(&self, interval: &Interval) -> bool {
        let child = &interval[self.child];
        let is_moved = child.key == interval[self.parent].key
            && child.class.identifiers.iter().any(|it| self.columns == [it.id])
            && child.name().is_some();
        child.fate == Fate::Added && self.basis != Basis::Peer && !is_moved
    }

    /// Whether the list that lost the key has gained another item, which its earlier value would overwrite.
    pub(super) fn has_new_item(&self, interval: &Interval) -> bool {
        let child = &interval[self.child];
        let Some(column) = self.columns.last().and_then(|id| child.schema().column(*id)) else { return false };
        let [old, new] = [&child.delta.before, &child.delta.after]
            .map(|row| row.iter().flat_map(|row| tokens(column, row)).collect::<BTreeSet<_>>());
        let keys: Vec<String> = interval[self.parent].identifiers().collect();
        let mut lost = old.difference(&new).filter(|(place, value)| place.path.contains('[') && keys.contains(value));
        lost.any(|(place, _)| new.difference(&old).any(|it| it.0 == *place))
    }

    /// The child's edited fields that gained or lost the key.
    pub(super) fn fields(&self, interval: &Interval) -> Vec<String> {
        let (child, parent) = (&interval[self.child], &interval[self.parent]);
        let columns = || self.columns.iter().filter_map(|id| child.schema().column(*id));
        let mut fields = child.fields.clone();
        fields.retain(|field| self.held != [true, true] && columns().any(|it| overlaps(&it.name, field)));
        if self.is_embedded && fields.len() > 1 {
            let keys: Vec<String> = parent.identifiers().collect();
            let holds_key = |field: &String| {
                child.values(field).iter().flatten().any(|value| keys.iter().any(|key| value.contains(key)))
                    || member_names(parent).any(|name| field.rsplit('.').next() == Some(&name))
            };
            if fields.iter().any(holds_key) {
                fields.retain(holds_key);
            }
        }
        fields
    }
}

/// The names under which a record may be a member of documents, as the definition of a custom field is.
fn member_names(change: &Change) -> impl Iterator<Item = String> {
    ["name", "key", "slug"].into_iter().filter_map(|it| text(change.schema().column_ignoring_case(it)?, &change.row))
}

/// The states of a record, each with whether it is the earlier one.
fn states(change: &Change) -> impl Iterator<Item = (&Row, [bool; 2])> {
    let before = change.delta.before.iter().map(|row| (row, [true, false]));
    before.chain(change.delta.after.iter().map(|row| (row, [false, true])))
}

/// The links of an interval, ordered by child.
pub(super) fn find(
    interval: &Interval,
    snapshot: &dyn Snapshot,
    graph: &ReferenceGraph,
    entities: &[entity::Link],
) -> Result<Vec<Link>, ViewError> {
    let mut links = known(interval, graph)?;
    for rule in entities {
        add_entity_parts(interval, rule, &mut links);
    }
    add_inferred(interval, &Inference::new(interval, snapshot, graph), &mut links)?;
    add_lost_members(interval, &mut links);
    add_document_ids(interval, &mut links);
    links.retain(|it| {
        it.child != it.parent && (!interval[it.parent].is_later() || interval[it.child].fate <= Fate::Hidden)
    });
    links.sort_unstable();
    links.dedup_by(|next, kept| {
        let is_same = (next.child, next.parent, next.columns.last()) == (kept.child, kept.parent, kept.columns.last());
        if is_same {
            kept.held = [kept.held[0] || next.held[0], kept.held[1] || next.held[1]];
        }
        is_same
    });
    Ok(links)
}

fn known(interval: &Interval, graph: &ReferenceGraph) -> Result<Vec<Link>, ViewError> {
    let (mut links, classes) = (Vec::new(), interval.by_class());
    let mut by_values = HashMap::new();
    for child in interval.ids() {
        let name = interval[child].class.name();
        let has_references = graph.plan(name).is_some_and(|plan| !plan.references().is_empty());
        for (row, held) in states(&interval[child]).filter(|_| has_references) {
            for reference in graph.references(name, row.as_bytes(), &[])? {
                let parents: Vec<ChangeId> = match reference.target {
                    Target::Record(RecordName { class, key }) => Vec::from_iter(interval.find(&class, &key)),
                    Target::AnyClass(key) => classes.iter().filter_map(|it| interval.find(it.0.name(), &key)).collect(),
                    Target::Unique { class, values: Tuple { columns, cells } } => {
                        let index = by_values.entry((class, columns)).or_insert_with_key(|(class, columns)| {
                            index(interval, class, &|row| {
                                Some(row.only(|it| columns.contains(&it)).as_bytes().to_vec())
                            })
                        });
                        index.get(&cells).cloned().unwrap_or_default()
                    }
                    Target::NoClass { .. } | Target::Half => continue,
                };
                let is_embedded = reference.kind == Kind::Embedded;
                links.extend(parents.into_iter().map(|parent| Link {
                    child,
                    parent,
                    columns: reference.columns.clone(),
                    basis: if reference.kind == Kind::Declared { Basis::Declared } else { Basis::Profiled },
                    is_required: reference.owner
                        || reference.kind == Kind::Generic
                        || reference.kind == Kind::Declared && !reference.optional,
                    is_embedded,
                    held,
                }));
            }
        }
    }
    Ok(links)
}

/// The changes of a class by a value of their rows.
fn index(interval: &Interval, class: &str, value: &dyn Fn(&Row) -> Option<Vec<u8>>) -> HashMap<Vec<u8>, Vec<ChangeId>> {
    let mut index: HashMap<_, Vec<_>> = HashMap::new();
    for id in interval.ids().filter(|id| interval[*id].class.name() == class) {
        for value in interval[id].delta.rows().filter_map(value) {
            let ids = index.entry(value).or_default();
            ids.extend((ids.len() < PARENTS_MAX && ids.last() != Some(&id)).then_some(id));
        }
    }
    index
}

fn add_entity_parts(interval: &Interval, rule: &entity::Link, links: &mut Vec<Link>) {
    let parents = index(interval, &rule.parent, &|row| text(&rule.equals, row).map(String::into_bytes));
    let basis = if rule.part == rule.parent && rule.column == rule.equals { Basis::Peer } else { Basis::Profiled };
    for child in interval.ids().filter(|id| !parents.is_empty() && interval[*id].class.name() == rule.part) {
        for (row, held) in states(&interval[child]) {
            for value in rule.parent_values(row.as_bytes()) {
                links.extend(parents.get(value.as_bytes()).into_iter().flatten().map(|parent| Link {
                    child,
                    parent: *parent,
                    columns: vec![rule.column.id],
                    basis,
                    is_required: basis != Basis::Peer,
                    is_embedded: false,
                    held,
                }));
            }
        }
    }
}

fn add_inferred(interval: &Interval, inference: &Inference<'_>, links: &mut Vec<Link>) -> Result<(), ViewError> {
    let mut weak = Vec::new();
    for (class, mut changes) in interval.by_class() {
        changes.retain(|id| {
            interval[*id].bookkeeping != Some(Bookkeeping::Profiled) || interval[*id].fate == Fate::Removed
        });
        let references = inference.references(&class, &changes)?;
        for references in references.chunk_by(|one, other| one.column.id == other.column.id) {
            let Some(column) = references.first().map(|it| &it.column) else { continue };
            for (child, (row, held)) in changes.iter().flat_map(|id| states(&interval[*id]).map(|it| (*id, it))) {
                for (place, value) in tokens(column, row) {
                    for reference in references.iter().filter(|it| it.place == place && it.applies_to(row)) {
                        let found = if reference.is_weak { &mut weak } else { &mut *links };
                        found.extend(inference.resolve(reference, &value).map(|parent| Link {
                            child,
                            parent,
                            columns: reference.when.iter().map(|it| it.0.id).chain([column.id]).collect(),
                            basis: Basis::Inferred,
                            is_required: reference.when.is_some(),
                            is_embedded: !place.path.is_empty(),
                            held,
                        }));
                    }
                }
            }
        }
    }
    let explained = explained(interval, links);
    links.extend(weak.into_iter().filter(|it| !explained.contains(&it.child)));
    Ok(())
}

/// The records that went or came with a parent, and so need no other explanation.
pub(super) fn explained(interval: &Interval, links: &[Link]) -> HashSet<ChangeId> {
    let follows = |it: &&Link| {
        matches!(
            [it.child, it.parent].map(|id| interval[id].fate),
            [Fate::Removed, Fate::Removed] | [Fate::Added, Fate::Added]
        )
    };
    links
        .iter()
        .filter(follows)
        .filter(|it| interval[it.child].is_later() || !interval[it.parent].is_later())
        .map(|it| it.child)
        .collect()
}

/// Links the documents that lost a member to the deleted record of that name.
fn add_lost_members(interval: &Interval, links: &mut Vec<Link>) {
    let mut lost: BTreeMap<&str, BTreeSet<(ChangeId, ColumnId)>> = BTreeMap::new();
    for (id, change) in interval.ids().map(|id| (id, &interval[id])) {
        for field in &change.fields {
            if let Some((column, member)) = field.split_once('.')
                && let (Some(column), [_, None]) = (change.schema().column_named(column), change.values(field))
            {
                lost.entry(member).or_default().insert((id, column.id));
            }
        }
    }
    for parent in interval.ids().filter(|id| !lost.is_empty() && interval[*id].fate == Fate::Removed) {
        for (child, column) in member_names(&interval[parent]).filter_map(|it| lost.get(it.as_str())).flatten() {
            let (columns, basis, held) = (vec![*column], Basis::Inferred, [true, false]);
            links.push(Link { child: *child, parent, columns, basis, is_required: false, is_embedded: true, held });
        }
    }
}

/// Links deleted rows to a deleted record whose id is only inside its document. A generated column is not captured.
fn add_document_ids(interval: &Interval, links: &mut Vec<Link>) {
    let removed = || {
        interval
            .ids()
            .map(|id| (id, &interval[id]))
            .filter(|it| it.1.fate == Fate::Removed && it.1.bookkeeping.is_none())
    };
    let mut parents = HashMap::new();
    for (id, change) in removed().filter(|it| it.1.schema().column_ignoring_case("id").is_none()) {
        let values = change.schema().columns.iter().flat_map(|it| tokens(it, &change.row));
        parents
            .extend(values.filter(|(place, value)| place.path == ".id" && is_distinctive(value)).map(|it| (it.1, id)));
    }
    // Some documents are only copies of another record.
    for value in removed().flat_map(|it| it.1.identifiers()) {
        parents.remove(&value);
    }
    for (child, change) in removed().filter(|_| !parents.is_empty()) {
        for column in change.schema().columns.iter().filter(|it| !change.class.is_declared_reference(it)) {
            if let Some(&parent) = text(column, &change.row).and_then(|it| parents.get(&it)) {
                let (columns, basis, held) = (vec![column.id], Basis::Inferred, [true, false]);
                links.push(Link { child, parent, columns, basis, is_required: true, is_embedded: false, held });
            }
        }
    }
}
