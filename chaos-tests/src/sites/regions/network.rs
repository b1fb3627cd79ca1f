//! The regions, the partitions between them, and the clock of each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_core::time::{MonotonicTime, WallTime};
use strongroom_platform::clock::Clock;
use strongroom_platform::tls::PeerIdentity;

use super::lock;
use crate::invariants::InvariantViolation;
use crate::sites::event_log::EventLog;
use crate::sites::{links, simulator_error};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Region {
    Berlin,
    Paris,
    Ohio,
    Lyon,
}

impl Region {
    pub(super) const ALL: [Self; 4] = [Self::Berlin, Self::Paris, Self::Ohio, Self::Lyon];
    pub(super) const OF_MEMBERS: [Self; 3] = [Self::Berlin, Self::Paris, Self::Ohio];
    pub(super) const OF_AGENTS: [Self; 2] = [Self::Berlin, Self::Paris];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Berlin => "berlin",
            Self::Paris => "paris",
            Self::Ohio => "ohio",
            Self::Lyon => "lyon",
        }
    }

    pub(super) const fn country(self) -> &'static str {
        match self {
            Self::Berlin => "DE",
            Self::Paris | Self::Lyon => "FR",
            Self::Ohio => "US",
        }
    }

    /// Returns the identity of a host in this region.
    pub(super) fn identity(self, role: &str, id: [u8; 16]) -> Result<PeerIdentity, InvariantViolation> {
        links::peer(self.name(), role, id).map_err(|error| simulator_error(&error))
    }
}

/// The partitions between regions, and each region's clock.
pub(super) struct Network {
    cut: Mutex<BTreeSet<(Region, Region)>>,
    clocks: BTreeMap<Region, Arc<RegionClock>>,
    log: Arc<EventLog>,
}

impl Network {
    pub(super) fn new(log: &Arc<EventLog>) -> Self {
        let setting = Setting { since: Duration::ZERO, reading: Duration::ZERO, pace_percent: 100, skew_s: 0 };
        let clock = |region| (region, Arc::new(RegionClock { log: Arc::clone(log), setting: Mutex::new(setting) }));
        Self { cut: Mutex::default(), clocks: Region::ALL.map(clock).into(), log: Arc::clone(log) }
    }

    pub(super) fn connects(&self, one: Region, other: Region) -> bool {
        one == other || !lock(&self.cut).contains(&(one.min(other), one.max(other)))
    }

    pub(super) fn cut(&self, one: Region, other: Region) {
        lock(&self.cut).insert((one.min(other), one.max(other)));
    }

    pub(super) fn reconnect_all(&self) {
        lock(&self.cut).clear();
    }

    pub(super) fn clock(&self, region: Region) -> Arc<dyn Clock> {
        self.clocks.get(&region).map_or_else(|| Arc::clone(&self.log) as _, |clock| Arc::clone(clock) as _)
    }

    /// Offsets a region's wall clock and changes the rate of its monotonic clock.
    pub(super) fn set_clock(&self, region: Region, skew_s: i64, pace_percent: u32) {
        if let Some(clock) = self.clocks.get(&region) {
            let reading = clock.reading();
            *lock(&clock.setting) = Setting { since: self.log.elapsed(), reading, pace_percent, skew_s };
        }
    }

    pub(super) fn correct_clocks(&self) {
        for region in Region::ALL {
            self.set_clock(region, 0, 100);
        }
    }
}

struct RegionClock {
    log: Arc<EventLog>,
    setting: Mutex<Setting>,
}

#[derive(Clone, Copy)]
struct Setting {
    /// The virtual time at which the clock was set. `reading` is its monotonic value at that time.
    since: Duration,
    reading: Duration,
    pace_percent: u32,
    skew_s: i64,
}

impl RegionClock {
    fn reading(&self) -> Duration {
        let setting = *lock(&self.setting);
        setting.reading + self.log.elapsed().saturating_sub(setting.since) * setting.pace_percent / 100
    }
}

impl Clock for RegionClock {
    fn wall(&self) -> WallTime {
        WallTime(self.log.wall().0 + lock(&self.setting).skew_s * 1_000_000)
    }

    fn monotonic(&self) -> MonotonicTime {
        MonotonicTime::ORIGIN.plus(self.reading())
    }

    fn asleep(&self) -> Duration {
        Duration::ZERO
    }
}
