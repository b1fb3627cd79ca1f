//! Selects the records of a revert. A field is written if it still has the expected value, passed over if it has the
//! wanted one, and a conflict otherwise.

use std::collections::BTreeSet;
use std::rc::Rc;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::live::Hold;
use strongroom_connector::row::Row;
use strongroom_connector::server_owned::is_server_owned;
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::profile::Role;
use strongroom_core::record::ColumnId;

use super::classes::{Class, Table};
use super::triples::with_restored_fields;
use super::{Counterpart, Node, NodeId, Selection};
use crate::repair::changeset::{ChangedClass, Deltas, Purpose, RecordDelta, overlaps};
use crate::repair::partial::conflict::Conflict;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::plan::{Base, OnConflict, Origin, Triple};
use crate::snapshot::row_merge::changed_fields;
use crate::snapshot::row_merge::{merge, with_selected};
use crate::snapshot::values::{text, with_fields_of};

/// The change of a node, whose row is the wanted state or, for a removal, the expected one.
pub(super) struct PendingChange {
    pub(super) expected: Option<Row>,
    pub(super) is_removal: bool,
    /// How many equal rows were added or removed.
    pub(super) copies: usize,
    /// The change as it was collected, if it includes someone else's.
    mixed: Option<Box<RecordDelta>>,
}

impl PendingChange {
    fn is_mixed(&self, field: &str) -> bool {
        self.mixed.iter().flat_map(|it| &it.mixed).any(|it| it.is_empty() || overlaps(it, field))
    }

    fn mixed_conflict(&self, fields: Vec<String>, are_kept: bool) -> Option<Conflict> {
        let users: BTreeSet<String> = self.mixed.as_ref()?.others.iter().cloned().collect();
        Some(Conflict::MixedAuthors { fields, users: Vec::from_iter(users), are_kept })
    }

    /// The new state of an existing record, and its conflicts. `skips` leaves the conflicting fields out, unless they
    /// are all that there is to write.
    fn apply(
        &self,
        class: &ChangedClass,
        table: &Table,
        [wanted, expected, live]: [&Row; 3],
        skips: bool,
    ) -> (Row, Vec<Conflict>) {
        let (mut edited, mut mixed, mut has_clean_field) = (BTreeSet::new(), BTreeSet::new(), false);
        let mut merged = merge(table.schema(), wanted, expected, live, &mut |field, is_edited| {
            if class.is_automatic(field) {
                // The application numbers its history rows by this member, and those stay.
                return !is_edited && !matches!(field.rsplit_once('.'), Some((_, "version")));
            } else if is_edited {
                edited.insert(field.to_owned());
            } else if self.is_mixed(field) {
                mixed.insert(field.to_owned());
            } else {
                has_clean_field = true;
            }
            true
        });
        if edited.is_empty() && mixed.is_empty() {
            let is_done = !has_clean_field && !class.edited_fields(wanted, expected).is_empty();
            return (if is_done { live.clone() } else { merged }, Vec::new());
        }
        let are_kept = skips && has_clean_field;
        if are_kept {
            merged = merge(table.schema(), wanted, expected, live, &mut |field, is_edited| {
                !is_edited && !self.is_mixed(field)
            });
        }
        let edited = (!edited.is_empty()).then(|| Conflict::Edited { fields: Vec::from_iter(edited), are_kept });
        let mixed = (!mixed.is_empty()).then(|| self.mixed_conflict(Vec::from_iter(mixed), are_kept)).flatten();
        (merged, edited.into_iter().chain(mixed).collect())
    }
}

impl Node {
    /// The state in which a revert expects the target to have the record.
    pub(super) fn expected(&self) -> Option<&Row> {
        self.change.as_ref()?.expected.as_ref()
    }
}

impl Selection<'_, '_> {
    /// Adds the changes that are reverted or reapplied, if there are any.
    pub(in crate::repair::partial) fn add_changes(&mut self) -> Result<(), PartialError> {
        let Some(set) = self.inputs.changes else { return Ok(()) };
        self.gathered.findings.extend(set.findings.iter().cloned());
        self.nodes.0.reserve(set.classes.values().map(|it| it.records.len()).sum());
        for (name, changes) in &set.classes {
            let class = self.class(name)?;
            let is_create_only = class.table.is_ok() && self.session.session.is_create_only(name)?;
            match &class.table {
                Ok(_) if is_create_only && !changes.class.is_named() => {
                    self.add_creations(&class, &changes.records, set.purpose)?;
                }
                Err(_) if changes.class.is_named() && !class.schema.is_keyless() => drop(self.plan_class(&class)),
                Err(unusable) => self.report_left(&class, changes.records.len(), &unusable.reason),
                Ok(table) if class.schema.is_keyless() => {
                    self.add_deltas(&class, &paired(table, &changes.records), set.purpose)?;
                }
                Ok(_) => self.add_deltas(&class, &changes.records, set.purpose)?,
            }
        }
        self.mark_key_changes()
    }

    /// Adds only the changes that create a record, and reports the others.
    fn add_creations(&mut self, class: &Rc<Class>, deltas: &Deltas, purpose: Purpose) -> Result<(), PartialError> {
        let (name, mut creations) = (&class.schema.name, deltas.clone());
        creations.retain(|_, delta| delta.sides(purpose).1.is_none());
        let left = deltas.len() - creations.len();
        if left > 0 {
            let message =
                format!("the changes of existing records ({left}). To write them, run it with --class {name}");
            self.gathered.findings.push(Caveat::LeftOut.finding(name, message));
        }
        self.add_deltas(class, &creations, purpose)
    }

    /// The conflict for the parts of a record whose key may have been used again inside the range.
    pub(super) fn reuse_in_range(&self, node: &Node) -> Option<Conflict> {
        let (changes, table) = (self.inputs.changes?.classes.get(&node.class.schema.name)?, node.class.target()?);
        changes.reused.get(&table.key(&node.row).ok()?)?;
        let holder = table.identity.name(node.live()?.as_bytes());
        Some(Conflict::KeyReused { record: node.name(), holder, is_certain: false })
    }

    fn report_left(&mut self, class: &Class, count: usize, reason: &str) {
        let note = if class.schema.is_keyless() { " (equal rows count once)" } else { "" };
        let message = format!("{count} of its changes can't be written{note}: {reason}");
        self.gathered.findings.push(Finding {
            severity: Severity::Incomplete,
            subject: class.schema.name.clone(),
            message,
        });
    }

    /// The columns that only the server or the application's rebuild steps may set in an existing record.
    fn unwritten_columns(&self, class: &Class) -> Vec<ColumnId> {
        let is_derived = |name: &str| self.inputs.profile.is_some_and(|it| it.facts(name).role == Role::Derived);
        let references = class.schema.references.iter().filter(|it| is_derived(&it.class));
        let owned = class.schema.columns.iter().filter(|column| is_server_owned(column)).map(|column| column.id);
        references.flat_map(|it| it.columns.iter().copied()).chain(owned).collect()
    }

    fn add_deltas(&mut self, class: &Rc<Class>, deltas: &Deltas, purpose: Purpose) -> Result<(), PartialError> {
        let referring: Vec<ColumnId> = class.schema.references.iter().flat_map(|it| it.columns.clone()).collect();
        let (unwritten, mut nodes) = (self.unwritten_columns(class), Vec::with_capacity(deltas.len()));
        for (key, delta) in deltas {
            let (wanted, expected) = delta.sides(purpose);
            let Some(row) = wanted.or(expected) else { continue };
            let row =
                expected.map_or_else(|| row.clone(), |it| with_fields_of(row, it, &row.differing(it, &unwritten)));
            let has_new_parents = expected.is_none_or(|it| !row.differing(it, &referring).is_empty());
            let id = self.node_of(&class.schema.name, key.clone(), row)?;
            let mixed = (!delta.mixed.is_empty()).then(|| Box::new(delta.clone()));
            let copies = delta.extra_copies as usize + 1;
            self.nodes[id].change =
                Some(PendingChange { expected: expected.cloned(), is_removal: wanted.is_none(), copies, mixed });
            self.nodes[id].parents = (!has_new_parents).then(Vec::new);
            for group in
                self.inputs.changes.iter().flat_map(|set| set.key_changes.groups_of(&class.schema, delta.rows()))
            {
                self.key_changes.entry(group).or_default().insert(id);
            }
            nodes.push(id);
        }
        self.dependencies.roots.extend(nodes.iter().map(|id| id.0));
        self.locate(&nodes, Hold::Change)?;
        let mut unidentified = 0;
        for id in nodes {
            let node = &self.nodes[id];
            if matches!(node.counterpart, Counterpart::Unknown) {
                unidentified += 1;
            } else if node.live().is_none()
                && node.change.as_ref().is_some_and(|it| it.expected.is_some() && !it.is_removal)
            {
                self.omissions.gone.insert(id);
            } else {
                self.write_whole(id, Origin::Reverted);
            }
        }
        self.report_lost_columns(class, deltas);
        if unidentified > 0 {
            self.report_left(class, unidentified, "their unique key contains NULL");
        }
        Ok(())
    }

    /// The triple of a changed record; `None` if the target already has it as wanted.
    pub(super) fn change_triple(
        &mut self,
        id: NodeId,
        class: usize,
        table: &Table,
    ) -> Result<Option<(Triple, Vec<Conflict>)>, PartialError> {
        let created = self.nodes[id].expected().is_none().then(|| self.triple(id, class, table)).transpose()?;
        let node = &self.nodes[id];
        let rules = self.inputs.changes.and_then(|set| set.classes.get(&node.class.schema.name)).map(|it| &it.class);
        let (Some(change), Some(rules)) = (&node.change, rules) else { return Ok(None) };
        let stamped = rules.with_stamps(self.session.session.update_stamps(&table.schema().name));
        let rules = stamped.as_ref().unwrap_or(rules);
        let edits = |row: &Row, live: &Row| later_edits(rules, table, row, live);
        if let Some((mut triple, mut conflicts)) = created {
            if let Some((wanted, live)) = triple.wanted.as_ref().zip(node.live()) {
                let Some(edited) = edits(wanted, live) else { return Ok(None) };
                if self.session.session.is_equivalent(&table.planned.live, wanted, live)? {
                    return Ok(None);
                }
                conflicts.push(edited);
            }
            conflicts.extend(change.mixed_conflict(Vec::new(), false));
            triple.base = Base::Known(triple.live.clone());
            return Ok(Some((triple, conflicts)));
        }
        let (Some(stored), Some(live)) = (node.expected(), node.live()) else { return Ok(None) };
        let mut conflicts = node.conflicts.clone();
        let expected = table.map.translate(self.session.session, stored)?;
        let rolled_back = self.rolled_back(table, &expected, live)?;
        let wanted = if change.is_removal {
            let edited = edits(&rolled_back, live).or_else(|| filled_new_columns(rules, table, live));
            conflicts.extend(edited.into_iter().chain(change.mixed_conflict(Vec::new(), false)));
            None
        } else if self.dependencies.rekeyed.contains(&id.0) {
            // The key passes to another record, so a merge of fields would mix the two.
            let wanted = table.map.translate(self.session.session, &node.row)?;
            if edits(&wanted, live).is_none() {
                return Ok(None);
            }
            conflicts.extend(edits(&expected, live).or_else(|| filled_new_columns(rules, table, live)));
            Some(table.map.over(&wanted, live, &table.planned.common))
        } else {
            let wanted = table.map.translate(self.session.session, &node.row)?;
            let is_changed = |id: ColumnId| node.row.value(id) != stored.value(id);
            let replaced: Vec<_> = table.map.replaced.iter().map(|(id, _)| *id).filter(|id| is_changed(*id)).collect();
            let rebased = if rolled_back == expected {
                wanted.clone()
            } else {
                merge(table.schema(), &wanted, &expected, &rolled_back, &mut |_, _| true)
            };
            let states = [&rebased, &with_fields_of(&rolled_back, stored, &replaced), live];
            let (merged, own) = change.apply(rules, table, states, self.inputs.policy.changed == OnConflict::Skip);
            if !own.is_empty() {
                let (overwritten, _) = change.apply(rules, table, states, false);
                if self.session.session.is_equivalent(&table.planned.live, &overwritten, live)? {
                    return Ok(None);
                }
            }
            conflicts.extend(own);
            let merged = with_restored_fields(node, table, &wanted, &merged);
            if merged == *live {
                return Ok(None);
            }
            conflicts.extend(unclear_column(&node.class, table, &merged, live));
            Some(merged)
        };
        let (key, key_text, live) = (table.key(live)?, live.key_text(table.schema()), Some(live.clone()));
        let (origin, base) = (Origin::Reverted, Base::Known(live.clone()));
        Ok(Some((Triple { class, key, key_text, origin, wanted, base, live }, conflicts)))
    }

    /// The conflicts of the change of a row without a key.
    pub(super) fn copy_conflicts(&self, id: NodeId, table: &Table) -> Vec<Conflict> {
        let node = &self.nodes[id];
        let rules = self.inputs.changes.and_then(|set| set.classes.get(&node.class.schema.name));
        let (Some(change), Some(rules)) = (&node.change, rules) else { return Vec::new() };
        let edited = node.live().and_then(|live| filled_new_columns(&rules.class, table, live));
        edited.into_iter().chain(change.mixed_conflict(Vec::new(), false)).collect()
    }

    /// The expected row, with the fields that a rollback has put back to the baseline snapshot. These are nobody's edits.
    fn rolled_back(&self, table: &Table, expected: &Row, live: &Row) -> Result<Row, PartialError> {
        let baseline =
            self.inputs.newest.map(|_| self.base(table, &table.key(live)?, Some(expected), live)).transpose()?;
        let Some(Base::Known(Some(baseline))) = baseline else { return Ok(expected.clone()) };
        let edited = changed_fields(table.schema(), &baseline, live);
        let row =
            with_selected(table.schema(), expected, &baseline, &|field| !edited.iter().any(|it| overlaps(it, field)));
        Ok(row.only(|column| table.planned.common.contains(&column)))
    }

    /// Reports the changes of columns that the target no longer has.
    fn report_lost_columns(&mut self, class: &Class, deltas: &Deltas) {
        for column in class.schema.columns.iter().filter(|column| class.target().is_some_and(|it| it.map.loses(column)))
        {
            let changed = deltas.values().filter_map(|it| it.before.as_ref().zip(it.after.as_ref()));
            let count = changed.filter(|(before, after)| before.value(column.id) != after.value(column.id)).count();
            if count > 0 {
                self.report_left(class, count, &format!("the target has no column {}", column.name));
            }
        }
    }
}

/// The conflict if the target's record differs from a row in fields that are not automatic.
fn later_edits(class: &ChangedClass, table: &Table, row: &Row, live: &Row) -> Option<Conflict> {
    let common = &table.planned.common;
    let (row, mut fields) = (table.map.over(row, live, common), BTreeSet::new());
    let live = live.only(|column| common.contains(&column));
    merge(table.schema(), &row, &live, &live, &mut |it, _| !class.is_automatic(it) && fields.insert(it.to_owned()));
    (!fields.is_empty()).then(|| Conflict::Edited { fields: Vec::from_iter(fields), are_kept: false })
}

/// The conflict if a record has values in optional columns that were added after the range.
fn filled_new_columns(class: &ChangedClass, table: &Table, live: &Row) -> Option<Conflict> {
    let new = table.schema().columns.iter().filter(|it| it.nullable && !table.planned.common.contains(&it.id));
    let filled = new.filter(|it| !is_server_owned(it) && text(it, live).is_some()).map(|it| it.name.clone());
    let is_later = |name: &String| {
        class.schema.column_named(name).is_none() && !class.unshared.contains(name) && !class.rule.is_derived(name)
    };
    let fields: Vec<String> = filled.filter(is_later).collect();
    (!fields.is_empty()).then_some(Conflict::Edited { fields, are_kept: false })
}

/// The conflict if an empty field is written whose column may be a new one that took a dropped last column's position.
fn unclear_column(class: &Class, table: &Table, wanted: &Row, live: &Row) -> Option<Conflict> {
    let (from, to) = table.map.renamed(&class.schema, table.schema()).find(|(from, to)| {
        let mut following = class.schema.columns.iter().filter(|it| it.source_ordinal > from.source_ordinal);
        text(to, live).is_none()
            && wanted.value(to.id) != live.value(to.id)
            && following.all(|it| table.schema().column_named(&it.name).is_none())
    })?;
    Some(Conflict::ColumnUnclear { snapshot: from.name.clone(), target: to.name.clone() })
}

/// Joins the removed and the added record that make up a change in a keyless class, by the target's unique key.
fn paired(table: &Table, deltas: &Deltas) -> Deltas {
    let mut paired = Deltas::new();
    for (content, delta) in deltas {
        let key = delta.rows().find(|row| !table.lacks_key(row)).and_then(|row| table.key(row).ok());
        let pair = paired.entry(key.unwrap_or_else(|| content.clone())).or_insert_with(|| delta.clone());
        pair.before = pair.before.take().or_else(|| delta.before.clone());
        pair.after = pair.after.take().or_else(|| delta.after.clone());
    }
    paired
}
