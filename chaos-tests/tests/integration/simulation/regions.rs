//! Members, agents and depots together, under region loss, partitions and clock faults.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_chaos_tests::invariants::InvariantViolation;
use strongroom_chaos_tests::sites::regions::{Plan, run};

use super::{COVERING_SEEDS, log_if_asked, seeds};

/// The events that must each occur at least once when a large range of seeds is simulated.
const EVENTS: [&str; 16] = [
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
    "corrupt pack",
    "deleted file",
    "repaired damage",
    "lasting damage",
];

/// The events that must each occur at least once when a large range of seeds is simulated with retention enabled.
const RETENTION_EVENTS: [&str; 10] = [
    "gap after a retained snapshot",
    "collected snapshot",
    "hold",
    "undo",
    "restore that outlasted the trash",
    "resumed deletion",
    "killed depot",
    "released copies",
    "wrong clock",
    "move",
];

#[test]
fn every_seed_keeps_snapshots_compliant_and_unforked() {
    run_all(Plan::from_seed, &EVENTS);
}

#[test]
fn slow_every_seed_keeps_retained_snapshots_restorable_and_frees_the_others() {
    run_all(Plan::with_retention, &RETENTION_EVENTS);
}

#[expect(clippy::print_stdout, reason = "a test shows what its seeds have covered")]
fn run_all(plan: fn(u64) -> Plan, expected: &[&str]) {
    log_if_asked();
    let (mut events, mut elapsed, mut failed) = (BTreeMap::new(), Duration::ZERO, Vec::new());
    for seed in seeds() {
        let run = std::panic::catch_unwind(|| run(plan(seed)));
        match run.unwrap_or_else(|_| Err(InvariantViolation::new("panic", "something panicked".to_owned()))) {
            Ok(report) => {
                elapsed += report.elapsed;
                report.events.into_iter().for_each(|(kind, count)| *events.entry(kind).or_insert(0) += count);
            }
            Err(broken) => failed.push(format!("seed {seed}: {broken}")),
        }
    }
    println!("{} virtual hours, {events:?}", elapsed.as_secs() / 3_600);
    assert!(failed.is_empty(), "{} seeds failed:\n{}", failed.len(), failed.join("\n"));
    assert!(seeds().count() < COVERING_SEEDS || expected.iter().all(|kind| events.contains_key(kind)), "{events:?}");
}

#[test]
fn slow_a_seed_always_gives_the_same_outages() {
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

#[test]
fn a_depot_that_failed_verification_does_not_count_for_snapshots_that_it_never_had() {
    for seed in [169, 482] {
        assert_eq!(run(Plan::from_seed(seed)).err().map(|broken| broken.to_string()), None, "seed {seed}");
    }
}
