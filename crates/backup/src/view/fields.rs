//! The named values of a record, for listings, comparisons and exports.

use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};
use strongroom_core::record::ClassSchema;

use super::{FieldValue, ViewError, field_values};

/// The fields of a record in the order of its schema.
#[derive(Clone, Debug, PartialEq, schemars::JsonSchema)]
#[schemars(with = "std::collections::BTreeMap<String, serde_json::Value>")]
pub struct Fields(Vec<(String, FieldValue)>);

impl Fields {
    /// Decodes a record, given the contents of its large values.
    pub fn new(schema: &ClassSchema, record: &[u8], large: &[Vec<u8>]) -> Result<Self, ViewError> {
        let fields = field_values(schema, record, large)?;
        Ok(Self(fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()))
    }

    /// Names and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &FieldValue)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value))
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
        let mut map = serializer.serialize_map(Some(self.0.len()))?;
        for (name, value) in self.iter() {
            map.serialize_entry(name, &value.to_json())?;
        }
        map.end()
    }
}
