//! Notices a volume that is full, or soon will be.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use strongroom_platform::clock::MonotonicTime;
use strongroom_platform::disk::Disk;

use super::{Kind, Problem};

/// A volume with less free space than this counts as full, even if the daemon's configured reserve is smaller.
pub const FULL_BELOW_BYTES: u64 = 1 << 20;
/// A volume is reported as low on space if its usable space is below both of these limits.
const LOW_PERCENT: u64 = 15;
const LOW_BYTES: u64 = 5 << 30;
/// A volume is reported as low on space if, at its current growth, it will be full within this many days.
const WARNING_DAYS: u64 = 21;
/// The number of daily samples from which a volume's growth is estimated.
const SAMPLES_MIN: usize = 4;
const SAMPLES_MAX: usize = 8;
const DAY: Duration = Duration::from_hours(24);

/// Watches the free space of one volume.
pub struct VolumeWatch {
    disk: Arc<dyn Disk>,
    reserved_bytes: u64,
    samples: Mutex<VecDeque<(MonotonicTime, u64)>>,
}

impl VolumeWatch {
    /// Watches the volume that holds `disk`. The daemon leaves `reserved_bytes` of that volume free.
    pub fn new(disk: Arc<dyn Disk>, reserved_bytes: u64) -> Self {
        Self { disk, reserved_bytes: reserved_bytes.max(FULL_BELOW_BYTES), samples: Mutex::default() }
    }

    /// Returns a problem if the volume is full or low on space.
    pub fn problem(&self, now: MonotonicTime) -> Option<Problem> {
        self.evaluate(self.disk.free_space().ok()?, self.disk.volume_bytes()?, now)
    }

    fn evaluate(&self, free: u64, size: u64, now: MonotonicTime) -> Option<Problem> {
        let usable = free.saturating_sub(self.reserved_bytes);
        let mut space = format!("{} of {} MB are free", free / 1_000_000, size / 1_000_000);
        if self.reserved_bytes > FULL_BELOW_BYTES {
            space = format!("{space}, and {} MB must stay free", self.reserved_bytes / 1_000_000);
        }
        let days_left = usable.checked_div(self.daily_growth(free, now)).filter(|days| *days < WARNING_DAYS);
        match days_left {
            _ if usable == 0 => {
                Some(Kind::VOLUME_FULL.problem(format!("its volume is full, with no space for backups: {space}")))
            }
            Some(days) => {
                Some(Kind::VOLUME_LOW.problem(format!("its volume will be full in about {} d: {space}", days + 1)))
            }
            None => (usable < LOW_BYTES.min(size / 100 * LOW_PERCENT))
                .then(|| Kind::VOLUME_LOW.problem(format!("its volume is nearly full: {space}"))),
        }
    }

    /// Records the free space if the last sample is at least a day old. Returns the median daily growth in used space,
    /// so that one large file is not mistaken for a trend.
    fn daily_growth(&self, free: u64, now: MonotonicTime) -> u64 {
        let mut samples = self.samples.lock().unwrap_or_else(PoisonError::into_inner);
        if samples.back().is_none_or(|(taken, _)| now.since(*taken) >= DAY) {
            samples.push_back((now, free));
        }
        if samples.len() > SAMPLES_MAX {
            samples.pop_front();
        }
        if samples.len() < SAMPLES_MIN {
            return 0;
        }
        let per_day = |(earlier, later): (&(MonotonicTime, u64), &(MonotonicTime, u64))| {
            earlier.1.saturating_sub(later.1) / (later.0.since(earlier.0).as_secs() / DAY.as_secs()).max(1)
        };
        let mut growth: Vec<u64> = samples.iter().zip(samples.iter().skip(1)).map(per_day).collect();
        growth.sort_unstable();
        growth.get(growth.len() / 2).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use strongroom_platform::clock::{Clock as _, SystemClock};
    use strongroom_platform::disk::SimDisk;

    use super::*;

    /// Feeds a `VolumeWatch` one value of `free` per day, and returns the problem that it reports on the last day.
    /// `size` and `free` are in GiB, and 1 GiB is reserved.
    fn after(size: u64, free: &[u64]) -> Option<Problem> {
        let (watch, start) = (VolumeWatch::new(Arc::new(SimDisk::from_seed(1)), 1 << 30), SystemClock.monotonic());
        (0..).zip(free).fold(None, |_, (day, free)| watch.evaluate(free << 30, size << 30, start.plus(DAY * day)))
    }

    #[test]
    fn a_volume_is_reported_when_little_is_left_or_it_fills_steadily() {
        assert_eq!(after(100, &[1]).unwrap().kind, "volume_full");
        assert_eq!(after(100, &[4]).unwrap().kind, "volume_low");
        assert!(after(1_000, &[230, 220, 210, 200]).unwrap().message.contains("in about 20 d"));
        for (size, free) in
            [(10, &[4][..]), (1_000, &[50]), (1_000, &[900, 900, 200, 200]), (1_000, &[530, 520, 510, 500])]
        {
            assert_eq!(after(size, free), None, "{free:?}");
        }
    }
}
