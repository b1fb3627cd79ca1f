//! The named values of a record, for listings, comparisons and exports.

use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};
use strongroom_core::record::ClassSchema;

use super::{FieldValue, ViewError, field_values};

/// The fields of a record in the order of its schema.
#[derive(Clone, Debug, PartialEq, schemars::JsonSchema)]
#[schemars(with = "std::collections::BTreeMap<String, serde_json::Value>")]
pub struct Fields {
    values: Vec<(String, FieldValue)>,
    /// What people are shown instead of the values that hold secrets.
    hidden: Vec<(String, FieldValue)>,
}

impl Fields {
    /// Decodes a record, given the contents of its large values.
    pub fn new(schema: &ClassSchema, record: &[u8], large: &[Vec<u8>]) -> Result<Self, ViewError> {
        let fields = field_values(schema, record, large)?;
        let values = fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        Ok(Self { values, hidden: Vec::new() })
    }

    /// Names and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &FieldValue)> {
        self.values.iter().map(|(name, value)| (name.as_str(), value))
    }

    pub(crate) fn set_hidden(&mut self, hidden: Vec<(String, FieldValue)>) {
        self.hidden = hidden;
    }

    /// Whether [`Self::shown`] hides anything.
    pub const fn has_secrets(&self) -> bool {
        !self.hidden.is_empty()
    }

    fn shown_value(&self, name: &str, value: &FieldValue, reveal: bool) -> FieldValue {
        self.hidden.iter().find(|it| !reveal && it.0 == name).map_or(value, |it| &it.1).clone()
    }

    /// Names and values for people. Secrets that were [marked](crate::snapshot::secrets) are hidden, unless `reveal` is set.
    pub fn shown(&self, reveal: bool) -> Vec<(&str, FieldValue)> {
        self.iter().map(|(name, value)| (name, self.shown_value(name, value, reveal))).collect()
    }

    /// The same for [`Self::differences`]. A secret that has changed is still listed.
    pub fn shown_differences<'a>(&'a self, after: &'a Self, reveal: bool) -> Vec<(&'a str, FieldValue, FieldValue)> {
        let all = self.differences(after).into_iter();
        all.map(|(name, old, new)| (name, self.shown_value(name, &old, reveal), after.shown_value(name, &new, reveal)))
            .collect()
    }

    /// The same for the record's key, which may be a token.
    pub fn shown_key<'k>(&self, key: &'k str, reveal: bool) -> &'k str {
        let is_key = |name: &str| matches!(self.get(name), Some(FieldValue::Text(text)) if text == key);
        if !reveal && self.hidden.iter().any(|it| is_key(&it.0)) { HIDDEN } else { key }
    }

    /// Replaces the marked secrets for every reader, also in the serialised form. `key` is the record's.
    #[doc(hidden)]
    pub fn conceal(&mut self, key: Option<&mut String>) {
        if let Some(key) = key {
            *key = self.shown_key(key, false).to_owned();
        }
        self.values = self.shown(false).into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    }

    /// The value of one field.
    pub fn get(&self, name: &str) -> Option<&FieldValue> {
        self.iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    /// Names of fields that differ, and their values on either side.
    pub fn differences<'a>(&'a self, after: &'a Self) -> Vec<(&'a str, FieldValue, FieldValue)> {
        let mut names: Vec<&str> = self.iter().map(|(name, _)| name).collect();
        names.extend(after.iter().map(|(name, _)| name).filter(|name| self.get(name).is_none()));
        let value = |fields: &Self, name: &str| fields.get(name).cloned().unwrap_or(FieldValue::Null);
        let pairs = names.into_iter().map(|name| (name, value(self, name), value(after, name)));
        pairs.filter(|(_, before, after)| before != after).collect()
    }
}

impl Serialize for Fields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.values.len()))?;
        for (name, value) in self.iter() {
            map.serialize_entry(name, &value.to_json())?;
        }
        map.end()
    }
}

/// What is shown in place of a secret.
pub const HIDDEN: &str = "(hidden)";
