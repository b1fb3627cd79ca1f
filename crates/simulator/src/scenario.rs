//! A validated scenario: every name is resolved, every default is filled in, and every number is within its limits.

mod error;
mod faults;
mod links;
mod sources;
mod topology;

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::Deserialize as _;
use strongroom_failover::estimate::Rates;
use strongroom_failover::placement::Settings;

pub use error::ScenarioError;
pub(crate) use faults::{Effect, Fault};
pub(crate) use links::{LinkQuality, Links};
pub(crate) use sources::Source;
pub(crate) use topology::Topology;

use self::error::{Invalid, KeyPath};
use crate::document::{self, Document, WarmStandbys};
use crate::limits::{self, DAY_S};
use crate::table::{FaultKey, SourceKey, Table};
use crate::text::grouped;

const SEEDS_DEFAULT: u64 = 10;
const REACTION_DEFAULT_S: u64 = 15 * 60;

/// A cluster, its sources and the faults to rehearse.
#[derive(Clone, Debug)]
pub struct Scenario {
    pub(crate) duration_ms: u64,
    pub(crate) topology: Topology,
    pub(crate) links: Links,
    pub(crate) sources: Table<SourceKey, Source>,
    pub(crate) faults: Table<FaultKey, Fault>,
    pub(crate) settings: Settings,
    pub(crate) reaction_ms: u64,
    pub(crate) rates: Rates,
    seeds: u64,
    seeds_max: u64,
}

/// The seeds of a run, of which there is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seeds(pub(crate) RangeInclusive<u64>);

impl Seeds {
    /// One seed, which gives the same result alone as among others.
    pub const fn only(seed: u64) -> Self {
        Self(seed..=seed)
    }
}

/// A number of seeds that a scenario can't be run with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a scenario of this size can be run with 1 to {max} seeds, not {count}")]
pub struct SeedsError {
    /// The number that was requested.
    pub count: u64,
    /// The largest number that is allowed.
    pub max: u64,
}

impl Scenario {
    /// Parses and validates the text of a scenario file.
    pub fn parse(text: &str) -> Result<Self, ScenarioError> {
        if text.len() > limits::SCENARIO_BYTES_MAX {
            let problem = format!("the scenario is larger than {} MiB", limits::SCENARIO_BYTES_MAX >> 20);
            return Err(ScenarioError { line: None, key: None, problem });
        }
        let parse = || -> Result<_, toml::de::Error> {
            let mut table = toml::de::DeTable::parse(text)?;
            let warm = WarmStandbys::deserialize(toml::de::Deserializer::from(table.clone()))?;
            table.get_mut().remove("warm_standbys");
            Ok((Document::deserialize(toml::de::Deserializer::from(table))?, warm))
        };
        let (document, warm) = parse().map_err(|error| ScenarioError::of_toml(&error, text))?;
        Self::validate(&document, &warm).map_err(|invalid| invalid.locate(text))
    }

    /// The seeds that the scenario asks for.
    pub const fn seeds(&self) -> Seeds {
        Seeds(1..=self.seeds)
    }

    /// The seeds from 1 to `count`.
    pub const fn first_seeds(&self, count: u64) -> Result<Seeds, SeedsError> {
        if count == 0 || count > self.seeds_max {
            return Err(SeedsError { count, max: self.seeds_max });
        }
        Ok(Seeds(1..=count))
    }

    fn validate(document: &Document, warm: &WarmStandbys) -> Result<Self, Invalid> {
        let duration = KeyPath::of("duration");
        let duration_ms = duration.seconds(document.duration, DAY_S, limits::DURATION_S)? * 1_000;
        let topology = Topology::validate(document)?;
        let sources = sources::validate(document, warm, &topology)?;
        let snapshots: u64 = sources.rows().map(|source| duration_ms / source.every_ms).sum();
        if snapshots > limits::SNAPSHOTS_MAX {
            let (found, max) = (grouped(snapshots), grouped(limits::SNAPSHOTS_MAX));
            return Err(
                duration.invalid(format!("the sources take {found} snapshots in this time; the limit is {max}"))
            );
        }
        let work = snapshots + limits::SNAPSHOTS_PER_SOURCE * sources.len() as u64;
        let links = Links::validate(document, &topology)?;
        let reaction = KeyPath::of("failover").key("reaction");
        let scenario = Self {
            duration_ms,
            faults: faults::validate(&document.faults, &topology, &links, duration_ms)?,
            settings: settings(&document.failover)?,
            reaction_ms: reaction.seconds(document.failover.reaction, REACTION_DEFAULT_S, 0..=30 * DAY_S)? * 1_000,
            rates: rates(&document.rates)?,
            seeds: document.seeds.unwrap_or(SEEDS_DEFAULT),
            seeds_max: (limits::SNAPSHOTS_OF_ALL_SEEDS_MAX / work.max(1)).min(limits::SEEDS_MAX),
            topology,
            links,
            sources,
        };
        scenario.first_seeds(scenario.seeds).map_err(|error| KeyPath::of("seeds").invalid(error.to_string()))?;
        Ok(scenario)
    }
}

fn settings(table: &document::Failover) -> Result<Settings, Invalid> {
    let default = Settings::default();
    let delay = KeyPath::of("failover").key("repair_delay");
    let delay_s = delay.seconds(table.repair_delay, default.repair_delay_s.into(), 0..=u32::MAX.into())?;
    Ok(Settings {
        is_automatic: table.automatic.unwrap_or(default.is_automatic),
        repair_delay_s: u32::try_from(delay_s).unwrap_or(u32::MAX),
        repair_bytes_per_s: table.repair_rate.map_or(default.repair_bytes_per_s, |rate| rate.0),
    })
}

fn rates(table: &document::Rates) -> Result<Rates, Invalid> {
    let (path, default) = (KeyPath::of("rates"), Rates::default());
    let overhead = table.restore_overhead.map(|it| Duration::from_secs(it.0));
    Ok(Rates {
        restore_overhead: overhead.unwrap_or(default.restore_overhead),
        restore_records_per_s: path
            .key("restore_records_per_s")
            .rate(table.restore_records_per_s, default.restore_records_per_s)?,
        backup_records_per_s: path
            .key("backup_records_per_s")
            .rate(table.backup_records_per_s, default.backup_records_per_s)?,
        remote_bytes_per_s: path
            .key("download_rate")
            .rate(table.download_rate.map(|it| it.0), default.remote_bytes_per_s)?,
    })
}
