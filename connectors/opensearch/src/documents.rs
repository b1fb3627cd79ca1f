//! Maps documents to records: one column for each top-level field of the mapping, and one for all other fields.

use strongroom_api::Json;
use strongroom_api::document::{self, Document, collect, spread};
use strongroom_connector::row::key_columns;
use strongroom_core::record::ClassSchema;

pub(crate) const ID: &str = "_id";
pub(crate) const ROUTING: &str = "_routing";
const OTHER: &str = "_other";

fn is_field(name: &str) -> bool {
    ![ID, ROUTING, OTHER].contains(&name)
}

/// The schema of an index. Ids are unique only within a shard, so the key may have to include the routing value.
pub(crate) fn schema(class: &str, mappings: &Json, is_routed: bool, earlier: Option<&ClassSchema>) -> ClassSchema {
    let fields = mappings.get("properties").members().map(|(name, _)| name).filter(|name| is_field(name));
    let columns = [ID, ROUTING, OTHER].into_iter().chain(fields).map(|name| (name.to_owned(), "json".to_owned()));
    let is_routed = is_routed || earlier.is_some_and(has_routing_key);
    document::schema(class, if is_routed { &[ID, ROUTING] } else { &[ID] }, columns, earlier)
}

fn has_routing_key(schema: &ClassSchema) -> bool {
    key_columns(schema).len() > 1
}

/// The record of a search hit.
pub(crate) fn from_hit(schema: &ClassSchema, mut hit: Json) -> Document {
    let mut document = Document::from([(ID.to_owned(), hit.get(ID).text().to_owned())]);
    let routing = hit.get(ROUTING).text();
    if !routing.is_empty() || has_routing_key(schema) {
        document.insert(ROUTING.to_owned(), routing.to_owned());
    }
    spread(&mut document, hit.take("_source"), |name| is_field(name) && schema.column_named(name).is_some(), OTHER);
    document
}

/// The `_source` of a record.
pub(crate) fn source_of(document: &Document) -> Json {
    collect(document, is_field, OTHER)
}
