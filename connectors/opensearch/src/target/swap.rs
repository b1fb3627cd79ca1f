//! Puts the loaded indices in place with one atomic alias update.
//!
//! An index can't be renamed, but it can be cloned, which links its files. A loaded index gets a free original name in
//! that way. One that is replaced is cloned to keep it, and is removed by the same update that gives its name to the new
//! index as an alias. An index refuses writes from its clone until the update, and so does a clone.
//!
//! Turning that alias into an index leaves the name unassigned for a moment, so it is done only if the replaced index
//! served no request during the restore.

use serde_json::json;
use strongroom_api::Json;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};

use super::aliases::{Aliases, Resolver};
use super::keep::{Content, Replaced};
use super::settings::{self, WRITE_BLOCK};
use super::{IndexPlan, RestorePlan};
use crate::definitions::STAGING_INFIX;
use crate::server::{Server, remove_alias};

/// Publishes the indices that are not part of a data stream. After an error, the target is as it was.
pub(super) fn publish(server: &Server, plan: &RestorePlan) -> Result<Vec<Finding>, SourceError> {
    let (mut resolver, mut actions, mut swapped) = (Resolver::new(server, plan), Vec::new(), Vec::new());
    for index in plan.standalone() {
        server.update_settings(&index.staging, settings::before_swap(&index.wanted))?;
        if index.published != index.staging {
            clone_to_original_name(server, index)?;
            actions.push(remove_index(&index.staging));
        }
        let aliases = resolver.resolve(index)?;
        actions.push(remove_alias(&index.published, &index.marker));
        actions.extend(index.replaced.iter().map(|old| remove_index(&old.index.name)));
        actions.extend(aliases.iter().map(|(alias, definition)| add_alias(&index.published, alias, definition)));
        swapped.push((index, aliases, index.replaced.iter().all(|old| old.is_idle(server))));
    }
    let (mut findings, replaced) = (resolver.findings, || plan.standalone().flat_map(|index| &index.replaced));
    replaced()
        .try_for_each(|old| old.keep(server, true).map(|finding| findings.extend(finding)))
        .and_then(|()| server.update_aliases(actions))
        .inspect_err(|_| replaced().for_each(|old| drop(old.put_back(server))))?;

    // Indices that are in use come first.
    swapped.sort_by_key(|(_, _, is_idle)| *is_idle);
    for (index, aliases, is_idle) in swapped {
        let (original, mut name) = (&index.wanted.name, &index.published);
        if name != original && !original.contains(STAGING_INFIX) {
            match is_idle.then(|| take_original_name(server, index, &aliases)) {
                Some(Ok(())) => name = original,
                Some(Err(error)) => match return_to_alias(server, plan, index) {
                    Ok(kept) => findings.extend(kept.into_iter().chain([stays_alias(index, &error.to_string())])),
                    Err(cause) => findings.push(Finding::incomplete(
                        original,
                        format!("is restored as {name}, but did not get its name: {cause}. Run the same command again"),
                    )),
                },
                None => findings.push(stays_alias(index, "it may be in use")),
            }
        }
        let late = settings::after_swap(&index.wanted);
        if let Err(error) = server.update_settings(name, late.clone()) {
            let message = format!("is still hidden: {error}. Send PUT /{name}/_settings {late}");
            findings.push(Finding::incomplete(original, message));
        }
    }
    Ok(findings)
}

fn stays_alias(IndexPlan { wanted, staging, .. }: &IndexPlan, reason: &str) -> Finding {
    let message = format!("the name is now an alias of {staging} ({reason}). To delete the index: DELETE /{staging}");
    Caveat::Adapted.finding(&wanted.name, message)
}

fn clone_to_original_name(server: &Server, index: &IndexPlan) -> Result<(), SourceError> {
    let IndexPlan { wanted, staging, marker, .. } = index;
    server.update_settings(staging, json!({ WRITE_BLOCK: true }))?;
    let body = Json::object([("settings", settings::for_clone(wanted)), ("aliases", json!({ marker: {} }).into())]);
    server.clone_index(staging, &wanted.name, wanted.shards(), body)
}

/// The marker returns while the name is unassigned, so that the next restore continues after an interruption.
fn take_original_name(server: &Server, index: &IndexPlan, aliases: &Aliases) -> Result<(), SourceError> {
    let (name, staging) = (&index.wanted.name, &index.staging);
    server.update_aliases(vec![remove_alias(staging, name), add_alias(staging, &index.marker, &Json::Null)])?;
    clone_to_original_name(server, index)?;
    let moved = aliases.iter().filter(|(alias, _)| *alias != name).map(|(alias, it)| add_alias(name, alias, it));
    server.update_aliases([remove_index(staging), remove_alias(name, &index.marker)].into_iter().chain(moved).collect())
}

/// Reverts [`take_original_name`]. A write may have created an index with the name in the meantime.
fn return_to_alias(server: &Server, plan: &RestorePlan, index: &IndexPlan) -> Result<Option<Finding>, SourceError> {
    let (name, staging) = (&index.wanted.name, &index.staging);
    if server.existing_index(staging)?.marker().is_none() {
        return Ok(None);
    }
    let (mut actions, mut finding) = (vec![remove_alias(staging, &index.marker)], None);
    if let Some(other) = server.index_named(name)? {
        if other.marker().is_none() {
            let mut created = Replaced::inspect(server, other, &plan.copy_names)?;
            created.copy.push_str("-late");
            created.content = Content::Empty;
            finding = created.keep(server, true)?;
        }
        actions.push(remove_index(name));
    }
    actions.push(add_alias(staging, name, &Json::Null));
    server.update_aliases(actions).map(|()| finding)
}

fn add_alias(index: &str, alias: &str, definition: &Json) -> Json {
    let mut action = definition.clone();
    action.set("index", index.into());
    action.set("alias", alias.into());
    Json::object([("add", action)])
}

fn remove_index(index: &str) -> Json {
    json!({ "remove_index": { "index": index } }).into()
}
