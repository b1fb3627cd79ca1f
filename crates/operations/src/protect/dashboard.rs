//! What an overview of the installation, and of one source, shows. It needs no key.

pub mod problems;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use strongroom_core::contract::BackupPolicy;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use crate::Client;
use crate::govern::policy::{self, format};
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::topology::Topology;
use crate::installation::finding::Finding;
use crate::installation::schedule::Schedule;
use crate::protect::failover::plan::newest_snapshots;
use crate::protect::status::drills::{self, DrillSeen};
use crate::protect::status::model::{Overview, SourceSeen};

/// Copies and the change rate take one request for each source, so only the largest sources are sampled.
pub const SAMPLED_SOURCES_MAX: usize = 50;
/// The days for which the change rate is given.
const DAYS: i64 = 14;
const DAY_US: i64 = 86_400_000_000;

/// The whole installation.
pub struct Dashboard {
    /// Its status.
    pub overview: Overview,
    /// Its problems, breaches first.
    pub findings: Vec<Finding>,
    /// By region: its jurisdiction and its sites.
    pub regions: BTreeMap<String, (String, Vec<String>)>,
    /// By depot: the sampled sources whose newest snapshot it holds.
    pub copies: BTreeMap<String, Vec<String>>,
    /// The start of each of the last days (UTC), and the bytes that the sampled sources stored on it.
    pub daily_bytes: Vec<(WallTime, u64)>,
}

/// The size of one copy of a source.
pub fn stored_bytes(source: &SourceSeen) -> u64 {
    source.retention.as_ref().map_or(0, |it| it.stored_bytes)
}

/// Reads the installation.
pub fn read(client: &Client) -> Result<Dashboard, Failure> {
    read_with(client, &mut Coordinator::for_status(client)?)
}

/// The same on an existing connection. Opening a stopped room loads its whole state.
pub fn read_with(client: &Client, coordinator: &mut Coordinator) -> Result<Dashboard, Failure> {
    let (overview, findings) = crate::protect::status::check_with(client, coordinator)?;
    let places = Topology::read(coordinator)?.places;
    let sites = |region: &String| {
        places.sites.iter().filter(|(_, it)| it.region == *region).map(|(name, _)| name.clone()).collect()
    };
    let regions =
        places.regions.iter().map(|(name, jurisdiction)| (name.clone(), (jurisdiction.clone(), sites(name)))).collect();
    let today = overview.now.0.div_euclid(DAY_US);
    let mut daily: BTreeMap<i64, u64> = (today - DAYS + 1..=today).map(|day| (day, 0)).collect();
    let mut copies: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut largest: Vec<&SourceSeen> = overview.sources.iter().collect();
    largest.sort_by_key(|source| Reverse(stored_bytes(source)));
    for source in largest.into_iter().take(SAMPLED_SOURCES_MAX) {
        let snapshots = newest_snapshots(coordinator, &source.source)?;
        for depot in snapshots.iter().take(1).flat_map(|it| it.places.iter().chain(&it.unreachable_places)) {
            copies.entry(depot.clone()).or_default().push(source.name.clone());
        }
        for snapshot in &snapshots {
            daily.entry(snapshot.cut_wall_us.div_euclid(DAY_US)).and_modify(|bytes| *bytes += snapshot.stored_bytes);
        }
    }
    let daily_bytes = daily.into_iter().map(|(day, bytes)| (WallTime(day * DAY_US), bytes)).collect();
    Ok(Dashboard { overview, findings, regions, copies, daily_bytes })
}

/// One source's registration.
pub struct SourceSummary {
    /// Its engine.
    pub engine: String,
    /// The contact in its policy.
    pub owner: Option<String>,
    /// Its policy, as the names and values of settings.
    pub policy: Vec<(&'static str, String)>,
    /// The newest result of each of its drills.
    pub drills: Vec<DrillSeen>,
}

/// Reads a source.
pub fn source(client: &Client, name: &str) -> Result<SourceSummary, Failure> {
    let schedule = Schedule::find(Coordinator::look(client)?, name)?;
    let (policy, row) = (schedule.policy()?, schedule.row.clone());
    Ok(SourceSummary {
        drills: drills::results(&row).collect(),
        engine: row.facts.map_or_default(|facts| facts.engine),
        owner: Some(row.owner).filter(|owner| !owner.is_empty()),
        policy: settings(&policy),
    })
}

/// Whether a source's schedule is paused.
pub fn is_paused(client: &Client, name: &str) -> Result<bool, Failure> {
    Ok(Schedule::find(Coordinator::look(client)?, name)?.row.is_paused)
}

/// The names of the regions.
pub fn regions(client: &Client) -> Result<Vec<String>, Failure> {
    Ok(Topology::read(&mut Coordinator::look(client)?)?.places.regions.into_keys().collect())
}

fn settings(policy: &BackupPolicy) -> Vec<(&'static str, String)> {
    let terms = policy::Terms::of(policy);
    let all = [
        ("RPO", terms.rpo),
        ("RTO", terms.rto),
        ("Continuous", policy.is_continuous().then(|| "yes".to_owned())),
        ("Schedule", terms.every.map(|every| format!("every {every}")).or(terms.at)),
        ("Retention", Some(format::keep(policy).replace(',', ", "))),
        ("Copies", Some(format!("{} in {}", policy.copies, text::plural(policy.regions.into(), "region", "regions")))),
        ("Jurisdictions", Some(format::jurisdictions(&policy.jurisdictions))),
        ("Environment", policy.environment.as_ref().map(|it| it.as_str().to_owned())),
        ("Standby", policy.standby.as_ref().map(|it| it.as_str().to_owned())),
    ];
    all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}
