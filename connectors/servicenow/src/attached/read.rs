//! Reads journal entries and attachments: first a list without their content, then one record at a time.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use strongroom_api::document::{Document, Key, field, from_record};
use strongroom_api::store::DocumentVisitor;
use strongroom_connector::source::{Finding, PreviousClass, SourceError};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use super::{
    ASSIGNED_ID, Attached, CONTENT, CREATED_BY, DIGEST, FILE_NAME, Owners, WRITTEN_BY, WRITTEN_ON, digest, unsigned,
};
use crate::catalog::Catalog;
use crate::endpoint::FileLimit;
use crate::files::download;
use crate::instance::{CLASS_NAME, CREATED, Instance, Query, SYS_ID, UPDATED, VALUES_AT_ONCE, class_of};

/// A journal entry or an attachment, without its content. The oldest sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    created: String,
    id: String,
    updated: String,
    /// The owner's table; its family once the owner has been found.
    table: String,
    pub(crate) owner: String,
    pub(crate) file_name: String,
}

/// One reading of a class, in which no entry may be read twice.
pub(crate) struct Reader<'a> {
    instance: &'a Instance,
    kind: Attached,
    pub(crate) limit: FileLimit,
    /// How many identical records have been read.
    copies: HashMap<Key, u32>,
    /// The records that could not be read.
    pub(crate) findings: Vec<Finding>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(instance: &'a Instance, kind: Attached) -> Self {
        Self { instance, kind, limit: instance.file_limit, copies: HashMap::new(), findings: Vec::new() }
    }

    /// The instance's count of what [`Self::list_tables`] lists.
    pub(crate) fn count(&self, owners: &Owners) -> Result<Option<u64>, SourceError> {
        let tables: Vec<&String> = owners.families.keys().collect();
        self.instance.count_among(self.kind.table(), self.kind.table_field(), &tables)
    }

    pub(crate) fn list_tables(&self, owners: &Owners) -> Result<Vec<Entry>, SourceError> {
        self.list(self.kind.table_field(), &owners.families.keys().collect::<Vec<_>>())
    }

    /// The entries of some rows.
    pub(crate) fn list_rows(&self, catalog: &mut Catalog, ids: BTreeSet<&str>) -> Result<Vec<Entry>, SourceError> {
        let entries = self.list(self.kind.owner_field(), &Vec::from_iter(ids))?;
        let tables: BTreeSet<String> = entries.iter().map(|entry| entry.table.clone()).collect();
        catalog.load(self.instance, tables.clone())?;
        self.with_owner(entries, &Owners::new(catalog, tables), |_| true)
    }

    fn list<S: AsRef<str>>(&self, by: &str, values: &[S]) -> Result<Vec<Entry>, SourceError> {
        let fields = [CREATED, SYS_ID, UPDATED, self.kind.table_field(), self.kind.owner_field(), FILE_NAME];
        let mut entries = Vec::new();
        self.instance.scan_among(
            Query { fields: &fields, ..Query::all(self.kind.table()) },
            by,
            values,
            &mut |row| {
                self.require(&row, &[self.kind.table_field(), self.kind.owner_field()])?;
                let [created, id, updated, table, owner, file_name] = fields.map(|name| field(&row, name).to_owned());
                entries.push(Entry { created, id, updated, table, owner, file_name });
                Ok(())
            },
        )?;
        entries.sort();
        Ok(entries)
    }

    fn require(&self, row: &Document, names: &[&str]) -> Result<(), SourceError> {
        let hidden = names.iter().find(|name| !row.contains_key(**name));
        hidden.map_or(Ok(()), |name| Err(self.instance.hidden_field(self.kind.table(), name)))
    }

    /// Keeps the entries of captured rows.
    pub(crate) fn owned(&self, entries: Vec<Entry>, owners: &Owners) -> Result<Vec<Entry>, SourceError> {
        self.with_owner(entries, owners, |class| owners.classes.contains(class))
    }

    /// Keeps the entries whose owner exists and is of a wanted class. Entries can outlive their owner.
    fn with_owner(
        &self,
        mut entries: Vec<Entry>,
        owners: &Owners,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<Entry>, SourceError> {
        entries.retain_mut(|it| owners.families.get(&it.table).inspect(|family| it.table.clone_from(family)).is_some());
        let (mut by_family, mut existing) = (BTreeMap::<&str, BTreeSet<&str>>::new(), HashSet::new());
        for entry in &entries {
            by_family.entry(&entry.table).or_default().insert(&entry.owner);
        }
        for (table, ids) in by_family {
            let query = Query { table, filter: "", fields: &[CLASS_NAME] };
            self.instance.scan_among(query, SYS_ID, &Vec::from_iter(ids), &mut |row| {
                existing.extend(is_wanted(class_of(&row, table)).then(|| field(&row, SYS_ID).to_owned()));
                Ok(())
            })?;
        }
        entries.retain(|entry| existing.contains(&entry.owner));
        Ok(entries)
    }

    /// Visits the unchanged records of the preceding snapshot, and removes them from `entries`.
    pub(crate) fn reuse(
        &mut self,
        entries: &mut Vec<Entry>,
        schema: &ClassSchema,
        previous: &PreviousClass<'_>,
        visit: &mut DocumentVisitor<'_>,
    ) -> Result<(), SourceError> {
        let mut pending: HashMap<String, Entry> = entries.drain(..).map(|entry| (entry.id.clone(), entry)).collect();
        let result = (previous.records)(&mut |record| {
            let row = from_record(schema, record)?;
            let state = [UPDATED, self.kind.owner_field(), FILE_NAME].map(|name| field(&row, name));
            if pending.get(field(&row, ASSIGNED_ID)).is_none_or(|it| state != [&it.updated, &it.owner, &it.file_name]) {
                return Ok(());
            }
            pending.remove(field(&row, ASSIGNED_ID));
            let digest = field(&row, DIGEST).split('-').next().unwrap_or_default().to_owned();
            visit(self.keyed(row, &digest))
        });
        entries.extend(pending.into_values());
        entries.sort();
        // What the cache lacks is downloaded.
        result.or_else(|error| if error.code() == Code::Damaged { Ok(()) } else { Err(error) })
    }

    /// Visits the records of some entries.
    pub(crate) fn read(&mut self, entries: &[Entry], visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        for entries in entries.chunks(VALUES_AT_ONCE) {
            let ids: Vec<&String> = entries.iter().map(|entry| &entry.id).collect();
            let rows = self.instance.rows_among(Query::all(self.kind.table()), SYS_ID, &ids)?.into_iter();
            let mut rows: HashMap<_, _> = rows.map(|row| (field(&row, SYS_ID).to_owned(), row)).collect();
            for entry in entries {
                let Some(mut row) = rows.remove(&entry.id) else { continue };
                row.insert(self.kind.table_field().to_owned(), entry.table.clone());
                row.insert(ASSIGNED_ID.to_owned(), entry.id.clone());
                let digest = match self.kind {
                    Attached::Journal => Some(self.add_origin(&mut row)?),
                    Attached::Files => self.add_content(&mut row)?,
                };
                if let Some(digest) = digest {
                    row.retain(|name, value| !value.is_empty() || self.kind.key_fields().contains(&name.as_str()));
                    visit(self.keyed(row, &digest))?;
                }
            }
        }
        Ok(())
    }

    /// Completes a record's key. Identical records are numbered.
    fn keyed(&mut self, mut row: Document, digest: &str) -> Document {
        row.insert(DIGEST.to_owned(), digest.to_owned());
        let copy = *self.copies.entry(self.kind.key(&row)).and_modify(|count| *count += 1).or_insert(1);
        if copy > 1 {
            row.insert(DIGEST.to_owned(), format!("{digest}-{copy}"));
        }
        row
    }

    /// Adds the original author and time to a journal entry, and returns its digest.
    fn add_origin(&self, row: &mut Document) -> Result<String, SourceError> {
        self.require(row, &["element", "value", CREATED])?;
        let own = ["value", CREATED, CREATED_BY].map(|name| field(row, name));
        let original = unsigned(field(row, "value")).unwrap_or(own).map(str::to_owned);
        row.extend(["value", WRITTEN_ON, WRITTEN_BY].map(str::to_owned).into_iter().zip(original));
        Ok(digest(["element", WRITTEN_BY, "value"].map(|name| field(row, name)).join("\0").as_bytes()))
    }

    /// Downloads an attachment into its row, and returns its digest.
    fn add_content(&mut self, row: &mut Document) -> Result<Option<String>, SourceError> {
        self.require(row, &[FILE_NAME, "size_bytes"])?;
        Ok(download(self.instance, row, self.limit, &mut self.findings)?.map(|content| {
            row.insert(CONTENT.to_owned(), STANDARD.encode(&content));
            digest(&content)
        }))
    }
}
