//! Alation as the target of restores.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use strongroom_api::document::{Document, Key, field};
use strongroom_api::store::{
    Cascade, DocumentVisitor, Effect, FullRestore, IdMapper, Identity, Rejections, RestoreKind, Service, Store, Write,
};
use strongroom_api::{Json, Side};
use strongroom_connector::assigned_ids::IdLogSlot;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError, SourceMetadata};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::catalog::{Access, Catalog};
use crate::kinds::{Kind, OBJECT_CLASS};
use crate::records::{self, changed};
use crate::server::{BATCH_MAX, Endpoint};
use crate::writer::Writer;
use crate::{ENGINE, references};

impl Service for Endpoint {
    fn place(&self) -> String {
        self.http.place()
    }

    fn id_log(&self) -> Option<&IdLogSlot> {
        Some(&self.id_log)
    }

    fn connect(&self) -> Result<Box<dyn Store>, SourceError> {
        let catalog = Catalog::connect(self, Side::Target)?;
        Ok(Box::new(CatalogStore { catalog, writer: Writer::default(), findings: Vec::new(), kept: BTreeMap::new() }))
    }
}

impl FullRestore for Endpoint {
    fn engine(&self) -> &'static str {
        ENGINE
    }

    fn contents(&self, _: &SourceMetadata) -> Result<Option<String>, SourceError> {
        let catalog = Catalog::connect(self, Side::Target)?;
        for kind in Kind::ALL.into_iter().filter(|kind| *kind == Kind::DataSource || kind.is_deleted_softly()) {
            if catalog.access(kind)? == Access::Readable {
                match catalog.scan(kind, &mut |_| Err(SourceError::Stopped)) {
                    Err(SourceError::Stopped) => return Ok(Some("catalog objects".to_owned())),
                    other => other?,
                }
            }
        }
        Ok(None)
    }
}

struct CatalogStore {
    catalog: Catalog,
    writer: Writer,
    findings: Vec<Finding>,
    /// The technical columns that differ from the snapshot.
    kept: BTreeMap<Kind, BTreeSet<&'static str>>,
}

fn kind_of(schema: &ClassSchema) -> Result<Kind, SourceError> {
    Kind::of_class(&schema.name)
        .ok_or_else(|| SourceError::engine(Code::Internal, &schema.name, "Alation has no such class"))
}

/// What a re-created object lacks.
const fn loss(kind: Kind) -> Option<&'static str> {
    Some(match kind {
        Kind::DataSource => "a re-created data source has no password, extraction settings or access list",
        Kind::Policy => "a re-created policy has no template or policy groups, which the API does not return",
        Kind::Field => "a re-created field is on no template",
        Kind::Flag => "the author of a re-created flag is the login of the restore",
        Kind::Folder | Kind::Document | Kind::Term => {
            "a re-created object has no history or conversations, and the default permissions instead of its own"
        }
        _ => return None,
    })
}

impl CatalogStore {
    /// The rest of a set of objects, if some but not all of them are deleted.
    fn without_deleted_objects(&self, value: &Document) -> Result<Option<Document>, SourceError> {
        let (all, mut rest) = (records::member(value, "value").into_items(), Vec::new());
        for member in &all {
            let (kinds, id) = (Kind::of_otype(member.get("otype").text()), member.get("oid").text());
            let mut exists = kinds.is_empty();
            for kind in kinds {
                exists |= self.catalog.access(*kind)? != Access::Readable
                    || !self.catalog.get(*kind, &[vec![id.to_owned()]])?.is_empty();
            }
            rest.extend(exists.then(|| member.clone()));
        }
        Ok((1..all.len()).contains(&rest.len()).then(|| {
            let mut reduced = value.clone();
            reduced.insert("value".to_owned(), Json::Array(rest).into_cell());
            reduced
        }))
    }

    fn report(&mut self, finding: Finding) {
        if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    fn report_creation(&mut self, kind: Kind) {
        if let Some(loss) = loss(kind) {
            self.report(Caveat::Adapted.finding(kind.class(), loss));
        }
    }
}

impl Store for CatalogStore {
    fn describe(&mut self, class: &str, beside: Option<&ClassSchema>) -> Result<Option<ClassSchema>, SourceError> {
        let Some(kind) = Kind::of_class(class) else { return Ok(None) };
        Ok((self.catalog.access(kind)? != Access::Absent).then(|| records::schema(kind, beside, &[])))
    }

    fn get(&mut self, schema: &ClassSchema, keys: &[Key]) -> Result<Vec<Document>, SourceError> {
        self.catalog.get(kind_of(schema)?, keys)
    }

    fn get_by(&mut self, schema: &ClassSchema, column: &str, values: &[String]) -> Result<Vec<Document>, SourceError> {
        let (values, mut found): (BTreeSet<&str>, _) = (values.iter().map(String::as_str).collect(), Vec::new());
        if references::target(column).is_some() || ["tag", "oid", OBJECT_CLASS].contains(&column) {
            // Without its `otype`, an `oid` was not mapped to the target's ids. The caller then selects the records.
            self.scan(schema, &mut |record| {
                let column = if column == "oid" { OBJECT_CLASS } else { column };
                found.extend(values.contains(field(&record, column)).then_some(record));
                Ok(())
            })?;
        }
        Ok(found)
    }

    fn scan(&mut self, schema: &ClassSchema, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        self.catalog.scan(kind_of(schema)?, visit)
    }

    fn cascades(
        &mut self,
        schema: &ClassSchema,
        deleted: &[Document],
        _: &BTreeSet<(String, Key)>,
    ) -> Result<Vec<Cascade>, SourceError> {
        let (kind, mut cascades) = (kind_of(schema)?, Vec::new());
        let children: &[(Kind, &str)] = match kind {
            Kind::Folder => &[(Kind::Folder, "parent_folder_id"), (Kind::Document, "parent_folder_id")],
            Kind::Document => &[(Kind::Document, "parent_document_id")],
            Kind::Domain => &[(Kind::Domain, "parent_id"), (Kind::Member, "domain_id")],
            _ if kind.is_deleted_softly() => &[],
            _ => return Ok(cascades),
        };
        let positions: HashMap<&str, usize> = deleted.iter().map(|record| field(record, "id")).zip(0..).collect();
        for (other, column) in children.iter().copied().chain(Kind::ATTACHED.map(|other| (other, "oid"))) {
            match self.catalog.access(other)? {
                Access::Absent => {}
                Access::Forbidden(reason) => {
                    let message =
                        format!("its records that belong to a deleted {} can't be saved: {reason}", kind.class());
                    self.report(Finding::warning(other.class(), message));
                }
                Access::Readable => self.catalog.scan(other, &mut |record| {
                    let is_of_kind = column != "oid" || field(&record, OBJECT_CLASS) == kind.class();
                    if let Some(of) = positions.get(field(&record, column)).filter(|_| is_of_kind) {
                        let (class, key) = (other.class().to_owned(), records::key(other, &record));
                        cascades.push(Cascade { of: *of, class, key, effect: Effect::Deletes });
                    }
                    Ok(())
                })?,
            }
        }
        Ok(cascades)
    }

    fn undeletable(&self, class: &str) -> Option<&'static str> {
        Kind::of_class(class)?.undeletable()
    }

    fn identity(&self, class: &str) -> Option<Identity> {
        Kind::of_class(class)?.identity()
    }

    fn shares_ids_with(&self, class: &str) -> Option<&'static str> {
        match Kind::of_class(class)? {
            Kind::Document => Some(Kind::Term.class()),
            Kind::Term => Some(Kind::Document.class()),
            _ => None,
        }
    }

    fn map_references(&self, _: &str, document: &mut Document, map: &mut IdMapper<'_>) {
        references::map(document, map);
    }

    fn create(
        &mut self,
        schema: &ClassSchema,
        documents: &[Document],
    ) -> Result<Vec<Result<String, String>>, SourceError> {
        let kind = kind_of(schema)?;
        self.report_creation(kind);
        self.writer.create(&self.catalog, kind, documents)
    }

    fn write(&mut self, schema: &ClassSchema, writes: &[Write]) -> Result<Rejections, SourceError> {
        let kind = kind_of(schema)?;
        let (mut rejections, mut reduced) = (self.writer.write(&self.catalog, kind, writes)?, Vec::new());
        for (at, reason) in rejections.iter_mut().filter(|_| kind == Kind::Value) {
            if let Some(Write::Create(wanted) | Write::Update { wanted, .. }) = writes.get(*at)
                && let Some(value) = self.without_deleted_objects(wanted)?
            {
                reason.insert_str(0, "it names a deleted object, so it was sent again with only the others: ");
                reduced.push(Write::Create(value));
            }
        }
        self.writer.write(&self.catalog, Kind::Value, &reduced).map(|_| rejections)
    }

    fn differing(
        &mut self,
        schema: &ClassSchema,
        wanted: &Document,
        found: &Document,
    ) -> Result<Vec<String>, SourceError> {
        let kind = kind_of(schema)?;
        let unwritten = if kind.is_read_only() { kind.descriptive() } else { kind.technical() };
        for column in changed(unwritten.all(), wanted, found) {
            self.kept.entry(kind).or_default().insert(column);
        }
        Ok(changed(kind.fixed().all().chain(kind.curated().all()), wanted, found)
            .into_iter()
            .map(str::to_owned)
            .collect())
    }

    fn needs_review(&self, class: &str) -> bool {
        Kind::of_class(class).is_some_and(|kind| !Kind::ATTACHED.contains(&kind) || kind == Kind::Flag)
    }

    fn review(&mut self, schema: &ClassSchema, writes: &[Write], _: RestoreKind) -> Result<(), SourceError> {
        let kind = kind_of(schema)?;
        for write in writes {
            match write {
                Write::Create(_) => self.report_creation(kind),
                Write::Update { wanted, found } => {
                    for column in self.differing(schema, wanted, found)?.iter().filter(|it| kind.fixed().contains(it)) {
                        self.report(
                            Caveat::LeftOut.finding(kind.class(), format!("Alation's API can't change {column}")),
                        );
                    }
                }
                Write::Delete(_) => {}
            }
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<Vec<Finding>, SourceError> {
        let mut findings = [std::mem::take(&mut self.findings), self.writer.findings()].concat();
        for (kind, columns) in std::mem::take(&mut self.kept) {
            let message = format!(
                "only curated fields are written, so the target keeps its {}",
                Vec::from_iter(columns).join(", ")
            );
            findings.push(Caveat::LeftOut.finding(kind.class(), message));
        }
        Ok(findings)
    }

    fn dependencies(&mut self, class: &str, _: &[&str]) -> Result<Vec<String>, SourceError> {
        Ok(Kind::ALL.into_iter().map(Kind::class).take_while(|other| *other != class).map(str::to_owned).collect())
    }

    fn batch_size(&self, _: &str) -> usize {
        BATCH_MAX
    }
}
