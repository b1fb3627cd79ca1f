//! Plans a full restore from the snapshot's definitions and the present state of the target. Nothing is written.

use std::collections::BTreeMap;

use strongroom_api::{Json, Request, Side};
use strongroom_connector::source::SourceError;
use strongroom_connector::target::LoadPlan;
use strongroom_core::error::Code;

use super::keep::{CopyNames, Replaced};
use super::{IndexPlan, RestorePlan, settings};
use crate::definitions::{Definitions, Index, KEPT, MARKER, STAGING_INFIX, STAGING_PREFIX};
use crate::server::{Endpoint, Server, isolate};
use crate::shared::SharedObjects;

pub(super) fn prepare(endpoint: &Endpoint, load: &LoadPlan<'_>) -> Result<(Server, RestorePlan), SourceError> {
    let (place, engine) = (endpoint.http.place(), load.facts.engine.as_str());
    if !["opensearch", "elasticsearch"].contains(&engine) {
        let message = format!("a snapshot of {engine} can't be restored into a search index");
        return Err(SourceError::engine(Code::Usage, place, message).advise(format!("Give a URL for {engine}.")));
    }
    let snapshot = Definitions::from_blobs(load.blobs)?;
    let (selected, unselected): (Vec<_>, Vec<_>) =
        snapshot.indices.clone().into_iter().partition(|(_, index)| endpoint.selects(&index.names()));
    let unselected: Vec<String> = unselected.into_iter().map(|(class, _)| class).collect();
    if selected.is_empty() {
        let message = format!("{} matches none of the snapshot's indices: {}", endpoint.pattern, unselected.join(", "));
        let error = SourceError::engine(Code::Usage, place, message);
        return Err(error.advise("Indices keep their names. End the URL with some of these, or after the port."));
    }
    let server = Server::connect(endpoint, Side::Target)?;
    let is_confined = server.http.send(&Request::new("GET", &[&format!("{KEPT}{}", load.token)]))?.status == 403;
    let mut plan = RestorePlan {
        snapshot,
        existing: SharedObjects::read(&server)?,
        copy_names: CopyNames { token: load.token.to_owned(), is_confined },
        indices: BTreeMap::new(),
        streams: BTreeMap::new(),
        unselected,
        kept: Vec::new(),
        rejected: BTreeMap::new(),
    };
    let (planner, total) = (Planner { server: &server, endpoint, load, marked: marked(&server)? }, selected.len());
    for (class, wanted) in selected {
        let outcome = planner.add(&mut plan, &class, wanted);
        if plan.rejected.len() + 1 == total {
            // If this one fails too, nothing can be restored.
            outcome?;
        } else if let Err(reason) = isolate(outcome)? {
            plan.rejected.insert(class, reason);
        }
    }
    check_replacements(endpoint, &plan, load.over)?;
    Ok((server, plan))
}

fn check_replacements(endpoint: &Endpoint, plan: &RestorePlan, may_replace: bool) -> Result<(), SourceError> {
    let occupied = |message: String| SourceError::engine(Code::TargetNotEmpty, endpoint.http.place(), message);
    for IndexPlan { wanted, replaced, .. } in plan.indices.values() {
        let replaced = wanted.stream.as_ref().and_then(|stream| plan.streams.get(stream)).unwrap_or(replaced);
        let Some(old) = replaced.iter().find(|old| old.holds_documents()) else { continue };
        if let Some(alias) = endpoint.filtered_alias(wanted) {
            let name = wanted.stream.as_ref().unwrap_or(&wanted.name);
            let message = format!("{alias} is a filtered alias, but a full restore would replace all of {name}");
            return Err(occupied(message).advise(format!(
                "To replace the whole index, end the URL with /{name}. To restore some documents, use --class and --where."
            )));
        }
        if !may_replace {
            return Err(occupied(format!("the index {} holds documents", old.index.name)).advise(
                "Add --replace to swap the indices; the old ones are kept under other names. To restore only some \
                 indices, name them at the end of the URL.",
            ));
        }
    }
    Ok(())
}

/// The indices of interrupted restores; `None` if the login may not list the whole cluster.
fn marked(server: &Server) -> Result<Option<Vec<Index>>, SourceError> {
    let request = Request::new("GET", &["_alias", &format!("*{MARKER}*")]).query("expand_wildcards", "all");
    let listed = isolate(server.http.optional_json(&request))?.ok().map(Option::unwrap_or_default);
    Ok(listed.map(|listed| listed.members().map(|(name, index)| Index::new(name, index)).collect()))
}

struct Planner<'a> {
    server: &'a Server,
    endpoint: &'a Endpoint,
    load: &'a LoadPlan<'a>,
    marked: Option<Vec<Index>>,
}

impl Planner<'_> {
    fn add(&self, plan: &mut RestorePlan, class: &str, mut wanted: Index) -> Result<(), SourceError> {
        // A backing index that is selected by its own name becomes an ordinary index, as in the server's own restore.
        let other_names: Vec<&str> = wanted.names().into_iter().skip(1).collect();
        let is_stream_selected = self.endpoint.selects(&other_names);
        if wanted.stream.take_if(|stream| !is_stream_selected || plan.snapshot.streams.get(stream).is_null()).is_some()
        {
            wanted.aliases = Json::Null;
        }
        settings::preserve_vectors(&mut wanted, self.server.product);
        let is_captured = |class: &str| self.load.classes.iter().any(|captured| captured.name == class);
        let mut index = self.stage(plan, class, wanted)?;
        if let Some(stream) = &index.wanted.stream {
            if !plan.streams.contains_key(stream) {
                let replaced = self.stream_in_the_way(plan, stream)?;
                let mut backing = plan.snapshot.indices.iter().filter(|(_, it)| it.stream == index.wanted.stream);
                if !replaced.is_empty() && !backing.any(|(class, _)| is_captured(class)) {
                    plan.kept.push(class.to_owned());
                    return Ok(());
                }
                plan.streams.insert(stream.clone(), replaced);
            }
        } else {
            let in_the_way = self.in_the_way(plan, class, &index.wanted)?;
            if !in_the_way.is_empty() && !is_captured(class) {
                plan.kept.push(class.to_owned());
                return Ok(());
            }
            if in_the_way.values().all(|old| !old.names().contains(&index.wanted.name.as_str())) {
                index.published.clone_from(&index.wanted.name);
            }
            for old in in_the_way.into_values().filter(|old| plan.replaced().all(|it| it.index.name != old.name)) {
                index.replaced.push(Replaced::inspect(self.server, old, &plan.copy_names)?);
            }
        }
        plan.indices.insert(class.to_owned(), index);
        Ok(())
    }

    /// Chooses the index to load.
    fn stage(&self, plan: &RestorePlan, class: &str, wanted: Index) -> Result<IndexPlan, SourceError> {
        let base = class.trim_start_matches(".ds-");
        let usual = format!("{base}{STAGING_INFIX}");
        let prefixes = [usual.clone(), format!("{base}.new{STAGING_INFIX}"), format!("{STAGING_PREFIX}{usual}")];
        let name = |prefix: &String| format!("{prefix}{}{}", self.load.token, number_suffix(&wanted.name));
        let new =
            prefixes.iter().map(name).find(|it| !plan.existing.is_stream_name(it)).unwrap_or_else(|| name(&usual));

        let mut own = match &self.marked {
            Some(marked) => marked.clone(),
            None => isolate(self.server.indices(&format!("{base}*")))?.unwrap_or_default(),
        };
        let is_own = |name: &str| name == wanted.name || prefixes.iter().any(|prefix| name.starts_with(prefix));
        own.retain(|index| index.marker().is_some() && is_own(&index.name));
        let scope = if plan.copy_names.is_confined { format!("{base}-") } else { String::new() };
        let marker = format!("{scope}{MARKER}{}", self.load.content_id);
        let resumed = own.iter().find(|it| it.marker() == Some(marker.as_str()) && it.name != wanted.name);
        let staging = resumed.map_or(new, |index| index.name.clone());
        Ok(IndexPlan {
            is_resumed: resumed.is_some(),
            leftovers: own.iter().map(|index| index.name.clone()).filter(|name| *name != staging).collect(),
            published: staging.clone(),
            staging,
            marker,
            replaced: Vec::new(),
            wanted,
        })
    }

    /// The indices that must make way, by name: those that have the index's name, that are named like one of its
    /// aliases, or that have succeeded it under the name of its class.
    fn in_the_way(
        &self,
        plan: &RestorePlan,
        class: &str,
        wanted: &Index,
    ) -> Result<BTreeMap<String, Index>, SourceError> {
        let mut found = BTreeMap::new();
        for requested in wanted.names() {
            let mut holders = self.server.indices(requested)?;
            holders.retain(|holder| holder.marker().is_none());
            let is_successor = requested == class
                && matches!(holders.as_slice(), [only] if self.endpoint.selects(&only.names())
                    && !wanted.is_other_generation(only)
                    && plan.snapshot.indices.values().all(|other| other.name != only.name))
                && !self.has_rolled_over(wanted, class)?;
            for holder in holders {
                let has_name = holder.name == requested || holder.stream.as_deref() == Some(requested);
                if !(has_name || is_successor || requested == wanted.name) {
                    continue;
                }
                if let Some(stream) = &holder.stream {
                    let error = self.server.http.error(format!("{requested} belongs to the data stream {stream}"));
                    return Err(error.advise(format!(
                        "Restore its documents with --class {class}, or the whole stream by ending the URL with /{stream}."
                    )));
                }
                found.insert(holder.name.clone(), holder);
            }
        }
        Ok(found)
    }

    /// Whether the server has recorded a rollover of an alias from this index, whatever the new index is called.
    fn has_rolled_over(&self, index: &Index, alias: &str) -> Result<bool, SourceError> {
        let request = Request::new("GET", &["_cluster", "state", "metadata", &index.name]);
        let request = request.query("filter_path", "metadata.indices.*.rollover_info");
        let state = isolate(self.server.http.json(&request))?.unwrap_or_default();
        Ok(state.get("metadata").get("indices").members().any(|(_, it)| !it.get("rollover_info").get(alias).is_null()))
    }

    /// The backing indices of a stream, or the index that a write has created under its name.
    fn stream_in_the_way(&self, plan: &RestorePlan, stream: &str) -> Result<Vec<Replaced>, SourceError> {
        let holders = self.server.indices(stream)?;
        if let Some(other) = holders.iter().find(|it| it.stream.as_deref().unwrap_or(&it.name) != stream) {
            let error = self.server.http.error(format!("the data stream's name is now an alias of {}", other.name));
            return Err(error
                .about(stream)
                .advise(format!("Remove the alias: DELETE /{}/_alias/{stream}", other.name)));
        }
        let prefix = format!(".ds-{stream}-");
        let similar = isolate(self.server.indices(&format!("{prefix}*")))?.unwrap_or_default();
        let is_numbered = |name: &str| name.strip_prefix(&prefix).is_some_and(|rest| rest.parse::<u32>().is_ok());
        let mut outside = similar.iter().filter(|index| index.stream.is_none());
        if let Some(Index { name, .. }) = outside.find(|index| index.names().into_iter().any(is_numbered)) {
            let error =
                self.server.http.error(format!("{name} is outside the data stream, but has a name that it needs"));
            return Err(error
                .about(stream)
                .advise(format!("Clone that index if you need it, then send DELETE /{name}")));
        }
        holders.into_iter().map(|old| Replaced::inspect(self.server, old, &plan.copy_names)).collect()
    }
}

/// The `-000017` at the end of a name, without which the server can't roll an index over.
fn number_suffix(name: &str) -> String {
    let digits = name.rsplit_once('-').map(|(_, last)| last).filter(|last| last.parse::<u32>().is_ok());
    digits.map_or_default(|digits| format!("-{digits}"))
}
