//! Applies a profile's entities to record selectors, differences and verification reports.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use strongroom_backup::snapshot::entity::{Entities, EntityName, EntityRecord};
use strongroom_backup::snapshot::integrity::Broken;
use strongroom_backup::snapshot::profile::current_profile_of;
use strongroom_backup::snapshot::view::{RecordChange, SnapshotView, ViewError, key_text, parse_key};
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::store::DepotStore;

use crate::read::record_names::split;

type View<'a> = SnapshotView<'a, DepotStore>;

/// The entities of a snapshot, by its own profile with today's built-in rules.
pub(crate) fn of<'v>(view: &'v View<'_>) -> Result<Entities<'v, DepotStore>, ViewError> {
    Ok(Entities::new(view, current_profile_of(view)?.as_ref()))
}

/// The record that a class has under a key's text.
pub(crate) fn record(view: &View<'_>, class: &str, key: &str) -> Result<Option<EntityRecord>, ViewError> {
    let class = view.class(class)?;
    for key in parse_key(class.schema(), key).unwrap_or_default() {
        if let Some(found) = class.find(&mut class.reader(), &key)? {
            return Ok(Some(EntityRecord { class: class.name().to_owned(), key, record: found.record }));
        }
    }
    Ok(None)
}

/// The root records, each as `CLASS:KEY`, of the entity that `NAME` or `CLASS:NAME` names. `None` if the selector is a key,
/// or no entity has that name.
pub(crate) fn resolve(view: &View<'_>, selector: &str) -> Result<Option<Vec<String>>, Failure> {
    let what = || format!("can't look up {selector}");
    let entities = of(view).attempt(what)?;
    let (classes, name): (Vec<&str>, &str) = match split(view, selector) {
        Ok((class, text)) if record(view, class.name(), text).attempt(what)?.is_none() => (vec![class.name()], text),
        Ok(_) => return Ok(None),
        Err(_) => (entities.root_classes().collect(), selector),
    };
    let mut found: BTreeMap<EntityName, Vec<String>> = BTreeMap::new();
    for class in classes {
        for root in entities.named(class, &[name.to_owned()].into()).attempt(what)? {
            let key = view.class(class).and_then(|class| Ok(key_text(class.schema(), &root.record)?)).attempt(what)?;
            let Some(entity) = entities.name(class, &root.record).attempt(what)? else { continue };
            found.entry(entity).or_default().extend(key.map(|key| format!("{class}:{key}")));
        }
    }
    if found.len() > 1 {
        let keys: Vec<&str> = found.values().filter_map(|keys| keys.first()).take(5).map(String::as_str).collect();
        let failure = Failure::new(Code::Ambiguous, format!("{} entities are called {name}", found.len()));
        return Err(failure.advise(format!("Give a key: {}.", keys.join(", "))));
    }
    Ok(found.into_values().next())
}

/// Names the examples of a report after the entities that their records belong to.
pub(crate) fn name_examples(view: &View<'_>, broken: &mut [Broken]) -> Result<(), ViewError> {
    let entities = of(view)?;
    for Broken { class, examples, .. } in broken.iter_mut().filter(|it| entities.covers(&it.class)) {
        let mut found = Vec::new();
        for example in examples {
            let key = example.key.as_deref().map(|key| record(view, class, key)).transpose()?;
            found.extend(key.flatten().map(|record| (example, record)));
        }
        let records: Vec<(&str, &[u8])> = found.iter().map(|(_, it)| (class.as_str(), it.record.as_slice())).collect();
        let owners = entities.owners(&records)?;
        for ((example, _), owners) in found.into_iter().zip(owners).filter(|(_, owners)| !owners.is_empty()) {
            example.name =
                Some(owners.iter().map(|it| format!("{} {}", it.label, it.name)).collect::<Vec<_>>().join(", "));
        }
    }
    Ok(())
}

/// An entity that differs between two snapshots.
#[derive(Serialize, schemars::JsonSchema)]
pub struct EntityDifference {
    /// Its kind, for example `glossary term`.
    pub entity: String,
    /// Its name.
    pub name: String,
    /// What happened to it.
    #[schemars(extend("enum" = ["added", "removed", "changed"]))]
    pub change: &'static str,
    /// The parts that differ: their classes or, in an entity of one class, the rest of their keys.
    pub parts: BTreeSet<String>,
}

/// A record that differs, as one of the snapshots has it.
pub(crate) struct ChangedRecord {
    pub(crate) class: String,
    pub(crate) change: RecordChange,
    pub(crate) record: Vec<u8>,
}

/// Groups changed records by entity.
pub(crate) fn differences(
    before: &View<'_>,
    after: &View<'_>,
    changed: &[ChangedRecord],
) -> Result<Vec<EntityDifference>, ViewError> {
    // An entity is known by its root's key, because it may have been renamed.
    let mut found: BTreeMap<(String, String), EntityDifference> = BTreeMap::new();
    for (view, other, is_after) in [(after, before, true), (before, after, false)] {
        let entities = of(view)?;
        let own: Vec<&ChangedRecord> =
            changed.iter().filter(|it| (it.change != RecordChange::Removed) == is_after).collect();
        let records: Vec<(&str, &[u8])> = own.iter().map(|it| (it.class.as_str(), it.record.as_slice())).collect();
        let owners = entities.owners(&records)?;
        let lacking = lacking(other, &owners.iter().flatten().collect())?;
        for (record, owners) in own.into_iter().zip(&owners) {
            for owner in owners {
                let change = match (lacking.contains(owner), is_after) {
                    (false, _) => "changed",
                    (true, true) => "added",
                    (true, false) => "removed",
                };
                let identity = (owner.class.clone(), owner.key.clone().unwrap_or_else(|| owner.name.clone()));
                let new = || EntityDifference {
                    entity: owner.label.clone(),
                    name: owner.name.clone(),
                    change,
                    parts: BTreeSet::new(),
                };
                let key =
                    key_text(view.class(&record.class)?.schema(), &record.record)?.filter(|_| owner.key.is_none());
                let part = key.as_deref().and_then(|key| key.split(',').nth(1)).unwrap_or(&record.class);
                found.entry(identity).or_insert_with(new).parts.insert(part.to_owned());
            }
        }
    }
    let mut found: Vec<EntityDifference> = found.into_values().collect();
    found.sort_by(|a, b| (&a.entity, &a.name).cmp(&(&b.entity, &b.name)));
    Ok(found)
}

/// Those of some entities that a snapshot does not have.
pub(crate) fn lacking<'e>(
    view: &View<'_>,
    wanted: &BTreeSet<&'e EntityName>,
) -> Result<BTreeSet<&'e EntityName>, ViewError> {
    let (entities, mut lacking) = (of(view)?, wanted.clone());
    for class in entities.root_classes() {
        let of_class = wanted.iter().filter(|entity| entity.class == class);
        for entity in of_class.clone() {
            if entity.key.as_deref().map(|key| record(view, class, key)).transpose()?.flatten().is_some() {
                lacking.remove(entity);
            }
        }
        let grouped: BTreeSet<String> =
            of_class.filter(|entity| entity.key.is_none()).map(|it| it.name.clone()).collect();
        for root in entities.named(class, &grouped)? {
            if let Some(entity) = entities.name(class, &root.record)? {
                lacking.remove(&entity);
            }
        }
    }
    Ok(lacking)
}
