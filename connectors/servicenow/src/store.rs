//! Restores rows through the Table API, which accepts a `sys_id` for a new row.

mod cascades;
mod recreated;

use std::collections::{BTreeSet, HashMap, HashSet};

use strongroom_api::document::{Document, Key, field};
use strongroom_api::store::{
    Cascade, DocumentVisitor, FullRestore, Rejections, RestoreKind, Service, Store, Write, differing_columns,
};
use strongroom_api::{Json, Side};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{CaptureOptions, Finding, SourceError, SourceMetadata};
use strongroom_core::record::ClassSchema;

use crate::amounts::{self, AmountTables};
use crate::assets::{Leftover, Link};
use crate::attached::{Attached, Reader};
use crate::catalog::{ASSET, CI, Catalog, OnDelete};
use crate::endpoint::{Endpoint, FileLimit};
use crate::file_fields::{self, with_files};
use crate::instance::{CLASS_NAME, Instance, Query, SYS_ID, VALUES_AT_ONCE, request, timestamp, tolerate};
use crate::selection::Selection;
use crate::{ENGINE, access};

/// Attachments that are compared together.
const FILES_AT_ONCE: usize = 10;

impl Service for Endpoint {
    fn place(&self) -> String {
        self.http.place()
    }

    fn connect(&self) -> Result<Box<dyn Store>, SourceError> {
        let (endpoint, instance) = (self.clone(), Instance::connect(self, Side::Target)?);
        let (catalog, amounts, written, written_files, leftovers, findings) = Default::default();
        Ok(Box::new(TableStore { endpoint, instance, catalog, amounts, written, written_files, leftovers, findings }))
    }
}

impl FullRestore for Endpoint {
    fn engine(&self) -> &'static str {
        ENGINE
    }

    fn contents(&self, _: &SourceMetadata) -> Result<Option<String>, SourceError> {
        let instance = Instance::connect(self, Side::Target)?;
        match instance.count(CI, "")? {
            Some(0) => {}
            Some(count) => return Ok(Some(format!("{count} configuration items"))),
            None => return Ok(Some("configuration items".to_owned())),
        }
        for table in self.tables.iter().filter(|table| !access::controls_access(table)) {
            if tolerate(instance.count(table, ""))?.is_ok_and(|count| count != Some(0)) {
                return Ok(Some(format!("rows of {table}")));
            }
        }
        Ok(None)
    }
}

struct TableStore {
    endpoint: Endpoint,
    instance: Instance,
    catalog: Catalog,
    amounts: AmountTables,
    /// The keys of the journal entries and attachments that were written, and whether each was deleted.
    written: HashSet<(Key, bool)>,
    /// The result of each write of an image or file field, by row and field. A repetition would upload another copy.
    written_files: HashMap<(String, String), Result<(), String>>,
    /// Rows that the instance has created, and that could not be removed.
    leftovers: Vec<(String, Key)>,
    findings: Vec<Finding>,
}

fn without_empty_fields(mut row: Document) -> Document {
    row.retain(|_, value| !value.is_empty());
    row
}

/// The positions of some writes, each after those that create a row to which it refers, as far as cycles allow.
fn in_reference_order(writes: &[Write]) -> Vec<(usize, &Write)> {
    let (mut ordered, mut pending) = (Vec::new(), writes.iter().enumerate().collect::<Vec<_>>());
    loop {
        let created = pending.iter().filter(|(_, write)| matches!(write, Write::Create(_)));
        let missing: HashSet<&str> = created.map(|&(_, write)| field(write.document(), SYS_ID)).collect();
        let waits = |row: &Document| row.values().any(|it| missing.contains(it.as_str()) && it != field(row, SYS_ID));
        let before = ordered.len();
        ordered.extend(pending.extract_if(.., |(_, write)| !waits(write.document())));
        if ordered.len() == before {
            ordered.append(&mut pending);
            return ordered;
        }
    }
}

impl TableStore {
    fn report(&mut self, finding: Finding) {
        if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    fn write_row(&mut self, schema: &ClassSchema, write: &Write) -> Result<Result<(), String>, SourceError> {
        let row = ["table", &schema.name, field(write.document(), SYS_ID)];
        let values = |wanted: &Document, found: &Document| {
            let mut names = differing_columns(schema, wanted, found);
            names.retain(|name| file_fields::columns(schema).all(|it| it != name));
            Json::object(names.iter().map(|name| (name, field(wanted, name).into())))
        };
        let request = match write {
            // A field that gets a default value instead of staying empty is cleared by the next pass.
            Write::Create(wanted) => request("POST", &["table", &schema.name]).json(values(wanted, &Document::new())),
            Write::Update { wanted, found } => request("PATCH", &row).json(values(wanted, found)),
            Write::Delete(_) => request("DELETE", &row),
        };
        let link = self.missing_link(schema, write);
        let fields = link.map_or_else(|| SYS_ID.to_owned(), |link| format!("{SYS_ID},{}", link.field));
        let request = request.query("sysparm_fields", fields).query("sysparm_exclude_reference_link", "true");
        let since = self.instance.http.server_time().map(timestamp);
        let result = self.instance.write(&request)?;
        if let (Ok(inserted), Some(link), Some(since)) = (&result, link, since)
            && !field(inserted, link.field).is_empty()
            && let Some(Leftover { class, id, reason }) =
                link.remove_counterpart(&self.instance, &schema.name, inserted, &since)?
        {
            let message = format!("was created by the instance for a restored row, and could not be deleted: {reason}");
            self.findings.push(Finding::incomplete(format!("{class}:{id}"), message));
            self.leftovers.push((class, vec![id]));
        }
        match (result, write) {
            (Ok(_), Write::Create(wanted)) => self.write_files(schema, wanted, &Document::new()),
            (Ok(_), Write::Update { wanted, found }) => self.write_files(schema, wanted, found),
            (result, _) => Ok(result.map(drop)),
        }
    }

    fn write_files(
        &mut self,
        schema: &ClassSchema,
        wanted: &Document,
        found: &Document,
    ) -> Result<Result<(), String>, SourceError> {
        let differs = |name: &&str| wanted.get(*name) != found.get(*name) && !file_fields::is_kept(name, wanted, found);
        let mut all = Ok(());
        for name in file_fields::columns(schema).filter(differs) {
            let key = (field(wanted, SYS_ID).to_owned(), name.to_owned());
            let result = match self.written_files.get(&key) {
                Some(earlier) => earlier.clone(),
                None => file_fields::write(&self.instance, &schema.name, name, wanted, found)?,
            };
            self.written_files.insert(key, result.clone());
            all = all.and(result);
        }
        Ok(all)
    }

    /// The link that a new CI or asset lacks.
    fn missing_link(&self, schema: &ClassSchema, write: &Write) -> Option<Link> {
        let Write::Create(wanted) = write else { return None };
        Link::of(&self.catalog, &schema.name).filter(|link| !wanted.contains_key(link.field))
    }

    /// A write that was accepted is never repeated: each repetition would add, or delete, one more copy.
    fn write_attached(&mut self, kind: Attached, write: &Write) -> Result<Result<(), String>, SourceError> {
        let change = (kind.key(write.document()), matches!(write, Write::Delete(_)));
        if self.written.contains(&change) {
            return Ok(Err("the instance accepted the change, but does not show it".to_owned()));
        }
        let result = kind.write(&self.instance, &mut self.catalog, write)?;
        self.written.extend(result.is_ok().then_some(change));
        Ok(result)
    }

    fn get_attached(&mut self, kind: Attached, keys: &[Key]) -> Result<Vec<Document>, SourceError> {
        let (mut reader, mut found) = (Reader::new(&self.instance, kind), Vec::new());
        let owners = keys.iter().filter_map(|key| key.first()).map(String::as_str).collect();
        let mut entries = reader.list_rows(&mut self.catalog, owners)?;
        if kind == Attached::Files {
            // The snapshot's source may have had a higher limit than the target's URL.
            reader.limit = FileLimit::MAX;
            entries.retain(|it| keys.iter().any(|key| key.iter().take(2).eq([&it.owner, &it.file_name])));
        }
        reader.read(&entries, &mut |record| {
            found.extend(keys.contains(&kind.key(&record)).then_some(record));
            Ok(())
        })?;
        Ok(found)
    }
}

impl Store for TableStore {
    fn describe(&mut self, class: &str, beside: Option<&ClassSchema>) -> Result<Option<ClassSchema>, SourceError> {
        self.catalog.load(&self.instance, [class.to_owned()])?;
        if !self.catalog.exists(class) {
            return Ok(None);
        }
        if let Some(kind) = beside.map_or_else(|| Attached::named(class), Attached::of) {
            return Ok(Some(kind.schema(beside)));
        }
        let mut schema = self.catalog.schema(class, beside, &[], &|_| None);
        self.amounts.mark(&self.instance, &mut schema, beside)?;
        file_fields::mark(&mut schema, beside);
        Ok(Some(schema))
    }

    /// A row that has moved to a class below this one is found too, and is moved back by its `sys_class_name`.
    fn get(&mut self, schema: &ClassSchema, keys: &[Key]) -> Result<Vec<Document>, SourceError> {
        match Attached::of(schema) {
            Some(kind) => self.get_attached(kind, keys),
            None => self.get_by(schema, SYS_ID, &keys.concat()),
        }
    }

    fn get_by(&mut self, schema: &ClassSchema, column: &str, values: &[String]) -> Result<Vec<Document>, SourceError> {
        if let Some(kind) = Attached::of(schema) {
            // The only reference of these classes leads to the owner.
            let (mut reader, mut found) = (Reader::new(&self.instance, kind), Vec::new());
            let entries = reader.list_rows(&mut self.catalog, values.iter().map(String::as_str).collect())?;
            reader.read(&entries, &mut |record| {
                found.push(record);
                Ok(())
            })?;
            return Ok(found);
        }
        // By another column than the key, the rows of descendants would be found once for each class.
        let filter = if column == SYS_ID { String::new() } else { self.catalog.own_rows(&schema.name) };
        let mut rows =
            self.instance.rows_among(Query { filter: &filter, ..Query::all(&schema.name) }, column, values)?;
        amounts::add_currencies(&self.instance, schema, &mut rows)?;
        let mut found = Vec::new();
        with_files(&self.instance, schema, |it| rows.into_iter().try_for_each(it), &mut |row| {
            found.push(without_empty_fields(row));
            Ok(())
        })?;
        Ok(found)
    }

    /// An encoded query can't escape its separators, and evaluates scripts.
    fn can_get_by(&self, _: &str, value: &str) -> bool {
        !value.contains([',', '^', '\n']) && !value.to_ascii_lowercase().contains("javascript:")
    }

    fn cascading(&mut self, class: &str) -> Result<Vec<(String, String)>, SourceError> {
        let mut columns = Vec::new();
        for part in self.catalog.referrers(&self.instance, &[class.to_owned()], |rule| rule == OnDelete::Delete)? {
            let classes = self.catalog.descendants(&self.instance, &part.table)?;
            columns.extend(classes.into_iter().map(|class| (class, part.field.clone())));
        }
        Ok(columns)
    }

    fn cascades(
        &mut self,
        schema: &ClassSchema,
        deleted: &[Document],
        _: &BTreeSet<(String, Key)>,
    ) -> Result<Vec<Cascade>, SourceError> {
        if Attached::of(schema).is_some() { Ok(Vec::new()) } else { self.effects_of_deleting(&schema.name, deleted) }
    }

    fn take_created(&mut self) -> Vec<(String, Key)> {
        std::mem::take(&mut self.leftovers)
    }

    /// Users, assets and other rows that CIs refer to are maintained outside the CMDB.
    fn is_create_only(&mut self, class: &str) -> Result<bool, SourceError> {
        let is_part = Attached::named(class).is_some() || self.catalog.belongs_to_cis(&self.instance, class)?;
        let is_named = self.endpoint.tables.iter().any(|table| self.catalog.extends(class, table));
        let is_own = is_named || (is_part && !self.catalog.extends(class, ASSET));
        Ok(!is_own || self.catalog.ancestry(class).any(access::controls_access))
    }

    fn scan(&mut self, schema: &ClassSchema, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        let instance = &self.instance;
        if let Some(kind) = Attached::of(schema) {
            // The attachments of tickets are in the same table, and are no extra records.
            let owners = Selection::read(instance, &self.endpoint, &CaptureOptions::default())?.owners;
            let mut reader = Reader::new(instance, kind);
            let entries = reader.owned(reader.list_tables(&owners)?, &owners)?;
            return reader.read(&entries, visit);
        }
        let query = Query { table: &schema.name, filter: &self.catalog.own_rows(&schema.name), fields: &[] };
        let rows = |it: &mut DocumentVisitor<'_>| {
            amounts::with_currencies(instance, schema, |it| instance.scan(query, it), it)
        };
        with_files(instance, schema, rows, &mut |row| visit(without_empty_fields(row))).map(drop)
    }

    fn write(&mut self, schema: &ClassSchema, writes: &[Write]) -> Result<Rejections, SourceError> {
        let mut rejections = Vec::new();
        for (at, write) in in_reference_order(writes) {
            let result = match Attached::of(schema) {
                Some(kind) => self.write_attached(kind, write)?,
                None => self.write_row(schema, write)?,
            };
            rejections.extend(result.err().map(|reason| (at, reason)));
        }
        Ok(rejections)
    }

    fn differing(
        &mut self,
        schema: &ClassSchema,
        wanted: &Document,
        found: &Document,
    ) -> Result<Vec<String>, SourceError> {
        let kept: Vec<&str> =
            file_fields::columns(schema).filter(|it| file_fields::is_kept(it, wanted, found)).collect();
        for name in &kept {
            let message = "the snapshot lacks some of its files, so the target keeps its own";
            self.report(Caveat::LeftOut.finding(format!("{}.{name}", schema.name), message));
        }
        // The instance fills in the class of a row that had none, and the currency of an amount.
        let is_filled_in = |name: &str| {
            (name == CLASS_NAME && !wanted.contains_key(name))
                || schema.column_named(name).is_some_and(|it| amounts::has_gained_currency(it, wanted, found))
        };
        Ok(differing_columns(schema, wanted, found)
            .into_iter()
            .filter(|name| !is_filled_in(name) && !kept.contains(&name.as_str()))
            .collect())
    }

    fn needs_review(&self, _: &str) -> bool {
        true
    }

    fn review(&mut self, schema: &ClassSchema, writes: &[Write], _: RestoreKind) -> Result<(), SourceError> {
        let class = &schema.name;
        self.review_recreated(class, writes)?;
        // An instance without configuration items counts as empty, but it has users.
        if self.catalog.ancestry(class).any(access::controls_access) {
            self.findings.extend(writes.iter().filter_map(|write| access::reopened(class, write)));
        }
        for write in writes {
            let (wanted, found) = match write {
                Write::Create(wanted) => (wanted, &Document::new()),
                Write::Update { wanted, found } => (wanted, found),
                Write::Delete(_) => continue,
            };
            let amounts = schema.columns.iter().filter(|it| amounts::lacks_currency(it, wanted));
            let amounts = amounts.filter(|it| wanted.get(&it.name) != found.get(&it.name)).map(|column| {
                let message = "the snapshot has no currency for its amounts, so they get the login's";
                Caveat::Adapted.finding(format!("{class}.{}", column.name), message)
            });
            let counterpart = self.missing_link(schema, write).map(Link::announcement);
            for finding in amounts.chain(counterpart).chain(Attached::of(schema).map(Attached::adaptation)) {
                self.report(finding);
            }
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<Vec<Finding>, SourceError> {
        self.written.clear();
        self.written_files.clear();
        Ok(std::mem::take(&mut self.findings))
    }

    fn dependencies(&mut self, class: &str, all: &[&str]) -> Result<Vec<String>, SourceError> {
        self.catalog.load(&self.instance, all.iter().map(|name| (*name).to_owned()))?;
        let (referenced, is_last) = (self.catalog.referenced(class), Attached::named(class).is_some());
        let needed = all.iter().filter(|other| {
            (is_last && Attached::named(other).is_none())
                || self.catalog.ancestry(other).any(|it| referenced.contains(it))
        });
        Ok(needed.map(|other| (*other).to_owned()).collect())
    }

    fn batch_size(&self, class: &str) -> usize {
        if class == Attached::Files.table() { FILES_AT_ONCE } else { VALUES_AT_ONCE }
    }
}
