//! Restores entities through the Import API, which keeps their GUIDs, their links through the Relationship API, and type
//! definitions through the Types API.

mod notes;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use notes::{Note, Notes};
use strongroom_api::document::{Document, Key, field};
use strongroom_api::store::{
    Cascade, DocumentVisitor, Effect, FullRestore, Rejections, RestoreKind, Service, Store, Write,
};
use strongroom_api::{Json, JsonText, Side};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, Severity, SourceError, SourceMetadata};
use strongroom_core::record::ClassSchema;

use crate::capture::export_all;
use crate::cascade::{self, Cascades};
use crate::compare::{Comparison, LinkChange, comparing};
use crate::endpoint::Endpoint;
use crate::entities::{self, DELETED, Entity, GUID, PROPAGATION, QUALIFIED_NAME, to_document, to_entity};
use crate::model::Model;
use crate::propagation::{self, Captured};
use crate::server::{Accepted, GUIDS_AT_ONCE, Server, accepted, request};
use crate::spool::Spool;
use crate::types::{self, Types};
use crate::{ENGINE, payload, relationships};

impl Service for Endpoint {
    fn place(&self) -> String {
        self.http.place()
    }

    fn connect(&self) -> Result<Box<dyn Store>, SourceError> {
        let server = Server::connect(self, Side::Target)?;
        let types = server.types()?;
        Ok(Box::new(AtlasStore {
            deletes_processes: cascade::deletes_processes(&server.version()?),
            model: Model::new(&types),
            server,
            types,
            was_empty: OnceCell::new(),
            export: None,
            in_other_class: BTreeSet::new(),
            notes: Notes::default(),
            findings: BTreeMap::new(),
        }))
    }
}

impl FullRestore for Endpoint {
    fn engine(&self) -> &'static str {
        ENGINE
    }

    fn contents(&self, _: &SourceMetadata) -> Result<Option<String>, SourceError> {
        let counts = Server::connect(self, Side::Target)?.counts()?;
        let total: u64 =
            counts.iter().filter(|(name, _)| !name.starts_with("__") && *name != "AtlasServer").map(|(_, it)| it).sum();
        Ok((total > 0).then(|| format!("{total} entities")))
    }
}

struct AtlasStore {
    server: Server,
    types: Types,
    model: Model,
    deletes_processes: bool,
    was_empty: OnceCell<bool>,
    /// The export that scans share until something is written, with its findings.
    export: Option<(Spool, Vec<Finding>)>,
    /// The GUIDs that were looked for as active entities and found as deleted ones, or the reverse.
    in_other_class: BTreeSet<String>,
    notes: Notes,
    /// By subject, because passes repeat them.
    findings: BTreeMap<String, Finding>,
}

impl AtlasStore {
    fn report(&mut self, finding: Finding) {
        self.findings.insert(finding.subject.clone(), finding);
    }

    /// The document of one of the server's entities.
    fn document(&mut self, schema: &ClassSchema, entity: &Entity<'_>) -> Result<Document, SourceError> {
        let mut document = to_document(schema, entity);
        entities::drop_superseded_links(&mut document, entity);
        if schema.column_named(PROPAGATION).is_some() {
            let settings = Captured::of_entity(&self.server, &self.model, entity)?;
            document.extend(settings.column(entity));
            if let Some(reason) = settings.refusal {
                self.report(Caveat::NotCompared.finding(propagation::SUBJECT, format!("some can't be read: {reason}")));
            }
        }
        Ok(document)
    }

    /// New types are created in one request, because they may refer to each other.
    fn write_types(&mut self, writes: &[Write]) -> Result<Rejections, SourceError> {
        let (mut created, mut rejections) = (Types::default(), Vec::new());
        let new = || writes.iter().enumerate().filter(|(_, write)| matches!(write, Write::Create(_)));
        new().for_each(|(_, write)| created.insert(write.document()));
        if new().next().is_some()
            && let Err(reason) =
                self.server.write(&request("POST", &["v2", "types", "typedefs"]).json(created.to_json()))?
        {
            rejections.extend(new().map(|(at, _)| (at, reason.clone())));
        }
        for (at, write) in writes.iter().enumerate() {
            let request = match write {
                Write::Create(_) => continue,
                Write::Delete(found) => request("DELETE", &["v2", "types", "typedef", "name", field(found, "name")]),
                Write::Update { wanted, found } => {
                    let mut changed = Types::default();
                    changed.insert(types::extended(wanted, found).as_ref().unwrap_or(found));
                    request("PUT", &["v2", "types", "typedefs"]).json(changed.to_json())
                }
            };
            rejections.extend(self.server.write(&request)?.err().map(|reason| (at, reason)));
        }
        self.types = self.server.types()?;
        self.model = Model::new(&self.types);
        Ok(rejections)
    }

    const fn predictor<'s>(&'s self, planned: BTreeSet<&'s str>) -> Cascades<'s> {
        Cascades { server: &self.server, model: &self.model, deletes_processes: self.deletes_processes, planned }
    }

    /// The entity with this GUID, if `get` has passed it over because of its status.
    fn with_other_status(&self, guid: &str) -> Result<Option<String>, SourceError> {
        if self.in_other_class.contains(guid) { self.server.by_guid(guid) } else { Ok(None) }
    }

    /// Deletes an active entity or purges a deleted one, unless others would go with it. If the restore deletes those
    /// too, a later pass succeeds.
    fn delete(&mut self, entity: &Entity<'_>) -> Result<Accepted, SourceError> {
        if let Some(dependent) = self.predictor(BTreeSet::new()).dependents(entity)?.into_iter().next() {
            return Ok(Err(dependent.reason));
        }
        if entity.is_deleted {
            return self.server.write(&request("PUT", &["admin", "purge"]).json(Json::from_iter([&*entity.guid])));
        }
        let response = self.server.send(&request("DELETE", &["v2", "entity", "guid", &entity.guid]))?;
        let deleted = JsonText::parse(&response.body).unwrap_or_default().get("mutatedEntities").get("DELETE");
        // A vendor's build may delete a process in more cases than are predicted.
        let is_surprise = |it: &Entity<'_>| {
            it.guid != entity.guid
                && entity.all_links().any(|link| {
                    link.guid == it.guid && link.attribute == cascade::PRODUCERS && !link.leads_to_deleted()
                })
        };
        for other in deleted.items().map(|header| Entity::new(header.as_str())).filter(is_surprise) {
            let message = format!("was deleted by Atlas together with {}; restore it from a snapshot", entity.name());
            self.report(Finding::incomplete(format!("{}:{}", other.type_name, other.guid), message));
        }
        accepted(response)
    }

    fn has_unique_names(&self, class: &str) -> bool {
        self.types.attributes(class).any(|it| it.get("name").text() == QUALIFIED_NAME && it.get("isUnique").is_true())
    }

    /// The other active entity that has the qualified name which a write sets. An import overwrites that one and gives
    /// it the imported GUID (`RegularImport.updateVertexGuid`).
    fn namesake(&self, class: &str, write: &Write) -> Result<Option<String>, SourceError> {
        let name = match write {
            Write::Create(wanted) => wanted.get(QUALIFIED_NAME),
            Write::Update { wanted, found } => {
                wanted.get(QUALIFIED_NAME).filter(|it| *it != field(found, QUALIFIED_NAME))
            }
            Write::Delete(_) => None,
        };
        let Some(name) = name.filter(|_| self.has_unique_names(class)) else { return Ok(None) };
        let other = self.server.by_name(class, &JsonText::new(&JsonText::of_cell(name)).text())?;
        let is_namesake = |it: &Entity<'_>| it.class() == class && it.guid != field(write.document(), GUID);
        Ok(other.as_deref().map(Entity::new).filter(is_namesake).map(|it| it.name()))
    }

    /// Whether the server has the GUID of a write, so that a namesake would become a second entity with it.
    fn has_guid(&self, write: &Write) -> bool {
        !matches!(write, Write::Create(_)) || self.in_other_class.contains(field(write.document(), GUID))
    }

    fn review_name(&mut self, class: &str, write: &Write) -> Result<(), SourceError> {
        let Some(other) = self.namesake(class, write)? else { return Ok(()) };
        let message = if self.has_guid(write) {
            format!("can't be restored while {other} has its qualified name. Rename or delete that entity")
        } else {
            format!("replaces {other}, which has its qualified name: Atlas overwrites that entity and changes its GUID")
        };
        self.report(Finding::warning(format!("{class}:{}", field(write.document(), GUID)), message));
        Ok(())
    }

    /// Prepares the import of a missing entity.
    fn create_entity(&mut self, wanted: &Entity<'_>, import: &mut Option<String>) -> Result<Accepted, SourceError> {
        let earlier = self.with_other_status(&wanted.guid)?;
        let earlier = earlier.as_deref().map(Entity::new);
        if let Some(active) = earlier.as_ref().filter(|it| wanted.is_deleted && !it.is_deleted) {
            return self.delete(active);
        }
        *import = Some(payload::for_creation(&self.model, wanted, &earlier.unwrap_or_default()));
        Ok(Ok(()))
    }

    /// Updates what an entity holds itself, or prepares its import.
    fn update_entity(&self, pair: &Comparison<'_>, import: &mut Option<String>) -> Result<Accepted, SourceError> {
        let is_plain_reference = |change: &LinkChange<'_>| self.model.end(&pair.wanted, change.link()).is_none();
        let mut result = Ok(());
        if pair.fields().is_empty() && !pair.links().iter().any(is_plain_reference) {
            return Ok(result);
        }
        if payload::needs_entity_api(&pair.found) {
            for request in payload::entity_requests(pair) {
                result = result.and(self.server.write(&request)?);
            }
        } else {
            *import = Some(payload::for_update(pair));
        }
        Ok(result)
    }

    fn update_links(
        &mut self,
        schema: &ClassSchema,
        wanted: &Document,
        found: &Document,
    ) -> Result<Accepted, SourceError> {
        if comparing(&self.model, schema, wanted, found, |pair| pair.links().is_empty()) {
            return Ok(Ok(()));
        }
        // A neighbour in the same batch may have changed them.
        let Some(found) = self.get(schema, &[vec![field(wanted, GUID).to_owned()]])?.pop() else { return Ok(Ok(())) };
        comparing(&self.model, schema, wanted, &found, |pair| {
            let mut result = Ok(());
            for change in relationships::plan(&self.server, pair)?.changes {
                if let Some(end) = self.model.end(&pair.wanted, change.link()) {
                    result = result.and(relationships::apply(&self.server, pair, end, &change)?);
                }
            }
            Ok(result)
        })
    }

    fn review_update(&mut self, schema: &ClassSchema, wanted: &Document, found: &Document) -> Result<(), SourceError> {
        let ignored = comparing(&self.model, schema, wanted, found, |pair| {
            let plan = relationships::plan(&self.server, pair)?;
            let removed = plan.changes.iter().filter(|it| matches!(it, LinkChange::Extra(_))).map(LinkChange::link);
            self.notes.set(Note::Removed, &pair.wanted, removed);
            self.notes.set(Note::Kept, &pair.wanted, plan.kept.iter());
            self.notes.set(Note::Conditional, &pair.wanted, plan.unavailable.iter());
            Ok::<Vec<String>, SourceError>(pair.ignored_attributes().into_iter().map(String::from).collect())
        })?;
        for name in ignored {
            let message =
                format!("it mirrors relationships. To restore those, add --field __relationshipAttributes.{name}");
            self.report(Caveat::LeftOut.finding(format!("{}.{name}", schema.name), message));
        }
        Ok(())
    }

    /// Names an active entity that the snapshot has as deleted.
    fn review_deleted(&mut self, guid: &str) -> Result<(), SourceError> {
        let Some(active) = self.with_other_status(guid)? else { return Ok(()) };
        let active = Entity::new(&active);
        let dependents =
            self.predictor(self.in_other_class.iter().map(String::as_str).collect()).dependents(&active)?;
        let obstacle = dependents.first().map_or_default(|it| format!(", but not while {}", it.reason));
        self.report(Finding::warning(active.name(), format!("will be deleted, as it is in the snapshot{obstacle}")));
        Ok(())
    }

    /// Imports entities. An import stops at the first that it refuses, so a refused batch is halved.
    fn import(&self, entities: &[(usize, String)]) -> Result<Rejections, SourceError> {
        let texts: Vec<&str> = entities.iter().map(|(_, text)| text.as_str()).collect();
        match (entities, self.server.import(&texts)?) {
            (_, Ok(())) => Ok(Vec::new()),
            ([(at, _)], Err(reason)) => Ok(vec![(*at, reason)]),
            (_, Err(_)) => {
                let (one, other) = entities.split_at(entities.len() / 2);
                Ok([self.import(one)?, self.import(other)?].concat())
            }
        }
    }
}

impl Store for AtlasStore {
    fn describe(&mut self, class: &str, beside: Option<&ClassSchema>) -> Result<Option<ClassSchema>, SourceError> {
        let fresh = || {
            if class == types::CLASS { types::schema(None) } else { entities::schema(class, &self.types, true, None) }
        };
        Ok(Some(beside.cloned().unwrap_or_else(fresh)))
    }

    fn get(&mut self, schema: &ClassSchema, keys: &[Key]) -> Result<Vec<Document>, SourceError> {
        let keys: Vec<&str> = keys.iter().flatten().map(String::as_str).collect();
        if schema.name == types::CLASS {
            return Ok(keys.iter().filter_map(|name| self.types.document(name)).collect());
        }
        let mut found = Vec::new();
        for guids in keys.chunks(GUIDS_AT_ONCE) {
            for text in self.server.by_guids(guids)? {
                let entity = Entity::new(&text);
                if entity.class() == schema.name {
                    found.push(self.document(schema, &entity)?);
                } else {
                    self.in_other_class.insert(entity.guid.into_owned());
                }
            }
        }
        Ok(found)
    }

    /// An import would give the snapshot's GUID to another entity with the same name, and overwrite it.
    fn unique_column(&self) -> Option<&'static str> {
        Some(QUALIFIED_NAME)
    }

    fn get_by(&mut self, schema: &ClassSchema, _: &str, values: &[String]) -> Result<Vec<Document>, SourceError> {
        let (mut found, is_unique) = (Vec::new(), self.has_unique_names(&schema.name));
        for value in values.iter().filter(|_| is_unique) {
            let text = self.server.by_name(&schema.name, &JsonText::new(&JsonText::of_cell(value)).text())?;
            if let Some(entity) = text.as_deref().map(Entity::new).filter(|it| it.class() == schema.name) {
                found.push(self.document(schema, &entity)?);
            }
        }
        Ok(found)
    }

    fn can_get_by(&self, column: &str, _: &str) -> bool {
        column == QUALIFIED_NAME
    }

    fn cascades(
        &mut self,
        schema: &ClassSchema,
        deleted: &[Document],
        all: &BTreeSet<(String, Key)>,
    ) -> Result<Vec<Cascade>, SourceError> {
        let predictor = self.predictor(all.iter().flat_map(|(_, key)| key).map(String::as_str).collect());
        let mut cascades = Vec::new();
        for (of, document) in deleted.iter().enumerate().filter(|_| schema.name != types::CLASS) {
            for it in predictor.dependents(&Entity::new(&to_entity(document)))? {
                cascades.push(Cascade { of, class: it.class, key: vec![it.guid], effect: Effect::Deletes });
            }
        }
        Ok(cascades)
    }

    fn scan(&mut self, schema: &ClassSchema, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        if schema.name == types::CLASS {
            return self.types.documents().try_for_each(visit);
        }
        let mut findings = Vec::new();
        let (spool, findings) = match self.export.take() {
            Some(export) => export,
            None => (export_all(&self.server, &mut findings)?, findings),
        };
        let is_about_class = |it: &Finding| {
            schema.name == DELETED || it.subject == schema.name || self.types.document(&it.subject).is_none()
        };
        if let Some(it) = findings.iter().find(|it| it.severity == Severity::Incomplete && is_about_class(it)) {
            let message =
                format!("can't list {}, because the export is incomplete: {}: {}", schema.name, it.subject, it.message);
            return Err(self
                .server
                .error(message)
                .advise("Select entities with --record or use revert: neither needs an export."));
        }
        spool.for_each(&schema.name, &mut |entity| visit(self.document(schema, entity)?))?;
        self.export = Some((spool, findings));
        Ok(())
    }

    fn write(&mut self, schema: &ClassSchema, writes: &[Write]) -> Result<Rejections, SourceError> {
        self.export = None;
        if schema.name == types::CLASS {
            return self.write_types(writes);
        }
        let (mut imports, mut rejections) = (Vec::new(), Vec::new());
        for (at, write) in writes.iter().enumerate() {
            if self.has_guid(write)
                && let Some(other) = self.namesake(&schema.name, write)?
            {
                rejections.push((at, format!("{other} has its qualified name. Rename or delete that entity")));
                continue;
            }
            let mut import = None;
            let result = match write {
                Write::Create(wanted) => self.create_entity(&Entity::new(&to_entity(wanted)), &mut import)?,
                Write::Update { wanted, found } => {
                    comparing(&self.model, schema, wanted, found, |pair| self.update_entity(pair, &mut import))?
                }
                Write::Delete(found) => self.delete(&Entity::new(&to_entity(found)))?,
            };
            imports.extend(import.map(|entity| (at, entity)));
            rejections.extend(result.err().map(|reason| (at, reason)));
        }
        if !imports.is_empty() {
            rejections.extend(self.import(&imports)?);
        }
        // The links of a new entity are completed in the next pass, when its neighbours exist.
        for (at, write) in writes.iter().enumerate() {
            if let Write::Update { wanted, found } = write {
                rejections.extend(self.update_links(schema, wanted, found)?.err().map(|reason| (at, reason)));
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
        if schema.name == types::CLASS {
            return Ok(Vec::from_iter(types::extended(wanted, found).map(|_| "its attributes".to_owned())));
        }
        self.report(Caveat::NotCompared.note(
            "what Atlas derives",
            "propagated classifications, deleted relationships, and the order and the GUIDs of relationships",
        ));
        if schema.name != DELETED && schema.column_named(PROPAGATION).is_none() {
            let message = "the snapshot lacks these settings, so a new relationship gets those of its type";
            self.report(Caveat::NotCompared.note(propagation::SUBJECT, message));
        }
        comparing(&self.model, schema, wanted, found, |pair| {
            let plan = relationships::plan(&self.server, pair)?;
            self.notes.set(Note::Kept, &pair.wanted, plan.kept.iter());
            self.notes.set(Note::Unavailable, &pair.wanted, plan.unavailable.iter());
            let attributes: BTreeSet<&str> = plan.changes.iter().map(|it| &*it.link().attribute).collect();
            Ok(pair.fields().into_iter().chain(attributes.into_iter().map(str::to_owned)).collect())
        })
    }

    /// An empty server has no relationship to lose.
    fn needs_review(&self, class: &str) -> bool {
        class != types::CLASS
            && !self.was_empty.get_or_init(|| self.server.counts().is_ok_and(|counts| counts.is_empty()))
    }

    fn review(&mut self, schema: &ClassSchema, writes: &[Write], kind: RestoreKind) -> Result<(), SourceError> {
        for write in writes {
            // The planner of a partial restore reports a namesake as a conflict.
            if kind == RestoreKind::Replace {
                self.review_name(&schema.name, write)?;
            }
            match write {
                Write::Update { wanted, found } => self.review_update(schema, wanted, found)?,
                Write::Create(wanted) if schema.name == DELETED => self.review_deleted(field(wanted, GUID))?,
                Write::Create(_) | Write::Delete(_) => {}
            }
        }
        if kind != RestoreKind::Partial {
            // A full restore brings the other entities back, and reports in the end what is still missing.
            self.notes.forget(Note::Unavailable);
            self.notes.forget(Note::Conditional);
        }
        Ok(())
    }

    fn has_derived_values(&self) -> bool {
        true
    }

    fn finish(&mut self) -> Result<Vec<Finding>, SourceError> {
        Ok(std::mem::take(&mut self.notes)
            .into_findings()
            .chain(std::mem::take(&mut self.findings).into_values())
            .collect())
    }

    fn dependencies(&mut self, class: &str, all: &[&str]) -> Result<Vec<String>, SourceError> {
        Ok(self.types.dependencies(class, all))
    }

    fn batch_size(&self, class: &str) -> usize {
        if class == types::CLASS { 100_000 } else { 500 }
    }
}
