//! Records the GTIDs of the newest journalled transactions, in order, for a bookmark.
//!
//! The stored form is a list of runs with consecutive numbers: `ORIGIN=FIRST+COUNT,SKIPPED+COUNT,SKIPPED ORIGIN=…`. A count
//! of 1 is left out, so a transaction takes two or three bytes even if other databases use the numbers in between.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;
use std::ops::RangeInclusive;

use strongroom_core::time::WallTime;
use strongroom_journal::{Commit, Position};

use crate::place::gtid::{Gtid, History};

/// The names of the bookmark's entries.
const RUNS: &str = "gtids";
const POSITION: &str = "position";
const TIME: &str = "time";
const ORIGINS: &str = "origins";
const OWN_ID: &str = "own_id";

const RUNS_MAX: usize = 2048;
const RUNS_BYTES_MAX: usize = 6 << 10;
const ORIGINS_MAX: usize = 32;

/// Transactions of one origin that were journalled one after the other.
#[derive(Debug, PartialEq, Eq)]
struct Run {
    origin: String,
    first: u64,
    last: u64,
}

/// The newest journalled transactions of one binlog.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Trail {
    runs: VecDeque<Run>,
    /// The end of the last transaction. One that ends no later is being read for the second time.
    position: Position,
    /// The commit time of the last transaction, in Unix seconds.
    pub(super) time: u64,
    /// The origins in the followed server's history, by which a relative of it is recognised.
    origins: BTreeSet<String>,
    /// The followed server's [`History::own_id`].
    pub(super) own_id: String,
}

impl Trail {
    /// Evidence that can't be read counts as none.
    pub(super) fn of(evidence: &BTreeMap<String, String>) -> Self {
        let entry = |name: &str| evidence.get(name).map_or("", String::as_str);
        Self {
            runs: parse_runs(entry(RUNS)).unwrap_or_default(),
            position: Position(entry(POSITION).parse().unwrap_or(0)),
            time: entry(TIME).parse().unwrap_or(0),
            origins: entry(ORIGINS).split_whitespace().map(str::to_owned).collect(),
            own_id: entry(OWN_ID).to_owned(),
        }
    }

    pub(super) fn to_evidence(&self) -> BTreeMap<String, String> {
        let (mut runs, mut kept) = (self.format_runs(self.runs.len()), self.runs.len());
        while runs.len() > RUNS_BYTES_MAX {
            kept = kept * 3 / 4;
            runs = self.format_runs(kept);
        }
        let origins = self.origins.iter().map(String::as_str).collect::<Vec<_>>().join(" ");
        let (position, time) = (self.position.0.to_string(), self.time.to_string());
        [(RUNS, runs), (POSITION, position), (TIME, time), (ORIGINS, origins), (OWN_ID, self.own_id.clone())]
            .map(|(name, value)| (name.to_owned(), value))
            .into()
    }

    /// Notes the server that is followed.
    pub(super) fn follow(&mut self, history: &History) {
        self.origins = history.executed.origins().take(ORIGINS_MAX).map(str::to_owned).collect();
        self.own_id.clone_from(&history.own_id);
    }

    /// Adds a transaction. One without a GTID can't be looked for, so those before it can no longer be counted.
    pub(super) fn push(&mut self, commit: Commit, gtid: Option<Gtid>) {
        if commit.position <= self.position {
            return;
        }
        (self.position, self.time) = (commit.position, seconds(commit.time));
        let Some(Gtid { origin, number }) = gtid else { return self.runs.clear() };
        match self.runs.back_mut() {
            Some(run) if run.origin == origin && run.last.checked_add(1) == Some(number) => run.last = number,
            _ => self.runs.push_back(Run { origin, first: number, last: number }),
        }
        if self.runs.len() > RUNS_MAX {
            self.runs.pop_front();
        }
    }

    /// Whether the followed server had transactions of this origin.
    pub(super) fn knows(&self, origin: &str) -> bool {
        self.origins.contains(origin) || self.runs.iter().any(|run| run.origin == origin)
    }

    /// Counts the transactions after the last one that a server has. `last_among` finds that within a run.
    pub(super) fn count_after(&self, last_among: impl Fn(&str, &RangeInclusive<u64>) -> Option<u64>) -> u64 {
        let mut count = 0;
        for run in self.runs.iter().rev() {
            if let Some(last) = last_among(&run.origin, &(run.first..=run.last)) {
                return count + (run.last - last);
            }
            count += run.last - run.first + 1;
        }
        count
    }

    fn format_runs(&self, newest: usize) -> String {
        let (mut text, mut previous) = (String::new(), None::<&Run>);
        for run in self.runs.iter().skip(self.runs.len() - newest) {
            let _ = match previous.replace(run).filter(|it| it.origin == run.origin && it.last < run.first) {
                Some(previous) => write!(text, ",{}", run.first - previous.last - 1),
                None => write!(text, " {}={}", run.origin, run.first),
            };
            if run.last > run.first {
                let _ = write!(text, "+{}", run.last - run.first + 1);
            }
        }
        text.trim_start().to_owned()
    }
}

fn seconds(time: WallTime) -> u64 {
    u64::try_from(time.0 / 1_000_000).unwrap_or(0)
}

fn parse_runs(text: &str) -> Option<VecDeque<Run>> {
    let mut runs = VecDeque::new();
    for group in text.split_whitespace() {
        let ((origin, list), mut next) = (group.split_once('=')?, 0_u64);
        for run in list.split(',') {
            let (skipped, count) = run.split_once('+').unwrap_or((run, "1"));
            let first = next.checked_add(skipped.parse().ok()?)?;
            next = first.checked_add(count.parse().ok().filter(|count| *count > 0)?)?;
            runs.push_back(Run { origin: origin.to_owned(), first, last: next - 1 });
        }
    }
    Some(runs)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::place::gtid::GtidSet;

    fn push_all(trail: &mut Trail, gtids: impl IntoIterator<Item = (&'static str, u64)>) {
        for (position, (origin, number)) in (1..).zip(gtids) {
            let commit = Commit { position: Position(position), time: WallTime(7_000_000) };
            trail.push(commit, Some(Gtid { origin: origin.to_owned(), number }));
        }
    }

    fn lacking(trail: &Trail, executed: &str) -> u64 {
        let executed = GtidSet::parse(executed);
        trail.count_after(|origin, numbers| executed.last_among(origin, numbers))
    }

    proptest! {
        #[test]
        fn evidence_is_read_back(gtids in vec((prop_oneof![Just("0-1"), Just("uuid:tag")], 1..9_u64), 0..40)) {
            let mut trail = Trail::default();
            push_all(&mut trail, gtids);
            prop_assert_eq!(Trail::of(&trail.to_evidence()), trail);
        }
    }

    #[test]
    fn only_journalled_transactions_count_and_each_once() {
        let mut trail = Trail::default();
        for read in [3, 5] {
            push_all(&mut trail, [3, 4, 5, 9, 12].map(|number| ("0-1", number)).into_iter().take(read));
        }
        assert_eq!(["0-1-12", "0-1-11", "0-1-4,0-2-99", "0-1-2"].map(|it| lacking(&trail, it)), [0, 1, 3, 5]);
    }

    #[test]
    fn the_evidence_is_bounded_and_keeps_the_newest_transactions() {
        for (origins, kept_min) in [(["0-1", "0-1"], 2000), (["0-1", "0-2"], 400)] {
            let mut trail = Trail::default();
            push_all(&mut trail, origins.into_iter().cycle().zip((1..=9000).map(|number| number * 7)));
            let evidence = trail.to_evidence();
            assert!(evidence[RUNS].len() <= RUNS_BYTES_MAX);
            assert!(lacking(&Trail::of(&evidence), "") >= kept_min);
            assert_eq!(lacking(&Trail::of(&evidence), "0-1-62930,0-2-62930"), 10);
        }
    }
}
