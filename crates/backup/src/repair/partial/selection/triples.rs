//! Turns the selected records into the planner's input: rows in the target's schema, as wanted, expected and live.

use std::collections::{BTreeMap, HashSet};
use std::mem::take;
use std::rc::Rc;

use strongroom_connector::row::{Row, key_columns};
use strongroom_core::record::ColumnId;

use super::classes::{Class, Table};
use super::{Counterpart, Node, NodeId, Selection};
use crate::repair::changeset::overlaps;
use crate::repair::partial::columns::convert;
use crate::repair::partial::conflict::Conflict;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::keyless::label;
use crate::repair::partial::orphans::Dependency;
use crate::repair::partial::plan::{Base, Origin, Triple};
use crate::repair::partial::session::{RECORDS_MAX, ROW_BYTES_MAX, too_much};
use crate::snapshot::row_merge::with_selected;
use crate::snapshot::values::{is_equivalent, members, parse, with_fields, with_fields_of};

impl Selection<'_, '_> {
    pub(super) fn build_triples(&mut self) -> Result<(), PartialError> {
        self.dependencies.records = vec![None; self.nodes.0.len()];
        let mut written: Vec<NodeId> = self.nodes.ids().filter(|id| self.nodes[*id].is_written()).collect();
        written.sort_by_key(|id| self.nodes[*id].origin.is_none());
        let keyless: Vec<NodeId> = written.extract_if(.., |id| self.nodes[*id].lacks_key()).collect();
        self.lock_existing(&written)?;
        let mut keys = HashSet::new();
        for id in written {
            let class = Rc::clone(&self.nodes[id].class);
            let (Some(number), Some(table)) = (self.plan_class(&class), class.target()) else { continue };
            let planned = if self.nodes[id].change.is_some() {
                self.change_triple(id, number, table)?
            } else {
                Some(self.triple(id, number, table)?)
            };
            let Some((triple, mut conflicts)) = planned else {
                *self.gathered.unchanged.entry(number).or_default() += 1;
                continue;
            };
            if !keys.insert((number, triple.key.clone())) {
                let reason = "two records of the snapshot correspond to it".to_owned();
                conflicts.push(Conflict::Unmapped { reason });
            }
            let at = self.gathered.triples.len();
            self.gathered.seen.extend(conflicts.into_iter().map(|conflict| (at, conflict)));
            self.gathered.triples.push(triple);
            if let Some(record) = self.dependencies.records.get_mut(id.0) {
                *record = Some(at);
            }
        }
        self.push_copies(keyless)?;
        self.push_deletions()?;
        let rows = self.gathered.triples.iter().flat_map(|it| [&it.wanted, &it.live]).flatten();
        let bytes: usize = rows.map(|row| row.as_bytes().len()).sum();
        if self.gathered.triples.len() > RECORDS_MAX || bytes > ROW_BYTES_MAX { Err(too_much()) } else { Ok(()) }
    }

    /// Locks the existing rows that are written. The walk has read most of them without a lock.
    fn lock_existing(&mut self, written: &[NodeId]) -> Result<(), PartialError> {
        if !self.session.session.is_atomic() {
            return Ok(());
        }
        for (class, nodes) in self.by_class(written.iter().copied().filter(|id| self.nodes[*id].change.is_none())) {
            let Some(table) = class.target().filter(|_| !class.is_whole) else { continue };
            let rows: Vec<&Row> = nodes.iter().filter_map(|id| self.nodes[*id].live()).collect();
            let keys: Vec<_> = rows.iter().filter_map(|row| row.values(key_columns(table.schema()))).collect();
            let locked = self.session.by_keys(&table.planned.live, &keys)?;
            for row in rows {
                if locked.get(&table.key(row)?) != Some(row) {
                    return Err(PartialError::Moved);
                }
            }
        }
        Ok(())
    }

    pub(super) fn triple(
        &mut self,
        id: NodeId,
        class: usize,
        table: &Table,
    ) -> Result<(Triple, Vec<Conflict>), PartialError> {
        let (node, common) = (&self.nodes[id], &table.planned.common);
        let mut conflicts = node.conflicts.clone();
        let mapped = self.inputs.adaptation.new_keys.then(|| self.with_new_keys(id, &mut conflicts)).transpose()?;
        let mut wanted = table.map.translate(self.session.session, mapped.as_ref().unwrap_or(&node.row))?;
        let live = if let Counterpart::Found(live, _) = &node.counterpart { Some(live) } else { None };
        let stale: Vec<ColumnId> = node.stale.iter().flat_map(|column| table.map.targets(*column)).collect();
        wanted = with_fields_of(&wanted, live.unwrap_or(&Row::default()), &stale);
        let (key, key_text) = (table.key(&wanted)?, label(table.schema(), &wanted));
        let base = match live {
            None => Base::Unknown,
            Some(live) if node.origin.is_none() => {
                wanted = with_restored_fields(node, table, &wanted, live).only(|column| common.contains(&column));
                Base::Known(Some(live.clone()))
            }
            Some(live) if node.origin == Some(Origin::Field) => {
                let filter = self.inputs.filter.of(&node.class.schema.name).unwrap_or_default();
                let fields = target_fields(&node.class, table, &filter.fields);
                let merged = |row: &Row| {
                    with_selected(table.schema(), live, row, &|it| fields.iter().any(|field| overlaps(field, it)))
                };
                wanted = merged(&wanted);
                match self.base(table, &key, Some(&wanted), live)? {
                    Base::Known(Some(base)) => Base::Known(Some(merged(&base))),
                    base => base,
                }
            }
            Some(live) => {
                wanted = table.map.over(&wanted, live, common);
                self.base(table, &key, Some(&wanted), live)?
            }
        };
        if node.origin.is_some() {
            conflicts.extend(node.reuse());
            conflicts.extend(table.map.lost(&node.row).map(|it| Conflict::NoColumn { column: it.to_owned() }));
            // A column may have become NOT NULL since the snapshot.
            let nulls =
                node.class.schema.columns.iter().filter(|it| it.nullable).filter_map(|it| table.column_for(it.id));
            let nulls = nulls.filter(|column| !column.nullable && wanted.value(column.id).is_none());
            conflicts.extend(nulls.map(|column| Conflict::NoDefault { column: column.name.clone() }));
        }
        conflicts.dedup();
        let (origin, live) = (node.origin.unwrap_or(Origin::Relinked), live.cloned());
        Ok((Triple { class, key, key_text, origin, wanted: Some(wanted), base, live }, conflicts))
    }

    fn push_deletions(&mut self) -> Result<(), PartialError> {
        let mut deletions = take(&mut self.deletions);
        deletions.sort_by_key(|(class, row, _)| class.target().is_some_and(|it| it.lacks_key(row)));
        let mut keyless: BTreeMap<&str, (&Table, Vec<Row>)> = BTreeMap::new();
        for (class, row, _) in &deletions {
            if let Some(table) = class.target().filter(|it| it.lacks_key(row)) {
                keyless.entry(class.schema.name.as_str()).or_insert((table, Vec::new())).1.push(row.clone());
            }
        }
        for (table, rows) in keyless.into_values() {
            self.count_copies(table, &rows)?;
        }
        deletions.into_iter().try_for_each(|(class, row, owner)| self.push_deletion(&class, row, owner))
    }

    fn push_deletion(&mut self, class: &Class, row: Row, owner: Option<NodeId>) -> Result<(), PartialError> {
        let (Some(number), Some(table)) = (self.plan_class(class), class.target()) else { return Ok(()) };
        let nodes = if table.lacks_key(&row) {
            self.push_surplus(table, number, &row, None)
        } else {
            let (key, key_text) = (table.key(&row)?, row.key_text(table.schema()));
            let (base, origin) = (self.base(table, &key, None, &row)?, Origin::Asked);
            vec![self.push_triple(Triple { class: number, key, key_text, origin, wanted: None, base, live: Some(row) })]
        };
        for node in nodes {
            // A row that only replaced an optional part is optional too, and its removal needs no confirmation.
            if owner.is_some_and(|it| self.dependencies.optional.contains(&it.0))
                && let Some(triple) = self.position(node).and_then(|at| self.gathered.triples.get_mut(at))
            {
                triple.origin = Origin::Relinked;
                self.dependencies.optional.insert(node.0);
            }
            match owner {
                Some(owner) => self.depend(owner, Dependency::Owns, node),
                None => self.dependencies.roots.extend([node.0]),
            }
        }
        Ok(())
    }

    /// Adds a record that the snapshot lacks. The id that it returns is valid only in dependencies.
    pub(super) fn push_triple(&mut self, triple: Triple) -> NodeId {
        self.dependencies.records.push(Some(self.gathered.triples.len()));
        self.gathered.triples.push(triple);
        NodeId(self.dependencies.records.len() - 1)
    }

    /// The state in which the target is expected to have a record: that of the source's newest snapshot. Columns that
    /// are derived, or that this snapshot lacks, are not compared.
    pub(super) fn base(
        &self,
        table: &Table,
        key: &[u8],
        wanted: Option<&Row>,
        live: &Row,
    ) -> Result<Base, PartialError> {
        if wanted == Some(live) {
            return Ok(Base::Unknown);
        }
        let Some(newest) = self.inputs.newest else { return Ok(Base::Known(wanted.cloned())) };
        let name = &table.schema().name;
        let (Some(schema), Some(row)) = (newest.schema(name), newest.row(name, key)?) else {
            return Ok(Base::Known(None));
        };
        let compared = table.schema().columns.iter().filter(|column| !table.map.derived.contains(&column.id));
        let fields = compared.filter_map(|to| {
            let from =
                schema.column_named(&to.name).or(schema.column(to.id).filter(|_| table.map.same.contains(&to.id)))?;
            Some((to.id, row.value(from.id).map(|value| convert(&value, from.codec, to.codec))))
        });
        let base = self.with_erased_values(table, with_fields(live, fields), live)?;
        let equivalent = table.map.converted.iter().filter(|(_, to)| is_equivalent(to, &base, live));
        Ok(Base::Known(Some(with_fields_of(&base, live, &equivalent.map(|(_, to)| to.id).collect::<Vec<_>>()))))
    }
}

/// The target's names for some fields of the snapshot.
fn target_fields(class: &Class, table: &Table, fields: &[String]) -> Vec<String> {
    let mut names = Vec::new();
    for (column, field) in class.schema.columns.iter().flat_map(|it| fields.iter().map(move |field| (it, field))) {
        if let Some(members) = field.strip_prefix(&column.name).filter(|_| overlaps(field, &column.name)) {
            let targets = table.map.targets(column.id).filter_map(|id| table.schema().column(id));
            names.extend(targets.map(|it| format!("{}{members}", it.name)));
        }
    }
    names
}

/// The target's row with the snapshot's values in a record's selected fields.
pub(super) fn with_restored_fields(node: &Node, table: &Table, snapshot: &Row, live: &Row) -> Row {
    let mut row = live.clone();
    for (column, member) in &node.fields {
        let Some(member) = member else {
            row = with_fields_of(&row, snapshot, &table.map.targets(*column).collect::<Vec<_>>());
            continue;
        };
        let Some(column) = table.column_for(*column) else { continue };
        let (Some(mut before), Some(mut object)) = (members(column, snapshot), members(column, &row)) else { continue };
        object.remove(member);
        object.extend(before.remove_entry(member));
        if let Ok(object) = serde_json::to_string(&object) {
            row = with_fields(&row, [(column.id, Some(parse(column, &object)))]);
        }
    }
    row
}
