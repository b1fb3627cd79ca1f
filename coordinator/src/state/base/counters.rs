//! Counters that are updated as rows change, so that no status query needs a scan.
//!
//! A counter's position in the list is its key, so the list is append-only.

use crate::state::base::context::Context;
use crate::state::base::rows::{Key, Rows, Unreadable};
use crate::state::base::tables::tables;

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Identifies a counter.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(u8)]
        pub enum Counter { $($(#[$doc])* $name,)* }

        impl Counter {
            /// All counters in the order of their keys.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];
        }
    };
}

counters! {
    /// Client sessions that are open.
    ClientSessions,
    /// The day of cluster time up to which expired client sessions have been removed.
    SessionsSweptDay,
    /// Events in the audit log.
    AuditEvents,
    /// Members that are not removed.
    Members,
    /// Join tokens that can still be spent.
    TokensOpen,
    /// Certificates issued.
    Certificates,
    /// The newest version of the deny-list.
    DenyVersion,
    /// Depots that accept packs.
    DepotsActive,
    /// Depots that are being drained.
    DepotsDraining,
    /// Depots that are marked as lost.
    DepotsLost,
    /// Agents that are not retired.
    Agents,
    /// Sources.
    Sources,
    /// Sources that are paused.
    SourcesPaused,
    /// Queued runs.
    RunsQueued,
    /// Runs in progress.
    RunsRunning,
    /// Total number of successful runs.
    RunsSucceeded,
    /// Total number of failed runs.
    RunsFailed,
    /// Upload sessions that are live.
    UploadsLive,
    /// Snapshots committed.
    Snapshots,
    /// Snapshots that are protected.
    SnapshotsProtected,
    /// Increases when the set of compliant or trusted depots changes. If a pack's copies were last checked against the
    /// backup policy under an older version, they are checked again.
    PlacementVersion,
    /// Operators, auditors included.
    Operators,
    /// Operators with the role `operator`.
    OperatorsInCharge,
    /// Entries of the deny-list.
    Denials,
    /// Entries that have been removed from the deny-list.
    DenialsEnded,
    /// The day of cluster time up to which expired deny-list entries have been removed.
    DenialsSweptDay,
    /// The (caller, action) pairs whose denied requests are counted separately.
    RefusalsKept,
    /// The window of cluster time up to which the counts of denied requests have been written to the audit log.
    RefusalsSweptWindow,
}

impl Key for Counter {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let [number] = bytes else { return None };
        Self::ALL.get(usize::from(*number)).copied()
    }
}

tables! {
    /// Counters.
    Counters = COUNTERS: Counter => u64;
}

/// The value of a counter.
pub fn count(rows: &Rows, counter: Counter) -> Result<u64, Unreadable> {
    Ok(rows.get::<Counters>(&counter)?.unwrap_or_default())
}

impl Context<'_> {
    /// The value of a counter.
    pub(in crate::state) fn count(&self, counter: Counter) -> Result<u64, Unreadable> {
        Ok(self.change.get::<Counters>(&counter)?.unwrap_or_default())
    }

    /// Sets a counter.
    pub(in crate::state) fn set_count(&mut self, counter: Counter, number: u64) -> Result<(), Unreadable> {
        self.change.put::<Counters>(&counter, &number)
    }

    /// Increments a counter, and returns the new value.
    pub(in crate::state) fn count_up(&mut self, counter: Counter) -> Result<u64, Unreadable> {
        let number = self.count(counter)?.saturating_add(1);
        self.set_count(counter, number)?;
        Ok(number)
    }

    /// Decrements a counter.
    pub(in crate::state) fn count_down(&mut self, counter: Counter) -> Result<(), Unreadable> {
        let number = self.count(counter)?.saturating_sub(1);
        self.set_count(counter, number)
    }
}
