//! A member's tuning parameters.

use crate::raft::{GroupConfig, Timing};

/// A member's tuning parameters. All of them may differ between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberConfig {
    /// Raft heartbeat and election timing.
    pub timing: Timing,
    /// Size of a log segment. Larger segments mean fewer files; smaller ones free disk space sooner.
    pub segment_bytes: u64,
    /// Number of changed rows that triggers a flush. Bounds memory use and the replay after a crash.
    pub flush_rows_max: usize,
    /// Number of applied entries that triggers a flush, even if few rows changed.
    pub flush_entries_max: u64,
    /// Maximum ticks for which changed rows stay unflushed.
    pub flush_ticks_max: u32,
    /// Number of already flushed entries that the log keeps, so that a briefly absent member needs no snapshot.
    pub log_entries_kept: u64,
    /// Total size of log entries above which no flushed entries are kept.
    pub log_bytes_max: usize,
    /// Maximum bytes of uncommitted entries on a leader. Further proposals are rejected, which bounds memory use.
    pub uncommitted_bytes_max: u64,
    /// Entries between two comparisons of the members' digests.
    pub digest_entries: u64,
    /// Cluster time between two comparisons, for clusters with few entries.
    pub digest_ms: u64,
    /// Ticks between two steps of the integrity scan. At a thousand rows a second, a large state takes an hour and
    /// causes negligible disk load. The first scan after a start runs twenty times as fast.
    pub count_ticks: u32,
    /// Rows that are scanned before the member sends any message. In a small state, this immediately finds corruption
    /// that occurred while the member was stopped. The limit keeps a large state from delaying startup.
    pub rows_counted_at_start: usize,
    /// Ticks after which leaving a joint configuration is proposed again.
    pub joint_ticks_max: u32,
    /// Ticks for which a voter in a preferred region must stay caught up before leadership is transferred to it. The
    /// current leader leads for at least twice as long. The wait grows for a region that flaps.
    pub preference_ticks: u32,
    /// Ticks for which an unused copy of the state is kept for members that may need a snapshot.
    pub copy_ticks_max: u32,
}

impl MemberConfig {
    /// For members with a few milliseconds of latency between them, and ticks of 50 ms.
    pub const LAN: Self = Self {
        timing: Timing::LAN,
        segment_bytes: 16 * 1024 * 1024,
        flush_rows_max: 8_000,
        flush_entries_max: 4_000,
        flush_ticks_max: 20,
        log_entries_kept: 10_000,
        log_bytes_max: 64 * 1024 * 1024,
        uncommitted_bytes_max: 64 * 1024 * 1024,
        digest_entries: 1_000,
        digest_ms: 60_000,
        count_ticks: 20,
        rows_counted_at_start: 50_000,
        joint_ticks_max: 40,
        preference_ticks: 600,
        copy_ticks_max: 1_200,
    };
    /// For a cluster's only member, which is opened briefly and never ticked: small log segments, no entries kept for
    /// peers, and no row scan, since there is no other replica to repair from.
    pub const ALONE: Self =
        Self { segment_bytes: 1024 * 1024, log_entries_kept: 0, rows_counted_at_start: 0, ..Self::LAN };
    /// For members with up to 200 ms of latency between them, and ticks of 100 ms.
    pub const WAN: Self = Self { timing: Timing::WAN, ..Self::LAN };

    /// Returns the parameters of the Raft node.
    pub(super) const fn group(&self) -> GroupConfig {
        GroupConfig { timing: self.timing, uncommitted_bytes_max: self.uncommitted_bytes_max }
    }
}
