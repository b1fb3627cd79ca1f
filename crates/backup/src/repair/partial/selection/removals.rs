//! Protects what depends on the records that a revert deletes: a kept record keeps its parts, and a reference that no
//! engine checks is not left dangling.

use std::collections::{BTreeMap, HashMap};

use strongroom_connector::row::{Row, Value};
use strongroom_core::graph::rules::ANY_CLASS;
use strongroom_core::graph::{Kind, Target};
use strongroom_core::record::ColumnId;

use super::{NodeId, Selection};
use crate::repair::partial::conflict::Conflict;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::keyless::label;
use crate::repair::partial::orphans::Dependency;
use crate::snapshot::entity::Link;
use crate::snapshot::field::Field;
use crate::snapshot::values::{parse, text};

/// An undeclared reference, by its class, name and columns.
type Reference = (String, String, Vec<ColumnId>);

/// For each such reference, the records to delete by the values that would refer to them.
pub(super) type Searches = BTreeMap<Reference, HashMap<Vec<Value>, NodeId>>;

impl Selection<'_, '_> {
    pub(super) fn position(&self, id: NodeId) -> Option<usize> {
        self.dependencies.records.get(id.0).copied().flatten()
    }

    fn is_removed(&self, id: NodeId) -> bool {
        self.nodes[id].change.as_ref().is_some_and(|it| it.is_removal) && self.position(id).is_some()
    }

    pub(super) fn check_removals(&mut self) -> Result<(), PartialError> {
        if !self.nodes.ids().any(|id| self.is_removed(id)) {
            return Ok(());
        }
        let (related, mut searches) = (self.inputs.related, Searches::new());
        let has_owner_rules = self.inputs.profile.is_some_and(|it| !it.references.owners.is_empty());
        let shares_keys = related.schemas().flat_map(|it| &it.references).any(|it| it.class == ANY_CLASS);
        for id in self.nodes.ids().filter(|id| self.is_removed(*id)).collect::<Vec<_>>() {
            if shares_keys {
                self.check_move(id)?;
            }
            let (name, row) = (self.nodes[id].class.schema.name.clone(), self.nodes[id].row.clone());
            for reference in related.references(&name, &row)? {
                if let Target::Record(owner) = reference.target
                    && (reference.owner || !has_owner_rules && !reference.optional)
                    && let Some(owner) = self.by_key.get(&(owner.class, owner.key)).filter(|it| self.is_removed(**it))
                {
                    self.depend(*owner, Dependency::Owns, id);
                }
            }
            self.add_undeclared_referrers(id, &name, &row, &mut searches)?;
        }
        self.pair_replacements();
        self.inputs.entities.links.iter().try_for_each(|link| self.check_entities(link))?;
        searches.iter().try_for_each(|(reference, removed)| self.check_referrers(reference, removed))
    }

    /// Adds the searches for the rows that refer to a deleted one without a foreign key.
    pub(super) fn add_undeclared_referrers(
        &self,
        id: NodeId,
        class: &str,
        row: &Row,
        searches: &mut Searches,
    ) -> Result<(), PartialError> {
        let related = self.inputs.related;
        for incoming in related.incoming(class, row)? {
            if related.reference(&incoming).is_some_and(|(plan, it)| it.kind != Kind::Declared && !plan.may_dangle())
                && let Some(values) = Row::from_bytes(&incoming.values.cells)?.values(&incoming.values.columns)
            {
                let reference = (incoming.class, incoming.reference, incoming.values.columns);
                searches.entry(reference).or_default().insert(values, id);
            }
        }
        Ok(())
    }

    /// Keeps an added record if the removed one that it replaced can't come back. They share a name or a unique value.
    fn pair_replacements(&mut self) {
        let marks = |id: NodeId| {
            let (triple, table) = (self.gathered.triples.get(self.position(id)?)?, self.nodes[id].class.target()?);
            let row = triple.wanted.as_ref().or(triple.live.as_ref())?;
            let value = |column: &ColumnId| text(table.schema().column(*column)?, row);
            let values =
                table.planned.live.uniques.iter().map(|it| it.columns.iter().map(value).collect::<Option<Vec<_>>>());
            let marks = values.map(|it| Some(it?.join(","))).chain([table.identity.name(row.as_bytes())]).enumerate();
            Some(
                marks
                    .filter_map(|(at, mark)| Some((triple.class, at, mark?.trim().to_lowercase())))
                    .collect::<Vec<_>>(),
            )
        };
        let removed: Vec<NodeId> = self.nodes.ids().filter(|id| self.is_removed(*id)).collect();
        let is_created =
            |id: &NodeId| !removed.is_empty() && self.nodes[*id].change.is_some() && self.nodes[*id].live().is_none();
        let mut originals: HashMap<_, Option<NodeId>> = HashMap::new();
        for id in self.nodes.ids().filter(is_created) {
            for mark in marks(id).unwrap_or_default() {
                originals.entry(mark).and_modify(|ambiguous| *ambiguous = None).or_insert(Some(id));
            }
        }
        let original = |id: &NodeId| Some((*id, marks(*id)?.iter().find_map(|mark| *originals.get(mark)?)?));
        for (replacement, original) in removed.iter().filter_map(original).collect::<Vec<_>>() {
            self.depend(replacement, Dependency::Needs, original);
        }
    }

    /// Keeps all records of an added entity if one of them is kept, or if it has gained a part.
    fn check_entities(&mut self, link: &Link) -> Result<(), PartialError> {
        let mut entities: BTreeMap<String, (Vec<NodeId>, Vec<String>)> = BTreeMap::new();
        for id in self.nodes.ids().filter(|id| self.is_removed(*id) && self.nodes[*id].class.schema.name == link.parent)
        {
            if let Some(value) = text(&link.equals, &self.nodes[id].row) {
                entities.entry(value).or_default().0.push(id);
            }
        }
        if entities.is_empty() {
            return Ok(());
        }
        let values: Vec<_> = entities.keys().map(|value| vec![parse(&link.column, value)]).collect();
        for (class, row) in self.live_rows(&link.part, &[link.column.id], &values)? {
            let (Some(table), Some(value)) = (class.target(), text(&link.column, &row)) else { continue };
            let is_history = class.rule.is_history(|it| Field::new(table.schema(), it)?.inline_text(row.as_bytes()));
            let name = (link.part.clone(), table.key(&row)?);
            if is_history || class.is_history || class.is_derived {
                continue;
            }
            if !class.schema.is_keyless() && self.inputs.rows.row(&name.0, &name.1)?.is_some() {
                // The entity is older than the range.
                entities.remove(&value);
            } else if let Some((members, gained)) = entities.get_mut(&value) {
                match self.by_key.get(&name) {
                    Some(part) if self.is_removed(*part) => members.push(*part),
                    _ => gained.push(format!("{}:{}", name.0, label(table.schema(), &row))),
                }
            }
        }
        for (members, fields) in entities.into_values() {
            let Some((first, others)) = members.split_first() else { continue };
            let edited = self.position(*first).filter(|_| !fields.is_empty());
            self.gathered.seen.extend(edited.map(|at| (at, Conflict::Edited { fields, are_kept: false })));
            for other in others {
                self.depend(*first, Dependency::Owns, *other);
                self.depend(*first, Dependency::Needs, *other);
            }
        }
        Ok(())
    }

    /// A record that has changed its class looks like one removed and one added record. Deleting that would lose it.
    fn check_move(&mut self, id: NodeId) -> Result<(), PartialError> {
        let Some(triple) = self.position(id).and_then(|at| self.gathered.triples.get(at)) else { return Ok(()) };
        let Some((name, _)) = self.inputs.rows.row_of_any_class(&triple.key)? else { return Ok(()) };
        let original = self.by_key.get(&(name.class.clone(), name.key)).and_then(|it| self.position(*it));
        let both = self.position(id).into_iter().chain(original);
        self.gathered.seen.extend(both.map(|at| (at, Conflict::Moved { class: name.class.clone() })));
        Ok(())
    }

    pub(super) fn check_referrers(
        &mut self,
        reference: &Reference,
        removed: &HashMap<Vec<Value>, NodeId>,
    ) -> Result<(), PartialError> {
        let (name, reference, columns) = reference;
        for (class, row) in self.live_rows(name, columns, &removed.keys().cloned().collect::<Vec<_>>())? {
            let applies = self.inputs.related.references(name, &row)?.iter().any(|it| it.name == *reference);
            let parent = row.values(columns).and_then(|values| removed.get(&values)).copied();
            let parent = parent.filter(|_| applies && !class.is_history && !class.is_derived);
            let (Some(parent), Some(table)) = (parent, class.target()) else { continue };
            let lets_go = |id: &NodeId| {
                let triple = self.position(*id).and_then(|at| self.gathered.triples.get(at));
                triple.is_some_and(|it| it.wanted.as_ref().is_none_or(|it| !it.differing(&row, columns).is_empty()))
            };
            if let Some(referrer) = self.by_key.get(&(name.clone(), table.key(&row)?)).copied().filter(lets_go) {
                self.depend(parent, Dependency::Needs, referrer);
            } else if let Some(at) = self.position(parent) {
                self.gathered
                    .seen
                    .push((at, Conflict::Referred { class: name.clone(), key: label(table.schema(), &row) }));
            }
        }
        Ok(())
    }
}
