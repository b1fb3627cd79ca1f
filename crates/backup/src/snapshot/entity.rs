//! Entities: the records that a profile groups into one thing, such as a table with its tags and relationships.
//!
//! An entity has a root record, or several with the same name, and parts in other classes. A *link* says that a column
//! of a part equals a column of the root or of another part. Links are followed down for a restore, and up to name the
//! entity that a changed record belongs to. A link to a key is a lookup; any other reads the class once.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::profile::{EntityRule, Profile, names_class};
use strongroom_core::record::{ClassSchema, Column, KeySpec};

use crate::snapshot::field::Field;
use crate::snapshot::values::column_text;
use crate::snapshot::view::{ClassView, ObjectStore, SnapshotView, ViewError, parse_key};

/// The most links between a part and its root.
const DEPTH_MAX: usize = 8;

/// A record of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntityRecord {
    /// Its class.
    pub class: String,
    /// Its encoded key.
    pub key: Vec<u8>,
    /// Its canonical bytes.
    pub record: Vec<u8>,
}

/// An entity as people know it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntityName {
    /// The kind, for example `glossary term`.
    pub label: String,
    /// Its name.
    pub name: String,
    /// The class of its root.
    pub class: String,
    /// The key of its root, as text; `None` if several records share the name.
    pub key: Option<String>,
}

struct Root {
    /// The number of its rule.
    rule: usize,
    label: String,
    name: Field,
    is_grouped: bool,
}

/// A column of a part that equals a column of its parent.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) rule: usize,
    pub(crate) part: String,
    pub(crate) column: Column,
    pub(crate) parent: String,
    pub(crate) equals: Column,
    pub(crate) below: Option<String>,
}

/// A profile's entity rules, resolved against the classes of one snapshot.
#[derive(Default)]
pub(crate) struct EntityLinks {
    /// The number of the rule for each class of roots.
    pub(crate) roots: BTreeMap<String, usize>,
    /// The links, parents first. The roots of a grouped entity are linked to each other by their name column.
    pub(crate) links: Vec<Link>,
}

impl Link {
    /// The values of `equals` that a part belongs to.
    pub(crate) fn parent_values(&self, record: &[u8]) -> Vec<String> {
        let Some(value) = column_text(&self.column, record) else { return Vec::new() };
        let ends = self.below.iter().flat_map(|separator| value.match_indices(separator.as_str()));
        let mut values: Vec<String> = ends.filter_map(|(at, _)| value.get(..at)).map(str::to_owned).collect();
        values.push(value);
        values
    }
}

/// The entities of one snapshot.
pub struct Entities<'v, S> {
    classes: BTreeMap<&'v str, ClassView<'v, S>>,
    roots: BTreeMap<&'v str, Root>,
    links: Vec<Link>,
}

impl<'v, S: ObjectStore> Entities<'v, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    /// Applies a profile's rules. Classes and columns that the snapshot lacks are passed over.
    pub fn new(view: &'v SnapshotView<'_, S>, profile: Option<&Profile>) -> Self {
        let classes = view.classes().map(|class| (class.name(), class)).collect();
        let mut this = Self { classes, roots: BTreeMap::new(), links: Vec::new() };
        let rules = profile.map_or_default(|profile| profile.entities.as_slice());
        for (name, class) in &this.classes {
            let Some((rule, it)) = rules.iter().enumerate().find(|(_, it)| names_class(&it.class, name)) else {
                continue;
            };
            let Some(field) = Field::new(class.schema(), &it.name).filter(|_| !class.schema().is_keyless()) else {
                continue;
            };
            this.roots.insert(name, Root { rule, label: it.label.clone(), name: field, is_grouped: it.grouped });
        }
        this.links = rules.iter().enumerate().flat_map(|(number, rule)| this.links_of(number, rule)).collect();
        this
    }

    fn links_of(&self, number: usize, rule: &EntityRule) -> Vec<Link> {
        let mut links = Vec::new();
        for part in &rule.parts {
            let is_parent = |name: &str| match &part.of {
                Some(of) => names_class(of, name),
                None => self.roots.get(name).is_some_and(|root| root.rule == number),
            };
            let is_part = |name: &str| part.classes.iter().any(|pattern| names_class(pattern, name));
            let with = |column: &str, is_wanted: &dyn Fn(&str) -> bool| -> Vec<(String, Column)> {
                let classes = self.classes.iter().filter(|(name, _)| is_wanted(name));
                classes
                    .filter_map(|(name, it)| {
                        Some(((*name).to_owned(), it.schema().column_ignoring_case(column)?.clone()))
                    })
                    .collect()
            };
            let parents = with(&part.equals, &is_parent);
            for (class, column) in with(&part.column, &is_part) {
                links.extend(parents.iter().cloned().map(|(parent, equals)| Link {
                    rule: number,
                    part: class.clone(),
                    column: column.clone(),
                    parent,
                    equals,
                    below: part.below.clone(),
                }));
            }
        }
        links
    }

    /// The rules without the snapshot.
    pub(crate) fn into_links(self) -> EntityLinks {
        let groups = self.roots.iter().filter(|(_, root)| root.is_grouped).map(|(class, root)| Link {
            rule: root.rule,
            part: (*class).to_owned(),
            column: root.name.column.clone(),
            parent: (*class).to_owned(),
            equals: root.name.column.clone(),
            below: None,
        });
        let roots = self.roots.iter().map(|(class, root)| ((*class).to_owned(), root.rule)).collect();
        EntityLinks { roots, links: groups.chain(self.links).collect() }
    }

    /// Whether the snapshot has no entities.
    pub fn is_empty(&self) -> bool {
        self.roots.is_empty()
    }

    /// The classes of roots.
    pub fn root_classes(&self) -> impl Iterator<Item = &'v str> {
        self.roots.keys().copied()
    }

    /// Whether a class holds roots, or parts of them.
    pub fn covers(&self, class: &str) -> bool {
        self.roots.contains_key(class) || self.links.iter().any(|link| link.part == class)
    }

    /// The entity whose root a record is.
    pub fn name(&self, class: &str, record: &[u8]) -> Result<Option<EntityName>, ViewError> {
        let (Some(root), Some(view)) = (self.roots.get(class), self.classes.get(class)) else { return Ok(None) };
        let key = crate::snapshot::view::key_text(view.schema(), record)?;
        let Some(name) = root.name.text(view, record)?.or_else(|| key.clone()) else { return Ok(None) };
        Ok(Some(EntityName {
            label: root.label.clone(),
            name,
            class: class.to_owned(),
            key: key.filter(|_| !root.is_grouped),
        }))
    }

    /// The root records of a class that have one of these names.
    pub fn named(&self, class: &str, names: &BTreeSet<String>) -> Result<Vec<EntityRecord>, ViewError> {
        let (Some(root), Some(view)) = (self.roots.get(class), self.classes.get(class)) else { return Ok(Vec::new()) };
        if names.is_empty() {
            return Ok(Vec::new());
        }
        select(view, &|record| Ok(root.name.text(view, record)?.is_some_and(|name| names.contains(&name))))
    }

    /// The roots of the entities that these records stand for: as roots, or as the root's row in a subclass table.
    pub fn roots_of(&self, records: &[EntityRecord]) -> Result<BTreeSet<EntityRecord>, ViewError> {
        let mut roots: BTreeSet<EntityRecord> = BTreeSet::new();
        for it in records {
            for link in self.links.iter().filter(|link| link.part == it.class && self.is_one_to_one(link)) {
                roots.extend(self.holding(
                    &link.parent,
                    &link.equals,
                    &link.parent_values(&it.record).into_iter().collect(),
                )?);
            }
            let Some(entity) = self.name(&it.class, &it.record)? else { continue };
            if entity.key.is_none() && !roots.contains(it) {
                roots.extend(self.named(&it.class, &[entity.name].into())?);
            }
            roots.insert(it.clone());
        }
        Ok(roots)
    }

    /// All records of the entities that these records stand for.
    pub fn whole(&self, records: &[EntityRecord]) -> Result<BTreeSet<EntityRecord>, ViewError> {
        let roots = self.roots_of(records)?;
        let rule_of = |it: &EntityRecord| self.roots.get(it.class.as_str()).map(|root| root.rule);
        let mut all = roots.clone();
        for rule in roots.iter().filter_map(rule_of).collect::<BTreeSet<_>>() {
            let mut own: BTreeSet<EntityRecord> =
                roots.iter().filter(|it| rule_of(it) == Some(rule)).cloned().collect();
            for link in self.links.iter().filter(|link| link.rule == rule) {
                let parents = own.iter().filter(|it| it.class == link.parent);
                let values: BTreeSet<String> = parents.filter_map(|it| column_text(&link.equals, &it.record)).collect();
                own.extend(self.parts(link, &values)?);
            }
            all.extend(own);
        }
        Ok(all)
    }

    /// The entities that each record belongs to. Records are given by class and canonical bytes.
    pub fn owners(&self, records: &[(&str, &[u8])]) -> Result<Vec<BTreeSet<EntityName>>, ViewError> {
        let mut found = vec![BTreeSet::new(); records.len()];
        // The position of the original record, the rule whose links led here, and the record that was reached.
        let mut level: Vec<(usize, Option<usize>, &str, Vec<u8>)> =
            records.iter().enumerate().map(|(at, (class, record))| (at, None, *class, record.to_vec())).collect();
        for _ in 0..DEPTH_MAX {
            for (at, rule, class, record) in &level {
                let is_own_root = self.roots.get(class).is_some_and(|root| rule.is_none_or(|rule| rule == root.rule));
                if let Some(entities) = found.get_mut(*at).filter(|_| is_own_root) {
                    entities.extend(self.name(class, record)?);
                }
            }
            let mut next = Vec::new();
            for link in &self.links {
                let mut wanted: BTreeMap<String, BTreeSet<usize>> = BTreeMap::new();
                for (at, _, _, record) in
                    level.iter().filter(|it| it.2 == link.part && it.1.is_none_or(|rule| rule == link.rule))
                {
                    for value in link.parent_values(record) {
                        wanted.entry(value).or_default().insert(*at);
                    }
                }
                for parent in self.holding(&link.parent, &link.equals, &wanted.keys().cloned().collect())? {
                    let origins = column_text(&link.equals, &parent.record).and_then(|value| wanted.get(&value));
                    let origins = origins.into_iter().flatten();
                    next.extend(origins.map(|at| (*at, Some(link.rule), link.parent.as_str(), parent.record.clone())));
                }
            }
            level = next;
        }
        Ok(found)
    }

    /// Whether a part shares its key with the root, as the tables of an inheritance chain do.
    fn is_one_to_one(&self, link: &Link) -> bool {
        let is_key = |class: &str, column| self.classes.get(class).is_some_and(|it| is_whole_key(it.schema(), column));
        self.roots.contains_key(link.parent.as_str())
            && is_key(&link.part, &link.column)
            && is_key(&link.parent, &link.equals)
    }

    fn parts(&self, link: &Link, values: &BTreeSet<String>) -> Result<Vec<EntityRecord>, ViewError> {
        match self.classes.get(link.part.as_str()).filter(|_| link.below.is_some() && !values.is_empty()) {
            Some(class) => select(class, &|record| Ok(link.parent_values(record).iter().any(|it| values.contains(it)))),
            None => self.holding(&link.part, &link.column, values),
        }
    }

    /// The records of a class that have one of these values in a column.
    fn holding(&self, class: &str, column: &Column, values: &BTreeSet<String>) -> Result<Vec<EntityRecord>, ViewError> {
        let Some(view) = self.classes.get(class).filter(|_| !values.is_empty()) else { return Ok(Vec::new()) };
        if !is_whole_key(view.schema(), column) {
            return select(view, &|record| Ok(column_text(column, record).is_some_and(|it| values.contains(&it))));
        }
        let (mut reader, mut found) = (view.reader(), Vec::new());
        for value in values {
            for key in parse_key(view.schema(), &value.replace('%', "%25").replace(',', "%2C"))? {
                let record = view.find(&mut reader, &key)?;
                found.extend(record.map(|it| EntityRecord { class: class.to_owned(), key, record: it.record }));
            }
        }
        Ok(found)
    }
}

fn is_whole_key(schema: &ClassSchema, column: &Column) -> bool {
    matches!(&schema.key, KeySpec::Columns(key) if *key == [column.id])
}

/// Decides whether a record is wanted.
type Filter<'f> = dyn Fn(&[u8]) -> Result<bool, ViewError> + 'f;

fn select<S: ObjectStore>(class: &ClassView<'_, S>, is_wanted: &Filter<'_>) -> Result<Vec<EntityRecord>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let mut found = Vec::new();
    class.for_each_leaf(|leaf| {
        for at in 0..leaf.len() {
            if is_wanted(leaf.record(at))? {
                let (key, record) = (leaf.key(at).to_vec(), leaf.record(at).to_vec());
                found.push(EntityRecord { class: class.name().to_owned(), key, record });
            }
        }
        Ok::<_, ViewError>(())
    })?;
    Ok(found)
}
