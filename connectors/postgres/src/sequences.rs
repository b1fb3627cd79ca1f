//! Reads the states of sequences and the columns that own them, for the integrity check.

use std::collections::BTreeMap;

use serde::Deserialize;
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
}

/// The sequences that columns draw from, read from the native blobs.
pub(crate) fn sequences(blobs: &[NativeBlob]) -> Result<Vec<Sequence>, SourceError> {
    let find = |role: &str| blobs.iter().find(|blob| blob.role == role).map(|blob| blob.content.as_slice());
    let (Some(states), Some(fingerprint)) = (find("sequences"), find("fingerprint")) else { return Ok(Vec::new()) };
    let states: Vec<SequenceState> =
        serde_json::from_slice(states).map_err(|error| damaged("the states of sequences", error))?;
    let catalog = Fingerprint::from_blob(fingerprint).map_err(|error| damaged("the catalog fingerprint", error))?;
    let definitions: BTreeMap<Vec<String>, &String> = catalog
        .objects
        .iter()
        .filter_map(|(object, definition)| Some((parse_parts(object.strip_prefix("sequence ")?)?, definition)))
        .collect();
    let sequence = |state: SequenceState| {
        let definition = definitions.get(&vec![state.schema.clone(), state.name.clone()])?;
        let definition: Definition = serde_json::from_str(definition).ok()?;
        let owned_by = definition.owned_by.filter(|_| definition.increment.is_none_or(|step| step > 0))?;
        let [schema, table, column] = parse_parts(&owned_by)?.try_into().ok()?;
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

fn damaged(subject: &str, error: impl std::error::Error + Send + Sync + 'static) -> SourceError {
    let (subject, message) = (subject.to_owned(), "it can't be parsed".to_owned());
    SourceError::Engine { code: Code::Damaged, subject, message, source: Some(Box::new(error)) }
}
