//! Searches that return documents as they are stored: without search pipelines, and with their vectors.

use serde_json::json;
use strongroom_api::{Json, Request};
use strongroom_connector::source::SourceError;

use crate::definitions::Index;
use crate::server::{Server, isolate};

/// How long the server keeps a search context between two pages.
pub(crate) const KEEP_ALIVE: &str = "10m";

/// A scroll can't adapt its page size to large documents.
const SCROLL_PAGE: usize = 200;

/// The most hits of a search by keyword.
const KEYWORD_HITS_MAX: usize = 512;

/// The result of counting documents.
#[derive(Default)]
pub(crate) struct Count {
    /// In the shards that answered.
    pub(crate) documents: u64,
    /// Why some or all shards did not.
    pub(crate) failure: Option<String>,
}

impl Server {
    pub(crate) fn search_request(&self, path: &[&str], query: impl Into<Json>) -> Request {
        let mut query: Json = query.into();
        if self.product.can_exclude_vectors() {
            query.set("_source", json!({ "exclude_vectors": false }).into());
        }
        let request = Request::new("POST", path).json(query);
        if self.product.has_search_pipelines() { request.query("search_pipeline", "_none") } else { request }
    }

    /// Counts with a search, because `_count` can't bypass a search pipeline.
    pub(crate) fn count(&self, index: &str, query: &serde_json::Value) -> Result<Count, SourceError> {
        let body = json!({ "size": 0, "track_total_hits": true, "query": query });
        Ok(match isolate(self.http.json(&self.search_request(&[index, "_search"], body)))? {
            Ok(found) => Count { documents: total_hits(&found).unwrap_or(0), failure: shard_failure(&found) },
            Err(reason) => Count { documents: 0, failure: Some(reason) },
        })
    }

    pub(crate) fn count_all(&self, index: &str) -> Result<Count, SourceError> {
        self.count(index, &json!({ "match_all": {} }))
    }

    /// The hits with these ids, whatever their routing values are. Each shard may have one for each id.
    pub(crate) fn hits_by_id(&self, index: &Index, ids: &[&str]) -> Result<Vec<Json>, SourceError> {
        let mut hits = Vec::new();
        for ids in ids.chunks((index.result_window() / index.shards()).max(1)) {
            let mut query = Json::from(json!({ "size": index.result_window(), "query": { "ids": { "values": ids } } }));
            if index.stream.is_some() {
                query.set("seq_no_primary_term", json!(true).into());
            }
            let mut found = self.http.json(&self.search_request(&[&index.name, "_search"], query))?;
            if let Some(failure) = shard_failure(&found) {
                return Err(self.http.error(failure).about(&index.name));
            }
            hits.extend(found.take("hits").take("hits").into_items());
        }
        Ok(hits)
    }

    /// The hits that may have one of these cells in a top-level field; `None` if one search can't find them all.
    pub(crate) fn hits_by_keyword(
        &self,
        index: &Index,
        name: &str,
        cells: &[String],
    ) -> Result<Option<Vec<Json>>, SourceError> {
        let string = |cell: &String| if let Json::String(text) = Json::from_cell(cell) { Some(text) } else { None };
        let Some(values) = cells.iter().map(string).collect::<Option<Vec<String>>>() else { return Ok(None) };
        let Some(path) = keyword_path(&index.mappings, name, &values) else { return Ok(None) };
        let size = KEYWORD_HITS_MAX.min(index.result_window());
        let query = json!({ "size": size, "query": { "terms": { path: values } } });
        let mut found = self.http.json(&self.search_request(&[&index.name, "_search"], query))?;
        if let Some(failure) = shard_failure(&found) {
            return Err(self.http.error(failure).about(&index.name));
        }
        let hits = found.take("hits").take("hits").into_items();
        Ok((hits.len() < size).then_some(hits))
    }

    /// Visits the hits of the available shards, page by page. Unlike a point in time, this works in all versions on an
    /// index that has lost a shard.
    pub(crate) fn scroll(
        &self,
        index: &Index,
        visit: &mut dyn FnMut(Vec<Json>) -> Result<(), SourceError>,
    ) -> Result<(), SourceError> {
        let query = json!({ "size": SCROLL_PAGE.min(self.page_size).min(index.result_window()), "sort": ["_doc"] });
        let first = self.search_request(&[&index.name, "_search"], query).query("scroll", KEEP_ALIVE);
        let mut page = self.http.json(&first.query("allow_partial_search_results", "true"))?;
        let (total, mut visited) = (total_hits(&page).unwrap_or(0), 0);
        loop {
            let (id, hits) = (page.take("_scroll_id"), page.take("hits").take("hits").into_items());
            let is_last = hits.is_empty();
            visited += hits.len() as u64;
            let outcome = visit(hits);
            if is_last || outcome.is_err() {
                let close = Request::new("DELETE", &["_search", "scroll"]).json(json!({ "scroll_id": [id.text()] }));
                drop(self.http.send(&close));
                outcome?;
                break;
            }
            let next = json!({ "scroll": KEEP_ALIVE, "scroll_id": id.text() });
            page = self.http.json(&Request::new("POST", &["_search", "scroll"]).json(next))?;
        }
        // A request that was sent twice skips a page.
        if visited != total {
            return Err(self
                .http
                .error(format!("a scroll returned {visited} of {total} documents"))
                .about(&index.name));
        }
        Ok(())
    }
}

/// The field, or one of its multi-fields, that indexes these values as keywords.
fn keyword_path(mappings: &Json, name: &str, values: &[String]) -> Option<String> {
    let is_keyword = |mapping: &Json| {
        mapping.get("type").text() == "keyword"
            && (mapping.get("index").is_null() || mapping.get("index").is_true())
            && mapping.get("ignore_above").count().is_none_or(|most| values.iter().all(|it| it.len() as u64 <= most))
    };
    let mapping = mappings.get("properties").get(name);
    if is_keyword(mapping) {
        return Some(name.to_owned());
    }
    mapping.get("fields").members().find(|it| is_keyword(it.1)).map(|(suffix, _)| format!("{name}.{suffix}"))
}

pub(crate) fn total_hits(response: &Json) -> Option<u64> {
    response.get("hits").get("total").get("value").count()
}

/// Why a response does not cover all shards, if it does not.
pub(crate) fn shard_failure(response: &Json) -> Option<String> {
    if response.get("timed_out").is_true() {
        return Some("the search timed out".to_owned());
    }
    let shards = response.get("_shards");
    let (total, successful) = (shards.get("total").count()?, shards.get("successful").count()?);
    let reason =
        shards.get("failures").items().first().map(|it| format!(": {}", it.get("reason").get("reason").text()));
    (successful < total)
        .then(|| format!("{} of {total} shards failed{}", total - successful, reason.unwrap_or_default()))
}
