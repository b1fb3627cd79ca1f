//! Infers the references that neither the database nor a profile declares, from the changes of an interval.
//!
//! A value that equals the key of a changed record is only a candidate, because small numbers match by chance. It is
//! accepted if it is distinctive. Otherwise the column's values must be keys of that class, and either a name must fit,
//! or all holders of the key must have changed with it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;

use strongroom_connector::row::{Row, key_columns};
use strongroom_core::graph::{Kind, ReferenceGraph, Target};
use strongroom_core::profile::unqualified;
use strongroom_core::record::{Column, ColumnId};

use super::class_names::{ClassNames, common_prefix, is_id_name, is_named_after, is_type_name, may_hold_id};
use super::interval::{ChangeId, Class, Fate, Interval, Snapshot, is_count_name};
use super::tokens::{Place, is_distinctive, tokens};
use crate::snapshot::values::text;
use crate::snapshot::view::ViewError;

/// The changes of one class and fate that are searched for candidates.
const EXAMINED_MAX: usize = 5_000;
/// The values of a column that are looked up in the class that it may refer to.
const PROBES_MAX: usize = 32;
/// A column with more values than this is not a type.
const TYPES_MAX: usize = 128;

/// An inferred reference.
#[derive(Clone)]
pub(super) struct Reference {
    pub holder: Rc<Class>,
    pub column: Column,
    pub place: Place,
    /// It applies only to records that have this type.
    pub when: Option<(Column, String)>,
    pub target: Rc<Class>,
    pub identifier: ColumnId,
    /// Whether nothing but the fate of one or two values speaks for it.
    pub is_weak: bool,
}

impl Reference {
    pub(super) fn applies_to(&self, row: &Row) -> bool {
        self.when.as_ref().is_none_or(|(column, value)| text(column, row).as_ref() == Some(value))
    }

    fn values<'r>(&self, rows: impl Iterator<Item = &'r Row>) -> BTreeSet<String> {
        let mut values = BTreeSet::new();
        for row in rows.filter(|row| self.applies_to(row)) {
            values.extend(tokens(&self.column, row).into_iter().filter(|it| it.0 == self.place).map(|it| it.1));
        }
        values
    }

    fn name(&self) -> &str {
        if self.place.name.is_empty() { &self.column.name } else { &self.place.name }
    }

    fn to(&self, target: &Rc<Class>, identifier: ColumnId) -> Self {
        Self { target: Rc::clone(target), identifier, ..self.clone() }
    }
}

/// A value of a changed record that equals an identifier of another.
struct Match {
    holder: ChangeId,
    row: Row,
    value: String,
    /// Whether the value came or went with the change.
    has_changed: bool,
}

/// The changed and the sampled unchanged rows of the class that is examined.
struct Population {
    changed: Vec<Row>,
    unchanged: Vec<Row>,
}

pub(super) struct Inference<'a> {
    interval: &'a Interval,
    snapshot: &'a dyn Snapshot,
    graph: &'a ReferenceGraph,
    names: ClassNames,
    /// The class to which most type columns have a foreign key.
    registry: Option<&'a str>,
    /// The changed records by the values of their identifiers.
    identified: HashMap<String, Vec<(ChangeId, ColumnId)>>,
}

impl<'a> Inference<'a> {
    pub(super) fn new(interval: &'a Interval, snapshot: &'a dyn Snapshot, graph: &'a ReferenceGraph) -> Self {
        let mut identified: HashMap<_, Vec<_>> = HashMap::new();
        for (id, change) in interval.ids().map(|id| (id, &interval[id])) {
            for (value, column) in change.class.identifiers.iter().filter_map(|it| Some((text(it, &change.row)?, it))) {
                let known = identified.entry(value).or_default();
                // A column that is not the key may repeat a value.
                if known.last().is_none_or(|(it, _): &(ChangeId, _)| !Rc::ptr_eq(&interval[*it].class, &change.class)) {
                    known.push((id, column.id));
                }
            }
        }
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for schema in interval.classes.values().map(|it| it.schema()) {
            let is_type = |id: &ColumnId| schema.column(*id).is_some_and(|it| is_type_name(&it.name));
            for reference in schema.references.iter().filter(|it| it.columns.iter().all(is_type)) {
                *counts.entry(&reference.class).or_default() += 1;
            }
        }
        let registry = counts.into_iter().max_by_key(|it| it.1).map(|it| it.0);
        Self { interval, snapshot, graph, registry, names: ClassNames::new(interval), identified }
    }

    /// The changed record that a value of a reference leads to.
    pub(super) fn resolve(&self, reference: &Reference, value: &str) -> Option<ChangeId> {
        let is_target = |(id, column): &&(ChangeId, ColumnId)| {
            *column == reference.identifier && Rc::ptr_eq(&self.interval[*id].class, &reference.target)
        };
        self.identified.get(value)?.iter().find(is_target).map(|it| it.0)
    }

    /// The references by which some changes of one class hold the keys of changed records.
    pub(super) fn references(&self, class: &Rc<Class>, changes: &[ChangeId]) -> Result<Vec<Reference>, ViewError> {
        let (mut examined, mut counts) = (changes.to_vec(), HashMap::new());
        examined
            .retain(|id| *counts.entry(self.interval[*id].fate).and_modify(|it| *it += 1).or_insert(1) <= EXAMINED_MAX);
        let (mut found, mut population) = (Vec::new(), None);
        for column in class.schema().columns.iter().filter(|it| !class.is_declared_reference(it)) {
            for (place, mut matches) in self.matches(column, &examined) {
                matches.retain(|it| !self.is_described(class, column, &it.row));
                let (holder, target) = (Rc::clone(class), Rc::clone(class));
                let slot = Reference {
                    holder,
                    column: column.clone(),
                    place,
                    when: None,
                    target,
                    identifier: column.id,
                    is_weak: false,
                };
                if matches.iter().all(|it| is_distinctive(&it.value)) {
                    found.extend(self.candidates(&slot, &matches));
                    continue;
                }
                if population.is_none() {
                    let rows = examined.iter().flat_map(|id| self.interval[*id].delta.rows().cloned()).collect();
                    population =
                        Some(Population { changed: rows, unchanged: self.interval.unchanged(class, self.snapshot)? });
                }
                if let Some(population) = &population {
                    found.extend(self.explain(&slot, &matches, population)?);
                }
            }
        }
        Ok(found)
    }

    fn matches(&self, column: &Column, changes: &[ChangeId]) -> BTreeMap<Place, Vec<Match>> {
        let mut matches: BTreeMap<Place, Vec<Match>> = BTreeMap::new();
        for (holder, delta) in changes.iter().map(|id| (*id, &self.interval[*id].delta)) {
            let is_same = delta.before.iter().zip(&delta.after).any(|(a, b)| a.value(column.id) == b.value(column.id));
            for row in delta.rows().take(if is_same { 1 } else { 2 }) {
                for (place, value) in tokens(column, row) {
                    if self.identified.get(&value).is_some_and(|all| all.iter().any(|it| it.0 != holder)) {
                        let found = Match { holder, row: row.clone(), value, has_changed: !is_same };
                        matches.entry(place).or_default().push(found);
                    }
                }
            }
        }
        matches
    }

    /// Whether a rule of the profile says what a column of a row refers to.
    fn is_described(&self, class: &Class, column: &Column, row: &Row) -> bool {
        let planned = self.graph.plan(class.name()).map(|plan| plan.references().iter());
        planned.is_some_and(|mut all| all.any(|it| it.kind != Kind::Embedded && it.columns.contains(&column.id))) && {
            let resolved = self.graph.references(class.name(), row.as_bytes(), &[]).unwrap_or_default();
            resolved.iter().any(|it| it.columns.contains(&column.id) && !matches!(it.target, Target::NoClass { .. }))
        }
    }

    /// One reference for each class in which a value matched.
    fn candidates(&self, slot: &Reference, matches: &[Match]) -> Vec<Reference> {
        let mut all = BTreeMap::new();
        for found in matches.iter().filter(|it| slot.applies_to(&it.row)) {
            for (id, column) in
                self.identified.get(&found.value).into_iter().flatten().filter(|it| it.0 != found.holder)
            {
                let class = &self.interval[*id].class;
                all.entry((class.name(), *column)).or_insert_with(|| slot.to(class, *column));
            }
        }
        all.into_values().collect()
    }

    /// Tries the kinds of evidence, the strongest first.
    fn explain(&self, slot: &Reference, matches: &[Match], rows: &Population) -> Result<Vec<Reference>, ViewError> {
        if slot.place.is_prefixed {
            let registry = self.registry.filter(|_| slot.name().parse::<u64>().is_ok());
            return Ok(Vec::from_iter(self.by_name(slot, &self.registered_name(registry, slot.name())?, rows)?));
        }
        let by_name = self.by_name(slot, slot.name(), rows)?;
        if slot.holder.identifiers.contains(&slot.column) {
            return Ok(Vec::from_iter(by_name.filter(|it| !Rc::ptr_eq(&it.target, &it.holder))));
        }
        let (mut found, mut opaque) = (Vec::new(), Vec::new());
        for typed in typed_slots(slot, matches, self.type_by_values(slot, matches), by_name.is_some()) {
            match self.by_name(&typed, &self.type_name(&typed)?, rows)? {
                Some(reference) => found.push(reference),
                None => opaque.push(typed),
            }
        }
        if found.is_empty() {
            if let Some(reference) =
                by_name.map_or_else(|| self.by_behaviour(slot, matches, rows), |it| Ok(Some(it)))?
            {
                return Ok(vec![reference]);
            }
        } else {
            let column = |it: &Reference| it.when.as_ref().map(|(column, _)| column.id);
            opaque.retain(|typed| found.iter().any(|it| column(it) == column(typed)));
        }
        for typed in opaque {
            found.extend(self.by_behaviour(&typed, matches, rows)?);
        }
        Ok(found)
    }

    /// The name of a slot's type. If the type is a foreign key, that is the text of the record that it leads to.
    fn type_name(&self, slot: &Reference) -> Result<String, ViewError> {
        let Some((column, value)) = &slot.when else { return Ok(String::new()) };
        let registry = slot.holder.schema().references.iter().find(|it| it.columns == [column.id]);
        self.registered_name(registry.map(|it| it.class.as_str()), value)
    }

    fn registered_name(&self, registry: Option<&str>, value: &str) -> Result<String, ViewError> {
        let Some(registry) = registry.and_then(|it| self.interval.classes.get(it)) else { return Ok(value.to_owned()) };
        let rows = self.snapshot.find(registry.name(), &[value])?;
        let columns = registry.schema().columns.iter().filter(|it| !registry.identifiers.contains(it));
        Ok(columns.filter_map(|it| text(it, rows.first()?)).collect::<Vec<_>>().join("_"))
    }

    fn by_name(&self, slot: &Reference, name: &str, rows: &Population) -> Result<Option<Reference>, ViewError> {
        let classes = self.names.named(name, &slot.holder);
        if classes.is_empty() {
            return Ok(None);
        }
        let changed = slot.values(rows.changed.iter());
        // A type leaves no doubt, so its older rows may dangle, as those of a log do.
        let values = if slot.when.is_some() { changed } else { &changed | &slot.values(rows.unchanged.iter()) };
        for reference in classes.iter().flat_map(|class| class.identifiers.iter().map(|it| slot.to(class, it.id))) {
            if self.percent_of_keys(&reference, &values)? >= 50 {
                return Ok(Some(reference));
            }
        }
        Ok(None)
    }

    /// The class whose deleted or added records are held by changed records alone.
    fn by_behaviour(
        &self,
        slot: &Reference,
        matches: &[Match],
        rows: &Population,
    ) -> Result<Option<Reference>, ViewError> {
        let (is_id, mut best) = (is_id_name(slot.name()) || slot.when.is_some(), None);
        // Documents are full of numbers, and a count follows the deletions that it counts.
        if !is_id && (!slot.place.name.is_empty() || is_count_name(slot.name())) {
            return Ok(None);
        }
        let kept = std::cell::LazyCell::new(|| slot.values(rows.unchanged.iter()));
        for reference in self.candidates(slot, matches) {
            let is_id = is_id || is_named_after(slot.name(), reference.target.name());
            let fate = |value: &str| {
                Some(&self.interval[self.resolve(&reference, value)?]).filter(|it| !it.is_later()).map(|it| it.fate)
            };
            let has_come_or_gone = |value: &str| matches!(fate(value), Some(Fate::Removed | Fate::Added));
            let follows = |it: &&Match| {
                let is_old = self.interval[it.holder].delta.before.as_ref() == Some(&it.row);
                let expected = if is_old { Some(Fate::Removed) } else { is_id.then_some(Fate::Added) };
                it.has_changed && expected.is_some() && fate(&it.value) == expected && slot.applies_to(&it.row)
            };
            let holders: Vec<&Match> = matches.iter().filter(follows).collect();
            if holders.is_empty() || kept.iter().any(|it| has_come_or_gone(it)) {
                continue;
            }
            let (values, size) = (&*kept | &slot.values(rows.changed.iter()), reference.target.records);
            // Quantities and enumerations are keys of any class that is numbered from 1.
            let is_sparse = values.iter().all(|it| it.parse::<u64>().ok().is_none_or(|it| it > size.max(10)));
            let is_cleared = holders.iter().all(|it| {
                matches!(self.interval[it.holder].delta.after.as_ref(), Some(row) if tokens(&slot.column, row).is_empty())
            });
            let is_spread = holders.iter().all(|it| self.interval[it.holder].fate == Fate::Removed)
                && values.len() >= 3
                && holders.len() >= 3
                && values.len() as u64 * 2 >= size;
            // Among classes that fit equally well, the one that many others refer to is the likeliest.

            let rank = (is_id, holders.len(), self.count_referrers(&reference.target), std::cmp::Reverse(size));
            if (is_id || is_sparse || is_cleared || is_spread)
                && best.as_ref().is_none_or(|(best, _)| rank > *best)
                && self.percent_of_keys(&reference, &values)? >= 90
            {
                let is_weak = holders.iter().map(|it| &it.value).collect::<BTreeSet<_>>().len() < 3;
                best = Some((rank, Reference { is_weak, ..reference }));
            }
        }
        Ok(best.map(|(_, reference)| reference))
    }

    /// The number of foreign keys to a class, and of other classes' columns that contain its name.
    fn count_referrers(&self, class: &Class) -> (usize, usize) {
        let (schemas, name) = (self.interval.classes.values().map(|it| it.schema()), class.name());
        let declared = schemas.clone().flat_map(|it| &it.references).filter(|it| it.class == name).count();
        let (columns, word) =
            (schemas.filter(|it| declared == 0 && it.name != name).flat_map(|it| &it.columns), unqualified(name));
        (declared, columns.filter(|it| it.name.contains(word.trim_end_matches('s'))).count())
    }

    /// The only other column with a slot's first word, if its values are names of classes: `objekt_art` beside `objekt_nr`.
    fn type_by_values<'c>(&self, slot: &'c Reference, matches: &[Match]) -> Option<&'c Column> {
        let mut siblings = slot
            .holder
            .schema()
            .columns
            .iter()
            .filter(|it| it.id != slot.column.id && common_prefix(&it.name, &slot.column.name) >= 4);
        let column = siblings.next().filter(|_| siblings.next().is_none())?;
        let values: BTreeSet<String> = matches.iter().map(|it| text(column, &it.row)).collect::<Option<_>>()?;
        let is_class =
            |value: &String| self.interval.classes.keys().any(|it| unqualified(it).eq_ignore_ascii_case(value));
        values.iter().all(is_class).then_some(column)
    }

    /// How many of some values identify a record of the reference's target, in either snapshot.
    fn percent_of_keys(&self, reference: &Reference, values: &BTreeSet<String>) -> Result<usize, ViewError> {
        let mut probes: Vec<&str> = values.iter().step_by(values.len() / PROBES_MAX + 1).map(String::as_str).collect();
        let (all, target) = (probes.len(), &reference.target);
        probes.retain(|it| self.resolve(reference, it).is_none());
        let found = if key_columns(target.schema()) == [reference.identifier] {
            self.snapshot.find(target.name(), &probes)?.len()
        } else {
            let column = target.schema().column(reference.identifier);
            let known = target.sample(self.snapshot)?.iter().filter_map(|row| text(column?, row));
            usize::try_from(target.estimate(known.filter(|it| probes.contains(&it.as_str())).count())).unwrap_or(all)
        };
        Ok((all - probes.len() + found) * 100 / all.max(1))
    }
}

/// A slot for each value of the type columns beside an id. If the id's own name fits a class, only a column that is named
/// like it counts, as `itemtype` is like `items_id`.
fn typed_slots(slot: &Reference, matches: &[Match], known: Option<&Column>, has_fitting_name: bool) -> Vec<Reference> {
    let name = &slot.column.name;
    let mut types: Vec<&Column> = slot
        .holder
        .schema()
        .columns
        .iter()
        .filter(|it| it.name != *name && is_type_name(&it.name) || Some(*it) == known)
        .collect();
    let longest = types.iter().map(|it| common_prefix(&it.name, name)).max().unwrap_or_default();
    let is_paired = longest >= 4;
    let may_be_id = may_hold_id(name) || known.is_some();
    if !slot.place.path.is_empty() || !may_be_id || has_fitting_name && !is_paired {
        return Vec::new();
    }
    types.retain(|it| !is_paired || common_prefix(&it.name, name) == longest);
    let mut slots = Vec::new();
    for column in types {
        let values: BTreeSet<String> = matches.iter().filter_map(|it| text(column, &it.row)).collect();
        if values.len() <= TYPES_MAX {
            slots.extend(values.into_iter().map(|it| Reference { when: Some((column.clone(), it)), ..slot.clone() }));
        }
    }
    slots
}
