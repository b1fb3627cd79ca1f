//! Reads an index as it was at one moment, in the dialect of either product.
//!
//! There is one slice for each shard. Within a shard, Lucene's document number is a unique sort key that costs the
//! server no memory, which is not true of `_id`; OpenSearch 2 has no `_shard_doc`.

use serde_json::json;
use strongroom_api::{Json, Request};
use strongroom_connector::source::SourceError;

use crate::server::Server;

const KEEP_ALIVE: &str = "10m";

/// Pages start with this many documents, and then aim at [`PAGE_BYTES`].
const FIRST_PAGE: usize = 20;
const PAGE_BYTES: usize = 1 << 20;

/// An open point in time.
#[derive(Clone)]
pub(crate) struct PointInTime {
    id: String,
    slices: usize,
    /// The documents in it.
    pub(crate) total: u64,
}

impl PointInTime {
    /// Opens one for an index with this many shards. The inner error describes shards that can't be read.
    pub(crate) fn open(server: &Server, index: &str, shards: usize) -> Result<Result<Self, String>, SourceError> {
        let (path, id): (&[&str], _) = if server.is_opensearch {
            (&[index, "_search", "point_in_time"], "pit_id")
        } else {
            (&[index, "_pit"], "id")
        };
        let response = server.http.send(&Request::new("POST", path).query("keep_alive", KEEP_ALIVE))?;
        if response.status >= 500 {
            return Ok(Err(response.reason()));
        }
        let opened = response.json()?;
        let mut this = Self { id: opened.get(id).text().to_owned(), slices: shards, total: 0 };
        let counted = match shard_failure(&opened) {
            Some(failure) => Ok(Err(failure)),
            None => this.search(server, json!({ "size": 0, "track_total_hits": true }).into()),
        };
        match counted {
            Ok(Ok((page, _))) => {
                this.total = page.get("hits").get("total").get("value").count().unwrap_or(u64::MAX);
                Ok(Ok(this))
            }
            failed => {
                this.close(server);
                failed.map(|failed| failed.map(|_| this))
            }
        }
    }

    /// Visits the hits of one slice, and returns their bytes. The inner error describes a shard that failed.
    pub(crate) fn read(
        &mut self,
        server: &Server,
        slice: usize,
        visit: &mut dyn FnMut(Json) -> Result<(), SourceError>,
    ) -> Result<Result<u64, String>, SourceError> {
        let sort = if server.is_opensearch { "_doc" } else { "_shard_doc" };
        let mut query = Json::from(json!({ "sort": [{ sort: "asc" }], "track_total_hits": false }));
        if self.slices > 1 {
            query.set("slice", json!({ "id": slice, "max": self.slices }).into());
        }
        let (mut size, mut total) = (FIRST_PAGE.min(server.page_size), 0);
        loop {
            query.set("size", json!(size).into());
            let (mut page, bytes) = match self.search(server, query.clone())? {
                Ok(page) => page,
                Err(failure) => return Ok(Err(failure)),
            };
            total += bytes as u64;
            let hits = page.take("hits").take("hits").into_items();
            // Only an empty page is the end.
            let Some(last) = hits.last().map(|hit| hit.get("sort").clone()) else { return Ok(Ok(total)) };
            if last == *query.get("search_after") {
                return Ok(Err("the server returned the same page again".to_owned()));
            }
            query.set("search_after", last);
            size = (PAGE_BYTES * hits.len() / bytes).clamp(1, server.page_size.min(size * 10));
            hits.into_iter().try_for_each(&mut *visit)?;
        }
    }

    /// One response and its size.
    fn search(&mut self, server: &Server, mut query: Json) -> Result<Result<(Json, usize), String>, SourceError> {
        query.set("pit", json!({ "id": self.id, "keep_alive": KEEP_ALIVE }).into());
        let response = server.http.send(&Request::new("POST", &["_search"]).json(query))?;
        // 404 means that a shard has lost the point in time.
        if response.status >= 500 || response.status == 404 {
            return Ok(Err(response.reason()));
        }
        let (bytes, page) = (response.body.len(), response.json()?);
        if let Json::String(newest) = page.get("pit_id") {
            self.id.clone_from(newest);
        }
        Ok(shard_failure(&page).map_or(Ok((page, bytes)), Err))
    }

    /// Frees it. If that fails, it expires by itself.
    pub(crate) fn close(&self, server: &Server) {
        let request = if server.is_opensearch {
            Request::new("DELETE", &["_search", "point_in_time"]).json(json!({ "pit_id": [self.id] }))
        } else {
            Request::new("DELETE", &["_pit"]).json(json!({ "id": self.id }))
        };
        drop(server.http.send(&request));
    }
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
