//! Keeps a deleted record from coming back beside a newer one with the same natural key.
//!
//! A removed and an added record with one natural key are one change: the application has replaced the row.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Mutex, PoisonError};

use strongroom_connector::live::{Hold, Lookup};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::profile::UniqueRule;
use strongroom_core::record::{Codec, Column, ColumnId};
use strongroom_model::text::plural;

use super::classes::{Class, Table};
use super::removals::Searches;
use super::{Counterpart, NodeId, Selection};
use crate::repair::events::is_named_after;
use crate::repair::partial::conflict::Conflict;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::keyless::{content, fingerprint, label};
use crate::repair::partial::plan::{Base, OnConflict, Origin, Triple};
use crate::repair::partial::session::VALUES_AT_ONCE;
use crate::snapshot::field::is_soft_deleted;
use crate::snapshot::identity::Likeness;
use crate::snapshot::values::{column_text, parse, text, with_fields};

/// In fewer records than this, distinct values are no evidence of a natural key.
const EVIDENCE_RECORDS_MIN: usize = 5;

/// Of this many records, one may repeat the value of an inferred natural key.
const RECORDS_PER_REPEAT: usize = 100;

/// A natural key may have no index. For more values or results than this, one scan of the table is cheaper.
const LOOKUPS_MAX: usize = 1_024;

/// Columns that may identify a record under any key.
#[derive(PartialEq, Eq)]
struct NaturalKey<'c> {
    columns: Vec<ColumnId>,
    /// Those that must not be empty.
    required: Vec<&'c Column>,
    /// Whether the profile names it.
    is_declared: bool,
}

impl NaturalKey<'_> {
    fn is_filled(&self, record: &[u8]) -> bool {
        self.required.iter().all(|it| it.codec == Codec::HexBytes || column_text(it, record).is_some())
    }
}

/// A record that is re-created, with its value of one natural key.
struct Claim {
    node: NodeId,
    row: Row,
    value: Vec<u8>,
    /// The records with that value which the reverted change has added.
    replacements: Vec<NodeId>,
}

/// Rows of the target, by their value of a natural key.
type Holders = HashMap<Vec<u8>, Vec<Row>>;

/// What the natural keys of one class have shown.
#[derive(Default)]
struct Matches {
    /// The namesakes, by the re-created record and their own key.
    namesakes: BTreeMap<(NodeId, Vec<u8>), Row>,
    /// The columns by which they were found.
    columns: BTreeSet<ColumnId>,
    /// Each re-created record with a record that replaced it.
    replaced: BTreeSet<(NodeId, NodeId)>,
    /// The re-created records whose natural key any row of the target has.
    held: HashSet<NodeId>,
}

impl Selection<'_, '_> {
    pub(super) fn check_namesakes(&mut self) -> Result<(), PartialError> {
        let (inputs, asked) = (self.inputs, self.inputs.asked);
        // The batches of a restore by tier name no record, and complete a full restore.
        let is_batch = asked.classes.is_empty() && asked.records.is_empty() && inputs.changes.is_none();
        if inputs.adaptation.new_keys || inputs.is_target_empty || is_batch {
            return Ok(());
        }
        for (class, nodes) in self.by_class(self.nodes.ids().filter(|id| self.nodes[*id].is_written())) {
            let is_exempt = class.is_derived || class.is_history || class.is_whole && asked.delete_extra;
            let created = nodes.iter().find_map(|id| self.creation(*id)).filter(|_| !is_exempt);
            let (Some(number), Some(table)) = (created.map(|it| it.class), class.target()) else { continue };
            let mut matches = Matches::default();
            for key in self.candidate_keys(&class, table) {
                let mut claims = self.claims(&class, &nodes, &key);
                let holders = self.holders(table, &key, &mut claims)?;
                let planned = if claims.is_empty() { HashMap::new() } else { self.planned_rows(table, number)? };
                for claim in claims {
                    matches.replaced.extend(claim.replacements.iter().map(|it| (claim.node, *it)));
                    for holder in holders.get(&claim.value).into_iter().flatten() {
                        matches.held.insert(claim.node);
                        let own_key = table.key(holder)?;
                        let after = planned.get(&own_key).map_or(Some(holder), Option::as_ref);
                        if after.is_some_and(|it| content(it, &key.columns) == claim.value)
                            && self.is_namesake(&class, table, &key, &claim.row, holder)?
                        {
                            matches.columns.extend(&key.columns);
                            matches.namesakes.insert((claim.node, own_key), holder.clone());
                        }
                    }
                }
            }
            self.link_replacements(&matches);
            self.report_namesakes(table, &matches);
            if inputs.policy.changed == OnConflict::Overwrite && !inputs.has_default_policy {
                self.delete_namesakes(table, number, &matches)?;
            }
        }
        Ok(())
    }

    /// The triple of a record that the plan creates.
    fn creation(&self, id: NodeId) -> Option<&Triple> {
        self.gathered.triples.get(self.position(id)?).filter(|it| it.live.is_none())
    }

    /// The planned state of the existing rows of a class, by key.
    fn planned_rows(&self, table: &Table, class: usize) -> Result<HashMap<Vec<u8>, Option<Row>>, PartialError> {
        let own = self.gathered.triples.iter().filter(|it| it.class == class);
        own.filter_map(|it| Some(table.key(it.live.as_ref()?).map(|key| (key, it.wanted.clone())))).collect()
    }

    /// The profile's natural keys. Without any: serial numbers and UUIDs, and the name together with the parents.
    fn candidate_keys<'c>(&self, class: &'c Class, table: &Table) -> Vec<NaturalKey<'c>> {
        let (schema, own_key) = (&class.schema, key_columns(&class.schema));
        let is_usable = |it: &&Column| table.map.same.contains(&it.id) && own_key != [it.id];
        let is_reference = |it: &Column| schema.references.iter().any(|reference| reference.columns.contains(&it.id));
        let is_parent = |it: &Column| {
            is_reference(it) || it.name.to_ascii_lowercase().ends_with("id") && !table.identity.is_mark(it)
        };
        let select = |is_wanted: &dyn Fn(&Column) -> bool| -> Vec<&'c Column> {
            let columns = schema.columns.iter().filter(is_usable);
            columns.filter(|it| is_wanted(it) && !class.rule.is_derived(&it.name)).collect()
        };
        let declared = self.inputs.profile.map_or_default(|it| it.facts(&schema.name).natural_keys);
        let mut sets: Vec<Vec<&Column>> = Vec::new();
        for names in &declared {
            let columns = names.iter().map(|name| schema.column_ignoring_case(name).filter(is_usable));
            sets.extend(columns.collect::<Option<Vec<_>>>());
        }
        if declared.is_empty() {
            let (parents, mut names) = (select(&is_parent), select(&|it| is_name(table, it)));
            if !names.is_empty() {
                sets.push([select(&|it| is_reference(it) && !it.nullable), names.clone()].concat());
            } else if !parents.is_empty() {
                // In a table of properties, the first text says which property a row holds.
                names.extend(select(&|it| is_string(it) && !is_parent(it)).into_iter().take(1));
            }
            if !names.is_empty() || parents.len() > 1 {
                sets.push([parents, names].concat());
            }
            sets.extend(select(&|it| table.identity.is_mark(it)).into_iter().map(|it| vec![it]));
        }
        let mut keys = Vec::new();
        for mut required in sets.into_iter().filter(|it| !it.is_empty()) {
            let columns = Vec::from_iter(required.iter().map(|it| it.id).collect::<BTreeSet<_>>());
            if required.iter().any(|it| !is_parent(it)) {
                required.retain(|it| !is_parent(it));
            }
            if own_key.is_empty() || own_key.iter().any(|id| !columns.contains(id)) {
                keys.push(NaturalKey { columns, required, is_declared: !declared.is_empty() });
            }
        }
        keys.dedup();
        keys
    }

    /// The re-created records whose value of a natural key another record could have.
    fn claims(&self, class: &Class, nodes: &BTreeSet<NodeId>, key: &NaturalKey<'_>) -> Vec<Claim> {
        let mut added: HashMap<Vec<u8>, Vec<NodeId>> = HashMap::new();
        for id in nodes.iter().filter(|id| self.nodes[**id].change.as_ref().is_some_and(|it| it.is_removal)) {
            added.entry(content(&self.nodes[*id].row, &key.columns)).or_default().push(*id);
        }
        let has_evidence = key.is_declared || self.inputs.rows.count(&class.schema.name) >= EVIDENCE_RECORDS_MIN as u64;
        let mut claims = Vec::new();
        for &node in nodes {
            let Some(row) = self.creation(node).and_then(|it| it.wanted.clone()) else { continue };
            let lacks_parent = self.nodes[node].parents().iter().any(|parent| {
                matches!(self.nodes[parent.node].counterpart, Counterpart::Missing)
                    && parent.columns.iter().all(|id| key.columns.contains(id))
            });
            let is_active = !is_soft_deleted(class.rule.deleted.as_ref(), &class.schema, &row);
            let value = content(&row, &key.columns);
            let replacements = added.remove(&value).unwrap_or_default();
            if is_active && !lacks_parent && key.is_filled(row.as_bytes()) && (has_evidence || !replacements.is_empty())
            {
                claims.push(Claim { node, row, value, replacements });
            }
        }
        claims
    }

    /// The target's rows that have the claimed values. Drops the claims whose values identify no record.
    fn holders(
        &mut self,
        table: &Table,
        key: &NaturalKey<'_>,
        claims: &mut Vec<Claim>,
    ) -> Result<Holders, PartialError> {
        if let Some(holders) = self.look_up_holders(table, key, claims)? {
            claims.retain(|it| holders.contains_key(&it.value) || !it.replacements.is_empty());
            self.keep_identifying(table, key, claims)?;
            return Ok(holders);
        }
        self.keep_identifying(table, key, claims)?;
        let wanted: HashSet<u64> = claims.iter().map(|it| fingerprint(&it.value, &key.columns)).collect();
        let mut holders = Holders::new();
        if !wanted.is_empty() {
            self.session.scan(&table.planned.live, &mut |row| {
                if wanted.contains(&fingerprint(row.record, &key.columns)) {
                    let row = Row::of_encoded(row).map_err(|error| SourceError::Key(error.into()))?;
                    holders.entry(content(&row, &key.columns)).or_default().push(row);
                }
                Ok(())
            })?;
        }
        Ok(holders)
    }

    /// `None` if the table has to be scanned. An API is never scanned, and is asked only about the profile's keys.
    fn look_up_holders(
        &mut self,
        table: &Table,
        key: &NaturalKey<'_>,
        claims: &[Claim],
    ) -> Result<Option<Holders>, PartialError> {
        let is_database = self.session.session.is_atomic();
        if is_database && claims.len() > LOOKUPS_MAX {
            return Ok(None);
        }
        let mut lookups: BTreeMap<Vec<ColumnId>, Vec<Vec<Value>>> = BTreeMap::new();
        for Claim { row, .. } in claims.iter().filter(|_| is_database || key.is_declared) {
            let is_searchable = |it: &&Column| {
                text(it, row).is_some_and(|value| self.session.session.can_look_up(&it.name, &value))
                    && (!is_database || it.codec != Codec::Text || is_string(it) || is_network_address(it))
            };
            let columns = key.columns.iter().filter_map(|id| table.schema().column(*id)).filter(is_searchable);
            let columns: Vec<_> = columns.map(|it| it.id).take(if is_database { usize::MAX } else { 1 }).collect();
            if let Some(values) = row.values(&columns).filter(|it| !it.is_empty()) {
                lookups.entry(columns).or_default().push(values);
            } else if is_database {
                return Ok(None);
            }
        }
        let (class, mut holders) = (&table.planned.live, Holders::new());
        for (columns, values) in &lookups {
            for values in values.chunks(VALUES_AT_ONCE) {
                let lookup = Lookup { class, columns, values, hold: Hold::Nothing, rows_max: LOOKUPS_MAX };
                let rows = self.session.session.lookup(&lookup, self.session.ids)?;
                if is_database && rows.len() >= LOOKUPS_MAX {
                    return Ok(None);
                }
                for row in rows {
                    holders.entry(content(&row, &key.columns)).or_default().push(row);
                }
            }
        }
        Ok(Some(holders))
    }

    /// Keeps the claims whose value no other record had in the snapshot. An inferred key must hold for the whole class.
    fn keep_identifying(
        &self,
        table: &Table,
        key: &NaturalKey<'_>,
        claims: &mut Vec<Claim>,
    ) -> Result<(), PartialError> {
        if claims.is_empty() {
            return Ok(());
        }
        let values = Mutex::new(Vec::<u64>::new());
        self.inputs.rows.select(&table.schema().name, &|record| {
            let value = key.is_filled(record).then(|| fingerprint(record, &key.columns));
            values.lock().unwrap_or_else(PoisonError::into_inner).extend(value);
            false
        })?;
        let mut values = values.into_inner().unwrap_or_else(PoisonError::into_inner);
        values.sort_unstable();
        let repeats: Vec<u64> =
            values.chunk_by(|one, other| one == other).flat_map(|equal| equal.iter().skip(1)).copied().collect();
        let is_distinct = repeats.len() * RECORDS_PER_REPEAT <= values.len();
        claims.retain(|it| {
            let has_evidence = values.len() >= EVIDENCE_RECORDS_MIN || !it.replacements.is_empty();
            (key.is_declared || is_distinct && has_evidence)
                && repeats.binary_search(&fingerprint(&it.value, &key.columns)).is_err()
        });
        Ok(())
    }

    /// Whether a row with a record's natural key is active and new. A shared unique value is `unique_taken` instead,
    /// unless it is the natural key by which an API identifies its records.
    fn is_namesake(
        &self,
        class: &Class,
        table: &Table,
        key: &NaturalKey<'_>,
        wanted: &Row,
        holder: &Row,
    ) -> Result<bool, PartialError> {
        let (schema, is_database) = (table.schema(), self.session.session.is_atomic());
        let is_shared = |ids: &[ColumnId]| wanted.values(ids).is_some() && wanted.differing(holder, ids).is_empty();
        let is_equal =
            |name: &String| schema.column_ignoring_case(name).is_some_and(|it| text(it, wanted) == text(it, holder));
        let applies = |rule: &UniqueRule| {
            let first = rule.columns.first().and_then(|name| text(schema.column_ignoring_case(name)?, wanted));
            first.is_some() && rule.range.is_none() && rule.columns.iter().all(is_equal)
        };
        if is_soft_deleted(class.rule.deleted.as_ref(), schema, holder)
            || table
                .planned
                .live
                .uniques
                .iter()
                .any(|it| is_shared(&it.columns) && (is_database || it.columns != key.columns))
            || class.rule.unique.iter().any(applies)
        {
            return Ok(false);
        }
        Ok(class.schema.is_keyless()
            || self.inputs.rows.row(&schema.name, &table.key(holder)?)?.is_none_or(|stored| {
                // The namesake may have got the key of another deleted record.
                let likeness = table.identity.compare(stored.as_bytes(), holder.as_bytes());
                matches!(likeness, Likeness::Different | Likeness::Doubtful)
            }))
    }

    /// A record comes back only if its replacement goes. It conflicts if that has been deleted since.
    fn link_replacements(&mut self, matches: &Matches) {
        let mut gone = BTreeSet::new();
        for &(original, replacement) in &matches.replaced {
            if self.position(replacement).is_some() {
                self.write_together(original, replacement);
            } else if !matches.held.contains(&original) && !self.dependencies.rekeyed.contains(&original.0) {
                gone.extend(self.position(original));
            }
        }
        self.gathered.seen.extend(gone.into_iter().map(|at| (at, Conflict::Gone)));
    }

    fn report_namesakes(&mut self, table: &Table, matches: &Matches) {
        let (schema, is_undecided) = (table.schema(), self.inputs.has_default_policy);
        for ((id, _), row) in &matches.namesakes {
            let Some(at) = self.position(*id) else { continue };
            let (record, holder) = (self.nodes[*id].name(), format!("{}:{}", schema.name, label(schema, row)));
            self.gathered.seen.push((at, Conflict::Namesake { record, holder, is_undecided }));
        }
        let columns = matches.columns.iter().filter_map(|id| schema.column(*id));
        let names: Vec<&str> = columns.map(|it| it.name.as_str()).collect();
        if !names.is_empty() {
            let message = format!("deleted records have newer namesakes, identified by {}", names.join(", "));
            self.gathered.findings.push(Finding::warning(&schema.name, message));
        }
    }

    /// Deletes the namesakes, so that one record remains. Those that other records refer to conflict.
    fn delete_namesakes(&mut self, table: &Table, class: usize, matches: &Matches) -> Result<(), PartialError> {
        if matches.namesakes.is_empty() {
            return Ok(());
        }
        let copies: Vec<Row> = matches.namesakes.values().filter(|row| table.lacks_key(row)).cloned().collect();
        self.count_copies(table, &copies)?;
        let (mut planned, mut searches) = (self.planned_rows(table, class)?, Searches::new());
        for ((id, key), row) in &matches.namesakes {
            if planned.insert(key.clone(), None).is_some() {
                continue;
            }
            let deletions = if table.lacks_key(row) {
                self.push_surplus(table, class, row, None)
            } else {
                let (key, key_text, live) = (key.clone(), label(table.schema(), row), Some(row.clone()));
                let (origin, base) = (Origin::Asked, Base::Known(live.clone()));
                vec![self.push_triple(Triple { class, key, key_text, origin, wanted: None, base, live })]
            };
            for deletion in deletions {
                self.write_together(*id, deletion);
                self.add_undeclared_referrers(deletion, &table.schema().name, row, &mut searches)?;
            }
        }
        self.warn_of_orphans(table, matches, &searches)?;
        searches.iter().try_for_each(|(reference, removed)| self.check_referrers(reference, removed))
    }

    /// Names the rows that seem to refer to deleted namesakes. An inferred reference never stops a restore.
    fn warn_of_orphans(&mut self, table: &Table, matches: &Matches, known: &Searches) -> Result<(), PartialError> {
        let (parent, related) = (table.schema(), self.inputs.related);
        let (&[key], true) = (key_columns(parent), self.session.session.is_atomic()) else { return Ok(()) };
        let keys: Vec<_> = matches.namesakes.values().filter_map(|row| row.values(&[key])).collect();
        for (schema, column) in related.schemas().flat_map(|it| it.columns.iter().map(move |column| (it, column))) {
            let is_checked = schema.references.iter().any(|it| it.columns.contains(&column.id))
                || known.keys().any(|(class, _, columns)| *class == schema.name && columns.contains(&column.id));
            let fits = parent.column(key).is_some_and(|it| it.codec == column.codec)
                && is_named_after(&column.name, &parent.name);
            if is_checked || !fits || schema.name == parent.name {
                continue;
            }
            let rows = self.live_rows(&schema.name, &[column.id], &keys)?;
            if let Some(example) = rows.iter().filter(|it| !it.0.is_history).map(|it| label(schema, &it.1)).min() {
                let message = format!(
                    "{} seems to refer to a deleted namesake in {}, such as {example}. Move or delete them afterwards",
                    column.name,
                    plural(rows.len() as u64, "row", "rows")
                );
                self.gathered.findings.push(Finding::warning(&schema.name, message));
            }
        }
        Ok(())
    }
}

/// Whether a column is a part of its records' names.
fn is_name(table: &Table, column: &Column) -> bool {
    let probe = with_fields(&Row::default(), [(column.id, Some(parse(column, "1")))]);
    table.identity.name(probe.as_bytes()).is_some()
}

/// Whether a column has one of PostgreSQL's address types, which are stored as text and have an equality.
fn is_network_address(column: &Column) -> bool {
    ["inet", "cidr", "macaddr", "macaddr8"].contains(&column.source_type.as_str())
}

/// Whether a column has a character type. Other types that are stored as text, such as JSON, may have no equality.
fn is_string(column: &Column) -> bool {
    let declared = column.source_type.to_ascii_lowercase();
    declared.contains("char") || declared.contains("text")
}
