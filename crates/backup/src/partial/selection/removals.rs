//! Protects what depends on the records that a revert deletes: a kept record keeps its parts, and a reference that no
//! engine checks is not left dangling.

use std::collections::{BTreeMap, HashMap};

use strongroom_connector::row::{Row, Value};
use strongroom_core::graph::rules::ANY_CLASS;
use strongroom_core::graph::{Kind, Target};
use strongroom_core::record::ColumnId;

use super::{NodeId, Selection};
use crate::partial::conflict::Conflict;
use crate::partial::error::PartialError;
use crate::partial::orphans::Dependency;

/// An undeclared reference, by its class, name and columns.
type Reference = (String, String, Vec<ColumnId>);

impl Selection<'_, '_> {
    fn position(&self, id: NodeId) -> Option<usize> {
        self.dependencies.records.get(id.0).copied().flatten()
    }

    fn is_removed(&self, id: NodeId) -> bool {
        self.nodes[id].change.as_ref().is_some_and(|it| it.is_removal) && self.position(id).is_some()
    }

    pub(super) fn check_removals(&mut self) -> Result<(), PartialError> {
        let (related, mut searches) = (self.inputs.related, BTreeMap::<Reference, HashMap<Vec<Value>, NodeId>>::new());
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
            for incoming in related.incoming(&name, &row)? {
                if related
                    .reference(&incoming)
                    .is_some_and(|(plan, it)| it.kind != Kind::Declared && !plan.may_dangle())
                    && let Some(values) = Row::from_bytes(&incoming.values.cells)?.values(&incoming.values.columns)
                {
                    searches
                        .entry((incoming.class, incoming.reference, incoming.values.columns))
                        .or_default()
                        .insert(values, id);
                }
            }
        }
        searches.iter().try_for_each(|(reference, removed)| self.check_referrers(reference, removed))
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

    fn check_referrers(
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
                    .push((at, Conflict::Referred { class: name.clone(), key: row.key_text(table.schema()) }));
            }
        }
        Ok(())
    }
}
