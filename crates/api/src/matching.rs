//! Finds the stored records that a target has under other ids, so that no restore creates them a second time.
//!
//! Only records that the target lacks are paired, and only with records that the snapshot lacks. No state is needed, so
//! this also works after an interruption and on another host.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher as _};

use strongroom_connector::assigned_ids::{ClassIds, IdMap};
use strongroom_connector::live::StoredRecords;
use strongroom_connector::server_owned::is_server_owned;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::document::{Document, from_record, key_of};
use crate::store::{Identity, Store};
use crate::translation::{Resolved, Translation, only, own_id, with_ids, with_references};

/// A record that only one side has under its id.
struct Unpaired {
    id: i64,
    identity: Document,
    /// A hash of all fields without their ids, which distinguishes records with the same identity.
    content: u64,
}

struct Class<'a> {
    name: &'a str,
    /// The stored records that the target lacks, in the order in which a restore creates them.
    missing: Vec<Unpaired>,
    /// By identity, the ids and contents of the target's other records, in ascending order.
    candidates: HashMap<Document, Vec<(i64, u64)>>,
}

/// Pairs the records of all classes whose ids the server assigns. `earlier` is the map of a restore that is undone.
pub(crate) fn match_ids(
    store: &mut dyn Store,
    stored: StoredRecords<'_>,
    earlier: &IdMap,
) -> Result<Translation, SourceError> {
    let mut ordered = Vec::new();
    for schema in stored.classes {
        if let Some(identity) = store.identity(&schema.name)
            && store.describe(&schema.name, Some(schema))?.is_some()
        {
            ordered.push((*schema, identity));
        }
    }
    // Creation times show whether this is the snapshot's server. Other immutable values may contain ids to translate.
    let has_time = |identity: &Identity| identity.immutable.is_some_and(|it| !identity.columns.contains(&it));
    ordered.sort_by_key(|(_, identity)| (!has_time(identity), identity.immutable.is_some()));
    let (mut translation, mut classes, mut is_same_server) = (Translation::new(earlier.clone()), Vec::new(), None);
    let mut pending: HashSet<&str> = ordered.iter().map(|&(schema, _)| schema.name.as_str()).collect();
    for (schema, identity) in ordered {
        pending.remove(schema.name.as_str());
        let is_by_identity = !has_time(&identity) && is_same_server == Some(false);
        let fixed = if is_by_identity { identity.columns } else { identity.immutable.as_slice() };
        let mut map = translation.map().clone();
        let ids = map.entry(schema.name.clone()).or_default();
        ids.shared_with = store.shares_ids_with(&schema.name).map(str::to_owned);
        let expected = expected(store, stored, schema, fixed, &translation)?;
        let mut count = expected.len();
        match compare(store, stored, &Compared { schema, identity, fixed }, expected, ids) {
            // A restore that needs the class reports this itself.
            Err(error) if error.code() == Code::SourcePrivilege => count = 0,
            class => classes.push(class?),
        }
        if has_time(&identity) && count > 0 && earlier.is_empty() {
            is_same_server = is_same_server.max(Some(ids.missing.len() < count));
        }
        translation = Translation::new(map);
        // An identity may refer to a record that has to be paired first.
        let mut round =
            |is_exact| classes.iter_mut().any(|class| class.pair(store, &mut translation, &pending, is_exact));
        while round(true) || round(false) {}
    }
    if is_same_server == Some(false) {
        return Ok(Translation::new(with_broken_references(store, stored, translation.map().clone())?));
    }
    Ok(translation)
}

/// Marks an id as taken if the snapshot refers to it without having its record, and another server uses it.
fn with_broken_references(
    store: &mut dyn Store,
    stored: StoredRecords<'_>,
    mut map: IdMap,
) -> Result<IdMap, SourceError> {
    let (mut referenced, mut present) = (HashSet::new(), HashSet::new());
    for schema in stored.classes {
        let owners = map.get(&schema.name).map(|ids| [Some(schema.name.clone()), ids.shared_with.clone()]);
        (stored.read)(schema, &mut |record| {
            let document = from_record(schema, record)?;
            if let Some(id) = own_id(schema, &document) {
                present.extend(owners.iter().flatten().flatten().map(|class| (class.clone(), id)));
            }
            with_references(&*store, &schema.name, document, &mut |class, id| {
                referenced.insert((class.to_owned(), id));
                id
            });
            Ok(())
        })?;
    }
    for schema in stored.classes {
        let Some(ids) = map.get_mut(&schema.name) else { continue };
        let broken = referenced.difference(&present).filter(|(class, _)| *class == schema.name);
        let keys: Vec<_> = broken.map(|(_, id)| vec![id.to_string()]).collect();
        for keys in keys.chunks(store.batch_size(&schema.name)) {
            let found = match store.get(schema, keys) {
                Err(error) if error.code() == Code::SourcePrivilege => break,
                found => found?,
            };
            for id in found.iter().filter(|it| keys.contains(&key_of(schema, it))).filter_map(|it| own_id(schema, it)) {
                ids.missing.insert(id);
                ids.taken.insert(id);
            }
        }
    }
    Ok(map)
}

/// How a class is compared.
struct Compared<'a, 'f> {
    schema: &'a ClassSchema,
    identity: Identity,
    /// The columns in which two records with the same id must agree to be the same record.
    fixed: &'f [&'f str],
}

/// By the id that the target should have: the stored id, and a hash of the fixed columns.
type Expected = HashMap<i64, (i64, Option<u64>)>;

fn expected(
    store: &dyn Store,
    stored: StoredRecords<'_>,
    schema: &ClassSchema,
    fixed: &[&str],
    translation: &Translation,
) -> Result<Expected, SourceError> {
    let mut expected = Expected::new();
    (stored.read)(schema, &mut |record| {
        let document = from_record(schema, record)?;
        if let Some(id) = own_id(schema, &document)
            && let Resolved::Id(target_id) = translation.resolve(&schema.name, id)
        {
            let translate = &mut |class: &str, id| translation.target_id(class, id);
            let values = with_references(store, &schema.name, only(&document, fixed), translate);
            expected.insert(target_id, (id, (!values.is_empty()).then(|| hash(&values))));
        }
        Ok(())
    })?;
    Ok(expected)
}

fn compare<'a>(
    store: &mut dyn Store,
    stored: StoredRecords<'_>,
    compared: &Compared<'a, '_>,
    mut unseen: Expected,
    ids: &mut ClassIds,
) -> Result<Class<'a>, SourceError> {
    let Compared { schema, identity, fixed } = *compared;
    let (mut others, above) = (HashMap::new(), ids.highest);
    let mut seen = HashSet::new();
    let mut visit = |unseen: &mut Expected, document: Document| {
        let Some(id) = own_id(schema, &document).filter(|id| seen.insert(*id)) else { return };
        ids.highest = ids.highest.max(id);
        let is_same = unseen.get(&id).map(|(_, was)| was.is_none_or(|was| was == hash(&only(&document, fixed))));
        if is_same == Some(true) {
            unseen.remove(&id);
            return;
        }
        ids.taken.extend((is_same.is_some() || id > above && ids.missing.contains(&id)).then_some(id));
        others.extend((id > above).then_some((id, document)));
    };
    store.scan(schema, &mut |document| {
        visit(&mut unseen, document);
        Ok(())
    })?;
    // A paged list can skip a record while another one is deleted.
    let keys: Vec<_> = unseen.keys().map(|id| vec![id.to_string()]).collect();
    for keys in keys.chunks(store.batch_size(&schema.name)) {
        store.get(schema, keys)?.into_iter().for_each(|document| visit(&mut unseen, document));
    }
    ids.missing.extend(unseen.into_values().map(|(id, _)| id));

    let mut class = Class { name: &schema.name, missing: Vec::new(), candidates: HashMap::new() };
    if ids.missing.is_empty() || others.is_empty() {
        return Ok(class);
    }
    for other in others.into_values().filter_map(|document| Unpaired::of(store, schema, identity, document)) {
        class.candidates.entry(other.identity).or_default().push((other.id, other.content));
    }
    class.candidates.values_mut().for_each(|candidates| candidates.sort_unstable());
    (stored.read)(schema, &mut |record| {
        let document = from_record(schema, record)?;
        if own_id(schema, &document).is_some_and(|id| ids.missing.contains(&id)) {
            class.missing.extend(Unpaired::of(store, schema, identity, document));
        }
        Ok(())
    })?;
    Ok(class)
}

impl Unpaired {
    fn of(store: &dyn Store, schema: &ClassSchema, identity: Identity, mut document: Document) -> Option<Self> {
        let (id, identity) = (own_id(schema, &document)?, only(&document, identity.columns));
        document.retain(|name, _| schema.column_named(name).is_some_and(|column| !is_server_owned(column)));
        Some(Self { id, identity, content: hash(&with_ids(store, schema, document, &mut |_, _| 0)) })
    }
}

impl Class<'_> {
    /// Pairs records with the same identity, and with `is_exact` the same content. Returns whether there were any.
    /// The ids of the `pending` classes are not known yet.
    fn pair(
        &mut self,
        store: &dyn Store,
        translation: &mut Translation,
        pending: &HashSet<&str>,
        is_exact: bool,
    ) -> bool {
        let before = self.missing.len();
        self.missing.retain(|record| {
            let mut is_resolved = true;
            let identity = with_references(store, self.name, record.identity.clone(), &mut |class, id| {
                is_resolved &= !pending.contains(class) && matches!(translation.resolve(class, id), Resolved::Id(_));
                translation.target_id(class, id)
            });
            let Some(candidates) = self.candidates.get_mut(&identity).filter(|_| is_resolved) else { return true };
            let Some(at) = candidates.iter().position(|(_, content)| !is_exact || *content == record.content) else {
                return true;
            };
            translation.pair(self.name, record.id, candidates.remove(at).0);
            false
        });
        self.missing.len() < before
    }
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
