//! Reads and writes single documents of an index that is in use.

use serde_json::json;
use strongroom_api::document::{Document, Key, field};
use strongroom_api::store::{DocumentVisitor, Rejections, Service, Store, Write};
use strongroom_api::{Request, Side};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::definitions::Index;
use crate::documents::{ROUTING, from_hit};
use crate::point_in_time::{PointInTime, shard_failure};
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
        let described = self.indices(class)?.unwrap_or_default();
        let mut indices = described.members().map(|(name, index)| Index::new(name, index));
        match (indices.next(), indices.next()) {
            (only, None) => Ok(only),
            _ => Err(self
                .http
                .error(format!("{class} is an alias of several indices"))
                .advise("Restore the full snapshot.")),
        }
    }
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

    /// A search finds a document whatever its routing value is.
    fn get(&mut self, schema: &ClassSchema, keys: &[Key]) -> Result<Vec<Document>, SourceError> {
        self.refresh(&schema.name)?;
        let ids: Vec<&String> = keys.iter().filter_map(|key| key.first()).collect();
        let query = json!({ "size": 10_000, "query": { "ids": { "values": ids } } });
        let mut found = self.http.json(&Request::new("POST", &[&schema.name, "_search"]).json(query))?;
        if let Some(failure) = shard_failure(&found) {
            return Err(self.http.error(failure).about(&schema.name));
        }
        Ok(found.take("hits").take("hits").into_items().into_iter().map(|hit| from_hit(schema, hit)).collect())
    }

    fn scan(&mut self, schema: &ClassSchema, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        let Some(index) = self.index(&schema.name)? else { return Ok(()) };
        let failed = |failure: String| self.http.error(failure).about(&schema.name);
        self.refresh(&index.name)?;
        let mut point = PointInTime::open(self, &index.name, index.shards())?.map_err(failed)?;
        let read = (0..index.shards()).try_for_each(|slice| {
            point.read(self, slice, &mut |hit| visit(from_hit(schema, hit)))?.map(drop).map_err(failed)
        });
        point.close(self);
        read
    }

    fn write(&mut self, schema: &ClassSchema, writes: &[Write]) -> Result<Rejections, SourceError> {
        let action = |write: &Write| {
            bulk::action(if let Write::Delete(_) = write { "delete" } else { "index" }, write.document())
        };
        // With another routing value, the document may be in another shard and would exist twice.
        let moved = writes.iter().filter_map(|write| match write {
            Write::Update { wanted, found } if field(wanted, ROUTING) != field(found, ROUTING) => Some(found),
            _ => None,
        });
        bulk::send(self, &schema.name, &moved.map(|found| bulk::action("delete", found)).collect::<Vec<_>>())?;
        bulk::send(self, &schema.name, &writes.iter().map(action).collect::<Vec<_>>())
    }

    fn batch_size(&self, _: &str) -> usize {
        self.page_size.min(256)
    }
}
