//! Estimates how long the steps of a failover take.

use std::time::Duration;

/// The size of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Its records.
    pub records: u64,
    /// The compressed bytes of the packs that it needs.
    pub stored_bytes: u64,
}

/// The speed of a standby. The defaults assume two slow cores and a link of 100 Mbit/s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rates {
    /// The time that a restore takes whatever its size: fencing, planning, and creating the schema.
    pub restore_overhead: Duration,
    /// Records that are loaded and verified per second.
    pub restore_records_per_s: u64,
    /// Records that a backup reads per second.
    pub backup_records_per_s: u64,
    /// The rate of a download from a depot in another region.
    pub remote_bytes_per_s: u64,
}

impl Default for Rates {
    fn default() -> Self {
        Self {
            restore_overhead: Duration::from_secs(2),
            restore_records_per_s: 125_000,
            backup_records_per_s: 300_000,
            remote_bytes_per_s: 12_500_000,
        }
    }
}

fn time_for(amount: u64, per_s: u64) -> Duration {
    Duration::from_millis(amount.saturating_mul(1_000) / per_s.max(1))
}

impl Rates {
    /// The time for a verified restore. Packs are downloaded while records are loaded, so the slower of the two decides.
    pub fn restore_time(&self, size: Size, has_local_copy: bool) -> Duration {
        let download =
            if has_local_copy { Duration::ZERO } else { time_for(size.stored_bytes, self.remote_bytes_per_s) };
        self.restore_overhead.saturating_add(time_for(size.records, self.restore_records_per_s).max(download))
    }

    /// The time in which a backup reads a source.
    pub fn backup_time(&self, size: Size) -> Duration {
        time_for(size.records, self.backup_records_per_s)
    }
}
