//! Keeps a hidden, read-only copy of each index that a restore replaces: a clone, or what can be read of a damaged one.

use serde_json::json;
use strongroom_api::{Json, Request};
use strongroom_connector::source::{Finding, SourceError};

use super::settings::{self, WRITE_BLOCK};
use crate::bulk;
use crate::definitions::{Index, KEPT};
use crate::server::{Server, isolate, writes_in};

/// While it is set, the server accepts no change of settings but one that only lifts it.
const READ_ONLY: &str = "index.blocks.read_only";

/// Names the copies of one restore.
pub(super) struct CopyNames {
    pub(super) token: String,
    /// The login's role covers only the application's index patterns, so a name must start like the original.
    pub(super) is_confined: bool,
}

impl CopyNames {
    fn of(&self, index: &str) -> String {
        let (token, index) = (&self.token, index.trim_start_matches(".ds-"));
        if self.is_confined { format!("{index}-{KEPT}{token}") } else { format!("{KEPT}{token}-{index}") }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Empty,
    Documents,
    Closed,
    /// This many primary shards are unavailable.
    Damaged(usize),
}

/// An index that has one of the names that a restored index needs.
#[derive(Clone)]
pub(super) struct Replaced {
    pub(super) index: Index,
    /// The name under which its documents are kept.
    pub(super) copy: String,
    pub(super) content: Content,
    /// The reads and writes that it had served when it was inspected.
    requests: Option<u64>,
}

impl Replaced {
    pub(super) fn inspect(server: &Server, index: Index, names: &CopyNames) -> Result<Self, SourceError> {
        let content = if index.is_closed { Content::Closed } else { content(server, &index)? };
        Ok(Self { copy: names.of(&index.name), content, requests: requests(server, &index)?, index })
    }

    pub(super) fn holds_documents(&self) -> bool {
        self.content != Content::Empty
    }

    /// Whether no application has read or written it since it was inspected.
    pub(super) fn is_idle(&self, server: &Server) -> bool {
        self.requests.is_some() && requests(server, &self.index).is_ok_and(|now| now == self.requests)
    }

    /// Stops writes to the index, and copies it unless it is empty. The write index of a data stream can't be cloned.
    pub(super) fn keep(&self, server: &Server, can_clone: bool) -> Result<Option<Finding>, SourceError> {
        let Self { index, copy, .. } = self;
        if index.settings.get(READ_ONLY).is_true() {
            server.update_settings(&index.name, json!({ READ_ONLY: false }))?;
        }
        server.update_settings(&index.name, json!({ WRITE_BLOCK: true }))?;
        if index.is_closed {
            server.http.json(&Request::new("POST", &[&index.name, "_open"]))?;
        }
        match content(server, index)? {
            Content::Empty => return Ok(None),
            Content::Damaged(lost) if !matches!(self.content, Content::Damaged(planned) if planned >= lost) => {
                let message = format!("{lost} shards are unavailable, which the plan did not show");
                return Err(server.http.error(message).about(&index.name));
            }
            Content::Damaged(lost) if lost == index.shards() => {}
            Content::Documents if can_clone => {
                let mut overrides = settings::for_clone(index);
                for (name, _) in index.settings.members().filter(|(name, _)| settings::is_lifecycle(name)) {
                    overrides.set(name, Json::Null);
                }
                server.clone_index(&index.name, copy, index.shards(), Json::object([("settings", overrides)]))?;
            }
            _ => self.copy_documents(server)?,
        }
        let message = format!("received documents during the restore. They are kept in the hidden index {copy}");
        Ok((!self.holds_documents()).then(|| Finding::warning(&index.name, message)))
    }

    fn copy_documents(&self, server: &Server) -> Result<(), SourceError> {
        let mut mappings = self.index.mappings.clone();
        mappings.set("dynamic", "false".into());
        let body = Json::object([("settings", settings::for_loading(&self.index)), ("mappings", mappings)]);
        server.create_index(&self.copy, body)?;
        bulk::copy(server, &self.index, &self.copy)?;
        server.update_settings(&self.copy, json!({ WRITE_BLOCK: true }))
    }

    /// Reverts [`Self::keep`], unless the index has been removed although the response was lost.
    pub(super) fn put_back(&self, server: &Server) -> Result<(), SourceError> {
        let Self { index, copy, .. } = self;
        if server.index_named(&index.name)?.is_none() {
            return Ok(());
        }
        // A damaged index stays open, so that the next plan can name what is lost.
        if index.is_closed && server.lost_shards(index)? == 0 {
            server.http.json(&Request::new("POST", &[&index.name, "_close"]))?;
        }
        let blocks = [WRITE_BLOCK, READ_ONLY].map(|block| (block, index.settings.get(block).clone()));
        server.update_settings(&index.name, Json::object(blocks))?;
        server.delete_index(copy)
    }
}

fn content(server: &Server, index: &Index) -> Result<Content, SourceError> {
    let lost = server.lost_shards(index)?;
    if lost > 0 {
        return Ok(Content::Damaged(lost));
    }
    let is_empty = || server.count_all(&index.name).map(|count| count.documents == 0 && count.failure.is_none());
    if !is_empty()? || (server.refresh(&index.name)? && !is_empty()?) {
        return Ok(Content::Documents);
    }
    // Searches by this login may be filtered.
    let statistics = isolate(server.statistics(&index.name))?.unwrap_or_default();
    let stored = statistics.get("primaries").get("docs").get("count").count();
    Ok(if stored.unwrap_or(0) > 0 { Content::Documents } else { Content::Empty })
}

fn requests(server: &Server, index: &Index) -> Result<Option<u64>, SourceError> {
    if index.is_closed {
        return Ok(Some(0));
    }
    Ok(isolate(server.statistics(&index.name))?.ok().map(|statistics| {
        let counter = |group: &str, name: &str| statistics.get("total").get(group).get(name).count().unwrap_or(0);
        writes_in(&statistics) + counter("get", "total") + counter("search", "query_total")
    }))
}
