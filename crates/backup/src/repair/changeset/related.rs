//! Finds the changes that belong to selected ones, so that a filter never leaves half an object.
//!
//! A record that comes back takes its parts along, the references to it that were cleared, and the records that it needs.
//! A record that goes takes its parts along, and the references to it. Only changes of the same step qualify.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use strongroom_connector::row::{Row, key_columns};
use strongroom_core::graph::rules::Holds;
use strongroom_core::graph::{Kind, RecordName, ReferenceGraph, Resolved, Target, Tuple};
use strongroom_core::profile::{Profile, Role, names_class};
use strongroom_core::record::ColumnId;

use super::class::ChangedClass;
use super::filter::overlaps;
use super::{ChangeSetError, Purpose, RecordDelta};
use crate::snapshot::entity::Link;
use crate::snapshot::row_merge::{changed_fields, with_selected};
use crate::snapshot::values::text;

/// What another record can refer to.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Anchor {
    Target(Target),
    /// The number of an entity's link, and the parent's value.
    Link(usize, String),
}

/// What happens to a selected record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    Goes,
    /// It comes back because another record refers to it.
    Needed,
    Returns,
}

/// Why an unselected change belongs to the selected ones.
pub(super) enum Relation {
    /// The record is a part of one that comes back or goes.
    Part,
    /// A selected record refers to it.
    Needed,
    /// These columns refer to a record that comes back or goes.
    Columns(Vec<String>),
    /// It referred to a record that comes back, but is an object of its own.
    Neighbour,
}

/// The references of a snapshot, and the records that are selected so far.
pub(super) struct Relations {
    graph: ReferenceGraph,
    links: Vec<Link>,
    purpose: Purpose,
    /// Without rules for owners, every reference is taken for ownership.
    has_owner_rules: bool,
    /// The referenced columns other than keys, by class.
    unique: BTreeMap<String, BTreeSet<Vec<ColumnId>>>,
    /// The profile's custom fields: the column that holds their values, and the class and column that name them.
    custom_fields: Vec<[String; 3]>,
    /// The JSON members of the custom fields that come back or go.
    members: BTreeSet<String>,
    fates: HashMap<Anchor, Fate>,
    needed: HashSet<Anchor>,
}

impl Relations {
    pub(super) fn new(graph: ReferenceGraph, links: Vec<Link>, profile: Option<&Profile>, purpose: Purpose) -> Self {
        let mut unique: BTreeMap<String, BTreeSet<Vec<ColumnId>>> = BTreeMap::new();
        for reference in graph.plans().iter().flat_map(|plan| &plan.schema().references) {
            let Some(plan) = graph.plan(&reference.class) else { continue };
            let columns = reference.target_columns.iter().filter_map(|name| plan.schema().column_named(name));
            let columns: Vec<ColumnId> = columns.map(|column| column.id).collect();
            if columns != key_columns(plan.schema()) {
                unique.entry(reference.class.clone()).or_default().insert(columns);
            }
        }
        let has_owner_rules = profile.is_some_and(|it| !it.references.owners.is_empty());
        let embedded = profile.iter().flat_map(|it| &it.references.embedded).filter(|rule| rule.path.is_empty());
        let custom_fields = embedded.filter_map(|rule| {
            let Holds::Fields(definitions) = &rule.holds else { return None };
            Some([&rule.column, &definitions.class, &definitions.name].map(String::clone))
        });
        let (custom_fields, members) = (custom_fields.collect(), BTreeSet::new());
        Self {
            graph,
            links,
            purpose,
            has_owner_rules,
            unique,
            custom_fields,
            members,
            fates: HashMap::new(),
            needed: HashSet::new(),
        }
    }

    /// A number that grows whenever further changes may have become related.
    pub(super) fn extent(&self) -> usize {
        self.fates.len() + self.needed.len()
    }

    pub(super) fn clear(&mut self) {
        (self.fates, self.needed, self.members) = Default::default();
    }

    /// Notes a selected change.
    pub(super) fn add(
        &mut self,
        class: &ChangedClass,
        key: &[u8],
        delta: &RecordDelta,
        is_needed: bool,
    ) -> Result<(), ChangeSetError> {
        let (wanted, expected) = delta.sides(self.purpose);
        if let Some(fate) = self.fate(class, delta) {
            let fate = if is_needed { fate.min(Fate::Needed) } else { fate };
            let anchors = wanted.or(expected).map_or_default(|row| self.anchors(class, key, row));
            self.fates.extend(anchors.into_iter().map(|anchor| (anchor, fate)));
            for [holder, _, name] in self.custom_fields.iter().filter(|[_, it, _]| names_class(it, &class.schema.name))
            {
                let name = class.schema.column_named(name).zip(wanted.or(expected)).and_then(|(it, row)| text(it, row));
                self.members.extend(name.map(|name| format!("{holder}.{name}")));
            }
        }
        let references = self.references(class, wanted, expected)?;
        self.needed.extend(references.into_iter().map(|it| Anchor::Target(it.target)));
        Ok(())
    }

    fn fate(&self, class: &ChangedClass, delta: &RecordDelta) -> Option<Fate> {
        match delta.sides(self.purpose) {
            (None, _) => Some(Fate::Goes),
            (_, None) => Some(Fate::Returns),
            (wanted, expected) => match (class.is_active(wanted), class.is_active(expected)) {
                (true, false) => Some(Fate::Returns),
                (false, true) => Some(Fate::Goes),
                _ => None,
            },
        }
    }

    fn anchors(&self, class: &ChangedClass, key: &[u8], row: &Row) -> Vec<Anchor> {
        let name = &class.schema.name;
        let mut targets = vec![Target::Record(RecordName { class: name.clone(), key: key.to_vec() })];
        targets.extend(class.schema.text_key().map(|_| Target::AnyClass(key.to_vec())));
        for columns in self.unique.get(name).into_iter().flatten() {
            let cells = row.only(|column| columns.contains(&column)).as_bytes().to_vec();
            targets.push(Target::Unique { class: name.clone(), values: Tuple { columns: columns.clone(), cells } });
        }
        // The records of a grouped entity are peers, and don't own each other.
        let links = self.links.iter().enumerate().filter(|(_, it)| it.parent == *name && it.part != it.parent);
        let links = links.filter_map(|(at, link)| Some(Anchor::Link(at, text(&link.equals, row)?)));
        targets.into_iter().map(Anchor::Target).chain(links).collect()
    }

    /// The references of a row that its other state does not have.
    fn references(
        &self,
        class: &ChangedClass,
        row: Option<&Row>,
        other: Option<&Row>,
    ) -> Result<Vec<Resolved>, ChangeSetError> {
        let name = &class.schema.name;
        let Some((row, plan)) = row.zip(self.graph.plan(name)) else { return Ok(Vec::new()) };
        let columns: Vec<ColumnId> = plan.references().iter().flat_map(|it| it.columns.iter().copied()).collect();
        if other.is_some_and(|other| row.differing(other, &columns).is_empty()) {
            return Ok(Vec::new());
        }
        let shared = other.map(|it| self.graph.references(name, it.as_bytes(), &[])).transpose()?.unwrap_or_default();
        let mut references = self.graph.references(name, row.as_bytes(), &[])?;
        references.retain(|reference| !shared.contains(reference));
        Ok(references)
    }

    /// How a change is related to the selected ones, if at all.
    pub(super) fn of(
        &self,
        class: &ChangedClass,
        key: &[u8],
        delta: &RecordDelta,
    ) -> Result<Option<Relation>, ChangeSetError> {
        let (wanted, expected) = delta.sides(self.purpose);
        let Some((fate, row)) = self.fate(class, delta).zip(wanted.or(expected)) else {
            return self.columns(class, delta);
        };
        let is_data = matches!(class.role, Role::Curated | Role::Discovered);
        let mut relation = None;
        for reference in self.references(class, Some(row), None)? {
            let is_nested = matches!(&reference.target, Target::Record(it) if it.class == class.schema.name);
            let is_dependent = is_nested || !reference.optional || reference.kind == Kind::Generic;
            let is_part = reference.owner || is_data && (is_dependent || !self.has_owner_rules);
            let is_taken = match (self.fates.get(&Anchor::Target(reference.target)), fate) {
                // History goes only if a foreign key would otherwise keep its object.
                (Some(Fate::Goes), Fate::Goes) if !is_data => reference.kind == Kind::Declared && wanted.is_none(),
                (Some(Fate::Goes), Fate::Goes) => is_part,
                // An optional reference may cascade too.
                (Some(Fate::Returns), Fate::Returns) => is_part || is_data && reference.kind != Kind::Embedded,
                (Some(Fate::Needed), Fate::Returns) => reference.owner && !class.is_named(),
                _ => continue,
            };
            if is_taken && (fate == Fate::Goes || class.role != Role::Derived) {
                return Ok(Some(Relation::Part));
            }
            relation = (is_data && fate == Fate::Returns).then_some(Relation::Neighbour);
        }
        for (at, link) in self.links.iter().enumerate().filter(|(_, it)| it.part == class.schema.name) {
            let mut parents = link.parent_values(row.as_bytes()).into_iter().map(|value| Anchor::Link(at, value));
            if (is_data || fate == Fate::Returns) && parents.any(|it| self.fates.get(&it) == Some(&fate)) {
                return Ok(Some(Relation::Part));
            }
        }
        let is_needed = fate == Fate::Returns
            && class.role != Role::Derived
            && self.anchors(class, key, row).iter().any(|anchor| self.needed.contains(anchor));
        Ok(is_needed.then_some(Relation::Needed).or(relation))
    }

    /// The changed columns of a surviving record that lost a record which comes back, or that lead to one which goes.
    fn columns(&self, class: &ChangedClass, delta: &RecordDelta) -> Result<Option<Relation>, ChangeSetError> {
        let (wanted, expected) = delta.sides(self.purpose);
        let (lost, gained) = (self.references(class, wanted, expected)?, self.references(class, expected, wanted)?);
        let fate = |it: &Resolved| self.fates.get(&Anchor::Target(it.target.clone())).copied();
        let is_cleared = |it: &&Resolved| gained.iter().all(|new| new.columns != it.columns);
        let cleared = lost.iter().filter(is_cleared).filter(|it| fate(it) >= Some(Fate::Needed));
        let references = cleared.chain(gained.iter().filter(|it| fate(it) == Some(Fate::Goes)));
        let mut names: Vec<String> = self.members.iter().cloned().collect();
        for column in references.flat_map(|it| &it.columns).filter_map(|id| class.schema.column(*id)) {
            names.extend(self.referring_fields(class, delta, &column.name)?);
            names.extend(class.rule.cleared_with.get(&column.name).into_iter().flatten().cloned());
        }
        Ok((!names.is_empty()).then_some(Relation::Columns(names)))
    }

    /// A referring column or, in a document, the changed members that hold references.
    fn referring_fields(
        &self,
        class: &ChangedClass,
        delta: &RecordDelta,
        column: &str,
    ) -> Result<Vec<String>, ChangeSetError> {
        let Some((before, after)) = delta.before.as_ref().zip(delta.after.as_ref()) else { return Ok(Vec::new()) };
        let mut fields = Vec::new();
        for field in changed_fields(&class.schema, before, after).into_iter().filter(|it| overlaps(it, column)) {
            let alone = with_selected(&class.schema, after, before, &|it| it == field);
            if field == column
                || self.references(class, Some(&alone), None)? != self.references(class, Some(after), None)?
            {
                fields.push(field);
            }
        }
        Ok(fields)
    }
}
