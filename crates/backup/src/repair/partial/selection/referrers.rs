//! Visits the records that referred to others in the snapshot: it restores the parts that a deletion took, continues
//! through those that survived, and notes the rest.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use strongroom_connector::live::Hold;
use strongroom_connector::row::{Row, Value};
use strongroom_core::graph::{Incoming, Kind};
use strongroom_core::record::ColumnId;

use super::classes::Class;
use super::cleared::LinkState;
use super::{Counterpart, NodeId, Reach, Selection, VISITS_PER_CHANGE};
pub(super) use crate::repair::partial::columns::names_parent;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::session::{RECORDS_MAX, too_much};
use crate::repair::partial::snapshot::Wanted;

/// Listing a record's parts reads their whole class. Larger classes are only named, so that a restore without its parts
/// stays fast.
const LISTED_RECORDS_MAX: u64 = 100_000;

/// A reference, seen from the record that it leads to.
pub(super) struct Relation {
    /// Whether the referrers are parts of any record that they refer to.
    pub(super) is_part: bool,
    /// Whether they can't have outlived its deletion.
    is_dependent: bool,
    /// Whether a deletion may have cleared the reference.
    is_clearable: bool,
}

/// A record whose referrers are wanted.
struct Referenced {
    node: NodeId,
    reference: String,
    is_owner: bool,
}

/// For one class of referrers: the referenced records, by the referring columns and their values.
type Search = BTreeMap<Vec<ColumnId>, HashMap<Vec<Value>, Vec<Referenced>>>;

impl Selection<'_, '_> {
    pub(super) fn visit_referrers(&mut self, level: &[NodeId]) -> Result<(), PartialError> {
        let mut searches = BTreeMap::new();
        for id in level {
            self.add_searches(*id, &mut searches)?;
        }
        for (class, search) in searches {
            let wanted: Wanted = search.iter().map(|(it, by)| (it.clone(), by.keys().cloned().collect())).collect();
            let has_parts = search.values().flat_map(HashMap::values).flatten().any(|it| it.is_owner);
            let is_needed = has_parts && self.inputs.asked.with_owned;
            // Half of the walk's budget is reserved for the records that the restore needs.
            let has_room = is_needed || self.nodes.0.len() < RECORDS_MAX * VISITS_PER_CHANGE / 2;
            let found = if has_room { self.inputs.rows.holding(&class, &wanted) } else { Err(too_much()) };
            let rows = match found {
                Err(PartialError::TooMuch { .. }) if !is_needed => {
                    self.omissions.unchecked.insert(class, "there are too many of them".to_owned());
                    continue;
                }
                rows => rows?,
            };
            let referrers = self.nodes_of(&class, rows)?;
            self.locate(&referrers, Hold::Nothing)?;
            for referrer in referrers {
                // A rule may apply to only some of the records that have the values.
                for reference in self.inputs.related.references(&class, &self.nodes[referrer].row)? {
                    let values = self.nodes[referrer].row.values(&reference.columns);
                    let referenced = values.and_then(|values| search.get(&reference.columns)?.get(&values));
                    for referenced in referenced.into_iter().flatten().filter(|it| it.reference == reference.name) {
                        self.visit_referrer(referrer, &reference.columns, referenced);
                    }
                }
            }
        }
        Ok(())
    }

    fn add_searches(&mut self, id: NodeId, searches: &mut BTreeMap<String, Search>) -> Result<(), PartialError> {
        let (node, asked) = (&self.nodes[id], self.inputs.asked);
        if !asked.with_owned && (!node.is_deleted() || self.inputs.is_target_empty) {
            return Ok(());
        }
        let (class, is_main) = (Rc::clone(&node.class), node.is_deleted() || node.reach == Some(Reach::Named));
        for incoming in self.inputs.related.incoming(&class.schema.name, &node.row)? {
            let Some(relation) = self.relation(&class, &incoming)? else { continue };
            let is_owner = relation.is_part || is_main && relation.is_dependent;
            let is_only_listed = !asked.with_owned && !relation.is_clearable;
            if !(is_main || is_owner) || asked.classes.contains(&incoming.class) || is_only_listed && class.is_whole {
                continue;
            }
            if is_only_listed && self.inputs.rows.count(&incoming.class) > LISTED_RECORDS_MAX {
                self.omissions.uncounted.insert(incoming.class);
            } else if let Some(values) = Row::from_bytes(&incoming.values.cells)?.values(&incoming.values.columns) {
                let search = searches.entry(incoming.class).or_default().entry(incoming.values.columns).or_default();
                search.entry(values).or_default().push(Referenced {
                    node: id,
                    reference: incoming.reference,
                    is_owner,
                });
            }
        }
        Ok(())
    }

    /// Classifies a reference to a class. `None` for that of a log, which outlives what it refers to.
    pub(super) fn relation(&mut self, class: &Class, incoming: &Incoming) -> Result<Option<Relation>, PartialError> {
        let Some((plan, reference)) = self.inputs.related.reference(incoming) else { return Ok(None) };
        let is_declared = reference.kind == Kind::Declared;
        if plan.may_dangle() && !is_declared && !reference.owner {
            return Ok(None);
        }
        let columns = || reference.columns.iter().filter_map(|id| plan.schema().column(*id));
        let is_required = is_declared && columns().all(|column| !column.nullable);
        let is_tree = incoming.class == class.schema.name && columns().any(names_parent);
        let mut is_part = incoming.belongs || is_tree;
        if let Some(table) = class.target().filter(|_| is_declared && !is_part) {
            if table.cascading.get().is_none() {
                drop(table.cascading.set(self.session.session.cascading(&table.planned.live)?));
            }
            let mut cascading = table.cascading.get().into_iter().flatten();
            is_part =
                cascading.any(|it| it.class == incoming.class && it.columns.iter().eq(columns().map(|c| &c.name)));
        }
        let is_dependent = !plan.may_dangle() && (is_required || reference.kind == Kind::Generic);
        Ok(Some(Relation { is_part, is_dependent, is_clearable: !is_required }))
    }

    fn visit_referrer(&mut self, id: NodeId, columns: &[ColumnId], referenced: &Referenced) {
        let (node, parent) = (&self.nodes[id], &self.nodes[referenced.node]);
        // A copy takes no further objects along with the records that it refers to.
        let is_other_object = self.is_copying() && node.has_name() && node.surrogate_key().is_some();
        let is_sibling = parent.reach == Some(Reach::Referenced)
            && (is_other_object || parent.siblings.contains(&node.class.schema.name));
        let mut is_part = referenced.is_owner && self.inputs.asked.with_owned && !is_sibling;
        if node.is_deleted() && !is_part {
            if matches!(node.counterpart, Counterpart::Unknown) {
                self.report_unchecked(id);
            } else if referenced.is_owner && !self.inputs.asked.with_owned {
                self.omissions.owned.insert(id);
            } else {
                self.omissions.missing.insert(id);
            }
        }
        let (node, is_recreated) = (&self.nodes[id], self.nodes[referenced.node].is_deleted());
        if node.live().is_some() && node.origin.is_none() && self.is_original(node) {
            let state = match node.link(columns) {
                LinkState::Cleared => LinkState::Cleared,
                _ if self.inputs.adaptation.new_keys && is_recreated => LinkState::Changed,
                _ if self.inputs.adaptation.new_keys => LinkState::Intact,
                state => state,
            };
            if state == LinkState::Cleared && (is_recreated || self.inputs.policy.overwrite_needed) {
                self.relink(id, columns, referenced.node);
            } else if state != LinkState::Intact {
                self.report_unlinked(id, columns, state);
                is_part = false;
            }
        }
        if is_part {
            self.add_part(referenced.node, id);
        }
    }
}
