//! Reads an index as it was at one moment, in the dialect of either product.
//!
//! There is one slice for each shard. Within a shard, Lucene's document number is a unique sort key that costs the
//! server no memory, which is not true of `_id`; OpenSearch 2 has no `_shard_doc`.

use serde_json::json;
use strongroom_api::{Json, Request};
use strongroom_connector::source::SourceError;

use crate::definitions::Index;
use crate::search::{KEEP_ALIVE, shard_failure, total_hits};
use crate::server::{Server, isolate};

/// Pages start with this many documents, and then aim at [`PAGE_BYTES`].
const FIRST_PAGE: usize = 20;
const PAGE_BYTES: usize = 1 << 20;

/// An open point in time.
#[derive(Clone)]
pub(crate) struct PointInTime {
    id: String,
    slices: usize,
    page_size: usize,
    /// The documents in it.
    pub(crate) total: u64,
}

impl PointInTime {
    /// Opens one for an index. The inner error says why the index, or a shard of it, can't be read.
    pub(crate) fn open(server: &Server, index: &Index) -> Result<Result<Self, String>, SourceError> {
        let (path, id): (&[&str], _) = if server.product.is_opensearch {
            (&[&index.name, "_search", "point_in_time"], "pit_id")
        } else {
            (&[&index.name, "_pit"], "id")
        };
        let opened = match isolate(server.http.json(&Request::new("POST", path).query("keep_alive", KEEP_ALIVE)))? {
            Ok(opened) => opened,
            Err(reason) => return Ok(Err(server.explain_refusal(&reason, &index.name))),
        };
        let page_size = server.page_size.min(index.result_window());
        let mut this = Self { id: opened.get(id).text().to_owned(), slices: index.shards(), page_size, total: 0 };
        let counted = match shard_failure(&opened) {
            Some(failure) => Ok(Err(failure)),
            None => this.search(server, json!({ "size": 0, "track_total_hits": true }).into()),
        };
        match counted {
            Ok(Ok((page, _))) => {
                this.total = total_hits(&page).unwrap_or(u64::MAX);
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
        let sort = if server.product.is_opensearch { "_doc" } else { "_shard_doc" };
        let mut query = Json::from(json!({ "sort": [{ sort: "asc" }], "track_total_hits": false }));
        if self.slices > 1 {
            query.set("slice", json!({ "id": slice, "max": self.slices }).into());
        }
        let (mut size, mut total) = (FIRST_PAGE.min(self.page_size), 0);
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
            size = (PAGE_BYTES * hits.len() / bytes).clamp(1, self.page_size.min(size * 10));
            hits.into_iter().try_for_each(&mut *visit)?;
        }
    }

    /// One response and its size.
    fn search(&mut self, server: &Server, mut query: Json) -> Result<Result<(Json, usize), String>, SourceError> {
        query.set("pit", json!({ "id": self.id, "keep_alive": KEEP_ALIVE }).into());
        let response = server.http.send(&server.search_request(&["_search"], query));
        let (bytes, page) = match isolate(response.and_then(|it| Ok((it.body.len(), it.json()?))))? {
            Ok(read) => read,
            Err(reason) => return Ok(Err(reason)),
        };
        if let Json::String(newest) = page.get("pit_id") {
            self.id.clone_from(newest);
        }
        Ok(shard_failure(&page).map_or(Ok((page, bytes)), Err))
    }

    /// Frees it. If that fails, it expires by itself.
    pub(crate) fn close(&self, server: &Server) {
        let request = if server.product.is_opensearch {
            Request::new("DELETE", &["_search", "point_in_time"]).json(json!({ "pit_id": [self.id] }))
        } else {
            Request::new("DELETE", &["_pit"]).json(json!({ "id": self.id }))
        };
        drop(server.http.send(&request));
    }
}
