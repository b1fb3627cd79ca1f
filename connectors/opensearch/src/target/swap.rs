//! Puts the loaded indices in place with one atomic alias update.
//!
//! An index can't be renamed, but it can be cloned, which links its files. A loaded index gets a free original name in
//! that way. One that is replaced is cloned to keep it, and is removed by the same update that gives its name to the new
//! index as an alias. An index refuses writes from its clone until the update, and so does a clone.

use std::collections::BTreeMap;

use serde_json::json;
use strongroom_api::{Json, Request};
use strongroom_connector::source::{Finding, SourceError};

use super::{IndexPlan, Replaced, STAGING_INFIX, holds_documents};
use crate::server::Server;

pub(super) const WRITE_BLOCK: &str = "index.blocks.write";

/// While it is set, the server accepts no change of settings but one that only lifts it.
const READ_ONLY: &str = "index.blocks.read_only";

const IS_WRITE_INDEX: &str = "is_write_index";

pub(super) fn swap(
    server: &Server,
    indices: &BTreeMap<String, IndexPlan>,
    marker: &str,
) -> Result<Vec<Finding>, SourceError> {
    let replaced: Vec<&Replaced> = indices.values().flat_map(|index| &index.replaced).collect();
    let attempt = || {
        let (mut actions, mut findings) = (Vec::new(), Vec::new());
        for (class, index) in indices {
            if index.published != index.staging {
                server.update_settings(&index.staging, json!({ WRITE_BLOCK: true }))?;
                clone(server, &index.staging, &index.published, index.wanted.shards(), &json!({ marker: {} }))?;
                actions.push(remove_index(&index.staging));
            }
            actions.push(remove_alias(&index.published, marker));
            actions.extend(index.replaced.iter().map(|old| remove_index(&old.index.name)));
            actions.extend(add_aliases(server, class, index, &replaced)?);
        }
        for old in &replaced {
            findings.extend(keep(server, old)?);
        }
        server.update_aliases(actions).map(|()| findings)
    };
    attempt().inspect_err(|_| replaced.iter().for_each(|old| drop(put_back(server, old))))
}

/// Stops writes to an index, and clones it unless it is empty.
fn keep(server: &Server, old: &Replaced) -> Result<Option<Finding>, SourceError> {
    let Replaced { index, copy, holds_documents: was_used } = old;
    if index.settings.get(READ_ONLY).is_true() {
        server.update_settings(&index.name, json!({ READ_ONLY: false }))?;
    }
    server.update_settings(&index.name, json!({ WRITE_BLOCK: true }))?;
    if !was_used && !holds_documents(server, &index.name, &Json::Null)? {
        return Ok(None);
    }
    clone(server, &index.name, copy, index.shards(), &json!({}))?;
    let message = format!("received documents during the restore. They are kept in the hidden index {copy}");
    Ok((!was_used).then(|| Finding::warning(&index.name, message)))
}

/// Reverts [`keep`], unless the update has taken effect although its response was lost.
fn put_back(server: &Server, Replaced { index, copy, .. }: &Replaced) -> Result<(), SourceError> {
    if server.indices(&index.name)?.unwrap_or_default().get(&index.name).is_null() {
        return Ok(());
    }
    let blocks = [WRITE_BLOCK, READ_ONLY].map(|block| (block, index.settings.get(block).clone()));
    server.update_settings(&index.name, Json::object(blocks))?;
    server.delete_index(copy)
}

fn clone(
    server: &Server,
    original: &str,
    copy: &str,
    shards: usize,
    aliases: &serde_json::Value,
) -> Result<(), SourceError> {
    let body = json!({ "settings": { "index.hidden": true }, "aliases": aliases });
    server.http.json(&Request::new("POST", &[original, "_clone", copy]).json(body))?;
    // The original must exist until every shard of the copy has been recovered from it.
    let health = Request::new("GET", &["_cluster", "health", copy]).query("wait_for_active_shards", shards.to_string());
    let health = health.query("wait_for_no_initializing_shards", "true").query("timeout", "30m");
    server.http.json(&health.long_running()).map(drop)
}

/// The actions that give an index every name by which applications may know it.
fn add_aliases(
    server: &Server,
    class: &str,
    index: &IndexPlan,
    replaced: &[&Replaced],
) -> Result<Vec<Json>, SourceError> {
    let old = || index.replaced.iter().map(|old| &old.index);
    // An application may have started to use another alias since the snapshot.
    let mut aliases: BTreeMap<String, Json> =
        old().chain([&index.wanted]).flat_map(|it| it.aliases.clone().into_members()).collect();
    let names = old().chain([&index.wanted]).map(|it| it.name.as_str()).filter(|name| !name.contains(STAGING_INFIX));
    for name in names.chain([class]).filter(|name| *name != index.published) {
        aliases.entry(name.to_owned()).or_default();
    }
    let mut actions = Vec::new();
    for (alias, mut definition) in aliases {
        if definition.get(IS_WRITE_INDEX).is_true() && has_other_write_index(server, &alias, replaced)? {
            definition.set(IS_WRITE_INDEX, json!(false).into());
        }
        definition.set("index", index.published.as_str().into());
        definition.set("alias", Json::String(alias));
        actions.push(Json::object([("add", definition)]));
    }
    Ok(actions)
}

/// Whether an alias writes to an index that stays, as it does after a rollover.
fn has_other_write_index(server: &Server, alias: &str, replaced: &[&Replaced]) -> Result<bool, SourceError> {
    let holders = server.indices(alias)?.unwrap_or_default();
    let mut staying = holders.members().filter(|(name, _)| replaced.iter().all(|old| old.index.name != *name));
    Ok(staying.any(|(_, index)| index.get("aliases").get(alias).get(IS_WRITE_INDEX).is_true()))
}

fn remove_index(index: &str) -> Json {
    json!({ "remove_index": { "index": index } }).into()
}

pub(super) fn remove_alias(index: &str, alias: &str) -> Json {
    json!({ "remove": { "index": index, "alias": alias } }).into()
}
