//! The durable state of a transaction log follower, and the choice of its next step.

use serde::{Deserialize, Serialize};
use strongroom_connector::log::Bookmark;
use strongroom_core::id::{BlobId, SnapshotId};
use strongroom_core::time::WallTime;
use strongroom_journal::Gap;
use strongroom_retention::{DAY_MS, elapsed_ms};

use super::interval::Interval;
use super::loss::Loss;

/// A replication slot, or for MySQL the moment from which the binlog is followed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Slot {
    /// Distinguishes the slot from earlier slots of the same name.
    pub created: WallTime,
    /// The source's URL without secrets.
    pub url: String,
}

/// A snapshot from which the journal can continue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Base {
    pub snapshot: SnapshotId,
    pub sequence: u64,
    /// The replication slot that existed before the snapshot's consistent view was opened.
    pub slot: Slot,
    /// The snapshot's corrected time.
    pub time: WallTime,
    pub is_complete: bool,
    /// The id of the snapshot's `sequences` blob.
    pub sequences: Option<BlobId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    pub slot: Option<Slot>,
    pub interval: Option<Interval>,
    /// Whether part of the transaction log has been lost since the journal's base snapshot.
    pub needs_full_scan: bool,
    /// What the readers of this slot have seen, up to the saved parts at least.
    #[serde(default)]
    pub bookmark: Bookmark,
    /// The previous interval of this slot. A promoted replica may lack transactions from before the newest snapshot.
    #[serde(default)]
    pub earlier: Option<Interval>,
    #[serde(default)]
    pub losses: Vec<Loss>,
}

/// The current facts about the source on this host, from which the log follower chooses its next step.
#[derive(Clone, Copy)]
pub(super) struct Observed<'a> {
    pub url: &'a str,
    pub newest: Option<SnapshotId>,
    /// The journal starting point that a backup saved under the newest snapshot sequence number. That backup may have
    /// failed after saving it.
    pub offered: Option<&'a Base>,
    pub is_capturing: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Begin(Base),
    End(Gap),
    CreateSlot,
    AwaitSnapshot,
    Follow,
}

impl State {
    pub(super) fn next_step(&self, observed: Observed<'_>) -> Step {
        let Observed { url, newest, offered, is_capturing } = observed;
        if self.slot.as_ref().is_some_and(|slot| slot.url != url) {
            return Step::End(Gap::log_lost("the source's URL changed"));
        }
        let is_open = self.interval.as_ref().is_some_and(|it| it.gap.is_none());
        if is_capturing {
            return if is_open { Step::Follow } else { Step::AwaitSnapshot };
        }
        if self.interval.as_ref().map(|it| it.base.snapshot) != newest {
            if let Some(base) = offered.filter(|it| Some(it.snapshot) == newest && Some(&it.slot) == self.slot.as_ref())
            {
                return Step::Begin(base.clone());
            }
            if is_open {
                return Step::End(Gap::new("the journal can't continue from the newest snapshot"));
            }
        }
        // A replication slot advances only at `Mark` entries, so replace the slot if the last journal interval had
        // none. If every interval ended before its first mark, the slot would retain ever more WAL.
        let is_stuck = |slot| self.interval.as_ref().is_some_and(|it| it.until.is_none() && &it.base.slot == slot);
        match &self.slot {
            _ if is_open => Step::Follow,
            Some(slot) if !is_stuck(slot) => Step::AwaitSnapshot,
            _ => Step::CreateSlot,
        }
    }

    pub(super) fn begin(&mut self, base: Base) {
        // After a long interval, its records could outlast the retention here.
        let is_recent = |it: &Interval| it.base.slot == base.slot && elapsed_ms(it.base.time, base.time) < DAY_MS;
        self.earlier = self.interval.take().filter(is_recent);
        (self.interval, self.needs_full_scan) = (Some(Interval::new(base)), false);
    }

    /// Ends the current journal interval with a gap. Returns the interval's final encoded entries, or `None` if no
    /// interval was open.
    pub(super) fn end(&mut self, gap: Gap) -> Option<Vec<u8>> {
        if gap.is_log_lost {
            (self.slot, self.needs_full_scan) = (None, true);
        }
        self.interval.as_mut().filter(|it| it.gap.is_none()).map(|interval| interval.end(gap))
    }
}
