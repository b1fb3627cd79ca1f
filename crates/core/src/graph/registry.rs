//! Loads the metadata records needed to resolve references: the application's type registry, such as
//! `django_content_type`, and its custom field definitions.
//!
//! Incomplete records are not errors: a type without a name just maps to no class.

use crate::codec::Malformed;
use crate::record::{Cells, ClassSchema, ColumnId};

use super::key_value::{ValueNormaliser, tuple_text};
use super::rules::{FieldsRule, RuleError, TypeRegistryRule};
use super::types::Template;

/// A column of the application's type registry or of its custom field definitions.
#[derive(Clone, Copy, Debug)]
struct MetadataColumn {
    column: ColumnId,
    normaliser: ValueNormaliser,
}

impl MetadataColumn {
    fn of(schema: &ClassSchema, name: &str) -> Option<Self> {
        let column = schema.column_named(name)?;
        Some(Self { column: column.id, normaliser: ValueNormaliser::of(column) })
    }

    /// The column's normalised value in a record; empty for NULL.
    fn key_value(self, record: &[u8]) -> Result<Vec<u8>, Malformed> {
        let mut key_value = Vec::new();
        let mut cells = Cells::new(record);
        while let Some(cell) = cells.next_cell()? {
            if cell.column == self.column {
                self.normaliser.put(&cell, &mut key_value)?;
            }
        }
        Ok(key_value)
    }
}

/// The records read so far from the application's type registry: the table that lists its record types, such as
/// `django_content_type`.
#[derive(Clone, Debug)]
pub(super) struct Registry {
    pub(super) class: usize,
    key: MetadataColumn,
    placeholders: Vec<MetadataColumn>,
    template: Template,
    /// For each type: its normalised key, the dot-joined values of the columns in the class name template, and the
    /// resulting class name.
    pub(super) types: Vec<(Vec<u8>, String, String)>,
}

impl Registry {
    /// Creates an empty type registry, to be filled from the records of `class`. Returns `None` if the class lacks the
    /// columns that `rule` names.
    pub(super) fn new(rule: &TypeRegistryRule, class: usize, schema: &ClassSchema) -> Result<Option<Self>, RuleError> {
        let template = Template::parse(&rule.name)?;
        let placeholders: Option<Vec<MetadataColumn>> =
            template.placeholders().map(|name| MetadataColumn::of(schema, name)).collect();
        let key = MetadataColumn::of(schema, &rule.key);
        let whole = key.zip(placeholders);
        Ok(whole.map(|(key, placeholders)| Self { class, key, placeholders, template, types: Vec::new() }))
    }

    pub(super) fn take(&mut self, record: &[u8]) -> Result<(), Malformed> {
        let mut values = Vec::new();
        for place in &self.placeholders {
            values.push(tuple_text(&place.key_value(record)?));
        }
        let name = self.template.fill(&values);
        self.types.push((self.key.key_value(record)?, values.join("."), name));
        Ok(())
    }
}

/// The custom field definitions that have been read so far from a class.
#[derive(Clone, Debug)]
pub(super) struct FieldDefinitions {
    pub(super) class: usize,
    name: MetadataColumn,
    kind: MetadataColumn,
    r#type: MetadataColumn,
    kinds: Vec<String>,
    /// For each custom field: its name, and the type of the records that it refers to.
    pub(super) fields: Vec<(String, Vec<u8>)>,
}

impl FieldDefinitions {
    /// Creates an empty list of definitions for a class; `None` if the class lacks the required columns.
    pub(super) fn new(rule: &FieldsRule, class: usize, schema: &ClassSchema) -> Option<Self> {
        let wanted = |name: &str| MetadataColumn::of(schema, name);
        Some(Self {
            class,
            name: wanted(&rule.name)?,
            kind: wanted(&rule.kind)?,
            r#type: wanted(&rule.r#type)?,
            kinds: rule.kinds.clone(),
            fields: Vec::new(),
        })
    }

    pub(super) fn take(&mut self, record: &[u8]) -> Result<(), Malformed> {
        let kind = tuple_text(&self.kind.key_value(record)?);
        let of = self.r#type.key_value(record)?;
        if self.kinds.contains(&kind) && !of.is_empty() {
            self.fields.push((tuple_text(&self.name.key_value(record)?), of));
        }
        Ok(())
    }
}
