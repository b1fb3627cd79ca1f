//! Masks single rows of one class, and finds their personal values.

use std::collections::BTreeSet;

use serde_json::Value;
use strongroom_connector::row::{Row, key_columns};
use strongroom_core::digest::IdFunctions;
use strongroom_core::profile::Profile;
use strongroom_core::record::{ClassSchema, Column, ColumnId, RecordEncoder};
use strongroom_masking::{Mark, Marks, MaskError, Masker, Options, PseudonymKey};

use super::record::{Fingerprint, digest};
use crate::snapshot::masking::{current_rules, rules_of};
use crate::snapshot::names::NameColumns;
use crate::snapshot::values::{json_tree, text, with_fields_of};
use crate::snapshot::view::{ClassView, ObjectStore, SnapshotView, ViewError, parse_key};

pub(super) struct ClassEraser<'a> {
    ids: &'a IdFunctions,
    profile: &'a Profile,
    schema: &'a ClassSchema,
    masker: Masker,
    marks: Marks,
    /// The columns of which only members are marked, and a masker that also finds e-mail addresses in them.
    documents: Option<(Vec<ColumnId>, Masker)>,
    /// The key, foreign keys, and the columns that other records refer to.
    kept: Vec<ColumnId>,
}

fn unmaskable(schema: &ClassSchema, error: MaskError) -> ViewError {
    ViewError::Read {
        what: format!("an erased record of {}", schema.name),
        code: error.code(),
        source: Box::new(error),
    }
}

impl<'a> ClassEraser<'a> {
    /// `all` has the classes that may refer to this one.
    pub(super) fn new<'s>(
        ids: &'a IdFunctions,
        profile: &'a Profile,
        schema: &'a ClassSchema,
        all: impl Iterator<Item = &'s ClassSchema>,
    ) -> Result<Self, ViewError> {
        let masker = Masker::only_marked(profile, &[schema]).map_err(|error| unmaskable(schema, error))?;
        let incoming = all.flat_map(|it| &it.references).filter(|it| it.class == schema.name);
        let referenced = incoming.flat_map(|it| &it.target_columns).filter_map(|name| schema.column_named(name));
        let own = key_columns(schema).iter().chain(schema.references.iter().flat_map(|it| &it.columns));
        let kept = referenced.map(|it| it.id).chain(own.copied()).collect();
        let (marks, mut documents) = (Marks::of(profile, &schema.name), None);
        let is_partial =
            |it: &&Column| marks.touches(Mark::Personal, &it.name) && !marks.covers(Mark::Personal, &it.name);
        let columns: Vec<ColumnId> = schema.columns.iter().filter(is_partial).map(|it| it.id).collect();
        if !columns.is_empty() {
            // The names after a prefix refer to other records.
            let mut profile = profile.clone();
            profile.records.iter_mut().flat_map(|it| &mut it.mask).for_each(|rule| rule.prefixes.clear());
            let masker = Masker::new(&profile, &[schema], Options::default());
            documents = Some((columns, masker.map_err(|error| unmaskable(schema, error))?));
        }
        Ok(Self { ids, profile, schema, masker, marks, documents, kept })
    }

    /// The names of the columns that it may change.
    pub(super) fn columns(&self) -> Vec<String> {
        let is_marked = |name: &str| [Mark::Personal, Mark::Secret].iter().any(|mark| self.marks.touches(*mark, name));
        let columns = self.schema.columns.iter().filter(|it| is_marked(&it.name) && !self.kept.contains(&it.id));
        columns.map(|it| it.name.clone()).collect()
    }

    /// Replaces a row's personal and secret values with ones that follow from its key and the column, not from them.
    pub(super) fn mask(&self, row: &Row) -> Result<Row, ViewError> {
        self.mask_again(row, 0)
    }

    /// The same, with other replacements for each `attempt`.
    pub(super) fn mask_again(&self, row: &Row, attempt: usize) -> Result<Row, ViewError> {
        let key = if key_columns(self.schema).is_empty() { String::new() } else { row.key_text(self.schema) };
        let subject = format!("{attempt} {} {key}", self.schema.name);
        self.mask_under(&PseudonymKey::of(self.ids).erasing(subject.as_bytes()), row)
    }

    fn mask_under(&self, key: &PseudonymKey, row: &Row) -> Result<Row, ViewError> {
        let new = self.mask_with(&self.masker, key, row)?;
        let Some((columns, masker)) = self.documents.as_ref().filter(|_| new != *row) else { return Ok(new) };
        Ok(with_fields_of(&new, &self.mask_with(masker, key, row)?, columns))
    }

    fn mask_with(&self, masker: &Masker, key: &PseudonymKey, row: &Row) -> Result<Row, ViewError> {
        let Some(class) = masker.class(&self.schema.name) else { return Ok(row.clone()) };
        let mut encoder = RecordEncoder::new(self.ids.clone(), self.schema);
        let result = class.mask::<&[u8]>(key, row.as_bytes(), &[], &mut encoder);
        let Some(record) = result.map_err(|error| unmaskable(self.schema, error))? else { return Ok(row.clone()) };
        Ok(with_fields_of(&Row::of_encoded(&record)?, row, &self.kept))
    }

    /// The values that masking replaces, apart from secrets.
    pub(super) fn fingerprint(&self, row: &Row) -> Result<Fingerprint, ViewError> {
        // A replacement can equal a short value by chance, and a pseudonym does not.
        let (facts, masked) =
            (self.profile.facts(&self.schema.name), self.mask_under(&PseudonymKey::of(self.ids), row)?);
        let name = NameColumns::new(self.schema, Some(self.profile)).name(row.as_bytes());
        let mut found = Fingerprint::default();
        for column in &self.schema.columns {
            let is_it = |name: &String| name.eq_ignore_ascii_case(&column.name);
            if self.marks.covers(Mark::Secret, &column.name) {
                continue;
            }
            let is_natural_key = facts.natural_keys.iter().any(|key| key.iter().all(is_it));
            for value in strings(column, row).difference(&strings(column, &masked)) {
                let is_name = is_natural_key || value.contains('@') || name.as_ref() == Some(value);
                found.names.extend(is_name.then(|| digest(self.ids, value)));
                found.values.insert(digest(self.ids, value));
            }
        }
        Ok(found)
    }
}

/// A field's text, or the strings of the JSON document in it.
fn strings(column: &Column, row: &Row) -> BTreeSet<String> {
    let Some(text) = text(column, row) else { return BTreeSet::new() };
    let document = text.starts_with(['{', '[']).then(|| json_tree(&text)).flatten();
    let (mut found, mut rest) = (BTreeSet::new(), vec![document.unwrap_or(Value::String(text))]);
    while let Some(value) = rest.pop() {
        match value {
            Value::String(text) => found.extend([text]),
            Value::Array(items) => rest.extend(items),
            Value::Object(members) => rest.extend(members.into_iter().map(|(_, member)| member)),
            _ => {}
        }
    }
    found
}

/// The built-in profile with a name, or an empty one.
pub(super) fn built_in_rules(name: &str) -> Profile {
    let known = crate::snapshot::profile::known_profile(name).and_then(|it| it.parse().ok());
    known.map_or_default(current_rules)
}

/// A snapshot's rules, or else those of a built-in profile.
pub(super) fn rules<S: ObjectStore>(view: &SnapshotView<'_, S>, fallback: &str) -> Result<Profile, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    Ok(rules_of(view)?.unwrap_or_else(|| built_in_rules(fallback)))
}

/// The record with a key.
pub(super) fn lookup<S: ObjectStore>(class: &ClassView<'_, S>, key: &str) -> Result<Option<Vec<u8>>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let mut reader = class.reader();
    for key in parse_key(class.schema(), key).unwrap_or_default() {
        if let Some(found) = class.find(&mut reader, &key)? {
            return Ok(Some(found.record));
        }
    }
    Ok(None)
}
