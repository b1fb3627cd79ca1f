//! Relates the states of sequences to the columns that they feed.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::sequence::Sequence;
use strongroom_connector::source::{NativeBlob, SourceError};
use strongroom_core::error::Code;

use crate::blobs::model::SequenceState;
use crate::names::{class_name, parse_parts};

/// A sequence's definition in the catalog fingerprint.
#[derive(Deserialize)]
struct Definition {
    #[serde(default)]
    owned_by: Option<String>,
    #[serde(default)]
    increment: Option<i64>,
    #[serde(default)]
    maximum: Option<i64>,
    #[serde(default)]
    cycle: bool,
}

/// What is needed of the definitions of columns and tables.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Links {
    default: String,
    inherits: Vec<String>,
}

type Definitions = BTreeMap<Vec<String>, Definition>;

/// The states, the definitions by schema and name, and the whole catalog.
fn parse(blobs: &[NativeBlob]) -> Result<Option<(Vec<SequenceState>, Definitions, Fingerprint)>, SourceError> {
    let find = |role: &str| blobs.iter().find(|blob| blob.role == role).map(|blob| blob.content.as_slice());
    let (Some(states), Some(fingerprint)) = (find("sequences"), find("fingerprint")) else { return Ok(None) };
    let states = serde_json::from_slice(states).map_err(|error| damaged("the states of sequences", error))?;
    let catalog = Fingerprint::from_blob(fingerprint).map_err(|error| damaged("the catalog fingerprint", error))?;
    Ok(Some((states, objects(&catalog, "sequence ").collect(), catalog)))
}

/// The objects of one kind, each with the parts of its name.
fn objects<'a, T: DeserializeOwned>(
    catalog: &'a Fingerprint,
    kind: &'a str,
) -> impl Iterator<Item = (Vec<String>, T)> + 'a {
    catalog.objects.iter().filter_map(move |(object, definition)| {
        Some((parse_parts(object.strip_prefix(kind)?)?, serde_json::from_str(definition).ok()?))
    })
}

/// The sequences that columns draw from, read from the native blobs.
pub(crate) fn sequences(blobs: &[NativeBlob]) -> Result<Vec<Sequence>, SourceError> {
    let Some((states, definitions, _)) = parse(blobs)? else { return Ok(Vec::new()) };
    let sequence = |state: SequenceState| {
        let definition = definitions.get(&vec![state.schema.clone(), state.name.clone()])?;
        let owned_by = definition.owned_by.as_ref().filter(|_| definition.increment.is_none_or(|step| step > 0))?;
        let [schema, table, column] = parse_parts(owned_by)?.try_into().ok()?;
        Some(Sequence {
            name: class_name(&state.schema, &state.name),
            class: class_name(&schema, &table),
            column,
            last: state.last_value,
            is_called: state.is_called,
        })
    };
    Ok(states.into_iter().filter_map(sequence).collect())
}

/// The blob `sequences` with each ascending sequence past the columns that own it or have it as their default, also in
/// partitions. `None` if no sequence is behind.
pub(crate) fn advanced(
    blobs: &[NativeBlob],
    greatest: &mut dyn FnMut(&str, &str) -> Option<i64>,
) -> Result<Option<Vec<u8>>, SourceError> {
    let Some((mut states, definitions, catalog)) = parse(blobs)? else { return Ok(None) };
    let mut columns: BTreeMap<Vec<String>, BTreeSet<Vec<String>>> = BTreeMap::new();
    for (column, links) in objects::<Links>(&catalog, "column ") {
        let name = links.default.strip_prefix("nextval('").and_then(|it| it.strip_suffix("'::regclass)"));
        let Some(sequence) = name.and_then(|it| parse_parts(&it.replace("''", "'"))) else { continue };
        columns.entry(sequence).or_default().insert(column);
    }
    let mut children: BTreeMap<Vec<String>, Vec<Vec<String>>> = BTreeMap::new();
    for (child, links) in objects::<Links>(&catalog, "relation ") {
        for parent in links.inherits.iter().filter_map(|it| parse_parts(it)) {
            children.entry(parent).or_default().push(child.clone());
        }
    }
    let mut is_advanced = false;
    for state in &mut states {
        let name = vec![state.schema.clone(), state.name.clone()];
        let Some(definition) = definitions.get(&name).filter(|it| !it.cycle && it.increment > Some(0)) else {
            continue;
        };
        let mut pending: Vec<Vec<String>> = columns.remove(&name).into_iter().flatten().collect();
        pending.extend(definition.owned_by.as_deref().and_then(parse_parts));
        let mut visited = BTreeSet::new();
        while let Some(fed) = pending.pop() {
            let [schema, table, column] = fed.as_slice() else { continue };
            if !visited.insert(fed.clone()) {
                continue;
            }
            let partitions = children.get(&vec![schema.clone(), table.clone()]).into_iter().flatten();
            pending.extend(partitions.map(|it| [it.as_slice(), std::slice::from_ref(column)].concat()));
            let value = greatest(&class_name(schema, table), column).filter(|it| Some(*it) <= definition.maximum);
            if let Some(value) = value.filter(|it| (*it, true) > (state.last_value, state.is_called)) {
                (state.last_value, state.is_called, is_advanced) = (value, true, true);
            }
        }
    }
    Ok(is_advanced.then(|| serde_json::to_vec(&states).ok()).flatten())
}

fn damaged(subject: &str, error: impl std::error::Error + Send + Sync + 'static) -> SourceError {
    let (subject, message) = (subject.to_owned(), "it can't be parsed".to_owned());
    SourceError::Engine { code: Code::Damaged, subject, message, source: Some(Box::new(error)) }
}
