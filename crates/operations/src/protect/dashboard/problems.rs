//! Groups findings under their causes, and sorts the worst first.

use std::collections::BTreeMap;

use strongroom_model::failure::Failure;

use super::Dashboard;
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::finding::{Finding, Gravity};
use crate::protect::status::damage::{NEWEST_DAMAGED, SNAPSHOTS_LOST};
use crate::protect::status::drills::DRILL_FAILED;
use crate::protect::status::findings::{RPO_BREACHED, RUN_FAILED};
use crate::protect::status::quorum::CLUSTER_STALLED;
use crate::protect::status::retention::{DELETION_PAUSED, is_paused_by_suspect};
use crate::read::suspect::SUSPECT_SNAPSHOT;

/// The kind of finding for a region of which no host responds.
pub const REGION_DOWN: &str = "region_down";
const DEPOT_DOWN: &str = "depot_down";
const AGENT_DOWN: &str = "agent_down";
const MEMBER_DOWN: &str = "member_down";

/// The kinds that mean lost data or a lost service, the worst first.
const CRITICAL: [&str; 4] = [CLUSTER_STALLED, REGION_DOWN, NEWEST_DAMAGED, SUSPECT_SNAPSHOT];
/// The warnings that precede all others.
const URGENT: [&str; 9] = [
    "snapshots_damaged",
    SNAPSHOTS_LOST,
    DEPOT_DOWN,
    AGENT_DOWN,
    "depot_full",
    RUN_FAILED,
    DRILL_FAILED,
    "unprotected",
    MEMBER_DOWN,
];

/// How bad a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Data or a service is lost now.
    Critical,
    /// A policy is violated.
    Breach,
    /// It may lead to one of those.
    Warning,
}

/// A finding, with those that it explains.
#[derive(Debug)]
pub struct Problem<'a> {
    /// What to correct.
    pub cause: &'a Finding,
    /// What follows from it, the worst first.
    pub effects: Vec<&'a Finding>,
}

impl Problem<'_> {
    /// The urgency of its worst finding.
    pub fn urgency(&self) -> Urgency {
        self.rank().0
    }

    fn rank(&self) -> (Urgency, usize) {
        self.effects.iter().map(|it| rank(it)).fold(rank(self.cause), Ord::min)
    }
}

fn rank(finding: &Finding) -> (Urgency, usize) {
    let position = |kinds: &[&str]| kinds.iter().position(|kind| *kind == finding.kind);
    match position(&CRITICAL) {
        Some(at) => (Urgency::Critical, at),
        None if finding.gravity == Gravity::Breach => (Urgency::Breach, 0),
        None => (Urgency::Warning, position(&URGENT).unwrap_or(URGENT.len())),
    }
}

/// The kind and the subject of a finding.
type Key = (&'static str, String);

/// The problems of an installation, the worst first.
pub fn ranked<'a>(client: &Client, dashboard: &'a Dashboard) -> Result<Vec<Problem<'a>>, Failure> {
    let mut agents = BTreeMap::new();
    if dashboard.findings.iter().any(|it| it.kind == AGENT_DOWN) {
        for (source, row) in Coordinator::look(client)?.sources()? {
            let id = row.facts.map_or_default(|facts| hex::encode(facts.agent));
            agents.extend(
                dashboard.overview.agents.iter().find(|it| it.agent == id).map(|it| (source, it.name.as_str())),
            );
        }
    }
    Ok(group(&dashboard.findings, |finding| possible_causes(finding, dashboard, &agents)))
}

/// The findings that would explain this one, the most likely first. `agents` has the agent of each source.
fn possible_causes(finding: &Finding, dashboard: &Dashboard, agents: &BTreeMap<String, &str>) -> Vec<Key> {
    let (overview, name) = (&dashboard.overview, finding.about.split_once(' ').map_or("", |(_, name)| name));
    let region = |name: &String| (REGION_DOWN, format!("region {name}"));
    let region_of =
        |site: &String| dashboard.regions.iter().find(|(_, (_, sites))| sites.contains(site)).map(|(it, _)| region(it));
    let source = overview.sources.iter().find(|it| it.name == name);
    let depots = source.into_iter().flat_map(|it| &it.unreachable_depots).map(|it| (DEPOT_DOWN, format!("depot {it}")));
    let agent = agents.get(name).map(|it| (AGENT_DOWN, format!("agent {it}")));
    let own = |kind: &'static str| (kind, finding.about.clone());
    match finding.kind {
        DEPOT_DOWN => {
            overview.depots.iter().filter(|it| it.name == name).filter_map(|it| region_of(&it.site)).collect()
        }
        AGENT_DOWN => {
            overview.agents.iter().filter(|it| it.name == name).filter_map(|it| region_of(&it.site)).collect()
        }
        MEMBER_DOWN => overview.members.iter().filter(|it| it.name == name).map(|it| region(&it.region)).collect(),
        "unprotected" | "no_compliant_depot" => depots.collect(),
        "not_scheduled" => agent.into_iter().collect(),
        RPO_BREACHED => {
            agent.into_iter().chain([NEWEST_DAMAGED, RUN_FAILED, "policy_unmet", "unprotected"].map(own)).collect()
        }
        DELETION_PAUSED if source.is_some_and(is_paused_by_suspect) => vec![own(SUSPECT_SNAPSHOT)],
        _ => Vec::new(),
    }
}

/// `causes` must have no cycle.
fn group(findings: &[Finding], causes: impl Fn(&Finding) -> Vec<Key>) -> Vec<Problem<'_>> {
    let known: BTreeMap<Key, (usize, &Finding)> =
        findings.iter().enumerate().map(|(at, it)| ((it.kind, it.about.clone()), (at, it))).collect();
    let mut by_root = BTreeMap::new();
    for (at, finding) in findings.iter().enumerate() {
        let (mut root, mut cause) = (at, finding);
        while let Some(deeper) = causes(cause).iter().find_map(|key| known.get(key)) {
            (root, cause) = *deeper;
        }
        let problem = by_root.entry(root).or_insert_with(|| Problem { cause, effects: Vec::new() });
        problem.effects.extend((root != at).then_some(finding));
    }
    let mut problems: Vec<Problem<'_>> = by_root.into_values().collect();
    for problem in &mut problems {
        problem.effects.sort_by_key(|it| rank(it));
    }
    problems.sort_by_cached_key(Problem::rank);
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_ranks_as_its_worst_effect_and_a_suspect_snapshot_precedes_a_breach() {
        let mut findings = [RPO_BREACHED, "quota_low", DRILL_FAILED, "unprotected", DEPOT_DOWN, SUSPECT_SNAPSHOT]
            .map(|kind| Finding::attention(kind, String::new(), "", ""));
        findings[0].gravity = Gravity::Breach;
        let problems = group(&findings, |it| match it.kind {
            RPO_BREACHED => vec![(RUN_FAILED, String::new()), ("unprotected", String::new())],
            "unprotected" => vec![(DEPOT_DOWN, String::new())],
            _ => Vec::new(),
        });
        let seen: Vec<_> = problems.iter().map(|it| (it.cause.kind, it.urgency(), it.effects.len())).collect();
        let expected = [
            (SUSPECT_SNAPSHOT, Urgency::Critical, 0),
            (DEPOT_DOWN, Urgency::Breach, 2),
            (DRILL_FAILED, Urgency::Warning, 0),
            ("quota_low", Urgency::Warning, 0),
        ];
        assert_eq!(seen, expected);
    }
}
