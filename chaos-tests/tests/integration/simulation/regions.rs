//! Members, agents and depots together, under region loss, partitions and clock faults.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_chaos_tests::invariants::Broken;
use strongroom_chaos_tests::sites::regions::{Plan, run};

use super::{SEEDS, log_if_asked, seeds};

/// The seeds prove little unless each of these occurs in them.
const EVENTS: [&str; 12] = [
    "lost region",
    "lost depot",
    "lost disk",
    "isolated region",
    "cut link",
    "wrong clock",
    "move",
    "move back",
    "cancelled move",
    "fenced agent with unsent snapshots",
    "full snapshot for a substitute",
    "failed verification",
];

#[test]
fn every_seed_keeps_snapshots_compliant_and_unforked() {
    log_if_asked();
    let (mut events, mut elapsed, mut failed) = (BTreeMap::new(), Duration::ZERO, Vec::new());
    for seed in seeds() {
        let run = std::panic::catch_unwind(|| run(Plan::from_seed(seed)));
        match run.unwrap_or_else(|_| Err(Broken::new("panic", "something panicked".to_owned()))) {
            Ok(report) => {
                elapsed += report.elapsed;
                report.events.into_iter().for_each(|(kind, count)| *events.entry(kind).or_insert(0) += count);
            }
            Err(broken) => failed.push(format!("seed {seed}: {broken}")),
        }
    }
    println!("{} virtual hours, {events:?}", elapsed.as_secs() / 3_600);
    assert!(failed.is_empty(), "{} seeds failed:\n{}", failed.len(), failed.join("\n"));
    assert!(seeds().count() < SEEDS.count() || EVENTS.iter().all(|kind| events.contains_key(kind)), "{events:?}");
}

#[test]
fn a_seed_always_gives_the_same_outages() {
    for seed in 0..5 {
        let run = || run(Plan::from_seed(seed)).unwrap_or_else(|broken| panic!("seed {seed}: {broken}"));
        assert_eq!(run(), run(), "seed {seed}");
    }
}

#[test]
fn a_cluster_that_uses_the_forbidden_depot_is_caught() {
    let careless = |seed| run(Plan { countries: &["DE", "FR", "US"], ..Plan::from_seed(seed) }).err();
    assert!((0..20).filter_map(careless).any(|broken| broken.to_string().contains("Ohio holds data")));
}
