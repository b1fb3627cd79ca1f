//! Restores rows through the Table API, which accepts a `sys_id` for a new row.

use strongroom_api::document::{Document, Key, field};
use strongroom_api::store::{
    DocumentVisitor, FullRestore, Rejections, RestoreKind, Service, Store, Write, differing_columns,
};
use strongroom_api::{Json, Side};
use strongroom_connector::source::{Finding, SourceError, SourceMetadata};
use strongroom_core::record::ClassSchema;

use crate::catalog::Catalog;
use crate::instance::{CLASS_NAME, Endpoint, Instance, Query, SYS_ID, request};
use crate::{ENGINE, access};

impl Service for Endpoint {
    fn place(&self) -> String {
        self.http.place()
    }

    fn connect(&self) -> Result<Box<dyn Store>, SourceError> {
        Ok(Box::new(TableStore {
            instance: Instance::connect(self, Side::Target)?,
            catalog: Catalog::default(),
            findings: Vec::new(),
        }))
    }
}

impl FullRestore for Endpoint {
    fn engine(&self) -> &'static str {
        ENGINE
    }

    fn contents(&self, _: &SourceMetadata) -> Result<Option<String>, SourceError> {
        let count = Instance::connect(self, Side::Target)?.count("cmdb_ci", "")?;
        Ok((count > 0).then(|| format!("{count} configuration items")))
    }
}

struct TableStore {
    instance: Instance,
    catalog: Catalog,
    findings: Vec<Finding>,
}

fn without_empty_fields(mut row: Document) -> Document {
    row.retain(|_, value| !value.is_empty());
    row
}

impl Store for TableStore {
    fn describe(&mut self, class: &str, beside: Option<&ClassSchema>) -> Result<Option<ClassSchema>, SourceError> {
        self.catalog.load(&self.instance, [class.to_owned()])?;
        Ok(self.catalog.exists(class).then(|| self.catalog.schema(class, beside, &[], &|_| false)))
    }

    /// A row that has moved to a class below this one is found too, and is moved back by its `sys_class_name`.
    fn get(&mut self, schema: &ClassSchema, keys: &[Key]) -> Result<Vec<Document>, SourceError> {
        self.get_by(schema, SYS_ID, &keys.concat())
    }

    fn referrers(&self, class: &str) -> Vec<(&'static str, &'static str)> {
        let is_item = self.catalog.ancestry(class).any(|name| name == "cmdb_ci");
        if is_item { vec![("cmdb_rel_ci", "parent"), ("cmdb_rel_ci", "child")] } else { Vec::new() }
    }

    fn get_by(&mut self, schema: &ClassSchema, column: &str, values: &[String]) -> Result<Vec<Document>, SourceError> {
        let mut found = Vec::new();
        self.instance.scan_among(
            Query { table: &schema.name, filter: "", fields: &[] },
            column,
            values,
            &mut |row| {
                found.push(without_empty_fields(row));
                Ok(())
            },
        )?;
        Ok(found)
    }

    fn scan(&mut self, schema: &ClassSchema, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        let query = Query { table: &schema.name, filter: &self.catalog.own_rows(&schema.name), fields: &[] };
        self.instance.scan(query, &mut |row| visit(without_empty_fields(row)))
    }

    fn write(&mut self, schema: &ClassSchema, writes: &[Write]) -> Result<Rejections, SourceError> {
        let mut rejections = Vec::new();
        for (at, write) in writes.iter().enumerate() {
            let row = ["table", &schema.name, field(write.document(), SYS_ID)];
            let values = |wanted: &Document, found: &Document| {
                let names = differing_columns(schema, wanted, found);
                Json::object(names.iter().map(|name| (name, field(wanted, name).into())))
            };
            let request = match write {
                // A field that gets a default value instead of staying empty is cleared by the next pass.
                Write::Create(wanted) => {
                    request("POST", &["table", &schema.name]).json(values(wanted, &Document::new()))
                }
                Write::Update { wanted, found } => request("PATCH", &row).json(values(wanted, found)),
                Write::Delete(_) => request("DELETE", &row),
            };
            let response = self.instance.http.send(&request.query("sysparm_fields", SYS_ID))?;
            if matches!(response.status, 400 | 403 | 404 | 409) {
                rejections.push((at, response.reason()));
            } else {
                response.success()?;
            }
        }
        Ok(rejections)
    }

    fn differing(
        &mut self,
        schema: &ClassSchema,
        wanted: &Document,
        found: &Document,
    ) -> Result<Vec<String>, SourceError> {
        // The instance fills in the class of a row that had none.
        let is_filled_in = |name: &str| name == CLASS_NAME && !wanted.contains_key(name);
        Ok(differing_columns(schema, wanted, found).into_iter().filter(|name| !is_filled_in(name)).collect())
    }

    fn needs_review(&self, class: &str) -> bool {
        self.catalog.ancestry(class).any(access::controls_access)
    }

    fn review(&mut self, schema: &ClassSchema, writes: &[Write], _: RestoreKind) -> Result<(), SourceError> {
        // An instance without configuration items counts as empty, but it has users.
        self.findings.extend(writes.iter().filter_map(|write| access::reopened(&schema.name, write)));
        Ok(())
    }

    fn finish(&mut self) -> Result<Vec<Finding>, SourceError> {
        Ok(std::mem::take(&mut self.findings))
    }

    fn dependencies(&mut self, class: &str, all: &[&str]) -> Result<Vec<String>, SourceError> {
        self.catalog.load(&self.instance, all.iter().map(|name| (*name).to_owned()))?;
        let referenced = self.catalog.referenced(class);
        let needed = all.iter().filter(|other| self.catalog.ancestry(other).any(|name| referenced.contains(name)));
        Ok(needed.map(|other| (*other).to_owned()).collect())
    }
}
