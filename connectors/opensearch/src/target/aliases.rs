//! Decides which aliases a restored index gets. An alias that has moved to other indices since the snapshot stays there.

use std::collections::BTreeMap;

use serde_json::json;
use strongroom_api::Json;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};

use super::{IndexPlan, RestorePlan};
use crate::definitions::{Definitions, Index, STAGING_INFIX};
use crate::server::Server;

const IS_WRITE_INDEX: &str = "is_write_index";

/// Definitions by name.
pub(super) type Aliases = BTreeMap<String, Json>;

/// Resolves aliases against the target as it is now.
pub(super) struct Resolver<'a> {
    server: &'a Server,
    plan: &'a RestorePlan,
    /// The indices of each alias.
    holders: BTreeMap<String, Vec<Index>>,
    pub(super) findings: Vec<Finding>,
}

impl<'a> Resolver<'a> {
    pub(super) const fn new(server: &'a Server, plan: &'a RestorePlan) -> Self {
        Self { server, plan, holders: BTreeMap::new(), findings: Vec::new() }
    }

    /// Every name by which applications may know an index, other than the one under which it is published.
    pub(super) fn resolve(&mut self, index: &IndexPlan) -> Result<Aliases, SourceError> {
        // An application may have started to use another alias since the snapshot.
        let mut aliases = Aliases::new();
        for old in &index.replaced {
            aliases.extend(self.server.index_named(&old.index.name)?.unwrap_or_default().aliases.into_members());
        }
        // If an alias has moved between two indices that are both restored, the snapshot decides.
        let regains = |other: &IndexPlan, alias: &str| {
            !other.wanted.aliases.get(alias).is_null()
                && other.replaced.iter().all(|old| old.index.aliases.get(alias).is_null())
        };
        aliases.retain(|alias, _| {
            let stays =
                !index.wanted.aliases.get(alias).is_null() || !self.plan.standalone().any(|it| regains(it, alias));
            if !stays {
                let message = format!("is removed from {}, which does not have it in the snapshot", index.wanted.name);
                self.findings.push(Finding::warning(alias, message));
            }
            stays
        });
        for (alias, _) in index.wanted.aliases.members() {
            let current = aliases.remove(alias);
            aliases.extend(self.decide(index, alias, current.as_ref())?.map(|it| (alias.to_owned(), it)));
        }
        let names = index.replaced.iter().map(|old| &old.index.name).chain([&index.wanted.name]);
        for name in names.filter(|name| !name.contains(STAGING_INFIX)) {
            aliases.entry(name.clone()).or_default();
        }
        aliases.remove(&index.published);
        Ok(aliases)
    }

    /// The definition with which an alias of the snapshot is restored, if it is. `current` is the replaced index's.
    fn decide(&mut self, index: &IndexPlan, alias: &str, current: Option<&Json>) -> Result<Option<Json>, SourceError> {
        if !self.holders.contains_key(alias) {
            self.holders.insert(alias.to_owned(), self.server.indices(alias)?);
        }
        let (wanted, name, plan) = (&index.wanted, &index.wanted.name, self.plan);
        let stays = |it: &&Index| it.marker().is_none() && plan.replaced().all(|old| old.index.name != it.name);
        let others: Vec<&Index> = self.holders.get(alias).into_iter().flatten().filter(stays).collect();
        let mut definition = wanted.aliases.get(alias).clone();
        let was_removed = current.is_none() && index.replaced.iter().any(|old| old.index.name != alias);
        if current.is_none() && !others.is_empty() && !is_shared(&plan.snapshot, wanted, alias, &others) {
            let others = others.iter().map(|it| it.name.as_str()).collect::<Vec<_>>().join(", ");
            let message = format!(
                "the alias has moved from {name} to {others}, and stays there. To move it back, use POST /_aliases"
            );
            self.findings.push(Caveat::LeftOut.finding(alias, message));
            return Ok(None);
        }
        if was_removed {
            let message = format!("{name} no longer has this alias, and gets it back");
            self.findings.push(Caveat::ReopensAccess.finding(alias, message));
        }
        let filter = current.map(|it| it.get("filter")).filter(|it| !it.is_null() && *it != definition.get("filter"));
        if let Some(filter) = filter {
            let message = format!("on {name}, the snapshot's definition {definition} replaces the filter {filter}");
            self.findings.push(Caveat::ReopensAccess.finding(alias, message));
        }
        if let Some(writer) = others.iter().find(|it| writes(it.aliases.get(alias))) {
            if writes(&definition) {
                definition.set(IS_WRITE_INDEX, json!(false).into());
                let message = format!("the alias keeps writing to {}, not to {name}", writer.name);
                self.findings.push(Caveat::Adapted.finding(alias, message));
            }
        } else if current.is_some_and(writes) && !plan.standalone().any(|it| writes(it.wanted.aliases.get(alias))) {
            definition.set(IS_WRITE_INDEX, json!(true).into());
            self.findings.push(Caveat::Adapted.finding(alias, format!("the alias keeps writing to {name}")));
        }
        Ok(Some(definition))
    }
}

fn writes(definition: &Json) -> bool {
    definition.get(IS_WRITE_INDEX).is_true()
}

/// Whether an index belongs in an alias beside its present holders: it was there with one of them, or they are other
/// generations in an alias that rollovers extend instead of moving it.
fn is_shared(snapshot: &Definitions, wanted: &Index, alias: &str, holders: &[&Index]) -> bool {
    let captured = snapshot.indices.iter().filter(|(_, it)| it.name != wanted.name && !it.aliases.get(alias).is_null());
    let mut earlier: Vec<&str> = captured.flat_map(|(class, it)| [class.as_str(), it.name.as_str()]).collect();
    earlier.extend(snapshot.alias_holders.get(alias).items().iter().map(Json::text));
    let is_extended = |holder: &Index| holders.len() > 1 || holder.aliases.members().any(|(_, it)| writes(it));
    (snapshot.is_legacy() && holders.len() > 1)
        || holders.iter().any(|holder| {
            holder.names().iter().any(|name| earlier.contains(name))
                || (wanted.is_other_generation(holder) && is_extended(holder))
        })
}
