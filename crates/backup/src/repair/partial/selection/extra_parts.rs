//! Finds the parts that named records have gained in the target since the snapshot.
//!
//! The parts of an entity are those of its rule. Those of any other record, and of an added part, are what it owns.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::rc::Rc;

use strongroom_connector::live::Hold;
use strongroom_connector::row::{Row, Value};
use strongroom_connector::server_owned::is_server_owned;
use strongroom_connector::source::SourceError;
use strongroom_core::record::{CellKind, Codec, ColumnId};

use super::classes::Class;
use super::{NodeId, Reach, Selection};
use crate::repair::partial::error::PartialError;
use crate::snapshot::entity::Link;
use crate::snapshot::values::{parse, text};

/// A row of the target.
type LiveRow = (Rc<Class>, Row);

/// Records of the target, by class and encoded key.
type Keys = HashSet<(String, Vec<u8>)>;

/// The state of a search for added parts.
#[derive(Default)]
struct Search {
    /// The parts that the snapshot has too.
    known: Keys,
    seen: Keys,
    added: Vec<LiveRow>,
}

impl Selection<'_, '_> {
    /// Schedules the added parts for deletion if that was requested. Otherwise those of entities are counted.
    pub(super) fn find_extra_parts(&mut self) -> Result<(), PartialError> {
        let (asked, entities) = (self.inputs.asked, self.inputs.entities);
        let deletes = asked.delete_extra && asked.classes.is_empty();
        // Behind an API, a lookup by any column but the key may read the whole class.
        if !(deletes || asked.with_owned && self.session.session.is_atomic()) || self.inputs.adaptation.new_keys {
            return Ok(());
        }
        let (mut search, mut named) = (Search::default(), Vec::new());
        for id in self.nodes.ids() {
            let node = &self.nodes[id];
            let (Some(table), Some(live), Some(reach)) = (node.class.target(), node.live(), node.reach) else {
                continue;
            };
            search.known.insert((node.class.schema.name.clone(), table.key(live)?));
            if reach == Reach::Named && !node.class.is_whole {
                named.push((id, (Rc::clone(&node.class), live.clone())));
            }
        }
        for (id, root) in named {
            let rule = entities.roots.get(&root.0.schema.name);
            let mut level = vec![root];
            if let Some(rule) = rule {
                for link in entities.links.iter().filter(|link| link.rule == *rule) {
                    let parts = self.live_entity_parts(link, &level, deletes)?;
                    level.extend(self.classify(parts, &mut search)?);
                }
                // A target can't be searched by a column that its server sets, so ownership must find those parts.
                if !entities.links.iter().any(|link| link.rule == *rule && is_server_owned(&link.column)) {
                    level.clone_from(&search.added);
                }
            }
            while deletes && !level.is_empty() {
                let parts = self.live_owned(&level)?;
                level = self.classify(parts, &mut search)?;
            }
            self.take_added(id, std::mem::take(&mut search.added), deletes);
        }
        Ok(())
    }

    fn take_added(&mut self, owner: NodeId, added: Vec<LiveRow>, deletes: bool) {
        for (class, row) in added {
            if deletes {
                self.deletions.push((class, row, Some(owner)));
            } else {
                self.gathered.extra += 1;
                *self.omissions.added.entry(class.schema.name.clone()).or_default() += 1;
            }
        }
    }

    /// Notes the added ones among some parts, and returns those through which the search continues. A record that the
    /// snapshot has under another owner was moved here, and is left alone. So are history records.
    fn classify(&self, parts: Vec<LiveRow>, search: &mut Search) -> Result<Vec<LiveRow>, PartialError> {
        let mut next = Vec::new();
        for (class, row) in parts {
            let Some(table) = class.target().filter(|_| !class.is_history) else {
                continue;
            };
            let name = (class.schema.name.clone(), table.key(&row)?);
            if !search.seen.insert(name.clone()) {
                continue;
            }
            if search.known.contains(&name) {
                next.push((class, row));
            } else if class.schema.is_keyless() || self.inputs.rows.row(&name.0, &name.1)?.is_none() {
                search.added.push((Rc::clone(&class), row.clone()));
                next.push((class, row));
            }
        }
        Ok(next)
    }

    fn live_entity_parts(
        &mut self,
        link: &Link,
        members: &[LiveRow],
        may_scan: bool,
    ) -> Result<Vec<LiveRow>, PartialError> {
        let owners = members.iter().filter(|(class, _)| class.schema.name == link.parent);
        let value = |(class, row): &LiveRow| text(class.target()?.column_for(link.equals.id)?, row);
        let values: BTreeSet<String> = owners.filter_map(value).collect();
        if values.is_empty() {
            return Ok(Vec::new());
        }
        let class = self.class(&link.part)?;
        let Some(table) = class.target().filter(|_| link.below.is_some() && may_scan) else {
            let values: Vec<_> = values.iter().map(|value| vec![parse(&link.column, value)]).collect();
            return self.live_rows(&link.part, &[link.column.id], &values);
        };
        let mut rows = BTreeMap::new();
        self.session.scan(&table.planned.live, &mut |it| {
            if link.parent_values(it.record).iter().any(|value| values.contains(value)) {
                rows.insert(it.key.to_vec(), Row::of_encoded(it).map_err(|error| SourceError::Key(error.into()))?);
            }
            Ok(())
        })?;
        Ok(rows.into_values().map(|row| (Rc::clone(&class), row)).collect())
    }

    fn live_owned(&mut self, owners: &[LiveRow]) -> Result<Vec<LiveRow>, PartialError> {
        let mut searches: BTreeMap<_, Vec<Vec<Value>>> = BTreeMap::new();
        for (class, row) in owners {
            for incoming in self.inputs.related.incoming(&class.schema.name, row)? {
                if self.relation(class, &incoming)?.is_some_and(|relation| relation.is_part) {
                    let values = Row::from_bytes(&incoming.values.cells)?.values(&incoming.values.columns);
                    searches
                        .entry((incoming.class, incoming.reference, incoming.values.columns))
                        .or_default()
                        .extend(values);
                }
            }
        }
        let mut parts = Vec::new();
        for ((class, reference, columns), values) in searches {
            for part in self.live_rows(&class, &columns, &values)? {
                let applies = self.inputs.related.references(&class, &part.1)?.iter().any(|it| it.name == reference);
                parts.extend(applies.then_some(part));
            }
        }
        Ok(parts)
    }

    /// The target's rows with one of some values, in the order of their keys.
    pub(super) fn live_rows(
        &mut self,
        name: &str,
        columns: &[ColumnId],
        values: &[Vec<Value>],
    ) -> Result<Vec<LiveRow>, PartialError> {
        let class = self.class(name)?;
        let Some(table) = class.target().filter(|it| columns.iter().all(|id| it.planned.common.contains(id))) else {
            if self.inputs.asked.delete_extra {
                let reason = class.table.as_ref().err().map_or("its columns have changed", |it| &it.reason);
                self.omissions.unchecked.insert(name.to_owned(), reason.to_owned());
            }
            return Ok(Vec::new());
        };
        // A reference by type and id can't lead to a key that its column could not hold.
        let fits = |(id, value): (&ColumnId, &Value)| match table
            .schema()
            .column(*id)
            .filter(|_| value.kind == CellKind::Text)
            .map(|it| it.codec)
        {
            Some(Codec::Integer) => value.bytes.iter().all(u8::is_ascii_digit),
            Some(Codec::Uuid) => value.bytes.len() >= 32,
            _ => true,
        };
        let values: Vec<Vec<Value>> = values.iter().filter(|it| columns.iter().zip(*it).all(fits)).cloned().collect();
        let found = self.session.find(&table.planned.live, columns, &values, Hold::Nothing)?.into_iter().flatten();
        let rows: BTreeMap<_, _> = found.filter_map(|row| Some((table.key(&row).ok()?, row))).collect();
        Ok(rows.into_values().map(|row| (Rc::clone(&class), row)).collect())
    }
}
