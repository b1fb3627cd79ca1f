//! Finds the indices and data streams that a source's URL selects, and reports those that are left out.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::{Json, Request};
use strongroom_connector::source::{CaptureOptions, Finding, SourceError};
use strongroom_core::error::Code;

use crate::definitions::{Definitions, HIDDEN, Index, KEPT, STAGING_INFIX, only};
use crate::server::{Endpoint, Privilege, Server, isolate, matches};
use crate::shared::SharedObjects;

/// Reads the definitions of everything that can be captured. Also returns the classes of the indices that exist but can't.
pub(crate) fn read(
    server: &Server,
    endpoint: &Endpoint,
    options: &CaptureOptions,
    findings: &mut Vec<Finding>,
) -> Result<(Definitions, BTreeSet<String>), SourceError> {
    let mut unreadable = BTreeSet::new();
    let mut indices = list(server, endpoint, &mut unreadable, findings)?;
    unreadable.retain(|name| options.earlier.contains_key(name));
    indices.retain(|index| is_wanted(endpoint, index, findings));
    let request = Request::new("GET", &["_alias", "*"]).query("expand_wildcards", "all");
    let aliases = isolate(server.http.json(&request))?.unwrap_or_default();
    let mut streams = BTreeMap::new();
    for name in indices.iter().filter_map(|index| index.stream.clone()).collect::<BTreeSet<_>>() {
        match isolate(server.data_stream(&name))? {
            Ok(stream) if is_internal(&stream) && !endpoint.names_exactly(&name) => {
                findings.push(Finding::note(&name, "is left out: the server manages this hidden data stream"));
                indices.retain(|index| index.stream.as_ref() != Some(&name));
            }
            Ok(stream) => {
                let definition = stream_definition(server, &stream, aliases.get(&name).get("aliases"));
                streams.insert(name, definition);
            }
            Err(reason) => {
                let grant = server.product.grant(Privilege::Read, &name);
                let message = format!("only the backing indices of this data stream are captured: {reason}. {grant}");
                findings.push(Finding::incomplete(name, message));
            }
        }
    }
    if indices.is_empty() {
        let message = format!("{} matches no index, or names one that does not exist", endpoint.pattern);
        let error = SourceError::engine(Code::NotFound, server.http.place(), message);
        return Err(error.advise("Correct the end of the URL; GET /_cat/indices lists the indices."));
    }
    let all = indices.clone();
    indices.retain(|index| is_readable(index, findings));
    let holders = |alias: &str| -> Json {
        aliases.members().filter(|(_, it)| !it.get("aliases").get(alias).is_null()).map(|(name, _)| name).collect()
    };
    let used: BTreeSet<&str> = indices.iter().flat_map(|it| it.aliases.members()).map(|(alias, _)| alias).collect();
    let class = |index: &Index| index.class(&all, |class| options.earlier.contains_key(class));
    unreadable.extend(all.iter().map(class));
    let definitions = Definitions {
        indices: indices.iter().map(|index| (class(index), index.clone())).collect(),
        shared: SharedObjects::read(server)?.capture(findings),
        streams: Json::Object(streams),
        alias_holders: Json::object(used.into_iter().map(|alias| (alias, holders(alias)))),
    };
    unreadable.retain(|class| !definitions.indices.contains_key(class));
    Ok((definitions, unreadable))
}

/// The server refuses a whole pattern for one index that is missing or forbidden. The others are then listed one by one.
fn list(
    server: &Server,
    endpoint: &Endpoint,
    refused: &mut BTreeSet<String>,
    findings: &mut Vec<Finding>,
) -> Result<Vec<Index>, SourceError> {
    let whole = server.indices(&endpoint.pattern);
    if !whole.as_ref().map_or_else(|error| error.code() == Code::SourcePrivilege, Vec::is_empty) {
        return whole;
    }
    let mut names = BTreeSet::new();
    for part in endpoint.pattern.split(',').filter(|part| !part.is_empty() && !part.starts_with('-')) {
        names.extend(expand(server, part)?.into_iter().filter(|name| !endpoint.excludes(name)));
    }
    let mut indices = BTreeMap::new();
    for name in names {
        let problem = match isolate(server.indices(&name))? {
            Ok(found) if found.is_empty() && !name.contains('*') => {
                "does not exist. Restore it, or remove it from the URL".to_owned()
            }
            Ok(found) => {
                indices.extend(found.into_iter().map(|index| (index.name.clone(), index)));
                continue;
            }
            Err(reason) => {
                refused.insert(name.clone());
                format!("can't be read: {}", server.explain_refusal(&reason, &name))
            }
        };
        findings.push(Finding::incomplete(name, problem));
    }
    if indices.is_empty() {
        return whole.map_err(|error| error.advise(server.product.grant(Privilege::Read, &endpoint.pattern)));
    }
    Ok(indices.into_values().collect())
}

/// The names that one part of a pattern matches, or the part itself if the server does not list them.
fn expand(server: &Server, part: &str) -> Result<Vec<String>, SourceError> {
    let request = Request::new("GET", &["_resolve", "index", part]).query("expand_wildcards", "all");
    let listed = if part.contains('*') { isolate(server.http.json(&request))?.ok() } else { None };
    let Some(listed) = listed else { return Ok(vec![part.to_owned()]) };
    let names = listed.members().flat_map(|(_, kind)| kind.items()).map(|item| item.get("name").text());
    Ok(names.filter(|name| !name.starts_with('.') || part.starts_with('.')).map(str::to_owned).collect())
}

fn is_wanted(endpoint: &Endpoint, index: &Index, findings: &mut Vec<Finding>) -> bool {
    let (name, names) = (index.stream.as_deref().unwrap_or(&index.name), index.names());
    let is_named_by =
        |text: &str| endpoint.pattern.split(',').any(|part| part.contains(text) && matches(part, &index.name));
    if !names.iter().any(|name| endpoint.names_exactly(name)) {
        let is_hidden = index.settings.get(HIDDEN).is_true();
        let is_copy = is_hidden && name.contains(KEPT) && !is_named_by(KEPT);
        let is_staging = name.contains(STAGING_INFIX) && index.marker().is_some();
        // The server does not apply `-NAME` to a data stream.
        if is_copy || is_staging || endpoint.excludes(name) || endpoint.excludes(&index.name) {
            return false;
        }
        let mut dotted = endpoint.pattern.split(',').filter(|part| part.starts_with('.'));
        if name.starts_with('.') && !dotted.any(|part| !is_hidden || names.iter().any(|name| matches(part, name))) {
            findings
                .push(Finding::note(&index.name, "is left out as a system index. To capture it, name it in the URL"));
            return false;
        }
    }
    if let Some(alias) = endpoint.filtered_alias(index) {
        let message = format!("is a filtered alias. All of {} is captured, also what the filter hides", index.name);
        findings.push(Finding::warning(alias, message));
    }
    true
}

fn is_readable(index: &Index, findings: &mut Vec<Finding>) -> bool {
    let problem = if index.is_closed {
        format!("is closed. Open it, or exclude it in the URL with ,-{}", index.name)
    } else if index.marker().is_some() {
        "is being restored, or its restore was interrupted".to_owned()
    } else {
        return true;
    };
    findings.push(Finding::incomplete(&index.name, problem));
    false
}

fn is_internal(stream: &Json) -> bool {
    stream.get("hidden").is_true() && stream.get("_meta").get("managed").is_true()
}

/// What an index template needs to create the stream again, and the order of its backing indices.
fn stream_definition(server: &Server, stream: &Json, aliases: &Json) -> Json {
    let options: &[&str] =
        if server.product.is_opensearch { &["timestamp_field"] } else { &["hidden", "allow_custom_routing"] };
    let lifecycle = only(stream.get("lifecycle"), |name| ["enabled", "data_retention", "downsampling"].contains(&name));
    Json::object([
        ("indices", stream.get("indices").items().iter().map(|index| index.get("index_name").clone()).collect()),
        ("options", only(stream, |name| options.contains(&name))),
        ("aliases", aliases.clone()),
        ("lifecycle", lifecycle),
    ])
}
