//! Fault sweeps: which points are tried, and what their outcomes were.
//!
//! A sweep tries a fixed sample of its points, or all of them when `STRONGROOM_COMPLETE_SWEEPS` is set, as it is by
//! `scripts/check.sh --full sweeps`.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Mutex;

/// Chooses between a value for the sampled sweep and one for the complete sweep.
///
/// The calling test must have `sweep` in its path, because that is how `--full sweeps` selects it.
pub fn sampled_or_complete<T>(sampled: T, complete: T) -> T {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or_default();
    assert!(test.contains("sweep"), "`{test}` would never run completely: put `sweep` in its name or its module's");
    if std::env::var_os("STRONGROOM_COMPLETE_SWEEPS").is_some() { complete } else { sampled }
}

/// Every `step`-th point, or all points in a complete sweep. Choose a step that shares no factor with the length of a
/// pattern that repeats in the points, such as the number of fault kinds.
pub fn sample<T>(points: impl IntoIterator<Item = T>, step: usize) -> Vec<T> {
    points.into_iter().step_by(sampled_or_complete(step, 1)).collect()
}

/// Outcomes by kind, counted from several threads.
#[derive(Default)]
pub struct Outcomes {
    counts: Mutex<BTreeMap<String, u64>>,
}

impl Outcomes {
    /// Counts one outcome.
    pub fn add(&self, kind: impl Into<String>) {
        *self.counts.lock().unwrap().entry(kind.into()).or_default() += 1;
    }

    /// How many outcomes of a kind were counted.
    pub fn of(&self, kind: &str) -> u64 {
        self.counts.lock().unwrap().get(kind).copied().unwrap_or(0)
    }

    /// Prints what a sweep covered, and notes it for the check that lists all sweeps.
    pub fn report(&self, sweep: &str) {
        let counts = self.counts.lock().unwrap();
        let points: u64 = counts.values().sum();
        let kinds: Vec<String> = counts.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        let line = format!("{sweep}{}: {points} points: {}", sampled_or_complete(" (sample)", ""), kinds.join(", "));
        println!("sweep {line}");
        if let Some(list) = std::env::var_os("STRONGROOM_SWEEPS_FILE") {
            let mut list = std::fs::OpenOptions::new().create(true).append(true).open(list).unwrap();
            writeln!(list, "{line}").unwrap();
        }
    }
}

/// Does the work for all items on as many threads as there are processors.
pub fn side_by_side<T: Sync>(items: &[T], work: impl Fn(&T) + Sync) {
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(8);
    std::thread::scope(|scope| {
        for first in 0..threads {
            let work = &work;
            scope.spawn(move || items.iter().skip(first).step_by(threads).for_each(work));
        }
    });
}
