//! Restores entities through the Import API, which keeps their GUIDs, and type definitions through the Types API.

use strongroom_api::document::{Document, Key, field};
use strongroom_api::store::{DocumentVisitor, FullRestore, Rejections, Service, Store, Write};
use strongroom_api::{Json, Request, Side};
use strongroom_connector::source::{SourceError, SourceMetadata};
use strongroom_core::record::ClassSchema;

use crate::archive::ArchiveWriter;
use crate::entities::{
    self, DELETED, GUID, QUALIFIED_NAME, class_of, links, own_classifications, to_document, to_entity,
};
use crate::server::{Endpoint, Server, accepted, request};
use crate::source::export_all;
use crate::types::{self, Types};
use crate::{ENGINE, compare};

/// GUIDs in one URL.
const GUIDS_AT_ONCE: usize = 50;

impl Service for Endpoint {
    fn place(&self) -> String {
        self.http.place()
    }

    fn connect(&self) -> Result<Box<dyn Store>, SourceError> {
        let server = Server::connect(self, Side::Target)?;
        Ok(Box::new(AtlasStore { types: server.types()?, server }))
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
}

impl AtlasStore {
    fn entity(&self, request: Request) -> Result<Option<Json>, SourceError> {
        Ok(self.server.http.optional_json(&request.query("minExtInfo", "true"))?.map(|mut found| found.take("entity")))
    }

    fn by_guid(&self, guid: &str) -> Result<Option<Json>, SourceError> {
        self.entity(request("GET", &["v2", "entity", "guid", guid]))
    }

    fn by_guids(&self, guids: &[&str]) -> Result<Vec<Json>, SourceError> {
        let bulk = request("GET", &["v2", "entity", "bulk"]).query("minExtInfo", "true");
        match self.server.http.optional_json(&guids.iter().fold(bulk, |bulk, guid| bulk.query(GUID, *guid)))? {
            Some(mut found) => Ok(found.take("entities").into_items()),
            // One unknown GUID fails the whole request.
            None => guids.iter().filter_map(|guid| self.by_guid(guid).transpose()).collect(),
        }
    }

    fn send(&self, request: &Request) -> Result<Result<(), String>, SourceError> {
        accepted(self.server.http.send(request)?)
    }

    /// New types are created in one request, because they may refer to each other.
    fn write_types(&mut self, writes: &[Write]) -> Result<Rejections, SourceError> {
        let (mut created, mut rejections) = (Types::default(), Vec::new());
        let new = || writes.iter().enumerate().filter(|(_, write)| matches!(write, Write::Create(_)));
        new().for_each(|(_, write)| created.insert(write.document()));
        if new().next().is_some()
            && let Err(reason) = self.send(&request("POST", &["v2", "types", "typedefs"]).json(created.to_json()))?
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
            rejections.extend(self.send(&request)?.err().map(|reason| (at, reason)));
        }
        self.types = self.server.types()?;
        Ok(rejections)
    }

    /// The entity to import. It keeps what the target's entity contains, which Atlas would otherwise delete.
    fn prepared(&self, wanted: &Document, found: Option<&Document>) -> Json {
        let (mut entity, found) = (to_entity(wanted), found.map(to_entity).unwrap_or_default());
        entity.set("classifications", own_classifications(&entity).cloned().collect());
        for (name, there) in
            links(&found).into_iter().filter(|(name, _)| self.types.is_container(found.get("typeName").text(), name))
        {
            for member in ["attributes", "relationshipAttributes"] {
                let Json::Array(mut listed) = entity.get(member).get(name).clone() else { continue };
                let others = there.iter().filter(|(guid, _)| listed.iter().all(|it| it.get(GUID).text() != **guid));
                listed.extend(others.map(|(_, reference)| (*reference).clone()).collect::<Vec<_>>());
                let mut members = entity.take(member);
                members.set(name, Json::Array(listed));
                entity.set(member, members);
            }
        }
        entity
    }

    /// The GUID of an active entity that Atlas would delete together with this one.
    fn owned_entity(&self, found: &Document) -> Result<Option<String>, SourceError> {
        let entity = to_entity(found);
        let owned =
            links(&entity).into_iter().filter(|(name, _)| self.types.is_owner(entity.get("typeName").text(), name));
        for guid in owned.flat_map(|(_, references)| references.into_keys()) {
            if self.by_guid(guid)?.is_some_and(|other| class_of(&other) != DELETED) {
                return Ok(Some(guid.to_owned()));
            }
        }
        Ok(None)
    }

    /// Imports entities. An import stops at the first that it refuses, so a refused batch is halved.
    fn import(&self, entities: &[(usize, Json)]) -> Result<Rejections, SourceError> {
        let mut archive = ArchiveWriter::new(Vec::new());
        let archive = entities
            .iter()
            .try_for_each(|(_, it)| archive.add(it.clone()))
            .and_then(|()| archive.finish(&Types::default()));
        let archive = archive.map_err(|error| self.server.http.error(format!("can't write an archive: {error}")))?;
        match (entities, self.server.import(&archive)?) {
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
        let fresh =
            || if class == types::CLASS { types::schema(None) } else { entities::schema(class, &self.types, None) };
        Ok(Some(beside.cloned().unwrap_or_else(fresh)))
    }

    fn get(&mut self, schema: &ClassSchema, keys: &[Key]) -> Result<Vec<Document>, SourceError> {
        let keys: Vec<&str> = keys.iter().flatten().map(String::as_str).collect();
        if schema.name == types::CLASS {
            return Ok(keys.iter().filter_map(|name| self.types.document(name)).collect());
        }
        let found = keys.chunks(GUIDS_AT_ONCE).map(|guids| self.by_guids(guids)).collect::<Result<Vec<_>, _>>()?;
        Ok(found
            .into_iter()
            .flatten()
            .filter(|it| class_of(it) == schema.name)
            .map(|it| to_document(schema, it))
            .collect())
    }

    /// An import would give the snapshot's GUID to another entity with the same name, and overwrite it.
    fn unique_column(&self) -> Option<&'static str> {
        Some(QUALIFIED_NAME)
    }

    fn get_by(&mut self, schema: &ClassSchema, _: &str, values: &[String]) -> Result<Vec<Document>, SourceError> {
        let is_unique = |it: &Json| it.get("name").text() == QUALIFIED_NAME && it.get("isUnique").is_true();
        let mut found = Vec::new();
        for value in values.iter().filter(|_| self.types.attributes(&schema.name).any(is_unique)) {
            let request = request("GET", &["v2", "entity", "uniqueAttribute", "type", &schema.name]);
            let entity = self.entity(request.query("attr:qualifiedName", Json::from_cell(value).text()))?;
            found.extend(entity.filter(|it| class_of(it) == schema.name).map(|it| to_document(schema, it)));
        }
        Ok(found)
    }

    fn scan(&mut self, schema: &ClassSchema, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        if schema.name == types::CLASS {
            return self.types.documents().try_for_each(visit);
        }
        export_all(&self.server)?.spool.for_each(&schema.name, &mut |entity| visit(to_document(schema, entity)))
    }

    fn write(&mut self, schema: &ClassSchema, writes: &[Write]) -> Result<Rejections, SourceError> {
        if schema.name == types::CLASS {
            return self.write_types(writes);
        }
        let (mut imports, mut requests, mut rejections) = (Vec::new(), Vec::new(), Vec::new());
        for (at, write) in writes.iter().enumerate() {
            let guid = field(write.document(), GUID);
            match write {
                Write::Create(wanted) => imports.push((at, self.prepared(wanted, None))),
                Write::Update { wanted, found } => {
                    imports.push((at, self.prepared(wanted, Some(found))));
                    // An import sets labels only on a new entity.
                    if wanted.get("__labels") != found.get("__labels") {
                        let labels = Json::Array(to_entity(wanted).take("labels").into_items());
                        requests.push((at, request("POST", &["v2", "entity", "guid", guid, "labels"]).json(labels)));
                    }
                }
                Write::Delete(_) if schema.name == DELETED => {
                    requests.push((at, request("PUT", &["admin", "purge"]).json(Json::from_iter([guid]))));
                }
                // If the restore deletes what it owns too, a later pass succeeds.
                Write::Delete(found) => match self.owned_entity(found)? {
                    Some(owned) => rejections.push((at, format!("it owns {owned}, which Atlas would delete with it"))),
                    None => requests.push((at, request("DELETE", &["v2", "entity", "guid", guid]))),
                },
            }
        }
        if !imports.is_empty() {
            rejections.extend(self.import(&imports)?);
        }
        for (at, request) in requests {
            rejections.extend(self.send(&request)?.err().map(|reason| (at, reason)));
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
        let compare::Differences { mut fields, missing_links } =
            compare::differences(&self.types, &to_entity(wanted), &to_entity(found));
        for (attribute, guid) in missing_links {
            if !fields.contains(&attribute) && self.by_guid(&guid)?.is_some_and(|other| class_of(&other) != DELETED) {
                fields.push(attribute);
            }
        }
        Ok(fields)
    }

    fn dependencies(&mut self, class: &str, all: &[&str]) -> Result<Vec<String>, SourceError> {
        Ok(self.types.dependencies(class, all))
    }

    fn batch_size(&self, class: &str) -> usize {
        if class == types::CLASS { 100_000 } else { 500 }
    }
}
