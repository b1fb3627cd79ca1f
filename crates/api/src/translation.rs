//! Translates documents between the ids of a snapshot and those that a server has assigned. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use strongroom_connector::assigned_ids::{ClassIds, IdMap};
use strongroom_connector::row::key_columns;
use strongroom_core::digest::CipherSuite;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::record::ClassSchema;

use crate::document::{Document, Key, field};
use crate::store::{Identity, Store};

/// What the target has for an id of the snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resolved {
    Id(i64),
    /// The record is missing.
    Missing,
    /// The record is missing, and another one has its id.
    Taken,
}

/// An [`IdMap`] that can be read in both directions.
#[derive(Default)]
pub(crate) struct Translation {
    map: IdMap,
    /// By class and the target's id, the snapshot's.
    reverse: BTreeMap<String, HashMap<i64, i64>>,
}

impl Translation {
    pub(crate) fn new(map: IdMap) -> Self {
        let reversed = |ids: &ClassIds| ids.pairs.iter().map(|(old, new)| (*new, *old)).collect();
        Self { reverse: map.iter().map(|(class, ids)| (class.clone(), reversed(ids))).collect(), map }
    }

    pub(crate) const fn map(&self) -> &IdMap {
        &self.map
    }

    /// Whether every id is the same on both sides.
    pub(crate) fn is_trivial(&self) -> bool {
        self.map.values().all(|ids| ids.pairs.is_empty() && ids.missing.is_empty())
    }

    pub(crate) fn pair(&mut self, class: &str, old: i64, new: i64) {
        let ids = self.map.entry(class.to_owned()).or_default();
        let reverse = self.reverse.entry(class.to_owned()).or_default();
        ids.missing.remove(&old);
        if let Some(replaced) = ids.pairs.insert(old, new) {
            reverse.remove(&replaced);
        }
        reverse.insert(new, old);
    }

    /// Records that the target no longer has a paired record.
    pub(crate) fn lose(&mut self, class: &str, old: i64) {
        if let Some(ids) = self.map.get_mut(class).filter(|ids| ids.pairs.contains_key(&old)) {
            ids.missing.insert(old);
        }
    }

    pub(crate) fn resolve(&self, class: &str, id: i64) -> Resolved {
        let all = || self.sequence(class).map(|(_, ids)| ids);
        let is_missing = all().any(|ids| ids.missing.contains(&id));
        // A reference may lead nowhere in the snapshot, and its id may have been assigned to another record.
        let is_reassigned = self.paired_with(class, id).is_some_and(|old| old != id);
        match all().find_map(|ids| ids.pairs.get(&id)) {
            Some(new) if !is_missing => Resolved::Id(*new),
            _ if is_reassigned || is_missing && all().any(|ids| ids.taken.contains(&id)) => Resolved::Taken,
            _ if is_missing => Resolved::Missing,
            _ => Resolved::Id(id.saturating_abs()),
        }
    }

    /// The id to send. A reference to a missing record stays as it is, unless it would lead to another record.
    pub(crate) fn target_id(&self, class: &str, id: i64) -> i64 {
        match self.resolve(class, id) {
            Resolved::Id(id) => id,
            Resolved::Missing => id.saturating_abs(),
            Resolved::Taken => -id.saturating_abs(),
        }
    }

    pub(crate) fn snapshot_id(&self, class: &str, id: i64) -> i64 {
        let all = || self.sequence(class).map(|(_, ids)| ids);
        match self.paired_with(class, id) {
            Some(old) if !all().any(|ids| ids.missing.contains(&old)) => old,
            // The re-created record was deleted again, so this is as good as a reference to the deleted original.
            Some(old) => -old.saturating_abs(),
            None if all().any(|ids| ids.pairs.contains_key(&id) || ids.taken.contains(&id)) => id.saturating_neg(),
            None => id,
        }
    }

    fn paired_with(&self, class: &str, target_id: i64) -> Option<i64> {
        self.sequence(class).find_map(|(class, _)| self.reverse.get(class)?.get(&target_id).copied())
    }

    /// A class, and the one that shares its sequence of ids.
    fn sequence(&self, class: &str) -> impl Iterator<Item = (&String, &ClassIds)> {
        let own = self.map.get_key_value(class);
        own.into_iter().chain(own.and_then(|(_, ids)| self.map.get_key_value(ids.shared_with.as_ref()?)))
    }
}

/// Takes a class and an id, and returns the id to use.
pub(crate) type Replace<'a> = dyn FnMut(&str, i64) -> i64 + 'a;

/// A document with other ids in its references.
pub(crate) fn with_references(
    store: &dyn Store,
    class: &str,
    mut document: Document,
    replace: &mut Replace<'_>,
) -> Document {
    store.map_references(class, &mut document, &mut |class, id| {
        let old = id.parse().ok()?;
        let new = replace(class, old);
        (new != old).then(|| new.to_string())
    });
    document
}

/// The same, including its own id.
pub(crate) fn with_ids(
    store: &dyn Store,
    schema: &ClassSchema,
    mut document: Document,
    replace: &mut Replace<'_>,
) -> Document {
    if store.identity(&schema.name).is_some()
        && let Some((column, id)) = key_names(schema).next().zip(own_id(schema, &document))
    {
        document.insert(column.to_owned(), replace(&schema.name, id).to_string());
    }
    with_references(store, &schema.name, document, replace)
}

/// A class and an id.
pub(crate) type Reference = (String, i64);

/// A document's own id, and those that it refers to.
pub(crate) fn ids_in(store: &dyn Store, schema: &ClassSchema, document: Document) -> BTreeSet<Reference> {
    let mut ids = BTreeSet::new();
    with_ids(store, schema, document, &mut |class, id| {
        ids.insert((class.to_owned(), id));
        id
    });
    ids
}

/// A record's name as the log of re-created records stores it.
pub(crate) fn name_digest(identity: Identity, document: &Document) -> String {
    let name = identity.columns.first().map_or("", |column| field(document, column));
    STANDARD.encode(labelled_hash(CipherSuite::Fips, "name", name.as_bytes()).split_at(12).0)
}

/// The id of a record whose key is an integer.
pub(crate) fn own_id(schema: &ClassSchema, document: &Document) -> Option<i64> {
    field(document, key_names(schema).next()?).parse().ok()
}

pub(crate) fn key_names(schema: &ClassSchema) -> impl Iterator<Item = &str> {
    key_columns(schema).iter().filter_map(|id| schema.column(*id)).map(|column| column.name.as_str())
}

/// A document that has only a key.
pub(crate) fn key_document(schema: &ClassSchema, key: Key) -> Document {
    key_names(schema).map(str::to_owned).zip(key).collect()
}

/// Some columns of a document.
pub(crate) fn only(document: &Document, columns: &[&str]) -> Document {
    columns.iter().filter_map(|name| Some(((*name).to_owned(), document.get(*name)?.clone()))).collect()
}
