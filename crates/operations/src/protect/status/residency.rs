//! The residency of sources in a status, and the findings about it.

use std::collections::BTreeMap;

use serde::Serialize;
use strongroom_core::time::WallTime;
use strongroom_proto::operators::v1::ResidencySummary;

use super::model::{Overview, SourceSeen};
use crate::installation::finding::Finding;

/// The residency of a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct ResidencySeen {
    /// Whether agents and depots check its policy, its placement is recorded, and forbidden copies are removed.
    pub active: bool,
    /// The version of its policy lock; null for none.
    pub lock_version: Option<u64>,
    /// Why its policy does not allow its agent's site.
    pub agent_refusal: Option<String>,
    /// What agents and depots refuse although the coordinator orders it.
    pub refusals: Vec<String>,
    /// The depots in which a deletion delay or Object Lock keeps the copy, with the end of that lock.
    pub locked_depots: BTreeMap<String, String>,
}

impl From<ResidencySummary> for ResidencySeen {
    fn from(it: ResidencySummary) -> Self {
        Self {
            active: it.is_active,
            lock_version: Some(it.lock_version).filter(|version| *version > 0),
            agent_refusal: Some(it.agent_refusal).filter(|why| !why.is_empty()),
            refusals: it.refusals,
            locked_depots: it.locked_depots.into_iter().map(|(depot, us)| (depot, WallTime(us).to_rfc3339())).collect(),
        }
    }
}

/// A sentence if residency is inactive. It is no finding: an upgrade must not change the exit code.
pub fn notice(overview: &Overview) -> Option<&'static str> {
    let is_inactive = overview.sources.iter().any(|it| it.residency.as_ref().is_some_and(|it| !it.active));
    is_inactive.then_some(
        "Only the coordinator checks residency, and placement is not recorded. When the upgrade is final, run `strongroom \
         policy activate`.",
    )
}

fn forbidden_copy(source: &SourceSeen, depot: &str) -> (String, String) {
    let (name, residency) = (&source.name, source.residency.as_ref());
    let what = format!("depot {depot} holds copies of it in a jurisdiction that its policy forbids");
    match residency.and_then(|it| it.locked_depots.get(depot)) {
        Some(until) => (
            format!("{what}; its deletion delay or Object Lock keeps them until {until}"),
            "They are removed when the lock ends.".to_owned(),
        ),
        None if residency.is_none_or(|it| !it.active) => {
            (what, "Upgrade all hosts, and have the copies removed: strongroom policy activate".to_owned())
        }
        None if source.shortfall.is_some() => (
            what,
            "They are removed once compliant depots can provide all required copies: add one, or lower --copies."
                .to_owned(),
        ),
        None => (
            what,
            format!(
                "They are removed once the compliant copies are complete: strongroom placement {name}. If that takes long, \
                 check that the depot is upgraded and running, and read its log."
            ),
        ),
    }
}

pub(super) fn findings(source: &SourceSeen) -> Vec<Finding> {
    let name = &source.name;
    let finding = |kind, (what, next): (String, String)| Finding::attention(kind, format!("source {name}"), what, next);
    let copies = source.forbidden_depots.iter().map(|depot| finding("forbidden_copy", forbidden_copy(source, depot)));
    let agent = source.residency.iter().filter_map(|it| it.agent_refusal.clone()).map(|why| {
        let next =
            format!("Move it to a compliant agent with strongroom source move {name}, or allow that jurisdiction.");
        finding("forbidden_agent", (why, next))
    });
    let refusals = source.residency.iter().flat_map(|it| &it.refusals).map(|what| {
        let next = format!(
            "Compare strongroom policy explain {name} with what you signed. If you did not change it, treat the coordinator as \
             compromised: see docs/guides/residency.md."
        );
        finding("policy_refused", (what.clone(), next))
    });
    copies.chain(agent).chain(refusals).collect()
}
