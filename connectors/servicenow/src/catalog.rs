//! The tables of an instance with their inheritance and fields, read from its dictionary as they are needed.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::document::{self, Document, field};
use strongroom_connector::server_owned::SERVER_OWNED;
use strongroom_connector::source::SourceError;
use strongroom_core::graph::rules::ANY_CLASS;
use strongroom_core::record::{ClassSchema, Reference};

use crate::instance::{CLASS_NAME, Instance, Query, SYS_ID};

/// Fields that the instance sets itself, whatever a request gives.
const SYSTEM_FIELDS: [&str; 7] = [
    "sys_created_on",
    "sys_created_by",
    "sys_updated_on",
    "sys_updated_by",
    "sys_mod_count",
    "sys_class_path",
    "sys_domain_path",
];

/// Types whose values the API returns masked, hashed or encrypted.
const SECRET_TYPES: [&str; 3] = ["password", "password2", "glide_encrypted"];

#[derive(Clone, Debug)]
struct Field {
    kind: String,
    /// The table that it refers to, if any.
    reference: Option<String>,
    is_calculated: bool,
}

#[derive(Clone, Debug, Default)]
struct Table {
    parent: String,
    fields: BTreeMap<String, Field>,
}

/// The tables that have been asked for, and their ancestors; `None` for one that does not exist.
#[derive(Default)]
pub(crate) struct Catalog(BTreeMap<String, Option<Table>>);

impl Catalog {
    pub(crate) fn load(
        &mut self,
        instance: &Instance,
        names: impl IntoIterator<Item = String>,
    ) -> Result<(), SourceError> {
        let mut wanted: BTreeSet<String> = names.into_iter().collect();
        loop {
            let new: Vec<String> =
                wanted.into_iter().filter(|name| !name.is_empty() && !self.0.contains_key(name)).collect();
            if new.is_empty() {
                return Ok(());
            }
            let mut tables = BTreeMap::new();
            let query = Query { table: "sys_db_object", filter: "", fields: &["name", "super_class.name"] };
            instance.scan_among(query, "name", &new, &mut |row| {
                let parent = field(&row, "super_class.name").to_owned();
                tables.insert(field(&row, "name").to_owned(), Table { parent, ..Table::default() });
                Ok(())
            })?;
            let fields = &["name", "element", "internal_type", "reference", "virtual"];
            let query = Query { table: "sys_dictionary", filter: "elementISNOTEMPTY^active=true", fields };
            instance.scan_among(query, "name", &new, &mut |row| {
                if let Some(table) = tables.get_mut(field(&row, "name")) {
                    table.fields.insert(field(&row, "element").to_owned(), Field::new(&row));
                }
                Ok(())
            })?;
            wanted = tables.values().map(|table| table.parent.clone()).collect();
            self.0.extend(new.into_iter().map(|name| (tables.remove(&name), name)).map(|(table, name)| (name, table)));
        }
    }

    pub(crate) fn exists(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(Option::is_some)
    }

    /// A table and its ancestors, the nearest first.
    pub(crate) fn ancestry<'c>(&'c self, name: &'c str) -> impl Iterator<Item = &'c str> {
        let parent =
            |name: &&str| self.0.get(*name)?.as_ref().map(|table| table.parent.as_str()).filter(|it| !it.is_empty());
        std::iter::successors(Some(name), parent).take(self.0.len() + 1)
    }

    /// The fields of a table, inherited ones included.
    fn fields<'c>(&'c self, name: &'c str) -> BTreeMap<&'c str, &'c Field> {
        let tables = self.ancestry(name).filter_map(|name| self.0.get(name)?.as_ref());
        tables.flat_map(|table| &table.fields).map(|(name, field)| (name.as_str(), field)).collect()
    }

    pub(crate) fn has_field(&self, table: &str, name: &str) -> bool {
        self.fields(table).contains_key(name)
    }

    /// The tables that the fields of a table refer to.
    pub(crate) fn referenced(&self, table: &str) -> BTreeSet<String> {
        self.fields(table).into_values().filter_map(|field| field.reference.clone()).collect()
    }

    /// The fields that can't be captured.
    pub(crate) fn secret_fields<'c>(&'c self, table: &'c str) -> impl Iterator<Item = &'c str> {
        self.fields(table).into_iter().filter(|(_, field)| field.is_secret()).map(|(name, _)| name)
    }

    /// The condition that leaves out the rows of a table's descendants.
    pub(crate) fn own_rows(&self, table: &str) -> String {
        if self.has_field(table, CLASS_NAME) {
            format!("{CLASS_NAME}={table}^OR{CLASS_NAME}ISEMPTY")
        } else {
            String::new()
        }
    }

    /// The schema of a table without its `hidden` fields, with the references to the tables that `is_captured` accepts.
    pub(crate) fn schema(
        &self,
        table: &str,
        earlier: Option<&ClassSchema>,
        hidden: &[String],
        is_captured: &dyn Fn(&str) -> bool,
    ) -> ClassSchema {
        let mut fields = self.fields(table);
        fields.retain(|name, _| hidden.iter().all(|it| it != name));
        let columns =
            fields.iter().filter(|(name, field)| **name != SYS_ID && !field.is_secret()).map(|(name, field)| {
                let suffix = if field.is_calculated || SYSTEM_FIELDS.contains(name) { SERVER_OWNED } else { "" };
                ((*name).to_owned(), format!("{}{suffix}", field.kind))
            });
        let key = (SYS_ID.to_owned(), "GUID".to_owned());
        let mut schema = document::schema(table, &[SYS_ID], std::iter::once(key).chain(columns), earlier);
        // The row referred to may be in any class that extends the table.
        let reference = |(name, field): (&str, &Field)| {
            let column = schema.column_named(name).filter(|_| field.reference.as_deref().is_some_and(is_captured))?;
            let (class, target_columns) = (ANY_CLASS.to_owned(), vec![SYS_ID.to_owned()]);
            Some(Reference { name: name.to_owned(), columns: vec![column.id], class, target_columns })
        };
        schema.references = fields.into_iter().filter_map(reference).collect();
        schema
    }
}

impl Field {
    fn new(row: &Document) -> Self {
        let kind = field(row, "internal_type").to_owned();
        let reference =
            Some(field(row, "reference").to_owned()).filter(|table| kind == "reference" && !table.is_empty());
        Self { kind, reference, is_calculated: field(row, "virtual") == "true" }
    }

    fn is_secret(&self) -> bool {
        SECRET_TYPES.contains(&self.kind.as_str())
    }
}
