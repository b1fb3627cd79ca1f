//! Finds the rows that would refer to another record after a swap or a shift of keys is reverted.
//!
//! Such a key stays in use, so no foreign key notices that it passes to another record.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use strongroom_connector::live::Hold;
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_connector::source::Finding;
use strongroom_core::graph::Kind;
use strongroom_core::record::ColumnId;

use crate::repair::partial::columns::{convert_all, target_columns};
use crate::repair::partial::conflict::Conflict;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::keyless::label;
use crate::repair::partial::selection::omissions::KEYS_SHOWN_MAX;
use crate::repair::partial::selection::{NodeId, Selection};
use crate::repair::partial::snapshot::Wanted;

/// A reference to records whose keys pass to others.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Reference {
    class: String,
    columns: Vec<ColumnId>,
    /// The name of the profile's rule; `None` for a foreign key.
    rule: Option<String>,
}

/// For each reference, the referring values with the position of their record in the plan.
type Searches = BTreeMap<Reference, Vec<(Vec<Value>, usize)>>;

/// A row that got its reference after the transaction.
struct LaterChild {
    /// The position of the referenced record in the plan.
    parent: usize,
    class: String,
    key: String,
}

impl Selection<'_, '_> {
    pub(super) fn check_later_children(&mut self) -> Result<(), PartialError> {
        let (mut rekeyed, mut reinserted) = (Searches::new(), Searches::new());
        for id in self.nodes.ids() {
            let Some(at) = self.position(id) else { continue };
            if self.dependencies.rekeyed.contains(&id.0) {
                self.add_kept_references(id, at, &mut rekeyed)?;
            } else if self.is_reinserted(id) {
                self.add_kept_references(id, at, &mut reinserted)?;
            }
        }
        for (reference, parents) in rekeyed {
            for LaterChild { parent, class, key } in self.later_children(&reference, parents)? {
                self.gathered.seen.push((parent, Conflict::Referred { class, key }));
            }
        }
        self.warn_of_reinserted(reinserted)
    }

    fn is_reinserted(&self, id: NodeId) -> bool {
        let node = &self.nodes[id];
        let (Some(set), Some(expected)) = (self.inputs.changes, node.expected()) else { return false };
        [&node.row, expected].iter().any(|row| set.key_changes.was_deleted(&node.class.schema, row.as_bytes()))
    }

    /// It is no conflict, because applications also edit a record by deleting it and inserting it again.
    fn warn_of_reinserted(&mut self, searches: Searches) -> Result<(), PartialError> {
        let mut children = BTreeSet::new();
        for (reference, parents) in searches {
            let found = self.later_children(&reference, parents)?;
            children.extend(found.into_iter().map(|it| format!("{}:{}", it.class, it.key)));
        }
        if !children.is_empty() {
            let more = (children.len() > KEYS_SHOWN_MAX).then(|| format!("{} more", children.len() - KEYS_SHOWN_MAX));
            let shown: Vec<String> = children.into_iter().take(KEYS_SHOWN_MAX).chain(more).collect();
            let message = format!(
                "the transaction deleted keys and inserted them again with other values. If that shifted or swapped \
                 records, these later references will lead to another record, so check them: {}",
                shown.join("; ")
            );
            self.gathered.findings.push(Finding::warning("reused keys", message));
        }
        Ok(())
    }

    /// Adds the references that lead to a row both before and after it is overwritten.
    fn add_kept_references(&mut self, id: NodeId, at: usize, searches: &mut Searches) -> Result<(), PartialError> {
        let (node, related) = (&self.nodes[id], self.inputs.related);
        let rows = self.gathered.triples.get(at).and_then(|it| it.wanted.as_ref().zip(it.live.as_ref()));
        let (Some((wanted, live)), Some(expected), Some(table)) = (rows, node.expected(), node.class.target()) else {
            return Ok(());
        };
        for referrer in &table.planned.live.referrers {
            let to = &referrer.target_columns;
            if let Some(values) = live.values(to).filter(|_| wanted.differing(live, to).is_empty())
                && let Some(child) = self.session.class(&referrer.class, self.inputs.rows.schema(&referrer.class))?
            {
                let columns = target_columns(&child.schema, &referrer.columns);
                let values = convert_all(&values, table.schema(), to, &child.schema, &columns);
                let reference = Reference { class: referrer.class.clone(), columns, rule: None };
                searches.entry(reference).or_default().push((values, at));
            }
        }
        let before = related.incoming(&node.class.schema.name, expected)?;
        for it in related.incoming(&node.class.schema.name, &node.row)? {
            if before.contains(&it)
                && related.reference(&it).is_some_and(|(plan, it)| it.kind != Kind::Declared && !plan.may_dangle())
                && let Some(values) = Row::from_bytes(&it.values.cells)?.values(&it.values.columns)
            {
                let reference = Reference { class: it.class, columns: it.values.columns, rule: Some(it.reference) };
                searches.entry(reference).or_default().push((values, at));
            }
        }
        Ok(())
    }

    /// The referring rows that did not have this reference when the transaction ended.
    fn later_children(
        &mut self,
        reference: &Reference,
        parents: Vec<(Vec<Value>, usize)>,
    ) -> Result<Vec<LaterChild>, PartialError> {
        let (Reference { class, columns, rule }, inputs) = (reference, self.inputs);
        let child = self.session.class(class, inputs.rows.schema(class))?;
        let child = child.filter(|it| columns.iter().all(|id| it.schema.column(*id).is_some()));
        let (Some(child), Some(set)) = (child, inputs.changes) else { return Ok(Vec::new()) };
        let (values, positions): (Vec<_>, Vec<_>) = parents.into_iter().unzip();
        let found = self.session.find(&child, columns, &values, Hold::Nothing)?;
        if found.iter().all(Vec::is_empty) {
            return Ok(Vec::new());
        }
        // Rows without a key can only be counted.
        let is_identifying = |id: ColumnId| columns.contains(&id) || key_columns(&child.schema).contains(&id);
        let mut known: HashMap<Vec<u8>, i64> = HashMap::new();
        let mut count = |row: &Row, change: i64| {
            let count = known.entry(row.only(is_identifying).as_bytes().to_vec()).or_default();
            *count += change;
            *count
        };
        let stored = inputs.rows.holding(class, &Wanted::from([(columns.clone(), values.into_iter().collect())]))?;
        let deltas = set.classes.get(class).into_iter().flat_map(|it| it.records.values());
        let changes =
            deltas.map(|it| it.sides(set.purpose)).flat_map(|(old, new)| [old.zip(Some(-1)), new.zip(Some(1))]);
        for (row, change) in stored.values().map(|row| (row, 1)).chain(changes.flatten()) {
            count(row, change);
        }
        let mut children = Vec::new();
        for (parent, rows) in positions.into_iter().zip(found) {
            let mut later = Vec::new();
            for row in rows.iter().filter(|row| count(row, -1) < 0) {
                if rule.is_none()
                    || inputs.related.references(class, row)?.iter().any(|it| Some(&it.name) == rule.as_ref())
                {
                    later.push(label(&child.schema, row));
                }
            }
            // The plan is made twice, and must not depend on the order of the server's rows.
            later.sort_unstable();
            children.extend(later.into_iter().map(|key| LaterChild { parent, class: class.clone(), key }));
        }
        Ok(children)
    }
}
