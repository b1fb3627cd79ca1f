//! Restores the fields of surviving records that a deletion cleared, if they are still empty.

use strongroom_connector::live::Hold;
use strongroom_core::graph::rules::Holds;
use strongroom_core::profile::names_class;
use strongroom_core::record::{CellKind, Cells, ClassSchema, Column, ColumnId};

use super::{Node, NodeId, Selection};
use crate::repair::partial::error::PartialError;
use crate::repair::partial::orphans::Dependency;
use crate::snapshot::values::{members, parse, text};

/// What has become of a reference since the snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LinkState {
    Intact,
    Cleared,
    /// It leads to another record.
    Changed,
}

impl Node {
    /// Compares some referring columns with the target's row. A column that the target lacks counts as intact.
    pub(super) fn link(&self, columns: &[ColumnId]) -> LinkState {
        let state = |id: &ColumnId| {
            let (from, to) = (self.class.schema.column(*id)?, self.class.target()?.column_for(*id)?);
            let (live, before) = (self.live()?, text(from, &self.row));
            let value = live.value(to.id);
            // Products without foreign keys write 0 for no reference.
            let is_declared = self.class.schema.references.iter().any(|it| it.columns.contains(id));
            Some(if value == self.row.value(*id) || before.is_some() && before == text(to, live) {
                LinkState::Intact
            } else if value.is_none_or(|it| it == parse(to, "") || !is_declared && it == parse(to, "0")) {
                LinkState::Cleared
            } else {
                LinkState::Changed
            })
        };
        columns.iter().filter_map(state).max().unwrap_or(LinkState::Intact)
    }
}

impl Selection<'_, '_> {
    /// Sets a cleared reference again, with the fields that were cleared together with it.
    pub(super) fn relink(&mut self, id: NodeId, columns: &[ColumnId], cause: NodeId) {
        let node = &self.nodes[id];
        let column = |name: &String| node.class.schema.column_ignoring_case(name).map(|column| column.id);
        let groups = node.class.rule.cleared_with.iter();
        let groups = groups.filter(|(reference, _)| column(reference).is_some_and(|it| columns.contains(&it)));
        let others = groups.flat_map(|(_, others)| others).filter_map(column);
        let others: Vec<ColumnId> = others.filter(|it| node.link(&[*it]) == LinkState::Cleared).collect();
        self.nodes[id].fields.extend(columns.iter().chain(&others).map(|column| (*column, None)));
        self.depend(cause, Dependency::Owns, id);
    }

    /// A record with two owners links them, and its deletion may have cleared a direct reference between them: an
    /// interface loses its cable when the cable's end is deleted. This applies to the references in `cleared_with`.
    pub(super) fn relink_owners(&mut self, link: NodeId) -> Result<(), PartialError> {
        let node = &self.nodes[link];
        let owners: Vec<NodeId> = node.parents().iter().filter(|it| it.is_owner).map(|it| it.node).collect();
        if owners.len() < 2 || !node.is_deleted() {
            return Ok(());
        }
        for owner in &owners {
            if self.nodes[*owner].class.rule.cleared_with.is_empty() || self.nodes[*owner].is_deleted() {
                continue;
            }
            self.resolve_parents(&[*owner])?;
            let node = &self.nodes[*owner];
            let has_rule = |id: &ColumnId| {
                node.class.schema.column(*id).is_some_and(|it| node.class.rule.cleared_with.contains_key(&it.name))
            };
            let between =
                node.parents().iter().filter(|it| owners.contains(&it.node) && it.columns.iter().any(has_rule));
            let cleared = between.filter(|it| node.link(&it.columns) == LinkState::Cleared);
            for parent in cleared.cloned().collect::<Vec<_>>() {
                self.relink(*owner, &parent.columns, link);
            }
        }
        Ok(())
    }

    /// Puts the values of re-created custom fields back into the documents that have lost them.
    pub(super) fn restore_custom_field_values(&mut self, level: &[NodeId]) -> Result<(), PartialError> {
        for rule in self.inputs.profile.into_iter().flat_map(|it| &it.references.embedded) {
            let Holds::Fields(definitions) = &rule.holds else { continue };
            let name = |node: &Node| {
                let is_recreated = names_class(&definitions.class, &node.class.schema.name) && node.is_deleted();
                text(node.class.schema.column_named(&definitions.name).filter(|_| is_recreated)?, &node.row)
            };
            let fields: Vec<_> = level.iter().filter_map(|id| Some((*id, name(&self.nodes[*id])?))).collect();
            if fields.is_empty() || !rule.path.is_empty() {
                continue;
            }
            for schema in self.inputs.related.schemas().filter(|it| names_class(&rule.class, &it.name)) {
                if let Some(column) = schema.column_named(&rule.column) {
                    self.restore_members(schema, column, &fields)?;
                }
            }
        }
        Ok(())
    }

    fn restore_members(
        &mut self,
        schema: &ClassSchema,
        column: &Column,
        fields: &[(NodeId, String)],
    ) -> Result<(), PartialError> {
        let may_have_value = |record: &[u8]| {
            Cells::new(record).flatten().find(|cell| cell.column == column.id).is_some_and(|cell| {
                let document = String::from_utf8_lossy(cell.bytes);
                matches!(cell.kind, CellKind::Blob | CellKind::TextBlob)
                    || fields.iter().any(|(_, name)| document.contains(name))
            })
        };
        let holders = self.nodes_of(&schema.name, self.inputs.rows.select(&schema.name, &may_have_value)?)?;
        self.locate(&holders, Hold::Nothing)?;
        for id in holders {
            let node = &self.nodes[id];
            let Some(table) = node.class.target() else {
                self.report_unchecked(id);
                continue;
            };
            let live = node.live().and_then(|live| members(table.column_for(column.id)?, live));
            let (Some(before), Some(live)) = (members(column, &node.row), live) else { continue };
            for (field, name) in fields.iter().filter(|(_, it)| before.contains_key(it) && !live.contains_key(it)) {
                self.nodes[id].fields.insert((column.id, Some(name.clone())));
                self.depend(*field, Dependency::Owns, id);
            }
        }
        Ok(())
    }
}
