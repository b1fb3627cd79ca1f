//! Finds the stored records that a target has under other ids, so that no restore creates them a second time.
//!
//! Only records that the target lacks are paired, and only with records that the snapshot lacks. The host's log of
//! re-created records comes first. The rest is paired by name, which also works after a lost response and on another host.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher as _};

use strongroom_connector::assigned_ids::{ClassIds, IdMap, Recreation};
use strongroom_connector::live::StoredRecords;
use strongroom_connector::server_owned::is_server_owned;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::document::{Document, from_record, key_of};
use crate::namesakes;
use crate::store::{Identity, Store};
use crate::translation::{Reference, Resolved, Translation, name_digest, only, own_id, with_ids, with_references};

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
    /// Whether records with the same identity are the same record.
    has_key: bool,
    /// The stored ids of the records whose counterpart may be a namesake.
    uncertain: Vec<i64>,
}

/// Pairs the records of all classes whose ids the server assigns. `earlier` is the map of a restore that is undone.
pub(crate) fn match_ids(
    store: &mut dyn Store,
    stored: StoredRecords<'_>,
    earlier: &IdMap,
    log: &[Recreation],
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
    let has_time = |identity: &Identity| identity.created().is_some();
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
        match compare(store, stored, &Compared { schema, identity, fixed, log }, expected, ids) {
            // A restore that needs the class reports this itself.
            Err(error) if error.code() == Code::SourcePrivilege => count = 0,
            class => classes.push(class?),
        }
        if has_time(&identity) && count > 0 && earlier.is_empty() {
            is_same_server = is_same_server.max(Some(ids.missing.len() + ids.pairs.len() < count));
        }
        translation = Translation::new(map);
        // An identity may refer to a record that has to be paired first.
        let mut round =
            |is_exact| classes.iter_mut().any(|class| class.pair(store, &mut translation, &pending, is_exact));
        while round(true) || round(false) {}
    }
    let uncertain = classes.iter().flat_map(|class| class.uncertain.iter().map(|id| (class.name.to_owned(), *id)));
    let mut map = namesakes::mark(store, stored, &translation, &uncertain.collect::<BTreeSet<Reference>>())?;
    if is_same_server == Some(false) {
        map = with_broken_references(store, stored, map)?;
    }
    Ok(Translation::new(map))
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
    log: &'f [Recreation],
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
    let Compared { schema, fixed, .. } = *compared;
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
    unpaired(store, stored, compared, others, ids)
}

/// Pairs the missing records that the log has with the target's `others`, and returns the rest of both sides.
fn unpaired<'a>(
    store: &dyn Store,
    stored: StoredRecords<'_>,
    compared: &Compared<'a, '_>,
    mut others: HashMap<i64, Document>,
    ids: &mut ClassIds,
) -> Result<Class<'a>, SourceError> {
    let Compared { schema, identity, log, .. } = *compared;
    let (missing, candidates, uncertain) = Default::default();
    let mut class = Class { name: &schema.name, missing, candidates, has_key: identity.is_key(), uncertain };
    if ids.missing.is_empty() || others.is_empty() {
        return Ok(class);
    }
    let still_exists = |entry: &&Recreation| {
        let found = others.get(&entry.new).filter(|_| entry.class == schema.name);
        found.is_some_and(|found| identity.created().and_then(|column| found.get(column)) == entry.created.as_ref())
    };
    let logged: HashMap<_, _> = log.iter().filter(still_exists).map(|it| ((it.old, it.name.clone()), it)).collect();
    (stored.read)(schema, &mut |record| {
        let document = from_record(schema, record)?;
        let Some(old) = own_id(schema, &document).filter(|id| ids.missing.contains(id)) else { return Ok(()) };
        if let Some(entry) = logged.get(&(old, name_digest(identity, &document)))
            && let Some(found) = others.remove(&entry.new)
        {
            ids.missing.remove(&old);
            ids.pairs.insert(old, entry.new);
            // A server that was rebuilt may have given the id to another record.
            let is_certain = entry.created.is_some() || name_digest(identity, &found) == entry.name;
            class.uncertain.extend((!is_certain).then_some(old));
        } else {
            class.missing.extend(Unpaired::of(store, schema, identity, document));
        }
        Ok(())
    })?;
    for other in others.into_values().filter_map(|document| Unpaired::of(store, schema, identity, document)) {
        class.candidates.entry(other.identity).or_default().push((other.id, other.content));
    }
    class.candidates.values_mut().for_each(|candidates| candidates.sort_unstable());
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
            self.uncertain.extend((!self.has_key).then_some(record.id));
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
