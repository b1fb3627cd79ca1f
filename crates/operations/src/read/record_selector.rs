//! Resolves `CLASS:COLUMN=VALUE,…`, `CLASS:NAME`, a qualified name and the name of an entity to the keys of records.
//!
//! A text that is the key of a record always means that record. Any other lookup reads the whole class.

use std::collections::BTreeSet;

use strongroom_backup::snapshot::erasure::Eraser;
use strongroom_backup::snapshot::names::{NameColumns, Needle, Rank, column_text, is_text};
use strongroom_backup::snapshot::profile::current_profile_of;
use strongroom_backup::snapshot::view::{ClassView, SnapshotView, ViewError, key_text, parse_key};
use strongroom_core::error::Code;
use strongroom_core::record::{ClassSchema, Column, KeyPlan, KeySpec};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::store::DepotStore;

use crate::read::record_names::split;
use crate::read::{entities, qualified_names};

/// The most records that one selector may stand for.
const MATCHES_MAX: usize = 100;

/// What a record must satisfy.
enum Condition<'a> {
    /// Each of these columns has this value.
    Columns(Vec<(&'a Column, String)>),
    /// One of its name columns is this text, in any case. Other searched columns count if no record has that name.
    Name(NameColumns, Needle),
}

impl<'a> Condition<'a> {
    /// The condition in the text after a class's name; `None` if the text is a key.
    fn parse(
        view: &SnapshotView<'_, DepotStore>,
        class: &ClassView<'a, DepotStore>,
        text: &str,
    ) -> Result<Option<Self>, Failure> {
        let schema = class.schema();
        Ok(if schema.key == KeySpec::Keyless {
            None
        } else if text.contains('=') {
            if is_key(class, text) { None } else { Some(Self::Columns(columns(schema, text)?)) }
        } else if is_name(schema, text) {
            let profile = current_profile_of(view).attempt(|| "can't read the snapshot's profile")?;
            Some(Self::Name(NameColumns::new(schema, profile.as_ref()), Needle::new(text)))
        } else {
            None
        })
    }

    /// If a record satisfies it: whether it does so only in a secondary name column.
    fn test(&self, record: &[u8]) -> Result<Option<bool>, ViewError> {
        Ok(match self {
            Self::Columns(all) => all
                .iter()
                .all(|(column, value)| column_text(column, record).unwrap_or_default() == *value)
                .then_some(false),
            Self::Name(names, needle) => {
                let best = names.best_match(record, needle)?;
                best.filter(|(rank, _)| *rank == Rank::Equal).map(|(_, column)| names.is_secondary(column))
            }
        })
    }
}

/// A selector that also recognises records which the snapshot does not have yet.
pub(crate) struct RecordMatcher<'a> {
    pub(crate) class: ClassView<'a, DepotStore>,
    condition: Option<Condition<'a>>,
    /// Without a condition: the encoded keys that the selector may stand for.
    keys: Vec<Vec<u8>>,
    /// The keys of the records that no condition may find.
    erased: BTreeSet<String>,
}

impl<'a> RecordMatcher<'a> {
    pub(crate) fn new(view: &'a SnapshotView<'_, DepotStore>, selector: &str) -> Result<Self, Failure> {
        let (class, text) = split(view, selector)?;
        let condition = Condition::parse(view, &class, text)?;
        let keys = if condition.is_some() { Ok(Vec::new()) } else { parse_key(class.schema(), text) };
        let keys = keys.map_err(|error| {
            Failure::because(Code::Usage, format!("{selector} does not name a record"), error).advise(format!(
                "Correct the key, or select the whole class with --class {}.",
                text::quoted(class.name())
            ))
        })?;
        Ok(Self { class, condition, keys, erased: BTreeSet::new() })
    }

    /// For records as they are stored: finds the erased ones only by their keys.
    pub(crate) fn without_erased(self, eraser: &Eraser) -> Self {
        Self { erased: eraser.keys(self.class.name()), ..self }
    }

    pub(crate) fn matches(&self, record: &[u8]) -> bool {
        match &self.condition {
            Some(condition) => {
                condition.test(record).is_ok_and(|found| found.is_some())
                    && !key_text(self.class.schema(), record)
                        .ok()
                        .flatten()
                        .is_some_and(|key| self.erased.contains(&key))
            }
            None => self.key_of(record).is_some_and(|key| self.keys.contains(&key)),
        }
    }

    /// The encoded keys of the snapshot's records that match.
    pub(crate) fn existing_keys(&self) -> Result<BTreeSet<Vec<u8>>, ViewError> {
        let mut keys = BTreeSet::new();
        for key in &self.keys {
            keys.extend(self.class.find(&mut self.class.reader(), key)?.map(|_| key.clone()));
        }
        if self.condition.is_some() {
            self.class.scan(|record| Ok(self.matches(record).then(|| self.key_of(record))), |key| keys.extend(key))?;
        }
        Ok(keys)
    }

    fn key_of(&self, record: &[u8]) -> Option<Vec<u8>> {
        let mut key = Vec::new();
        KeyPlan::new(self.class.schema())?.key_of(record, &mut key).ok()?;
        Some(key)
    }
}

/// The records that a selector names, each as `CLASS:KEY`. A selector that matches none is returned as it is.
pub(crate) fn resolve(view: &SnapshotView<'_, DepotStore>, selector: &str) -> Result<Vec<String>, Failure> {
    if let Some(entity) = entities::resolve(view, selector)? {
        return Ok(entity);
    }
    let qualified = match split(view, selector) {
        Ok((class, text)) if is_key(&class, text) => Ok(Vec::new()),
        Ok((class, text)) => qualified_names::find(view, Some(class.name()), text),
        Err(_) => qualified_names::find(view, None, selector),
    };
    let qualified = qualified.attempt(|| format!("can't look up {selector}"))?;
    if !qualified.is_empty() {
        return Ok(qualified);
    }
    let (class, text) = split(view, selector).map_err(|failure| match entities::of(view) {
        Ok(known) if !known.is_empty() => Failure::new(
            Code::NotFound,
            format!("{selector} is neither an entity's full name nor CLASS:KEY in this snapshot"),
        )
        .advise(NOT_FOUND),
        _ => failure,
    })?;
    match matching(view, selector)? {
        Some(found) if !found.is_empty() => Ok(found),
        Some(_) if parse_key(class.schema(), text).is_err() => {
            Err(Failure::new(Code::NotFound, format!("no record of the snapshot matches {selector}")).advise(NOT_FOUND))
        }
        _ => Ok(vec![selector.to_owned()]),
    }
}

/// The records that match a selector's columns or name; `None` if the selector is a key.
pub(crate) fn matching(view: &SnapshotView<'_, DepotStore>, selector: &str) -> Result<Option<Vec<String>>, Failure> {
    let (class, text) = split(view, selector)?;
    let (schema, what) = (class.schema(), || format!("can't look up {selector}"));
    let Some(condition) = Condition::parse(view, &class, text)? else { return Ok(None) };
    let select = |record: &[u8]| {
        let is_secondary = condition.test(record)?;
        Ok(if is_secondary.is_some() { key_text(schema, record)?.zip(is_secondary) } else { None })
    };
    let (mut primary, mut secondary) = ((Vec::new(), 0), (Vec::new(), 0));
    let take = |(key, is_secondary)| {
        let (found, total) = if is_secondary { &mut secondary } else { &mut primary };
        *total += 1;
        found.extend((*total <= MATCHES_MAX).then(|| format!("{}:{key}", class.name())));
    };
    class.scan(select, take).attempt(what)?;
    let (found, total) = if primary.0.is_empty() { secondary } else { primary };
    if total > MATCHES_MAX { Err(ambiguous(selector, total, &found)) } else { Ok(Some(found)) }
}

/// The next step when a record is not in a snapshot.
pub const NOT_FOUND: &str =
    "Look for it by name with `strongroom search SNAPSHOT TEXT`; add --deleted to find the last snapshot that had it.";

/// The same for a selector that must name one record or one entity.
pub(crate) fn resolve_one(view: &SnapshotView<'_, DepotStore>, selector: &str) -> Result<Vec<String>, Failure> {
    if let Some(entity) = entities::resolve(view, selector)? {
        return Ok(entity);
    }
    let found = resolve(view, selector)?;
    match found.len() {
        0 | 1 => Ok(found),
        total => Err(ambiguous(selector, total, &found)),
    }
}

fn ambiguous(selector: &str, total: usize, found: &[String]) -> Failure {
    let examples: Vec<&str> = found.iter().take(5).map(String::as_str).collect();
    Failure::new(Code::Ambiguous, format!("{} records match {selector}", text::count(total as u64)))
        .advise(format!("Add more columns, as in CLASS:name=A,site_id=1, or give a key: {}.", examples.join(", ")))
}

/// Whether a text is the key of a record.
pub(crate) fn is_key(class: &ClassView<'_, DepotStore>, text: &str) -> bool {
    let keys = parse_key(class.schema(), text).unwrap_or_default();
    keys.iter().any(|key| class.find(&mut class.reader(), key).is_ok_and(|found| found.is_some()))
}

fn has_text_key(schema: &ClassSchema) -> bool {
    matches!(&schema.key, KeySpec::Columns(key) if key.iter().filter_map(|id| schema.column(*id)).any(is_text))
}

/// Whether a text can only be a name: the key is one number or UUID, and the text is neither.
fn is_name(schema: &ClassSchema, text: &str) -> bool {
    let is_single = matches!(&schema.key, KeySpec::Columns(key) if key.len() == 1);
    let is_id = text.bytes().all(|byte| byte.is_ascii_digit() || b"-+:. ".contains(&byte))
        || (text.len() == 36 && text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-'));
    is_single && !has_text_key(schema) && !is_id && !text.contains([',', '%'])
}

/// Parses `COLUMN=VALUE,…`. A comma belongs to a value unless a column and `=` follow it.
fn columns<'s>(schema: &'s ClassSchema, text: &str) -> Result<Vec<(&'s Column, String)>, Failure> {
    let mut conditions: Vec<(&Column, String)> = Vec::new();
    for part in text.split(',') {
        let named = part.split_once('=').and_then(|(name, value)| Some((schema.column_named(name.trim())?, value)));
        match (named, conditions.last_mut()) {
            (Some((column, value)), _) => conditions.push((column, value.to_owned())),
            (None, Some((_, value))) => value.extend([",", part]),
            (None, None) => {
                let name = part.split('=').next().unwrap_or_default();
                let known: Vec<&str> = schema.columns.iter().map(|column| column.name.as_str()).collect();
                let what = format!("the class {} has no column {name}, and no record with the key {text}", schema.name);
                return Err(Failure::new(Code::NotFound, what).advise(format!("Its columns are {}.", known.join(", "))));
            }
        }
    }
    Ok(conditions)
}
