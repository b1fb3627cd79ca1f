//! Writes an installation's topology, policies, sizes and change rates as a scenario.

use std::collections::BTreeMap;

use serde::Serialize;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::{DepotRow, SnapshotRow, SourceRow};
use strongroom_simulator::document::{
    Bytes, BytesPerSecond, Depot, Document, Failover, Host, Seconds, Site, Source, WarmStandbys,
};

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::members::ask_leader;
use crate::installation::coordinator::rows::{is_in, name};
use crate::installation::stored_policy::read_source;
use crate::protect::failover::plan::{Hosts, newest_snapshots};
use crate::protect::failover::warm::reported;

const DAY_S: u64 = 24 * 60 * 60;

/// An installation as a scenario without faults.
#[derive(Serialize, schemars::JsonSchema)]
pub struct ScenarioDocument {
    /// The scenario's text.
    pub toml: String,
}

/// Reads the installation. Sources without a snapshot get the simulator's default size.
pub fn export(client: &Client) -> Result<ScenarioDocument, Failure> {
    let mut coordinator = Coordinator::look(client)?;
    let hosts = Hosts::read(client, &mut coordinator)?;
    let (topology, places) = (&hosts.topology, &hosts.topology.places);
    let settings = crate::protect::failover::settings::read(&mut coordinator)?;
    let site = |region: &str| Site {
        region: region.to_owned(),
        jurisdiction: places.regions.get(region).cloned(),
        roles: Vec::new(),
    };
    let groups = places.jurisdictions.iter().filter(|(name, codes)| !codes.iter().eq([*name]));
    let depots = topology.depots.iter().filter(|it| it.state == "active");
    let mut document = Document {
        jurisdictions: groups.map(|(name, codes)| (name.clone(), codes.clone())).collect(),
        failover: Failover {
            automatic: Some(settings.is_automatic),
            repair_delay: Some(Seconds(settings.repair_delay_s.into())),
            repair_rate: Some(BytesPerSecond(settings.repair_bytes_per_s)),
            reaction: None,
        },
        sites: places.sites.iter().map(|(name, it)| (name.clone(), site(&it.region))).collect(),
        agents: topology.active_agents().map(|it| (it.name.clone(), Host { site: it.site.clone() })).collect(),
        depots: depots.map(|it| (it.name.clone(), depot(it, &hosts))).collect(),
        ..Document::default()
    };
    let members = coordinator.read("can't list the cluster's members", ask_leader)?.members;
    for member in members.into_iter().filter(|it| it.part == "voter") {
        // A member has a region and no site.
        let in_region =
            || places.sites.iter().filter(|(_, it)| it.region == member.region).map(|(name, _)| name.clone());
        let at = in_region().find(|name| *name == member.name).or_else(|| in_region().next());
        let at = at.unwrap_or_else(|| format!("{}-coordinators", member.region));
        document.sites.entry(at.clone()).or_insert_with(|| site(&member.region));
        document.coordinators.insert(member.name, Host { site: at });
    }
    let mut warm = WarmStandbys::default();
    for row in coordinator.sources()?.into_values().filter(|row| !row.is_imported) {
        let (row, policy) = read_source(&mut coordinator, &row.source)?;
        let Some(agent) = row.facts.as_ref().and_then(|facts| topology.agent(&hex::encode(&facts.agent))) else {
            continue;
        };
        let snapshots = newest_snapshots(&mut coordinator, &row.source)?;
        // A scenario has allowed jurisdictions only.
        let is_plain = policy.forbidden.is_empty() && policy.defaults.is_empty();
        let named = policy.jurisdictions.iter().map(ToString::to_string).collect();
        let allowed = if is_plain { named } else { topology.rules(&policy).policy.storage_countries() };
        let source = Source {
            agent: agent.name.clone(),
            jurisdictions: Some(allowed.into_iter().collect()),
            standby: policy
                .standby
                .as_ref()
                .map(|it| it.as_str().to_owned())
                .filter(|it| *it != agent.name && document.agents.contains_key(it)),
            ..with_sizes(of_policy(&policy), &row, &snapshots, &document.depots)
        };
        let time = reported::recovery_time(&row).filter(|_| source.standby.is_some());
        warm.warm_standbys.extend(time.map(|it| (name(&row).to_owned(), Seconds(it.as_secs() + 1))));
        document.sources.insert(name(&row).to_owned(), source);
    }
    let toml = document
        .to_toml_with(&warm)
        .map_err(|error| Failure::because(Code::Internal, "can't write the scenario", error))?;
    Ok(ScenarioDocument { toml })
}

fn depot(row: &DepotRow, hosts: &Hosts) -> Depot {
    // Its volume may have less space than its capacity allows; the difference counts as used.
    let free_bytes = hosts.forecast.depot(&row.depot).and_then(|it| it.free_bytes);
    let used = free_bytes.map(|free| Bytes(row.capacity_bytes.saturating_sub(free)));
    Depot { site: row.site.clone(), capacity: Some(Bytes(row.capacity_bytes)).filter(|it| it.0 > 0), used }
}

fn of_policy(policy: &BackupPolicy) -> Source {
    Source {
        owner: policy.owner.as_ref().map(|owner| owner.as_str().to_owned()),
        copies: Some(policy.copies.into()),
        regions: Some(policy.regions.into()),
        rpo: Some(Seconds(policy.rpo_s)),
        continuous: policy.is_continuous().then_some(true),
        rto: Some(Seconds(policy.rto_s)),
        priority: Some(policy.priority.into()),
        every: policy.validate(jiff::tz::db()).ok().map(|terms| Seconds(terms.longest_gap_s())),
        ..Source::default()
    }
}

/// `snapshots` has the newest first.
fn with_sizes(source: Source, row: &SourceRow, snapshots: &[SnapshotRow], depots: &BTreeMap<String, Depot>) -> Source {
    let Some(newest) = snapshots.first() else { return Source { depots: Some(Vec::new()), ..source } };
    let (size, history) = (row.live_bytes.max(1), snapshots.iter().map(|it| it.stored_bytes).sum::<u64>());
    Source {
        size: Some(Bytes(size)),
        history: Some(Bytes(history.max(size))),
        records: Some(newest.records),
        change_per_day: change_per_day(snapshots).map(Bytes),
        depots: Some(depots.keys().filter(|depot| is_in(newest, depot)).cloned().collect()),
        ..source
    }
}

/// The bytes that the snapshots after the oldest one added per day. Less than a day counts as a day, because a few backups in
/// quick succession say nothing about a rate.
fn change_per_day(snapshots: &[SnapshotRow]) -> Option<u64> {
    let (oldest, later) = snapshots.split_last()?;
    let span_s = u64::try_from(later.first()?.cut_wall_us.saturating_sub(oldest.cut_wall_us) / 1_000_000).ok()?;
    Some(later.iter().map(|it| it.stored_bytes).sum::<u64>().saturating_mul(DAY_S) / span_s.max(DAY_S))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_change_rate_leaves_out_the_oldest_snapshot() {
        let at = |hours: i64, stored_bytes| SnapshotRow {
            cut_wall_us: hours * 3_600_000_000,
            stored_bytes,
            ..SnapshotRow::default()
        };
        assert_eq!(change_per_day(&[at(96, 30), at(48, 10), at(0, 9_000)]), Some(10));
        assert_eq!(change_per_day(&[at(1, 30), at(0, 9_000)]), Some(30));
        assert_eq!(change_per_day(&[at(0, 9_000)]), None);
    }
}
