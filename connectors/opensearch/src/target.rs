//! Plans a full restore: which index each class is loaded into, and which indices it replaces.

mod load;
mod swap;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::json;
use strongroom_api::{Json, Request, Side};
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::{Load, LoadPlan, Target};
use strongroom_core::error::Code;

use crate::definitions::{Definitions, Index, MARKER};
use crate::server::{Endpoint, Server};

pub(crate) struct SearchTarget(pub(crate) Endpoint);

/// The restore of one class.
#[derive(Clone)]
struct IndexPlan {
    /// The index in the snapshot.
    wanted: Index,
    /// The index that is loaded: the original name if that is free.
    name: String,
    /// Whether an interrupted restore of the same snapshot has created it.
    is_resumed: bool,
    /// What interrupted restores of other snapshots have left.
    leftovers: Vec<String>,
    /// The indices that now have the class's name, each with the name of its copy unless it is empty.
    replaced: Vec<(Index, Option<String>)>,
}

impl SearchTarget {
    fn prepare(&self, plan: &LoadPlan<'_>) -> Result<(Server, Definitions, BTreeMap<String, IndexPlan>), SourceError> {
        let (place, engine) = (self.0.http.place(), plan.facts.engine.as_str());
        if !["opensearch", "elasticsearch"].contains(&engine) {
            let message = format!("a snapshot of {engine} can't be restored into a search index");
            return Err(
                SourceError::engine(Code::Usage, place, message).advise(format!("Give the URL of a {engine} target."))
            );
        }
        let (definitions, server) = (Definitions::from_blobs(plan.blobs)?, Server::connect(&self.0, Side::Target)?);
        let request = Request::new("GET", &["_alias", &format!("{MARKER}*")]).query("expand_wildcards", "all");
        let marked = server.http.optional_json(&request)?.unwrap_or_default();
        let own_marker = format!("{MARKER}{}", plan.content_id);
        let marked = marked.members().filter(|(_, index)| index.get("aliases").members().next().is_some());
        let marked: Vec<(&str, bool)> =
            marked.map(|(name, it)| (name, !it.get("aliases").get(&own_marker).is_null())).collect();
        let mut indices = BTreeMap::new();
        for (class, wanted) in &definitions.indices {
            let names: Vec<&str> =
                wanted.aliases.members().map(|(alias, _)| alias).chain([wanted.name.as_str()]).collect();
            if !self.0.selects(&names) {
                let message = format!("the snapshot's index {class} does not match {}", self.0.pattern);
                let error = SourceError::engine(Code::Usage, place, message);
                return Err(
                    error.advise("Indices keep their names. End the URL after the port, or select one with --class.")
                );
            }
            let index = plan_index(&server, class, wanted, &marked, plan.token)?;
            if !index.replaced.is_empty() && plan.classes.iter().all(|captured| captured.name != *class) {
                continue;
            }
            if let Some((occupied, _)) = index.replaced.iter().find(|(_, copy)| copy.is_some() && !plan.over) {
                let error = SourceError::engine(
                    Code::TargetNotEmpty,
                    place,
                    format!("the index {} holds documents", occupied.name),
                );
                return Err(error.advise("Add --replace to swap the indices; the old ones are kept under other names."));
            }
            indices.insert(class.clone(), index);
        }
        Ok((server, definitions, indices))
    }
}

/// `marked` are the indices of interrupted restores, each with whether that was of the same snapshot.
fn plan_index(
    server: &Server,
    class: &str,
    wanted: &Index,
    marked: &[(&str, bool)],
    token: &str,
) -> Result<IndexPlan, SourceError> {
    let (mut replaced, mut seen) = (Vec::new(), BTreeSet::new());
    for name in [class, &wanted.name] {
        let described = server.indices(name)?.unwrap_or_default();
        for (name, index) in described.members().filter(|(name, _)| marked.iter().all(|(it, _)| it != name)) {
            if seen.insert(name.to_owned()) {
                let is_used = holds_documents(server, name, index)?;
                replaced.push((Index::new(name, index), is_used.then(|| format!("strongroom-before-{token}-{name}"))));
            }
        }
    }
    let prefix = format!("{class}-restored-");
    let is_usable = |name: &str| if replaced.is_empty() { name == wanted.name } else { name.starts_with(&prefix) };
    let own = marked.iter().filter(|(name, _)| *name == wanted.name || name.starts_with(&prefix));
    let resumed = own.clone().find(|(name, is_same)| *is_same && is_usable(name)).map(|(name, _)| *name);
    let fresh = if replaced.is_empty() { wanted.name.clone() } else { format!("{prefix}{token}") };
    Ok(IndexPlan {
        wanted: wanted.clone(),
        name: resumed.map_or(fresh, str::to_owned),
        is_resumed: resumed.is_some(),
        leftovers: own.filter(|(name, _)| Some(*name) != resumed).map(|(name, _)| (*name).to_owned()).collect(),
        replaced,
    })
}

/// Fails for an index of which no copy could be kept.
fn holds_documents(server: &Server, name: &str, described: &Json) -> Result<bool, SourceError> {
    let unreadable = |why: String| {
        SourceError::engine(Code::TargetNotEmpty, server.http.place(), format!("the index {name} can't be read: {why}"))
            .advise(format!("No copy of it can be kept. Repair or open it, or delete it: DELETE /{name}"))
    };
    if described.get("settings").get("index.verified_before_close").is_true() {
        return Err(unreadable("it is closed".to_owned()));
    }
    let count = || server.count(name, &json!({ "match_all": {} }))?.map_err(unreadable);
    Ok(count()? > 0 || (server.refresh(name)? && count()? > 0))
}

impl Target for SearchTarget {
    fn plan(&self, plan: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError> {
        let mut findings = Vec::new();
        let (_, definitions, indices) = self.prepare(plan)?;
        let kept = definitions.indices.keys().filter(|class| !indices.contains_key(*class));
        findings
            .extend(kept.map(|class| Finding::warning(class, "is left as it is: the snapshot lacks its documents")));
        for (class, index) in indices {
            let mut note = |message: String| findings.push(Finding::note(&class, message));
            if index.is_resumed {
                note(format!("continues the interrupted restore into {}", index.name));
            }
            for leftover in &index.leftovers {
                note(format!("{leftover} is left from an interrupted restore, and will be deleted"));
            }
            if !index.replaced.is_empty() {
                note(format!("will be an alias of the new index {}", index.name));
            }
            for (old, copy) in index.replaced.iter().filter_map(|(old, copy)| Some((old, copy.as_ref()?))) {
                note(format!("{} will be kept as the hidden index {copy}", old.name));
            }
        }
        Ok(findings)
    }

    fn begin(&self, plan: &LoadPlan<'_>) -> Result<Box<dyn Load>, SourceError> {
        let (server, definitions, indices) = self.prepare(plan)?;
        Ok(Box::new(load::SearchLoad::begin(Arc::new(server), definitions.shared, indices, plan)?))
    }
}
