//! Gives new records fresh keys, and rewrites references to the keys that their parents have in the target.
//!
//! Only keys that are a single number are replaced. A UUID or a name that the target lacks is free.

use serde_json::Value as Json;
use strongroom_connector::live::{Hold, LiveClass};
use strongroom_connector::row::{Row, key_columns};
use strongroom_connector::source::Finding;
use strongroom_core::graph::{Kind, Target};
use strongroom_core::record::{Codec, Column, ColumnId};

use super::{Node, NodeId, Parent, Selection};
use crate::repair::partial::conflict::Conflict;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::session::RECORDS_MAX;
use crate::snapshot::values::{parse, text, with_fields};

/// The longest chain of keys that are themselves references.
const CHAIN_MAX: usize = 32;

impl Node {
    /// The parent and its column that a column refers to.
    pub(super) fn parent_by(&self, column: ColumnId) -> Option<(NodeId, ColumnId)> {
        // The root of an inheritance chain names its subclass, but the key originates in the root.
        let is_to_subclass = |it: &Parent| it.kind == Kind::Generic && self.class.is_inheritance(&it.columns);
        self.parents().iter().filter(|it| it.kind != Kind::Embedded && !is_to_subclass(it)).find_map(|parent| {
            let mut pairs = parent.columns.iter().rev().zip(parent.target_columns.iter().rev());
            pairs.find(|(own, _)| **own == column).map(|(_, target)| (parent.node, *target))
        })
    }

    /// The key column, if the key is a number without a meaning.
    pub(super) fn surrogate_key(&self) -> Option<ColumnId> {
        let [key] = *key_columns(&self.class.schema) else { return None };
        let is_number = text(self.class.schema.column(key)?, &self.row)?.parse::<i64>().is_ok();
        let is_text = ["char", "text"].iter().any(|it| {
            self.class.schema.column(key).is_some_and(|column| column.source_type.to_lowercase().contains(it))
        });
        (is_number && !is_text && self.parent_by(key).is_none()).then_some(key)
    }
}

impl Selection<'_, '_> {
    pub(super) fn allocate_keys(&mut self) -> Result<(), PartialError> {
        if !self.inputs.adaptation.new_keys {
            return Ok(());
        }
        let written: Vec<NodeId> = self.nodes.ids().filter(|id| self.nodes[*id].is_written()).collect();
        let parents: Vec<NodeId> = written.iter().flat_map(|id| self.nodes[*id].parents()).map(|it| it.node).collect();
        self.locate(&parents, Hold::Nothing)?;
        let is_new = |id: &NodeId| self.nodes[*id].live().is_none() && self.nodes[*id].surrogate_key().is_some();
        for (class, nodes) in self.by_class(written.into_iter().filter(is_new)) {
            let Some(table) = class.target() else { continue };
            let (name, [key]) = (&class.schema.name, key_columns(table.schema())) else { continue };
            let Some(first) = self.first_new_key(&table.planned.live, *key)? else {
                self.gathered.refusals.push(format!("{name}: the target has no new keys for it; leave --new-keys out"));
                continue;
            };
            let is_row_id = table.schema().column(*key).is_some_and(|column| column.codec == Codec::Dynamic);
            if !table.planned.live.defaults.contains(key) && !is_row_id {
                let message = format!(
                    "the database does not generate its keys, so new records get the keys from {first} on. If the \
                     application has a counter of its own, advance it"
                );
                self.gathered.findings.push(Finding::warning(name, message));
            }
            for (id, key) in nodes.into_iter().zip(first..=i64::MAX) {
                self.nodes[id].new_key = Some(key);
            }
        }
        Ok(())
    }

    /// The first of the keys for a class's new records. It stays the same from the plan to the restore, unless the
    /// application has used a key in the meantime.
    pub(super) fn first_new_key(&mut self, class: &LiveClass, key: ColumnId) -> Result<Option<i64>, PartialError> {
        let (Some(next), Some(column)) = (self.session.session.next_key(class, key)?, class.schema.column(key)) else {
            return Ok(None);
        };
        // The keys of the snapshot's other deleted records stay free for them.
        let last = if self.is_copying() { None } else { self.inputs.rows.last(&class.schema.name)? };
        let last = last.and_then(|row| text(column, &row)?.parse::<i64>().ok());
        let next = last.map_or(next, |last| next.max(last.saturating_add(1)));
        let first = *self.inputs.first_keys.borrow_mut().entry(class.schema.name.clone()).or_insert(next);
        let issued: Vec<_> = (first..next).take(RECORDS_MAX).map(|it| vec![parse(column, &it.to_string())]).collect();
        let is_free = self.session.find(class, &[key], &issued, Hold::Nothing)?.iter().all(Vec::is_empty);
        Ok(Some(if is_free { first } else { next }))
    }

    /// The value that a key or a referenced column of a record will have in the target.
    fn mapped(&self, mut id: NodeId, mut column: ColumnId) -> Option<String> {
        for _ in 0..CHAIN_MAX {
            let node = &self.nodes[id];
            if let Some(live) = node.live() {
                return text(node.class.target()?.column_for(column)?, live);
            }
            if let Some(key) = node.new_key.filter(|_| node.surrogate_key() == Some(column)) {
                return Some(key.to_string());
            }
            match node.parent_by(column) {
                Some(parent) => (id, column) = parent,
                None => return text(node.class.schema.column(column)?, &node.row),
            }
        }
        None
    }

    /// A record's row with the target's values in those of some columns that are keys or references.
    pub(super) fn with_mapped_columns(&self, id: NodeId, columns: &[ColumnId]) -> Row {
        let node = &self.nodes[id];
        let fields = columns.iter().filter_map(|column| {
            let own = key_columns(&node.class.schema).contains(column).then_some((id, *column));
            let (source, source_column) = own.or_else(|| node.parent_by(*column))?;
            Some((*column, Some(parse(node.class.schema.column(*column)?, &self.mapped(source, source_column)?))))
        });
        with_fields(&node.row, fields)
    }

    /// A record's row with its key and all references mapped. Those that can't be mapped become conflicts.
    pub(super) fn with_new_keys(&self, id: NodeId, conflicts: &mut Vec<Conflict>) -> Result<Row, PartialError> {
        let node = &self.nodes[id];
        let mut row = self.with_mapped_columns(id, &node.row.columns());
        // A copied column must not keep a key of the snapshot, even if its path leads nowhere in the target.
        let unmapped = node.parents().iter().filter(|it| !node.writes(it) && self.nodes[it.node].stays_deleted());
        let is_copied = |id: &&ColumnId| {
            node.class.schema.column(**id).is_some_and(|it| node.class.rule.copied.contains_key(&it.name))
        };
        row = with_fields(&row, unmapped.flat_map(|it| &it.columns).filter(is_copied).map(|column| (*column, None)));
        let is_written = |it: &ColumnId| node.origin.is_some() || node.fields.iter().any(|(column, _)| column == it);
        let is_written = |it: &ColumnId| is_written(it) && !node.stale.contains(it);
        for parent in node.parents().iter().filter(|it| node.writes(it) && it.columns.iter().all(is_written)) {
            let target = &self.nodes[parent.node];
            if target.live().is_none() && target.origin.is_none() {
                conflicts.push(target.conflicts.first().cloned().unwrap_or_else(|| Conflict::MissingParent {
                    reference: parent.name.clone(),
                    class: target.class.schema.name.clone(),
                    values: target.row.key_text(&target.class.schema),
                    in_snapshot: true,
                }));
            } else if parent.kind == Kind::Embedded && !self.map_in_document(node, parent, &mut row)? {
                let reason =
                    format!("{} refers to {}, which has another key in the target", parent.name, target.name());
                conflicts.push(Conflict::Unmapped { reason });
            }
        }
        Ok(row)
    }

    /// Replaces a parent's key in a JSON document. Returns false if the key is stored in another form.
    fn map_in_document(&self, node: &Node, parent: &Parent, row: &mut Row) -> Result<bool, PartialError> {
        let target = &self.nodes[parent.node];
        let ([column], [key]) = (&parent.columns[..], &parent.target_columns[..]) else { return Ok(false) };
        let old = target.class.schema.column(*key).and_then(|key| text(key, &target.row));
        let (Some(old), Some(new)) = (old, self.mapped(parent.node, *key)) else { return Ok(false) };
        let Some(column) = node.class.schema.column(*column).filter(|_| old != new) else { return Ok(true) };
        let (Some(original), Some(mut mapped)) = (document(column, &node.row), document(column, row)) else {
            return Ok(false);
        };
        let (mut candidates, mut is_mapped) = (Vec::new(), false);
        find_scalars(&original, &old, "", &mut candidates);
        for pointer in &candidates {
            // The same number may also be a quantity, or the key of another class. It is this reference if the
            // reference remains when all its other occurrences are removed.
            let mut alone = original.clone();
            for other in candidates.iter().filter(|other| *other != pointer) {
                alone.pointer_mut(other).map(Json::take);
            }
            let references =
                self.inputs.related.references(&node.class.schema.name, &with_document(&node.row, column, &alone))?;
            let is_parent = |target: &Target| match target {
                Target::Record(it) => self.by_key.get(&(it.class.clone(), it.key.clone())) == Some(&parent.node),
                _ => false,
            };
            if references.iter().any(|it| it.name == parent.name && is_parent(&it.target))
                && let Some(value) = mapped.pointer_mut(pointer)
            {
                *value = new
                    .parse::<i64>()
                    .ok()
                    .filter(|_| value.is_number())
                    .map_or_else(|| new.as_str().into(), Json::from);
                is_mapped = true;
            }
        }
        *row = with_document(row, column, &mapped);
        Ok(is_mapped)
    }
}

fn document(column: &Column, row: &Row) -> Option<Json> {
    serde_json::from_str(&text(column, row)?).ok()
}

fn with_document(row: &Row, column: &Column, document: &Json) -> Row {
    with_fields(row, [(column.id, Some(parse(column, &document.to_string())))])
}

/// Collects the JSON pointers of the strings and numbers that equal a text.
fn find_scalars(value: &Json, wanted: &str, pointer: &str, found: &mut Vec<String>) {
    match value {
        Json::Array(items) => {
            for (at, item) in items.iter().enumerate() {
                find_scalars(item, wanted, &format!("{pointer}/{at}"), found);
            }
        }
        Json::Object(members) => {
            for (name, member) in members {
                find_scalars(
                    member,
                    wanted,
                    &format!("{pointer}/{}", name.replace('~', "~0").replace('/', "~1")),
                    found,
                );
            }
        }
        Json::String(text) if text == wanted => found.push(pointer.to_owned()),
        Json::Number(number) if number.to_string() == wanted => found.push(pointer.to_owned()),
        _ => {}
    }
}
