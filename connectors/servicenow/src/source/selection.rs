//! Decides which tables are captured. A family is a table together with all tables that extend it.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::source::{Finding, SourceClass, SourceError};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::catalog::Catalog;
use crate::instance::{CLASS_NAME, Endpoint, Instance, Query};

/// The families that are always captured.
const CMDB: [&str; 2] = ["cmdb_ci", "cmdb_rel_ci"];

/// The rows of a class that are read to find the fields that ACLs hide.
const SAMPLE_ROWS: usize = 5;

/// Where the rows of a class are.
pub(super) struct Table {
    pub(super) name: String,
    pub(super) filter: String,
    pub(super) family: String,
}

pub(super) struct Selection {
    pub(super) classes: Vec<SourceClass>,
    pub(super) tables: Vec<Table>,
    pub(super) findings: Vec<Finding>,
}

/// The state while families are added.
struct Selector<'a> {
    instance: &'a Instance,
    endpoint: &'a Endpoint,
    catalog: Catalog,
    /// The family and the number of rows of each class.
    classes: BTreeMap<String, (String, u64)>,
    families: BTreeSet<String>,
    findings: Vec<Finding>,
}

impl Selection {
    pub(super) fn read(
        instance: &Instance,
        endpoint: &Endpoint,
        earlier: &BTreeMap<String, ClassSchema>,
    ) -> Result<Self, SourceError> {
        let (catalog, classes, families, findings) = Default::default();
        let mut selector = Selector { instance, endpoint, catalog, classes, families, findings };
        let named = CMDB.map(str::to_owned).into_iter().chain(endpoint.tables.clone());
        selector
            .catalog
            .load(instance, named.clone().chain(endpoint.exclude.clone()).chain(earlier.keys().cloned()))?;
        if let Some(unknown) =
            named.clone().chain(endpoint.exclude.clone()).find(|name| !selector.catalog.has_field(name, "sys_id"))
        {
            let error = SourceError::engine(
                Code::NotFound,
                instance.http.place(),
                format!("its dictionary shows no table {unknown}"),
            );
            return Err(error
                .advise("Check the names in the URL, and that the login may read sys_db_object and sys_dictionary."));
        }
        selector.add(CMDB.map(str::to_owned).into())?;
        let referenced: BTreeSet<String> =
            selector.classes.keys().flat_map(|class| selector.catalog.referenced(class)).collect();
        selector.catalog.load(instance, referenced.clone())?;
        let referenced = referenced.into_iter().filter(|table| selector.is_reference_data(table));
        selector.add(referenced.chain(endpoint.tables.clone()).collect())?;
        // A class whose last row was deleted stays, as an empty class.
        for class in earlier.keys() {
            if let Some(family) = selector.family_of(class).filter(|_| !selector.is_excluded(class)) {
                selector.classes.entry(class.clone()).or_insert((family, 0));
            }
        }
        selector.finish(earlier)
    }
}

impl Selector<'_> {
    fn is_excluded(&self, table: &str) -> bool {
        self.catalog.ancestry(table).any(|name| self.endpoint.exclude.iter().any(|it| it == name))
    }

    /// Tickets and the platform's own tables are not part of a CMDB, although some CIs refer to them.
    fn is_reference_data(&self, table: &str) -> bool {
        let is_platform = |name: &str| {
            name == "task" || (name.starts_with("sys_") && !["sys_user", "sys_user_group"].contains(&name))
        };
        self.catalog.exists(table) && !self.catalog.ancestry(table).any(is_platform)
    }

    fn family_of(&self, table: &str) -> Option<String> {
        self.catalog.ancestry(table).filter(|name| self.families.contains(*name)).last().map(str::to_owned)
    }

    fn add(&mut self, families: BTreeSet<String>) -> Result<(), SourceError> {
        let mut families = Vec::from_iter(families);
        families.sort_by_key(|name| self.catalog.ancestry(name).count());
        for family in families {
            if self.is_excluded(&family) || self.family_of(&family).is_some() {
                continue;
            }
            let counts = match self.count(&family) {
                Err(error) if error.code() == Code::SourcePrivilege && !CMDB.contains(&family.as_str()) => {
                    let message = format!(
                        "can't be read by this login. Give it a role for the table, or add exclude={family} to the URL"
                    );
                    self.findings.push(Finding::incomplete(family, message));
                    continue;
                }
                counts => counts?,
            };
            self.catalog.load(self.instance, counts.keys().cloned())?;
            for (class, count) in counts.into_iter().chain([(family.clone(), 0)]) {
                let class = if class.is_empty() { family.clone() } else { class };
                if !self.is_excluded(&class) {
                    self.classes.entry(class).or_insert((family.clone(), 0)).1 += count;
                }
            }
            self.families.insert(family);
        }
        Ok(())
    }

    fn count(&self, family: &str) -> Result<BTreeMap<String, u64>, SourceError> {
        if self.catalog.has_field(family, CLASS_NAME) {
            return self.instance.count_by_class(family);
        }
        Ok(BTreeMap::from([(family.to_owned(), self.instance.count(family, "")?)]))
    }

    /// The fields that ACLs hide. As empty columns, they would make a restore erase the target's values.
    fn hidden_fields(&self, table: &str, filter: &str) -> Result<Vec<String>, SourceError> {
        let sample = self.instance.page(Query { table, filter, fields: &[] }, SAMPLE_ROWS)?;
        let names = self.catalog.schema(table, None, &[], &|_| false).columns.into_iter().map(|column| column.name);
        Ok(names.filter(|name| !sample.is_empty() && sample.iter().all(|row| !row.contains_key(name))).collect())
    }

    fn finish(mut self, earlier: &BTreeMap<String, ClassSchema>) -> Result<Selection, SourceError> {
        // A reference can be checked only if no class that it may lead to is excluded.
        let is_cut =
            |table: &str| self.endpoint.exclude.iter().any(|it| self.catalog.ancestry(it).any(|name| name == table));
        let is_captured = |table: &str| self.family_of(table).is_some() && !self.is_excluded(table) && !is_cut(table);
        let mut warnings = Vec::new();
        let (mut classes, mut tables, mut secrets) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (class, (family, count)) in &self.classes {
            // Rows can outlive their table's definition.
            let (name, filter) = if self.catalog.exists(class) {
                (class, self.catalog.own_rows(class))
            } else {
                (family, format!("{CLASS_NAME}={class}"))
            };
            let hidden = self.hidden_fields(name, &filter)?;
            if !hidden.is_empty() {
                let message = format!("ACLs hide these fields, so they are not captured: {}", hidden.join(", "));
                warnings.push(Finding::warning(class, message));
            }
            let schema = self.catalog.schema(name, earlier.get(class), &hidden, &is_captured);
            let schema = ClassSchema { name: class.clone(), ..schema };
            secrets.extend(self.catalog.secret_fields(name).map(|field| format!("{family}.{field}")));
            classes.push(SourceClass { schema, parts: 1, records_estimate: *count, bytes_estimate: 0, skipped: None });
            tables.push(Table { name: name.clone(), filter, family: family.clone() });
        }
        if !secrets.is_empty() {
            let message =
                format!("passwords and encrypted fields are not captured: {}", Vec::from_iter(secrets).join(", "));
            self.findings.push(Finding::note(self.instance.http.place(), message));
        }
        self.findings.append(&mut warnings);
        Ok(Selection { classes, tables, findings: self.findings })
    }
}
