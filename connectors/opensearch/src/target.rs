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

/// Part of the name of every index that a restore loads.
const STAGING_INFIX: &str = "-restored-";

/// The restore of one class.
#[derive(Clone)]
struct IndexPlan {
    /// The index in the snapshot.
    wanted: Index,
    /// The index that is loaded. No application knows its name, so none writes to it.
    staging: String,
    /// The index in the end: the original name if that is free, otherwise `staging`.
    published: String,
    /// Whether an interrupted restore of the same snapshot has created `staging`.
    is_resumed: bool,
    /// What other interrupted restores have left.
    leftovers: Vec<String>,
    replaced: Vec<Replaced>,
}

/// An index that has one of the names that the restored index needs.
#[derive(Clone)]
struct Replaced {
    index: Index,
    /// The name under which its documents are kept.
    copy: String,
    holds_documents: bool,
}

struct RestorePlan {
    /// Templates and pipelines.
    shared: Json,
    /// By class.
    indices: BTreeMap<String, IndexPlan>,
    /// Classes that the URL does not select.
    unselected: Vec<String>,
    /// Classes that exist in the target, and of which the snapshot has only the definition.
    kept: Vec<String>,
}

impl SearchTarget {
    fn prepare(&self, plan: &LoadPlan<'_>) -> Result<(Server, RestorePlan), SourceError> {
        let (place, engine) = (self.0.http.place(), plan.facts.engine.as_str());
        if !["opensearch", "elasticsearch"].contains(&engine) {
            let message = format!("a snapshot of {engine} can't be restored into a search index");
            return Err(SourceError::engine(Code::Usage, place, message).advise(format!("Give a URL for {engine}.")));
        }
        let Definitions { indices, shared } = Definitions::from_blobs(plan.blobs)?;
        let (selected, unselected): (Vec<_>, Vec<_>) =
            indices.into_iter().partition(|(_, index)| self.0.selects(&index.names()));
        let unselected: Vec<String> = unselected.into_iter().map(|(class, _)| class).collect();
        if selected.is_empty() {
            let message =
                format!("{} matches none of the snapshot's indices: {}", self.0.pattern, unselected.join(", "));
            let error = SourceError::engine(Code::Usage, place, message);
            return Err(error.advise("Indices keep their names. End the URL with some of these, or after the port."));
        }
        let server = Server::connect(&self.0, Side::Target)?;
        let mut planner = Planner::new(&server, plan)?;
        let mut restore = RestorePlan { shared, indices: BTreeMap::new(), unselected, kept: Vec::new() };
        for (class, wanted) in selected {
            let index = planner.plan(&class, wanted)?;
            if !index.replaced.is_empty() && plan.classes.iter().all(|captured| captured.name != class) {
                restore.kept.push(class);
                continue;
            }
            if let Some(occupied) = index.replaced.iter().find(|old| old.holds_documents && !plan.over) {
                let message = format!("the index {} holds documents", occupied.index.name);
                return Err(SourceError::engine(Code::TargetNotEmpty, place, message).advise(
                    "Add --replace to swap the indices; the old ones are kept under other names. To restore only some \
                     indices, name them at the end of the URL.",
                ));
            }
            restore.indices.insert(class, index);
        }
        Ok((server, restore))
    }
}

struct Planner<'a> {
    server: &'a Server,
    token: &'a str,
    /// The indices of interrupted restores, each with whether that was of the same snapshot.
    marked: BTreeMap<String, bool>,
    /// The indices that are replaced so far.
    taken: BTreeSet<String>,
}

impl<'a> Planner<'a> {
    fn new(server: &'a Server, plan: &LoadPlan<'a>) -> Result<Self, SourceError> {
        let request = Request::new("GET", &["_alias", &format!("{MARKER}*")]).query("expand_wildcards", "all");
        let listed = server.http.optional_json(&request)?.unwrap_or_default();
        let own_marker = format!("{MARKER}{}", plan.content_id);
        let marked = listed.members().filter(|(_, index)| index.get("aliases").members().next().is_some());
        let marked =
            marked.map(|(name, it)| (name.to_owned(), !it.get("aliases").get(&own_marker).is_null())).collect();
        Ok(Self { server, token: plan.token, marked, taken: BTreeSet::new() })
    }

    fn plan(&mut self, class: &str, wanted: Index) -> Result<IndexPlan, SourceError> {
        let (mut replaced, mut is_free) = (Vec::new(), true);
        for requested in wanted.names() {
            let is_own_name = requested == class || requested == wanted.name;
            let described = self.server.indices(requested)?.unwrap_or_default();
            // Other indices may share an alias. Only an index that has the alias as its name is in the way.
            let in_the_way = |name: &str| (is_own_name || name == requested) && !self.marked.contains_key(name);
            for (name, index) in described.members().filter(|(name, _)| in_the_way(name)) {
                is_free &= !is_own_name;
                if self.taken.insert(name.to_owned()) {
                    replaced.push(Replaced {
                        index: Index::new(name, index),
                        copy: format!("strongroom-before-{}-{name}", self.token),
                        holds_documents: holds_documents(self.server, name, index)?,
                    });
                }
            }
        }
        let prefix = format!("{class}{STAGING_INFIX}");
        let own = self.marked.iter().filter(|(name, _)| **name == wanted.name || name.starts_with(&prefix));
        let resumed = own.clone().find(|(name, is_same)| **is_same && **name != wanted.name).map(|(name, _)| name);
        let staging = resumed.cloned().unwrap_or_else(|| format!("{prefix}{}{}", self.token, generation(&wanted.name)));
        Ok(IndexPlan {
            published: if is_free { wanted.name.clone() } else { staging.clone() },
            staging,
            is_resumed: resumed.is_some(),
            leftovers: own.map(|(name, _)| name).filter(|name| Some(*name) != resumed).cloned().collect(),
            replaced,
            wanted,
        })
    }
}

/// The `-000017` at the end of a name, without which the server can't roll an index over.
fn generation(name: &str) -> String {
    let digits = name.rsplit_once('-').map(|(_, last)| last).filter(|last| last.parse::<u32>().is_ok());
    digits.map(|digits| format!("-{digits}")).unwrap_or_default()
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
        let (_, RestorePlan { indices, unselected, kept, .. }) = self.prepare(plan)?;
        let kept =
            kept.iter().map(|class| Finding::warning(class, "is left as it is: the snapshot lacks its documents"));
        let unselected = unselected.iter().map(|class| Finding::note(class, "is not restored: the URL leaves it out"));
        let mut findings: Vec<Finding> = kept.chain(unselected).collect();
        for (class, index) in indices {
            let mut note = |message: String| findings.push(Finding::note(&class, message));
            if index.is_resumed {
                note(format!("continues the interrupted restore into {}", index.staging));
            }
            for leftover in &index.leftovers {
                note(format!("{leftover} is left from an interrupted restore, and will be deleted"));
            }
            if index.published == index.staging {
                note(format!("will be an alias of the new index {}", index.staging));
            }
            for old in index.replaced.iter().filter(|old| old.holds_documents) {
                note(format!("{} will be kept as the hidden index {}", old.index.name, old.copy));
            }
        }
        Ok(findings)
    }

    fn begin(&self, plan: &LoadPlan<'_>) -> Result<Box<dyn Load>, SourceError> {
        let (server, restore) = self.prepare(plan)?;
        Ok(Box::new(load::SearchLoad::begin(Arc::new(server), restore, plan)?))
    }
}
