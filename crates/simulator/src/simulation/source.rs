//! The state of one source: its snapshots, who holds them, and what has been measured.
//!
//! Snapshots are stamped with the *uptime* of the database, which stands still while the database is down. The age of a
//! snapshot is then the span of changes that it lacks.

use std::collections::BTreeMap;
use std::ops::Range;

use strongroom_failover::plan;

use super::ranges::Ranges;
use crate::scenario::Source;
use crate::table::HostKey;

#[derive(Clone, Copy, Debug)]
pub(super) struct Snapshot {
    /// Negative for the snapshot from before the scenario, which stands for the whole earlier history.
    pub(super) uptime_ms: i64,
    /// The number of the full snapshot that its chain starts with.
    pub(super) base: usize,
    /// The bytes of this snapshot and all earlier ones.
    pub(super) total_bytes: u64,
}

/// What one depot has of a source.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Holding {
    pub(super) depot: HostKey,
    pub(super) held: Ranges,
    /// Whether the agent has sent it a snapshot.
    pub(super) has_upload: bool,
    pub(super) is_uploading: bool,
    pub(super) is_repairing: bool,
    pub(super) is_queued: bool,
}

/// Where the journal of a continuous source goes.
#[derive(Debug, Default)]
pub(super) struct Segments {
    /// The depots that receive it now.
    pub(super) receivers: Vec<HostKey>,
    /// Whether they meet the policy.
    pub(super) is_protected: bool,
    /// The uptime up to which each depot has it.
    pub(super) held_until: BTreeMap<HostKey, i64>,
}

/// How long a condition has held.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stopwatch {
    since_ms: Option<u64>,
    /// The longest uninterrupted time.
    pub(crate) longest_ms: u64,
}

impl Stopwatch {
    /// Updates the condition, and the number of sources for which it holds.
    pub(super) fn set(&mut self, holds: bool, now: u64, sources: &mut usize) {
        self.update(now);
        *sources = *sources + usize::from(holds) - usize::from(self.is_running());
        self.since_ms = holds.then(|| self.since_ms.unwrap_or(now));
    }

    fn update(&mut self, now: u64) {
        self.longest_ms = self.longest_ms.max(self.elapsed(now));
    }

    pub(super) fn elapsed(&self, now: u64) -> u64 {
        self.since_ms.map_or(0, |since| now - since)
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.since_ms.is_some()
    }
}

/// What one seed did to a source.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Measures {
    pub(crate) rpo_ms: u64,
    pub(crate) database_down: Stopwatch,
    pub(crate) unprotected: Stopwatch,
    pub(crate) no_home: Stopwatch,
    pub(crate) data_loss_ms: Option<u64>,
    pub(crate) restore_ms: Option<u64>,
    pub(crate) first_backup_ms: Option<u64>,
    /// What the planner last said, while the database is down.
    pub(crate) planned: Option<plan::Outcome>,
    pub(crate) has_lost_history: bool,
}

#[derive(Debug)]
pub(super) struct SourceState {
    pub(super) agent: HostKey,
    pub(super) standby: Option<HostKey>,
    pub(super) snapshots: Vec<Snapshot>,
    /// The snapshots from this one on are in the agent's spool.
    pub(super) spool_start: usize,
    pub(super) holdings: Vec<Holding>,
    pub(super) depots_before: Vec<HostKey>,
    /// The depots for new snapshots.
    pub(super) targets: Vec<HostKey>,
    pub(super) is_due: bool,
    /// The snapshot that a backup is reading, and when it ends.
    pub(super) reading: Option<(Snapshot, u64)>,
    /// Whether it waits for its restore, or is being restored.
    pub(super) is_planned: bool,
    /// Whether its restore has started, after which its old agent takes no more backups.
    pub(super) is_fenced: bool,
    /// The start of the `failover run` that restores it.
    pub(super) run_at_ms: u64,
    /// The number of the standby's first snapshot, until a depot has it.
    pub(super) first_backup: Option<usize>,
    /// The uptime up to which its changes have been protected.
    pub(super) protected_uptime_ms: i64,
    /// The length of the database's past outages.
    pub(super) downtime_ms: u64,
    pub(super) measures: Measures,
    pub(super) segments: Segments,
}

impl SourceState {
    pub(super) fn new(source: &Source) -> Self {
        Self {
            agent: source.agent,
            standby: source.standby,
            snapshots: Vec::new(),
            spool_start: 0,
            holdings: Vec::new(),
            depots_before: Vec::new(),
            targets: Vec::new(),
            is_due: false,
            reading: None,
            is_planned: false,
            is_fenced: false,
            run_at_ms: 0,
            first_backup: None,
            protected_uptime_ms: 0,
            downtime_ms: 0,
            measures: Measures::default(),
            segments: Segments::default(),
        }
    }

    pub(super) fn uptime_ms(&self, now: u64) -> i64 {
        (now - self.downtime_ms - self.measures.database_down.elapsed(now)).cast_signed()
    }

    /// The span of changes that a snapshot lacks.
    pub(super) fn age_ms(&self, snapshot: usize, now: u64) -> u64 {
        self.snapshots.get(snapshot).map_or(0, |it| self.uptime_ms(now).abs_diff(it.uptime_ms))
    }

    /// Records that the changes up to an uptime are protected.
    pub(super) fn protect(&mut self, uptime_ms: i64, now: u64) {
        self.measures.rpo_ms = self.measures.rpo_ms.max(self.uptime_ms(now).abs_diff(self.protected_uptime_ms));
        self.protected_uptime_ms = self.protected_uptime_ms.max(uptime_ms);
    }

    pub(super) fn set_database_down(&mut self, is_down: bool, now: u64, databases_down: &mut usize) {
        if !is_down {
            self.downtime_ms += self.measures.database_down.elapsed(now);
            self.measures.planned = None;
        }
        self.measures.database_down.set(is_down, now, databases_down);
    }

    pub(super) fn holding(&self, depot: HostKey) -> Option<&Holding> {
        self.holdings.iter().find(|it| it.depot == depot)
    }

    pub(super) fn update_holding(&mut self, depot: HostKey, change: impl FnOnce(&mut Holding)) {
        if let Some(holding) = self.holdings.iter_mut().find(|it| it.depot == depot) {
            return change(holding);
        }
        let held = Ranges::default();
        let mut holding =
            Holding { depot, held, has_upload: false, is_uploading: false, is_repairing: false, is_queued: false };
        change(&mut holding);
        self.holdings.push(holding);
    }

    /// The first run of snapshots within `wanted` that a depot lacks.
    pub(super) fn first_gap(&self, depot: HostKey, wanted: Range<usize>) -> Option<Range<usize>> {
        match self.holding(depot) {
            Some(holding) => holding.held.first_gap(wanted),
            None => Some(wanted).filter(|it| !it.is_empty()),
        }
    }

    /// The snapshots that are needed to restore one.
    pub(super) fn chain(&self, snapshot: usize) -> Range<usize> {
        self.snapshots.get(snapshot).map_or(0, |it| it.base)..snapshot + 1
    }

    /// The newest snapshot of each run that a depot holds, if it holds all that is needed to restore it.
    pub(super) fn complete<'a>(&'a self, holding: &'a Holding) -> impl Iterator<Item = usize> + 'a {
        holding.held.ranges().iter().filter(|it| it.start <= self.chain(it.end - 1).start).map(|it| it.end - 1)
    }

    pub(super) fn bytes(&self, snapshots: &Range<usize>) -> u64 {
        let before =
            |end: usize| end.checked_sub(1).and_then(|last| self.snapshots.get(last)).map_or(0, |it| it.total_bytes);
        before(snapshots.end) - before(snapshots.start)
    }

    pub(super) fn finish(&mut self, now: u64, has_history: bool) -> Measures {
        self.protect(self.protected_uptime_ms, now);
        let measures = &mut self.measures;
        for stopwatch in [&mut measures.database_down, &mut measures.unprotected, &mut measures.no_home] {
            stopwatch.update(now);
        }
        Measures { has_lost_history: !has_history, ..*measures }
    }
}
