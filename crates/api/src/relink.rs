//! Finds the records that still refer to the old ids of re-created ones, because their deletion cleared nothing.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::source::SourceError;
use strongroom_connector::target::ClassReader;
use strongroom_core::record::ClassSchema;

use crate::document::{Document, from_record, key_of};
use crate::mapped::MappedStore;
use crate::translation::{Reference, Resolved, with_references};

/// Returns each such record of a class as it is, with the old ids negated, and as it should be.
pub(crate) fn stale_referrers(
    store: &mut MappedStore<'_>,
    schema: &ClassSchema,
    read: &ClassReader<'_>,
    recreated: &BTreeSet<Reference>,
) -> Result<Vec<[Document; 2]>, SourceError> {
    let is_recreated = |class: &str, id: i64| recreated.contains(&(class.to_owned(), id));
    let mut saved = BTreeMap::new();
    read(schema, &mut |record| {
        let document = from_record(schema, record)?;
        let (key, references) = (key_of(schema, &document), references(store, schema, document));
        saved.extend(references.iter().any(|it| recreated.contains(it)).then_some((key, references)));
        Ok(())
    })?;
    let (mut stale, mut exists) = (Vec::new(), BTreeMap::new());
    for found in store.get(schema, &saved.keys().cloned().collect::<Vec<_>>())? {
        let (before, now) =
            (saved.remove(&key_of(schema, &found)).unwrap_or_default(), references(store, schema, found.clone()));
        // An undo leaves the references to the records that it deletes. Each stands where the original one stood.
        let is_lost = |it: &&Reference| !now.iter().any(|(class, id)| *class == it.0 && id.saturating_abs() == it.1);
        let lost: Vec<_> = before.iter().filter(is_lost).collect();
        let new: Vec<_> = now.iter().filter(|it| it.1 > 0 && !before.contains(it)).collect();
        let mut originals = BTreeMap::new();
        for (&original, &copy) in lost.iter().zip(&new).filter(|_| lost.len() == new.len()) {
            if original.0 == copy.0 && recreated.contains(original) && !is_in_target(store, copy, &mut exists)? {
                originals.insert(copy.clone(), original.1);
            }
        }
        let live = with_references(store.inner.as_ref(), &schema.name, found.clone(), &mut |class, id| {
            let id = originals.get(&(class.to_owned(), id)).map_or(id, |original: &i64| -original);
            if is_recreated(class, id) && store.ids.resolve(class, id) == Resolved::Missing { -id } else { id }
        });
        let wanted = with_references(store.inner.as_ref(), &schema.name, found, &mut |class, id| {
            let original = originals.get(&(class.to_owned(), id)).copied();
            original.unwrap_or_else(|| if is_recreated(class, id.saturating_neg()) { -id } else { id })
        });
        stale.extend((live != wanted).then_some([live, wanted]));
    }
    stale.sort_unstable();
    Ok(stale)
}

fn references(store: &MappedStore<'_>, schema: &ClassSchema, document: Document) -> Vec<Reference> {
    let mut references = Vec::new();
    with_references(store.inner.as_ref(), &schema.name, document, &mut |class, id| {
        references.push((class.to_owned(), id));
        id
    });
    references
}

fn is_in_target(
    store: &mut MappedStore<'_>,
    record: &Reference,
    known: &mut BTreeMap<Reference, bool>,
) -> Result<bool, SourceError> {
    if let Some(exists) = known.get(record) {
        return Ok(*exists);
    }
    let mut exists = false;
    for class in [Some(record.0.as_str()), store.inner.shares_ids_with(&record.0)].into_iter().flatten() {
        if let Some(schema) = store.inner.describe(class, None)? {
            exists |= !store.get(&schema, &[vec![record.1.to_string()]])?.is_empty();
        }
    }
    known.insert(record.clone(), exists);
    Ok(exists)
}
