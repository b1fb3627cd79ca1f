//! Compares two shapes, and lists the changes after which rows may not fit the base snapshot. Pure.
//!
//! Any other change is harmless: rows are journalled as before, and a restore gives them the snapshot's definitions.

use std::collections::{BTreeMap, HashMap};

use strongroom_core::record::ClassSchema;
use strongroom_journal::Gap;

use super::shape::{Fact, Relation, Shape, TYPE};

const REWRITTEN: &str = "a table was rewritten";

/// A change that ends the interval, with what the catalog shows of its time.
#[derive(Debug)]
pub(super) struct Suspicion {
    pub(super) gap: Gap,
    /// It happened no later than the first of these transactions. A removal leaves none.
    pub(super) writers: Vec<u64>,
    /// Whether a later statement may have overwritten the evidence, and the rows in between would be wrong.
    pub(super) may_be_earlier: bool,
    pub(super) kind: Kind,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Altered,
    /// The table with this printed name no longer exists.
    Dropped(Vec<u8>),
    /// The table with this printed name has a new file. `TRUNCATE` explains that, and so do rows that are older than the file.
    NewFile(Vec<u8>),
}

/// Two looks at the catalog.
pub(super) struct Comparison<'a> {
    pub(super) earlier: &'a Shape,
    pub(super) later: &'a Shape,
    /// The base snapshot's classes.
    pub(super) schemas: &'a BTreeMap<String, ClassSchema>,
    /// The 64-bit id of a writer that was committed between the two.
    pub(super) recent: &'a dyn Fn(u32) -> Option<u64>,
}

impl Comparison<'_> {
    pub(super) fn suspicions(&self) -> Vec<Suspicion> {
        let by_oid: HashMap<u32, &Relation> = self.later.relations.values().map(|it| (it.oid, it)).collect();
        let mut found = Vec::new();
        for (class, earlier) in self.earlier.relations.iter().filter(|(_, it)| it.uncovered.is_none()) {
            let Some(schema) = self.schemas.get(class) else { continue };
            let own = self.of_table(earlier, by_oid.get(&earlier.oid).copied(), schema);
            found.extend(own.into_iter().map(|it| Suspicion { gap: it.gap.in_class(class), ..it }));
        }
        for (oid, _) in self.earlier.facts.iter().filter(|(_, facts)| facts.contains_key(TYPE)) {
            found.extend(self.of_facts(*oid));
        }
        found
    }

    fn altered(&self, writers: impl IntoIterator<Item = u32>) -> Suspicion {
        let writers = writers.into_iter().filter_map(self.recent).collect();
        Suspicion { gap: Gap::new(Gap::SCHEMA_CHANGED), writers, may_be_earlier: false, kind: Kind::Altered }
    }

    fn replaced(&self, writers: impl IntoIterator<Item = u32>) -> Suspicion {
        Suspicion { may_be_earlier: true, ..self.altered(writers) }
    }

    fn of_table(&self, earlier: &Relation, later: Option<&Relation>, schema: &ClassSchema) -> Vec<Suspicion> {
        let mut found = Vec::new();
        if let Some(other) = self.later.relations.get(&schema.name).filter(|it| it.oid != earlier.oid) {
            let storage = other.storage;
            let is_new = (self.recent)(storage.created_by).is_some();
            found.push(if is_new {
                self.altered([storage.created_by])
            } else {
                self.replaced([storage.renamed_by, storage.schema_renamed_by])
            });
        }
        let Some(later) = later else {
            found.push(Suspicion { kind: Kind::Dropped(earlier.printed.clone()), ..self.altered([]) });
            return found;
        };
        let (before, now) = (earlier.storage, later.storage);
        if later.printed != earlier.printed {
            found.push(self.altered([now.renamed_by, now.schema_renamed_by]));
        } else if now.renamed_by != before.renamed_by && now.owner == before.owner {
            // Another table may have had its name for a while.
            found.push(self.replaced([now.renamed_by]));
        }
        if later.uncovered.is_some() {
            found.push(self.replaced([now.altered_by]));
        }
        if earlier.identifies(schema) && !later.identifies(schema) {
            found.push(self.altered([now.altered_by]));
        }
        found.extend(self.of_facts(earlier.oid));
        found.extend(self.of_storage(earlier, later));
        found
    }

    /// `ALTER TABLE` gives a table that it rewrites a new TOAST table. `VACUUM FULL`, `CLUSTER` and `TRUNCATE` don't.
    fn of_storage(&self, earlier: &Relation, later: &Relation) -> Option<Suspicion> {
        let (before, now) = (earlier.storage, later.storage);
        let facts = self.later.facts.get(&later.oid).into_iter().flat_map(BTreeMap::values);
        let columns = self.altered(facts.filter(|it| !it.is_limit).map(|it| it.writer)).writers;
        // Without an altered column, the table may have been unlogged for a while.
        let may_be_earlier = columns.is_empty();
        let (mut suspicion, kind) = if now.toast != before.toast {
            (self.altered([now.toast_created_by.unwrap_or(now.altered_by)]), Kind::Altered)
        } else if now.toast == 0 && now.file != before.file {
            (self.altered([now.altered_by]), Kind::NewFile(later.printed.clone()))
        } else {
            return None;
        };
        suspicion.writers.extend(columns);
        let gap = if may_be_earlier { Gap::new(REWRITTEN) } else { suspicion.gap };
        Some(Suspicion { gap, writers: suspicion.writers, may_be_earlier, kind })
    }

    /// The facts of a table or type that still exists.
    fn of_facts(&self, oid: u32) -> Vec<Suspicion> {
        let Some((earlier, later)) = self.earlier.facts.get(&oid).zip(self.later.facts.get(&oid)) else {
            return Vec::new();
        };
        let is_binding = |(_, fact): &(&String, &Fact)| !fact.is_limit || fact.hash != 0;
        let changed = earlier.iter().filter(is_binding).filter_map(|(key, fact)| match later.get(key) {
            Some(now) if now.hash == fact.hash => None,
            now => Some(now.map(|it| it.writer)),
        });
        let added = later.iter().filter(|(key, fact)| !fact.is_limit && !earlier.contains_key(*key));
        changed.chain(added.map(|(_, fact)| Some(fact.writer))).map(|writer| self.altered(writer)).collect()
    }
}
