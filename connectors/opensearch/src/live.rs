//! Reads and writes single documents of an index that is in use.

use serde_json::json;
use strongroom_api::document::{Document, Key, field};
use strongroom_api::store::{DocumentVisitor, Rejections, Service, Store, Write};
use strongroom_api::{Json, Side};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::definitions::Index;
use crate::documents::{ID, ROUTING, from_hit, source_of};
use crate::point_in_time::PointInTime;
use crate::server::{Endpoint, Server};
use crate::{bulk, documents};

impl Service for Endpoint {
    fn place(&self) -> String {
        self.http.place()
    }

    fn connect(&self) -> Result<Box<dyn Store>, SourceError> {
        Ok(Box::new(Server::connect(self, Side::Target)?))
    }
}

impl Server {
    /// The only index that a class stands for.
    fn index(&self, class: &str) -> Result<Option<Index>, SourceError> {
        let mut indices = self.indices(class)?.into_iter();
        match (indices.next(), indices.next()) {
            (only, None) => Ok(only),
            _ => Err(self
                .http
                .error(format!("{class} is an alias of several indices"))
                .advise("Restore the full snapshot.")),
        }
    }

    /// A backing index takes a whole document only in place of a given version. A missing one is first created: through
    /// the stream in the write index, and by an upsert, which respells numbers, in an older one.
    fn write_backing(&self, index: &Index, stream: &str, writes: &[Write]) -> Result<Rejections, SourceError> {
        let address = |document: &Document| bulk::address(field(document, ID), field(document, ROUTING));
        let is_newest = self.write_index(stream)? == index.name;
        let create = |document: &Document| {
            if is_newest {
                return bulk::action("create", document);
            }
            let upsert = Json::object([("doc", json!({}).into()), ("upsert", source_of(document))]);
            bulk::lines("update", address(document), &upsert)
        };
        let send = |target: &str, numbered: Vec<(usize, String)>| -> Result<Rejections, SourceError> {
            let (positions, actions): (Vec<usize>, Vec<String>) = numbered.into_iter().unzip();
            let rejections = bulk::send(self, target, &actions)?.into_iter();
            Ok(rejections.filter_map(|(at, reason)| Some((*positions.get(at)?, reason))).collect())
        };
        let present = writes.iter().enumerate().filter(|(_, write)| !matches!(write, Write::Delete(_)));
        let creations = present.map(|(at, write)| (at, create(write.document()))).collect();
        let mut rejections = send(if is_newest { stream } else { &index.name }, creations)?;

        self.refresh(&index.name)?;
        let hits = self.hits_by_id(index, &writes.iter().map(|it| field(it.document(), ID)).collect::<Vec<_>>())?;
        let replace = |(at, write): (usize, &Write)| {
            let document = write.document();
            let hit =
                hits.iter().find(|hit| [ID, ROUTING].iter().all(|it| hit.get(it).text() == field(document, it)))?;
            let mut version = address(document);
            version.set("if_seq_no", hit.get("_seq_no").clone());
            version.set("if_primary_term", hit.get("_primary_term").clone());
            Some((at, bulk::lines(verb(write), version, &source_of(document))))
        };
        rejections.extend(send(&index.name, writes.iter().enumerate().filter_map(replace).collect())?);
        Ok(rejections)
    }
}

const fn verb(write: &Write) -> &'static str {
    if let Write::Delete(_) = write { "delete" } else { "index" }
}

impl Store for Server {
    fn describe(&mut self, class: &str, beside: Option<&ClassSchema>) -> Result<Option<ClassSchema>, SourceError> {
        let schema =
            |index: Index| beside.cloned().unwrap_or_else(|| documents::schema(class, &index.mappings, false, None));
        match self.index(class)? {
            None if beside.is_some() => {
                let error = SourceError::engine(Code::NotFound, self.http.place(), format!("it has no index {class}"));
                Err(error.advise(format!("Restore the whole index: select no records, and end the URL with /{class}.")))
            }
            found => Ok(found.map(schema)),
        }
    }

    fn get(&mut self, schema: &ClassSchema, keys: &[Key]) -> Result<Vec<Document>, SourceError> {
        let Some(index) = self.index(&schema.name)? else { return Ok(Vec::new()) };
        self.refresh(&index.name)?;
        let mut ids: Vec<&str> = keys.iter().filter_map(|key| key.first()).map(String::as_str).collect();
        ids.sort_unstable();
        ids.dedup();
        Ok(self.hits_by_id(&index, &ids)?.into_iter().map(|hit| from_hit(schema, hit)).collect())
    }

    fn get_by(&mut self, schema: &ClassSchema, column: &str, values: &[String]) -> Result<Vec<Document>, SourceError> {
        let Some(index) = self.index(&schema.name)? else { return Ok(Vec::new()) };
        self.refresh(&index.name)?;
        let is_wanted = |document: &Document| document.get(column).is_some_and(|it| values.contains(it));
        if let Some(hits) = self.hits_by_keyword(&index, column, values)? {
            return Ok(hits.into_iter().map(|hit| from_hit(schema, hit)).filter(is_wanted).collect());
        }
        let mut found = Vec::new();
        self.scan(schema, &mut |document| {
            found.extend(is_wanted(&document).then_some(document));
            Ok(())
        })?;
        Ok(found)
    }

    /// A field that is not a keyword takes a scan, which is better than a duplicate.
    fn can_get_by(&self, _: &str, _: &str) -> bool {
        true
    }

    fn scan(&mut self, schema: &ClassSchema, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        let Some(index) = self.index(&schema.name)? else { return Ok(()) };
        let failed = |failure: String| self.http.error(failure).about(&schema.name);
        self.refresh(&index.name)?;
        let mut point = PointInTime::open(self, &index)?.map_err(failed)?;
        let read = (0..index.shards()).try_for_each(|slice| {
            point.read(self, slice, &mut |hit| visit(from_hit(schema, hit)))?.map(drop).map_err(failed)
        });
        point.close(self);
        read
    }

    fn write(&mut self, schema: &ClassSchema, writes: &[Write]) -> Result<Rejections, SourceError> {
        // With another routing value, the document may be in another shard and would exist twice.
        let moved = writes.iter().filter_map(|write| match write {
            Write::Update { wanted, found } if field(wanted, ROUTING) != field(found, ROUTING) => Some(found),
            _ => None,
        });
        bulk::send(self, &schema.name, &moved.map(|found| bulk::action("delete", found)).collect::<Vec<_>>())?;
        let index = self.index(&schema.name)?.unwrap_or_default();
        if let Some(stream) = &index.stream {
            return self.write_backing(&index, stream, writes);
        }
        bulk::send(
            self,
            &schema.name,
            &writes.iter().map(|it| bulk::action(verb(it), it.document())).collect::<Vec<_>>(),
        )
    }

    fn batch_size(&self, _: &str) -> usize {
        self.page_size.min(256)
    }
}
