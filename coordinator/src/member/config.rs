//! A member's tuning parameters.

use crate::raft::{GroupConfig, Timing};

/// A member's tuning parameters. All of them may differ between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberConfig {
    /// Raft heartbeat and election timing.
    pub timing: Timing,
    /// Size of a Raft log segment file. Larger segments mean fewer files; smaller ones free disk space sooner.
    pub segment_bytes: u64,
    /// The number of changed state rows that triggers a flush to the state store. Limits memory use, and how much of
    /// the Raft log is replayed after a crash.
    pub flush_rows_max: usize,
    /// The number of applied Raft log entries that triggers a flush to the state store, even if few state rows changed.
    pub flush_entries_max: u64,
    /// The maximum number of ticks before changed state rows are flushed to the state store.
    pub flush_ticks_max: u32,
    /// The number of Raft log entries to keep after their changes are flushed, so that a briefly absent member can
    /// catch up without a Raft snapshot.
    pub log_entries_kept: u64,
    /// The size limit of the Raft log's entries. Above it, compaction removes all flushed entries, regardless of
    /// `log_entries_kept`.
    pub log_bytes_max: usize,
    /// Maximum bytes of uncommitted entries on a leader. Further proposals are rejected, which bounds memory use.
    pub uncommitted_bytes_max: u64,
    /// The number of Raft log entries between two comparisons of the members' state digests.
    pub digest_entries: u64,
    /// The cluster time between two comparisons of the members' state digests, for clusters that commit few log
    /// entries.
    pub digest_ms: u64,
    /// Ticks between two steps of the background scan for corrupt state rows. At a thousand rows a second, scanning a
    /// large state takes an hour and causes negligible disk load. The first scan after the member starts runs twenty
    /// times as fast.
    pub count_ticks: u32,
    /// The maximum number of state rows that are checked for corruption at startup, before the member sends any
    /// message. In a small state, this immediately finds corruption that occurred while the member was stopped. The
    /// limit keeps a large state from delaying startup.
    pub rows_counted_at_start: usize,
    /// The number of ticks that a Raft joint configuration may last before the leader again proposes leaving it.
    pub joint_ticks_max: u32,
    /// Ticks for which a voter in a preferred region must stay caught up before leadership is transferred to it. The
    /// current leader must also have led for at least twice this many ticks. The wait grows for a region that
    /// repeatedly fails.
    pub preference_ticks: u32,
    /// The number of ticks for which an unused copy of the state store is kept, in case another member needs it as a
    /// Raft snapshot.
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
    /// The settings for a cluster's only member when it is opened briefly and receives no ticks. Raft log segments are
    /// small, and no entries are kept for peers. The startup scan for corruption is skipped, since there is no other
    /// replica to repair from.
    pub const ALONE: Self =
        Self { segment_bytes: 1024 * 1024, log_entries_kept: 0, rows_counted_at_start: 0, ..Self::LAN };
    /// For members with up to 200 ms of latency between them, and ticks of 100 ms.
    pub const WAN: Self = Self { timing: Timing::WAN, ..Self::LAN };

    /// Returns the parameters of the Raft node.
    pub(super) const fn group(&self) -> GroupConfig {
        GroupConfig { timing: self.timing, uncommitted_bytes_max: self.uncommitted_bytes_max }
    }
}
