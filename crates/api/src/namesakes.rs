//! Distinguishes a restore's own copy of a deleted record from someone else's record with the same name.
//!
//! A copy has the content of the original. After an interruption it may lack parts, and the columns that had to wait for
//! the new id of another record. Any other difference is later work, which a restore overwrites only on request.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::assigned_ids::{IdMap, Namesake};
use strongroom_connector::live::StoredRecords;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::document::{Document, Key, from_record, key_of};
use crate::store::Store;
use crate::translation::{Reference, Resolved, Translation, ids_in, key_document, only, with_ids, with_references};

/// Returns the map, with those of the `uncertain` pairs marked whose content or parts differ.
pub(crate) fn mark(
    store: &mut dyn Store,
    stored: StoredRecords<'_>,
    translation: &Translation,
    uncertain: &BTreeSet<Reference>,
) -> Result<IdMap, SourceError> {
    let mut map = translation.map().clone();
    if uncertain.is_empty() {
        return Ok(map);
    }
    for schema in stored.classes {
        let differing = match differing_owners(store, stored, schema, translation, uncertain) {
            // A restore that needs the class reports this itself.
            Err(error) if error.code() == Code::SourcePrivilege => continue,
            differing => differing?,
        };
        for (class, id) in differing {
            map.entry(class).or_default().namesakes.insert(id);
        }
    }
    // The findings of these comparisons concern no write.
    store.finish().map(|_| map)
}

/// The uncertain ids that occur in the key of a record with later work.
fn differing_owners(
    store: &mut dyn Store,
    stored: StoredRecords<'_>,
    schema: &ClassSchema,
    translation: &Translation,
    uncertain: &BTreeSet<Reference>,
) -> Result<BTreeSet<Reference>, SourceError> {
    let (mut originals, mut differing) = (BTreeMap::new(), BTreeSet::new());
    (stored.read)(schema, &mut |record| {
        let document = from_record(schema, record)?;
        let (key, mut owners) = (key_document(schema, key_of(schema, &document)), Vec::new());
        let key = with_ids(&*store, schema, key, &mut |class, id| {
            let classes = std::iter::once(class).chain(store.shares_ids_with(class));
            owners.extend(classes.map(|class| (class.to_owned(), id)).filter(|it| uncertain.contains(it)));
            translation.target_id(class, id)
        });
        originals.extend((!owners.is_empty()).then(|| (key_of(schema, &key), (document, owners))));
        Ok(())
    })?;
    let keys: Vec<Key> = originals.keys().cloned().collect();
    if keys.is_empty() || store.describe(&schema.name, Some(schema))?.is_none() {
        return Ok(differing);
    }
    for keys in keys.chunks(store.batch_size(&schema.name)) {
        for found in store.get(schema, keys)? {
            if let Some((original, owners)) = originals.remove(&key_of(schema, &found))
                && !is_copy(store, schema, translation, &original, &found)?
            {
                differing.extend(owners);
            }
        }
    }
    Ok(differing)
}

fn is_copy(
    store: &mut dyn Store,
    schema: &ClassSchema,
    translation: &Translation,
    original: &Document,
    found: &Document,
) -> Result<bool, SourceError> {
    let wanted = with_ids(&*store, schema, original.clone(), &mut |class, id| translation.target_id(class, id));
    let (columns, class) = (store.differing(schema, &wanted, found)?, &schema.name);
    // People create these by hand before a restore, with only a name.
    let may_be_empty = store.undeletable(class).is_some();
    Ok(columns.iter().all(|column| {
        let mut waits = false;
        let expected = with_references(&*store, class, only(original, &[column.as_str()]), &mut |class, id| {
            waits |= translation.resolve(class, id) != Resolved::Id(id);
            0
        });
        let found = with_references(&*store, class, only(found, &[column.as_str()]), &mut |_, _| 0);
        if found.is_empty() { waits || may_be_empty } else { waits && found == expected }
    }))
}

/// The namesake in a record's key, or in the references that only one of its two states has.
pub(crate) fn affected(
    store: &dyn Store,
    map: &IdMap,
    schema: &ClassSchema,
    states: [Option<Document>; 2],
) -> Option<Namesake> {
    let in_key = ids_in(store, schema, key_document(schema, key_of(schema, states.iter().flatten().next()?)));
    let [one, other] = states.map(|state| ids_in(store, schema, state.unwrap_or_default()));
    in_key.iter().chain(one.symmetric_difference(&other)).find_map(|(class, old)| {
        let ids = map.get(class).filter(|ids| ids.namesakes.contains(old))?;
        Some(Namesake { class: class.clone(), old: *old, new: *ids.pairs.get(old)? })
    })
}

/// Dissolves the pairs with namesakes, so that nothing is written to them or refers to them. Returns those pairs.
pub(crate) fn unpair(translation: &mut Translation) -> BTreeMap<Reference, i64> {
    let (mut map, mut pairs) = (translation.map().clone(), BTreeMap::new());
    for (class, ids) in &mut map {
        for old in std::mem::take(&mut ids.namesakes) {
            pairs.extend(ids.pairs.remove(&old).map(|new| ((class.clone(), old), new)));
            ids.missing.insert(old);
            ids.taken.insert(old);
        }
    }
    *translation = Translation::new(map);
    pairs
}

/// Why a full restore leaves a record out, and what the user can do.
pub(crate) fn explanation(class: &str, old: i64, new: i64) -> String {
    format!(
        "the target's {class}:{new} has its name, but other content. To keep both, rename {class}:{new} and restore again. \
         To overwrite it, restore with --record {class}:{old} --with-owned --on-conflict overwrite"
    )
}
