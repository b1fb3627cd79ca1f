//! The deletion delay: a depot with `delete_after_s` keeps every file for that long after it was ordered to delete it.
//!
//! The delay is measured in *counted time*, which the depot reads from its monotonic clock while it runs. No message and
//! no wall clock can advance it, and a lost or corrupt file only makes the wait start again. An order that ends, as when a
//! jurisdiction is allowed again, is forgotten.
//!
//! ```text
//!   path in DIR                 contents
//!   deletions/clock             the counted time, in milliseconds
//!   deletions/<source>.json     what is to be deleted of a source, and since when
//!   deletions/withdrawn         exists while the host's operator has withdrawn all deletions
//! ```

mod ledger;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ledger::Ledger;
pub(crate) use ledger::{Admission, Scope};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::time::{MonotonicTime, WallTime};
use strongroom_host::problems::{Kind, Problem};
use strongroom_host::{Home, chain_of};
use strongroom_platform::clock::{Clock, pause};
use strongroom_retention::{DAY_MS, HOUR_MS, later};

use crate::server::Refusal;

const DIRECTORY: &str = "deletions";
const CLOCK: &str = "deletions/clock";
pub(crate) const WITHDRAWN: &str = "deletions/withdrawn";
/// How often the counted time is saved. A restart makes deletions wait this much longer.
const SAVE_INTERVAL: Duration = Duration::from_mins(1);
/// The ledger of the cluster's state backups, which belong to no source.
pub(crate) const CLUSTER: SourceId = SourceId([0; 16]);

/// A depot's delay, and the deletions that wait for it.
pub(crate) struct DeletionDelay {
    home: Home,
    delay_ms: u64,
    clock: Arc<dyn Clock>,
    /// The counted time at this moment of the monotonic clock.
    start: (u64, MonotonicTime),
    ledgers: Mutex<BTreeMap<SourceId, Ledger>>,
}

impl DeletionDelay {
    /// Continues from the files in the depot's directory.
    pub(crate) fn open(home: &Home, seconds: u32, clock: Arc<dyn Clock>) -> Self {
        let (counted_ms, ledgers) = load(home);
        let start = (counted_ms, clock.monotonic());
        Self { home: home.clone(), delay_ms: u64::from(seconds) * 1_000, clock, start, ledgers: Mutex::new(ledgers) }
    }

    fn counted_ms(&self) -> u64 {
        let running = self.clock.monotonic().since(self.start.1).as_millis();
        self.start.0.saturating_add(u64::try_from(running).unwrap_or(u64::MAX))
    }

    fn ledgers(&self) -> MutexGuard<'_, BTreeMap<SourceId, Ledger>> {
        self.ledgers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Saves the counted time at intervals, if the depot has a delay.
    pub(crate) async fn keep_counting(delay: Option<Arc<Self>>) {
        while let Some(delay) = &delay {
            pause(SAVE_INTERVAL.min(delay.interval())).await;
            delay.save_clock();
        }
    }

    fn save_clock(&self) {
        self.save(CLOCK, &self.counted_ms().to_string());
    }

    /// A failure is harmless for the data, and a full volume must not prevent the deletions that are due.
    fn save(&self, path: &str, text: &str) {
        if let Err(error) = self.home.write(path, text) {
            tracing::warn!(path, error = chain_of(&error), "pending deletions were not saved, and may wait longer");
        }
    }

    /// The longest interval between two checks for deletions that have become due.
    pub(crate) fn interval(&self) -> Duration {
        Duration::from_millis((self.delay_ms / 4).clamp(1_000, 6 * HOUR_MS))
    }

    /// The earliest time at which this depot would carry out an order that it received now.
    pub(crate) fn earliest_deletion(&self) -> WallTime {
        later(self.clock.wall(), self.delay_ms)
    }

    /// The wall-clock time after a wait. It is rounded up, so that repeated reports to the coordinator are equal.
    pub(crate) fn end_of(&self, wait_ms: u64) -> WallTime {
        let step_us = (self.delay_ms / 16).clamp(1_000, HOUR_MS).cast_signed() * 1_000;
        WallTime((later(self.clock.wall(), wait_ms).0.div_euclid(step_us) + 1).saturating_mul(step_us))
    }

    /// Records the files of a scope that are to be deleted now, with their sizes, and returns those that have waited.
    /// `is_alarming` gets the size of the files that were ordered within the last day.
    pub(crate) fn admit(
        &self,
        source: SourceId,
        scope: Scope,
        ordered: &BTreeMap<String, u64>,
        is_alarming: impl FnOnce(u64) -> bool,
    ) -> Result<Admission, Refusal> {
        let (now_ms, mut ledgers) = (self.counted_ms(), self.ledgers());
        if ordered.is_empty() && !ledgers.get(&source).is_some_and(|it| it.has(scope)) {
            return Ok(Admission::default());
        }
        let is_withdrawn = is_withdrawn(&self.home);
        let ledger = ledgers.entry(source).or_default();
        let before = ledger.clone();
        if is_withdrawn {
            ledger.restart(now_ms);
        }
        let admission = ledger.admit(scope, ordered, now_ms, self.delay_ms);
        if admission.has_new && is_alarming(admission.recent_bytes) && ledger.raise_alarm(scope, now_ms) {
            tracing::error!(%source, finding = Kind::DELETION_PENDING.name, "this depot was ordered to {}", scope.order());
        }
        if *ledger != before {
            self.save_clock();
            self.save(&format!("{DIRECTORY}/{source}.json"), &serde_json::to_string(ledger).unwrap_or_default());
        }
        if is_withdrawn && !ordered.is_empty() {
            return Err(Refusal::new(Code::DeletionRefused, "deletions are withdrawn on this depot's host"));
        }
        Ok(admission)
    }

    /// Forgets the order of a scope, which has ended.
    pub(crate) fn cancel(&self, source: SourceId, scope: Scope) {
        drop(self.admit(source, scope, &BTreeMap::new(), |_| false));
    }

    /// Selects the outdated state backups to keep: one for each day of the delay. `outdated` has the oldest first.
    pub(crate) fn state_backups_to_keep(&self, outdated: &[String]) -> BTreeSet<String> {
        let known = self.ledgers().get(&CLUSTER).map_or_default(|it| it.ordered(Scope::StateBackups));
        let is_recent = known.values().any(|since_ms| self.counted_ms().saturating_sub(*since_ms) < DAY_MS);
        let kept = outdated.iter().filter(|it| known.contains_key(*it)).chain(outdated.last().filter(|_| !is_recent));
        let kept: BTreeMap<String, u64> = kept.map(|name| (name.clone(), 0)).collect();
        let due = self.admit(CLUSTER, Scope::StateBackups, &kept, |_| false).unwrap_or_default().due;
        kept.into_keys().filter(|it| !due.contains(it)).collect()
    }

    /// The deletions that a person should know of. Each is reported for a day.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        if is_withdrawn(&self.home) {
            return vec![Kind::DELETION_WITHDRAWN.problem("it deletes nothing, because its deletions were withdrawn")];
        }
        let (now_ms, mut problems) = (self.counted_ms(), Vec::new());
        for (source, ledger) in self.ledgers().iter() {
            for it in ledger.summaries(now_ms, self.delay_ms).filter(|it| it.is_alarming) {
                let (order, until) = (it.scope.order(), self.end_of(it.wait_ms).to_rfc3339());
                let message = format!("it was ordered to {order} of source {source}, and waits until {until}");
                problems.push(Kind::DELETION_PENDING.problem(message));
            }
        }
        problems
    }
}

/// A marker that can't be read counts as present.
pub(crate) fn is_withdrawn(home: &Home) -> bool {
    home.path().join(WITHDRAWN).try_exists().unwrap_or(true)
}

/// The counted time and the ledgers.
pub(crate) fn load(home: &Home) -> (u64, BTreeMap<SourceId, Ledger>) {
    let read = |path: &str| home.read_if_there(path).ok().flatten();
    let counted_ms = read(CLOCK).and_then(|text| text.trim().parse().ok()).unwrap_or_default();
    let ledger_of = |entry: std::fs::DirEntry| {
        let source = entry.file_name().to_str()?.strip_suffix(".json")?.parse().ok()?;
        let mut ledger: Ledger = serde_json::from_slice(&std::fs::read(entry.path()).ok()?).ok()?;
        ledger.limit_to(counted_ms);
        Some((source, ledger))
    };
    let entries = std::fs::read_dir(home.path().join(DIRECTORY)).into_iter().flatten().flatten();
    (counted_ms, entries.filter_map(ledger_of).collect())
}
