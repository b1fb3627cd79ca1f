//! The bounds of a scenario, which keep a run within minutes and about a gigabyte of memory.

use std::ops::RangeInclusive;

pub(crate) const DAY_S: u64 = 24 * 60 * 60;

/// The largest scenario file. An exported source takes about 300 bytes.
pub const SCENARIO_BYTES_MAX: usize = 16 << 20;

/// Each pair of sites has a link.
pub(crate) const SITES_MAX: usize = 200;
/// Placement ranks every depot for every source.
pub(crate) const DEPOTS_MAX: usize = 200;
pub(crate) const SOURCES_MAX: u64 = 50_000;
/// The detector is asked about every host after a fault.
pub(crate) const AGENTS_MAX: usize = 10_000;
/// More members than a Raft cluster has use for.
pub(crate) const COORDINATORS_MAX: usize = 15;
/// Each fault makes the coordinator review every source several times.
pub(crate) const FAULTS_MAX: usize = 100;

/// Names and owners are repeated in the report.
pub(crate) const NAME_BYTES_MAX: usize = 128;
pub(crate) const OWNER_BYTES_MAX: usize = 200;

pub(crate) const DURATION_S: RangeInclusive<u64> = 60..=90 * DAY_S;
pub(crate) const SEEDS_MAX: u64 = 1_000;
/// The snapshots of one seed are kept in memory.
pub(crate) const SNAPSHOTS_MAX: u64 = 20_000_000;
/// The snapshots of all seeds decide how long a run takes.
pub(crate) const SNAPSHOTS_OF_ALL_SEEDS_MAX: u64 = 250_000_000;
/// Placing a source and keeping its result costs as much as this many snapshots.
pub(crate) const SNAPSHOTS_PER_SOURCE: u64 = 100;

/// The bounds of a backup policy.
pub(crate) const RPO_S: RangeInclusive<u64> = 60..=366 * DAY_S;
pub(crate) const RTO_S: RangeInclusive<u64> = 60..=92 * DAY_S;
pub(crate) const EVERY_S: RangeInclusive<u64> = 60..=28 * DAY_S;
pub(crate) const PRIORITY: RangeInclusive<u64> = 0..=100;

/// With these, the bytes of a source's snapshots and the time to read one fit 64 bits.
pub(crate) const SOURCE_BYTES: RangeInclusive<u64> = 0..=100_000_000_000_000;
pub(crate) const RECORDS: RangeInclusive<u64> = 0..=1_000_000_000_000;

/// Beyond this loss, heartbeats time out too, which the model leaves out.
pub(crate) const LOSS_PERCENT_MAX: f64 = 30.0;
pub(crate) const RTT_MS: RangeInclusive<u64> = 1..=5_000;
/// A larger error makes certificates look expired, which the model leaves out.
pub(crate) const CLOCK_ERROR_S: RangeInclusive<u64> = 1..=DAY_S;

/// More entries than anybody reads.
pub(crate) const TIMELINE_ENTRIES_MAX: usize = 1_000;
