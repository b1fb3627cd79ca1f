//! The findings for the problems that members, depots and agents report about themselves.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_host::problems::{Kind, Problem, VolumeWatch};
use strongroom_host::{system, volume};
use strongroom_platform::disk::RealDisk;

use crate::Client;
use crate::installation::coordinator::forecast::Forecast;
use crate::installation::coordinator::topology::Topology;
use crate::installation::finding::Finding;

/// The problems that all roles of a host have in common.
const OF_HOST: [Kind; 4] = [Kind::VOLUME_FULL, Kind::VOLUME_LOW, Kind::CLOCK_WRONG, Kind::CONSOLE_FAILED];

/// One finding for each subject and kind.
#[derive(Default)]
pub(super) struct HostFindings(BTreeMap<(String, &'static str), Finding>);

impl HostFindings {
    /// Those of the agents, and of the depots that respond.
    pub(super) fn of_daemons(topology: &Topology, forecast: &Forecast) -> Self {
        let mut findings = Self::default();
        for depot in topology.depots.iter().filter(|it| it.state != "lost") {
            if let Some(heard) = forecast.depot(&depot.depot).filter(|it| it.state == "up") {
                findings.add("depot", &depot.name, &heard.problems);
            }
        }
        for (agent, heard) in forecast.agents().filter_map(|heard| Some((topology.agent(&heard.agent)?, heard))) {
            findings.add("agent", &agent.name, &heard.problems);
        }
        findings
    }

    pub(super) fn add(&mut self, role: &str, name: &str, problems: &[Problem]) {
        for Problem { kind, message } in problems {
            let kind = Kind::named(kind);
            let is_of_host = OF_HOST.contains(&kind);
            let about = format!("{} {name}", if is_of_host { "host" } else { role });
            let new = || Finding::attention(kind.name, about.clone(), message, kind.next);
            let finding = self.0.entry((about.clone(), kind.name)).or_insert_with(new);
            if !is_of_host && finding.message != *message {
                finding.message = format!("{}; {message}", finding.message);
            }
        }
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = Finding> {
        let is_full = |it: &Finding| self.0.contains_key(&(it.about.clone(), Kind::VOLUME_FULL.name));
        self.0.values().filter(move |it| it.kind != Kind::VOLUME_LOW.name || !is_full(it)).cloned()
    }
}

/// The findings for the agents and depots that hold back a feature level.
pub(super) fn outdated(forecast: &Forecast) -> impl Iterator<Item = Finding> {
    let what = "it has not reported the current feature level, so manifests are stored in full and continuous protection \
                is unavailable";
    let next = "Upgrade and start it, or remove it from the cluster: see docs/operations/upgrade.md.";
    forecast.outdated_hosts.iter().map(move |host| Finding::attention("host_version", host.clone(), what, next))
}

/// The finding for the volume of this host's directory, for when no daemon can report it.
pub fn own_volume(client: &Client) -> Option<Finding> {
    let path = client.location.room.as_ref()?;
    let watch = VolumeWatch::new(Arc::new(RealDisk::open(path).ok()?), volume::FREE_BYTES_MIN);
    let Problem { kind, message } = watch.problem(client.clock.monotonic())?;
    let (kind, about) = (Kind::named(&kind), format!("host {}", system::host_name()));
    Some(Finding::attention(kind.name, about, format!("{message} ({})", path.display()), kind.next))
}
