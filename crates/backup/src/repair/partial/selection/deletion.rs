//! Adds what the deletion of the named records took and cleared, as the later snapshot shows it, and reports the rest of
//! that interval.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use strongroom_connector::live::Hold;
use strongroom_core::record::ColumnId;

use super::{Node, Reach, Selection};
use crate::repair::changeset::overlaps;
use crate::repair::events::{Change, ChangeId, Events, Fate, Remainder, Written};
use crate::repair::partial::error::PartialError;
use crate::repair::partial::orphans::Dependency;
use crate::repair::partial::plan::Origin;
use crate::snapshot::row_merge::changed_fields;

impl Selection<'_, '_> {
    /// Runs once the rules have selected all that they can.
    pub(super) fn add_consequences(&mut self, events: &Events) -> Result<(), PartialError> {
        let is_named = |node: &Node| node.reach == Some(Reach::Named) && !node.class.is_whole;
        let named = self.by_key.iter().filter(|(_, id)| is_named(&self.nodes[**id]));
        let mut named: Vec<ChangeId> = named.filter_map(|((class, key), _)| events.find(class, key)).collect();
        named.sort_unstable();
        let has_owner_rules = self.inputs.profile.is_some_and(|it| !it.references.owners.is_empty());
        let mut found = events.consequences(&named, !has_owner_rules, self.inputs.asked.with_references);
        let mut nodes = BTreeMap::new();
        for id in found.iter().flat_map(|(id, it)| it.needs.iter().chain(&it.replacements).chain([id])) {
            let change = &events[*id];
            nodes.insert(*id, self.node_of(&change.schema().name, change.key.clone(), change.row.clone())?);
        }
        self.locate(&nodes.values().copied().collect::<Vec<_>>(), Hold::Nothing)?;
        let node = |id: &ChangeId| nodes.get(id).map(|it| &self.nodes[*it]);
        found.retain(|id, _| {
            node(id).is_some_and(|it| {
                it.class.target().is_some() && (events[*id].fate != Fate::Removed || it.reuse().is_none())
            })
        });
        loop {
            let is_there = |id: &ChangeId| found.contains_key(id) || node(id).is_some_and(|it| !it.stays_deleted());
            let stranded = found
                .iter()
                .filter(|(_, it)| it.cause.is_some_and(|cause| !it.needs.iter().chain([&cause]).all(is_there)));
            let stranded: Vec<ChangeId> = stranded.map(|(id, _)| *id).collect();
            if stranded.is_empty() {
                break;
            }
            found.retain(|id, _| stranded.binary_search(id).is_err());
        }
        for (change, consequence) in &found {
            let Some((id, cause)) = nodes.get(change).zip(consequence.cause.and_then(|it| nodes.get(&it))) else {
                continue;
            };
            let was_written = self.nodes[*id].is_written();
            if events[*change].fate != Fate::Removed {
                let fields = untouched_fields(&self.nodes[*id], &events[*change], &consequence.fields);
                self.nodes[*id].fields.extend(fields);
            } else if self.nodes[*id].live().is_none() {
                self.write_whole(*id, Origin::Owned);
            }
            for added in consequence.replacements.iter().filter_map(|it| Some(&self.nodes[*nodes.get(it)?])) {
                let is_untouched = added.class.schema.is_keyless() || added.live() == Some(&added.row);
                if is_untouched && self.nodes[*id].is_written() {
                    self.deletions.push((Rc::clone(&added.class), added.row.clone(), Some(*id)));
                }
            }
            if !was_written {
                self.dependencies.optional.insert(id.0);
                self.depend(*cause, Dependency::Owns, *id);
                for needed in consequence.needs.iter().filter_map(|it| nodes.get(it)) {
                    self.depend(*id, Dependency::Needs, *needed);
                }
            }
        }
        Ok(())
    }

    /// Reports the changes of the interval that the selection does not take back.
    pub(super) fn report_remainder(&mut self) {
        let Some((events, command)) = self.inputs.events else { return };
        let asked = self.inputs.asked;
        let deleted = self
            .deletions
            .iter()
            .filter_map(|(class, row, _)| Some((&class.schema.name, class.target()?.key(row).ok()?)));
        let deleted: std::collections::HashSet<_> = deleted.collect();
        let filters: HashMap<&String, _> =
            self.classes.keys().map(|it| (it, self.inputs.filter.of(it).unwrap_or_default())).collect();
        let written = |change: &Change| {
            let class = &change.schema().name;
            let filter = filters.get(class);
            let is_whole = asked.classes.contains(class)
                && filter.is_some_and(|it| it.fields.is_empty() && it.conditions.is_empty());
            if is_whole && (asked.delete_extra || change.fate != Fate::Added)
                || deleted.contains(&(class, change.key.clone()))
            {
                return Written::All;
            }
            let Some(node) = self.by_key.get(&(class.clone(), change.key.clone())).map(|id| &self.nodes[*id]) else {
                return Written::Nothing;
            };
            let name = |(column, member): &(ColumnId, Option<String>)| {
                let column = &node.class.schema.column(*column)?.name;
                Some(member.as_ref().map_or_else(|| column.clone(), |member| format!("{column}.{member}")))
            };
            match node.origin {
                Some(Origin::Field) => Written::Fields(filter.map_or_default(|it| it.fields.clone())),
                Some(_) => Written::All,
                None if node.live().is_some_and(|it| change.fate == Fate::Removed || *it == node.row) => Written::All,
                None if node.fields.is_empty() => Written::Nothing,
                None => Written::Fields(node.fields.iter().filter_map(name).collect()),
            }
        };
        let Remainder { records, findings } = events.remainder(&written, command);
        self.inputs.records_left.set(records);
        self.gathered.findings.extend(findings);
    }
}

/// Those of some fields that the target still has as the deletion left them.
fn untouched_fields(node: &Node, change: &Change, fields: &[String]) -> Vec<(ColumnId, Option<String>)> {
    let (Some(live), Some(after), Some(table)) = (node.live(), &change.delta.after, node.class.target()) else {
        return Vec::new();
    };
    let edited = changed_fields(change.schema(), after, live);
    let resolve = |field: &String| {
        let mut steps = field.split('.');
        let column = change.schema().column_named(steps.next()?).filter(|it| table.map.same.contains(&it.id))?;
        let member = steps.next().filter(|_| live.value(column.id).is_some());
        let written = member.map_or_else(|| column.name.clone(), |member| format!("{}.{member}", column.name));
        (!edited.iter().any(|it| overlaps(it, &written))).then(|| (column.id, member.map(str::to_owned)))
    };
    fields.iter().filter_map(resolve).collect()
}
