//! The tables of an instance with their inheritance and fields, read from its dictionary as they are needed.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::document::{self, Document, field};
use strongroom_connector::server_owned::SERVER_OWNED;
use strongroom_connector::source::SourceError;
use strongroom_core::graph::rules::ANY_CLASS;
use strongroom_core::record::{ClassSchema, Reference};

use crate::instance::{CLASS_NAME, Instance, Query, SYS_ID};

/// The table that all classes of configuration items extend.
pub(crate) const CI: &str = "cmdb_ci";
pub(crate) const RELATIONSHIP: &str = "cmdb_rel_ci";
pub(crate) const ASSET: &str = "alm_asset";

/// Fields by which a row belongs to a CI, whatever their cascade rule: business rules delete some of these rows.
const OWNER_FIELDS: [(&str, &str); 11] = [
    (RELATIONSHIP, "child"),
    (RELATIONSHIP, "parent"),
    ("cmdb_ci_ip_address", "nic"),
    ("cmdb_ci_network_adapter", "cmdb_ci"),
    ("cmdb_key_value", "configuration_item"),
    ("cmdb_sam_sw_install", "installed_on"),
    ("cmdb_serial_number", "cmdb_ci"),
    ("cmdb_software_instance", "installed_on"),
    ("svc_ci_assoc", "ci_id"),
    ("svc_ci_assoc", "service_id"),
    ("sys_object_source", "target_sys_id"),
];

const CASCADE_RULE: &str = "reference_cascade_rule";
const PARENT: &str = "super_class.name";

const DICTIONARY: Query<'static> = Query {
    table: "sys_dictionary",
    filter: "elementISNOTEMPTY^active=true",
    fields: &["name", "element", "internal_type", "reference", "virtual", CASCADE_RULE],
};
const TABLES: Query<'static> = Query { table: "sys_db_object", filter: "", fields: &["name", PARENT] };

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

/// What happens to a row when the row that it refers to is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnDelete {
    Delete,
    Clear,
    Restrict,
    Nothing,
}

/// A reference field, seen from the table that it refers to.
#[derive(Clone, Debug)]
pub(crate) struct Referrer {
    /// The table that defines the field.
    pub(crate) table: String,
    pub(crate) field: String,
    pub(crate) on_delete: OnDelete,
}

#[derive(Clone, Debug)]
struct Field {
    kind: String,
    /// The table that it refers to, if any.
    reference: Option<String>,
    on_delete: OnDelete,
    is_calculated: bool,
}

#[derive(Clone, Debug, Default)]
struct Table {
    parent: String,
    fields: BTreeMap<String, Field>,
}

/// The part of the dictionary that has been asked for.
#[derive(Default)]
pub(crate) struct Catalog {
    /// Tables and their ancestors; `None` for one that does not exist.
    tables: BTreeMap<String, Option<Table>>,
    /// By the table that they refer to.
    referrers: BTreeMap<String, Vec<Referrer>>,
    /// Tables, each with itself and all that extend it.
    descendants: BTreeMap<String, BTreeSet<String>>,
    /// Whether ACLs hide the cascade rules.
    pub(crate) lacks_cascade_rules: bool,
}

impl Catalog {
    pub(crate) fn load(
        &mut self,
        instance: &Instance,
        names: impl IntoIterator<Item = String>,
    ) -> Result<(), SourceError> {
        let mut wanted: BTreeSet<String> = names.into_iter().collect();
        loop {
            let new: Vec<String> =
                wanted.into_iter().filter(|name| !name.is_empty() && !self.tables.contains_key(name)).collect();
            if new.is_empty() {
                return Ok(());
            }
            let mut tables = BTreeMap::new();
            instance.scan_among(TABLES, "name", &new, &mut |row| {
                let parent = field(&row, PARENT).to_owned();
                tables.insert(field(&row, "name").to_owned(), Table { parent, ..Table::default() });
                Ok(())
            })?;
            instance.scan_among(DICTIONARY, "name", &new, &mut |row| {
                self.lacks_cascade_rules |= !row.contains_key(CASCADE_RULE);
                if let Some(table) = tables.get_mut(field(&row, "name")) {
                    table.fields.insert(field(&row, "element").to_owned(), Field::new(&row));
                }
                Ok(())
            })?;
            wanted = tables.values().map(|table| table.parent.clone()).collect();
            self.tables
                .extend(new.into_iter().map(|name| (tables.remove(&name), name)).map(|(table, name)| (name, table)));
        }
    }

    /// The fields that can refer to a row of some loaded tables. `is_wanted` selects them by their rule.
    pub(crate) fn referrers(
        &mut self,
        instance: &Instance,
        tables: &[String],
        is_wanted: fn(OnDelete) -> bool,
    ) -> Result<Vec<Referrer>, SourceError> {
        let targets: BTreeSet<String> = tables.iter().flat_map(|it| self.ancestry(it)).map(str::to_owned).collect();
        let new: Vec<&String> = targets.iter().filter(|name| !self.referrers.contains_key(*name)).collect();
        let mut rows = instance.rows_among(DICTIONARY, "reference", &new)?;
        if new.iter().any(|name| *name == CI) {
            // This field holds a CI's id without being a reference.
            let sources = instance.rows_among(DICTIONARY, "name", &["sys_object_source"])?;
            rows.extend(sources.into_iter().filter(|row| field(row, "reference").is_empty()));
        }
        let mut found: BTreeMap<String, Vec<Referrer>> = new.into_iter().map(|it| (it.clone(), Vec::new())).collect();
        for row in rows {
            let Field { reference, on_delete, .. } = Field::new(&row);
            if let Some(referrers) = reference.and_then(|target| found.get_mut(&target)) {
                let [table, field] = ["name", "element"].map(|name| field(&row, name).to_owned());
                referrers.push(Referrer { table, field, on_delete });
            }
        }
        self.referrers.append(&mut found);
        let all = targets.iter().filter_map(|name| self.referrers.get(name)).flatten();
        let mut wanted: Vec<Referrer> = all.filter(|it| is_wanted(it.on_delete)).cloned().collect();
        self.load(instance, wanted.iter().map(|it| it.table.clone()))?;
        // The dictionary repeats the fields of the CMDB for each class that inherits them.
        let defined: BTreeSet<(String, String)> =
            wanted.iter().map(|it| (it.table.clone(), it.field.clone())).collect();
        wanted.retain(|it| {
            let is_defined = |table: &str| defined.contains(&(table.to_owned(), it.field.clone()));
            self.has_field(&it.table, SYS_ID) && !self.ancestry(&it.table).skip(1).any(is_defined)
        });
        Ok(wanted)
    }

    /// A table and all that extend it.
    pub(crate) fn descendants(&mut self, instance: &Instance, table: &str) -> Result<BTreeSet<String>, SourceError> {
        if let Some(known) = self.descendants.get(table) {
            return Ok(known.clone());
        }
        let (mut all, mut level) = (BTreeSet::from([table.to_owned()]), vec![table.to_owned()]);
        while !level.is_empty() {
            level =
                instance.rows_among(TABLES, PARENT, &level)?.iter().map(|it| field(it, "name").to_owned()).collect();
            level.retain(|name| all.insert(name.clone()));
        }
        self.descendants.insert(table.to_owned(), all.clone());
        Ok(all)
    }

    /// Whether the rows of a table are CIs, or are deleted with a CI, directly or through other rows.
    pub(crate) fn belongs_to_cis(&mut self, instance: &Instance, table: &str) -> Result<bool, SourceError> {
        let (mut seen, mut pending) = (BTreeSet::new(), vec![table.to_owned()]);
        while let Some(table) = pending.pop() {
            self.load(instance, [table.clone()])?;
            if self.family(&table) == CI {
                return Ok(true);
            }
            let owners = self.fields(&table).into_values().filter(|it| it.on_delete == OnDelete::Delete);
            pending.extend(owners.filter_map(|it| it.reference.clone()).filter(|it| seen.insert(it.clone())));
        }
        Ok(false)
    }

    /// Whether a CI is deleted with another one.
    pub(crate) fn is_part_of_ci(&self, class: &str, row: &Document) -> bool {
        let mut owners = self.fields(class).into_iter().filter(|(_, it)| it.on_delete == OnDelete::Delete);
        owners.any(|(name, it)| row.contains_key(name) && it.reference.as_deref() != Some(ASSET))
    }

    pub(crate) fn extends(&self, table: &str, ancestor: &str) -> bool {
        self.ancestry(table).any(|name| name == ancestor)
    }

    /// The table through which a row is found even after it has changed its class.
    pub(crate) fn family<'c>(&'c self, table: &'c str) -> &'c str {
        if table == "cmdb" || self.extends(table, CI) { CI } else { self.ancestry(table).last().unwrap_or(table) }
    }

    /// The fields whose values are appended to a journal.
    pub(crate) fn journal_fields<'c>(&'c self, table: &'c str) -> impl Iterator<Item = &'c str> {
        let fields = self.fields(table).into_iter();
        fields.filter(|(_, field)| matches!(field.kind.as_str(), "journal" | "journal_input")).map(|(name, _)| name)
    }

    pub(crate) fn exists(&self, name: &str) -> bool {
        self.tables.get(name).is_some_and(Option::is_some)
    }

    /// A table and its ancestors, the nearest first.
    pub(crate) fn ancestry<'c>(&'c self, name: &'c str) -> impl Iterator<Item = &'c str> {
        let parent = |name: &&str| {
            self.tables.get(*name)?.as_ref().map(|table| table.parent.as_str()).filter(|it| !it.is_empty())
        };
        std::iter::successors(Some(name), parent).take(self.tables.len() + 1)
    }

    /// The fields of a table, inherited ones included.
    fn fields<'c>(&'c self, name: &'c str) -> BTreeMap<&'c str, &'c Field> {
        let tables = self.ancestry(name).filter_map(|name| self.tables.get(name)?.as_ref());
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

    /// The schema of a table without its `hidden` fields, with the references for whose table `suffix` returns
    /// the end of a name.
    pub(crate) fn schema(
        &self,
        table: &str,
        earlier: Option<&ClassSchema>,
        hidden: &[String],
        suffix: &dyn Fn(&str) -> Option<&'static str>,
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
            let (column, suffix) = (schema.column_named(name)?, suffix(field.reference.as_deref()?)?);
            let (class, target_columns) = (ANY_CLASS.to_owned(), vec![SYS_ID.to_owned()]);
            Some(Reference { name: format!("{name}{suffix}"), columns: vec![column.id], class, target_columns })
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
        let is_owner = OWNER_FIELDS.contains(&(field(row, "name"), field(row, "element")));
        let on_delete = match field(row, CASCADE_RULE) {
            "restrict" => OnDelete::Restrict,
            "cascade" | "delete" | "delete_no_workflow" => OnDelete::Delete,
            _ if is_owner => OnDelete::Delete,
            "none" => OnDelete::Nothing,
            _ => OnDelete::Clear,
        };
        let reference = reference.or_else(|| is_owner.then(|| CI.to_owned()));
        Self { kind, reference, on_delete, is_calculated: field(row, "virtual") == "true" }
    }

    fn is_secret(&self) -> bool {
        SECRET_TYPES.contains(&self.kind.as_str())
    }
}
