//! Puts the loaded indices in place with one atomic alias update.
//!
//! An index can't be renamed. One that is replaced is therefore cloned, which links its files, and is removed by the same
//! update that gives its name to the new index as an alias. It refuses writes from the clone until the update.

use std::collections::BTreeMap;

use serde_json::json;
use strongroom_api::{Json, Request};
use strongroom_connector::source::SourceError;

use super::IndexPlan;
use crate::definitions::Index;
use crate::server::Server;

const WRITE_BLOCK: &str = "index.blocks.write";

pub(super) fn swap(server: &Server, indices: &BTreeMap<String, IndexPlan>, marker: &str) -> Result<(), SourceError> {
    let replaced = indices.values().flat_map(|index| &index.replaced);
    let kept: Vec<(&Index, &String)> = replaced.filter_map(|(old, copy)| Some((old, copy.as_ref()?))).collect();
    let actions = indices.iter().flat_map(|(class, index)| actions(class, index, marker)).collect();
    let result =
        kept.iter().try_for_each(|(old, copy)| keep(server, old, copy)).and_then(|()| server.update_aliases(actions));
    if result.is_err() {
        // The copies stay: the update may have taken effect without its response arriving.
        for (old, _) in kept {
            drop(
                server.update_settings(&old.name, Json::object([(WRITE_BLOCK, old.settings.get(WRITE_BLOCK).clone())])),
            );
        }
    }
    result
}

fn keep(server: &Server, old: &Index, copy: &str) -> Result<(), SourceError> {
    server.update_settings(&old.name, json!({ WRITE_BLOCK: true }))?;
    let settings = json!({ "settings": { "index.hidden": true } });
    server.http.json(&Request::new("POST", &[&old.name, "_clone", copy]).json(settings))?;
    // The original must exist until every shard of the copy has been recovered from it.
    let health =
        Request::new("GET", &["_cluster", "health", copy]).query("wait_for_active_shards", old.shards().to_string());
    let health = health.query("wait_for_no_initializing_shards", "true").query("timeout", "30m");
    server.http.json(&health.long_running()).map(drop)
}

fn actions(class: &str, index: &IndexPlan, marker: &str) -> Vec<Json> {
    let mut aliases = BTreeMap::new();
    let mut actions = vec![remove_alias(&index.name, marker)];
    for (old, _) in &index.replaced {
        // An application may have started to use another alias since the snapshot.
        aliases.extend(old.aliases.clone().into_members());
        actions.push(json!({ "remove_index": { "index": old.name } }).into());
    }
    aliases.extend(index.wanted.aliases.clone().into_members());
    if index.name != class {
        aliases.entry(class.to_owned()).or_default();
    }
    for (alias, mut definition) in aliases {
        definition.set("index", index.name.as_str().into());
        definition.set("alias", Json::String(alias));
        actions.push(Json::object([("add", definition)]));
    }
    actions
}

pub(super) fn remove_alias(index: &str, alias: &str) -> Json {
    json!({ "remove": { "index": index, "alias": alias } }).into()
}
