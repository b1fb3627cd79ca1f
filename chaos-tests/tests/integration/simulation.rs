//! Seeded simulations of a coordinator cluster.
//!
//! `STRONGROOM_SEEDS=FROM..TO` overrides the default seeds. A failure prints its seed.

mod regions;
mod sites;

use std::env;

use strongroom_chaos_tests::invariants::InvariantViolation;
use strongroom_chaos_tests::world::{MS, Plan, World, stands_still};

/// The default seeds.
const SEEDS: std::ops::Range<u64> = 0..10;
/// A range of this many seeds must cover every kind of fault and command. `scripts/check.sh --full seeds` runs such
/// ranges.
const COVERING_SEEDS: usize = 300;
/// The number of command kinds that must each succeed at least once in a range of `COVERING_SEEDS` seeds. The
/// linearizability test's writes are not counted.
const ACTIONS: usize = 18;

pub(crate) fn seeds() -> std::ops::Range<u64> {
    let Ok(chosen) = env::var("STRONGROOM_SEEDS") else { return SEEDS };
    let range = chosen.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    assert!(range.is_some(), "STRONGROOM_SEEDS is FROM..TO, not {chosen}");
    range.unwrap_or(SEEDS)
}

/// Enables logging, filtered by `RUST_LOG`, when seeds are selected explicitly.
fn log_if_asked() {
    if env::var_os("STRONGROOM_SEEDS").is_some() {
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        drop(tracing_subscriber::fmt().with_env_filter(filter).without_time().with_ansi(false).try_init());
    }
}

#[test]
fn a_fault_free_cluster_serves_its_clients() {
    let report = World::new(Plan::calm(1, 20_000 * MS)).run().unwrap_or_else(|broken| panic!("{broken}"));
    println!("{report:?}");
    assert!(report.answered > 100, "{report:?}");
}

#[test]
fn slow_a_fault_free_cluster_needs_few_events_per_virtual_second() {
    let report = World::new(Plan::modest(1, 300_000 * MS)).run().unwrap_or_else(|broken| panic!("{broken}"));
    println!("{} virtual ms, {} events, {} answers", report.elapsed / MS, report.events, report.answered);
    let clients_alone = Plan { has_staff: false, ..Plan::modest(1, 300_000 * MS) };
    let alone = World::new(clients_alone).run().unwrap_or_else(|broken| panic!("{broken}"));
    println!("{} events without those who ask for more than registers", alone.events);
    assert!(4 * report.events <= 5 * alone.events, "{} events, and {} alone", report.events, alone.events);
    assert!(report.answered > 300, "{report:?}");
    // Bound the number of simulation events, which determines the test's run time. The expected events are ticks,
    // heartbeats, heartbeat responses, and the Raft log entries of a few requests.
    assert!(report.events < 200 * report.elapsed / (1_000 * MS), "{report:?}");
}

#[test]
fn a_seed_always_gives_the_same_run() {
    for seed in [3, 14] {
        let run = || World::new(Plan::from_seed(seed)).run().map(|report| (report.trace, report.events));
        assert_eq!(run().unwrap_or_else(|broken| panic!("{broken}")), run().unwrap());
    }
}

/// The environment variable that makes the replay test run only the given seed and print the resulting trace.
const REPLAYED: &str = "STRONGROOM_REPLAYED_SEED";

#[test]
fn slow_a_seed_gives_the_same_run_in_every_process() {
    if let Ok(seed) = env::var(REPLAYED) {
        let report =
            World::new(Plan::from_seed(seed.parse().unwrap())).run().unwrap_or_else(|broken| panic!("{broken}"));
        println!("\nrun {} {:?} {}", report.events, report.faults, blake3::Hash::from(report.trace));
        return;
    }
    let in_a_process = |seed: u64| {
        let mut program = std::process::Command::new(env::current_exe().unwrap());
        program.args(["--exact", "simulation::slow_a_seed_gives_the_same_run_in_every_process", "--nocapture"]);
        let output = program.env(REPLAYED, seed.to_string()).output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let run = stdout.lines().find(|line| line.starts_with("run ")).map(str::to_owned);
        run.unwrap_or_else(|| panic!("seed {seed}: {stdout}{}", String::from_utf8_lossy(&output.stderr)))
    };
    let runs: Vec<[String; 2]> = (0..12).map(|seed| [in_a_process(seed), in_a_process(seed)]).collect();
    for (seed, [first, again]) in runs.iter().enumerate() {
        assert_eq!(first, again, "seed {seed}");
    }
    let faults = |kind: &str| runs.iter().filter(|[run, _]| run.contains(kind)).count();
    for kind in ["kill", "power cut", "pause", "wrong clocks"] {
        assert!(faults(kind) > 0, "no run has a {kind}: {runs:?}");
    }
}

#[test]
fn slow_a_process_paused_for_a_minute_violates_no_invariant() {
    let (mut leaders, mut others) = (0, 0);
    for seed in 0..12 {
        let run = World::new(Plan::with_standstills(seed)).run();
        let report = run.unwrap_or_else(|broken| panic!("seed {seed}: {broken}"));
        leaders += report.faults.get("a leader's minute").copied().unwrap_or_default();
        others += report.faults.get("another's minute").copied().unwrap_or_default();
    }
    println!("stood still for a minute: {leaders} leaders, {others} others");
    assert!(leaders >= 5 && others >= 10, "{leaders} leaders and {others} others are too few to say anything");
}

#[test]
fn slow_the_seeds_cover_small_and_large_event_batches() {
    let largest = |seed| World::new(Plan::from_seed(seed)).run().map_or(0, |report| report.batch_largest);
    let batches: Vec<usize> = (0..40).map(largest).collect();
    assert!(batches.contains(&1), "{batches:?}");
    assert!(batches.iter().any(|batch| (2..=8).contains(batch)), "{batches:?}");
    // Require only that some batch has more than 8 events, the limit in plans with medium-sized batches. Few events
    // queue up, because all Raft log entries that one event loop iteration sends to a member travel in a single
    // message.
    assert!(batches.iter().any(|batch| *batch > 8), "{batches:?}");
}

#[test]
fn every_seed_satisfies_every_invariant() {
    log_if_asked();
    let mut faults = std::collections::BTreeMap::new();
    let mut done = std::collections::BTreeMap::new();
    let (mut answered, mut batch_largest) = (0, 0);
    let mut failed = Vec::new();
    for seed in seeds() {
        // Treat a panic like any other violation, so that its seed is reported.
        let run = std::panic::catch_unwind(|| World::new(Plan::from_seed(seed)).run());
        let run = run.unwrap_or_else(|_| Err(InvariantViolation::new("panic", "a member panicked".to_owned())));
        match run {
            Ok(report) => {
                answered += report.answered;
                batch_largest = batch_largest.max(report.batch_largest);
                for (kind, count) in report.faults {
                    *faults.entry(kind).or_insert(0) += count;
                }
                for (action, count) in report.done {
                    *done.entry(action).or_insert(0) += count;
                }
            }
            Err(broken) => failed.push(format!("seed {seed}: {broken}")),
        }
    }
    println!("{answered} operations, up to {batch_largest} events in a turn, faults {faults:?}, done {done:?}");
    if stands_still() {
        println!("{} seeds failed:\n{}", failed.len(), failed.join("\n"));
        std::process::exit(i32::from(!failed.is_empty()));
    }
    assert!(failed.is_empty(), "{} seeds failed:\n{}", failed.len(), failed.join("\n"));
    assert!(done.len() == ACTIONS || seeds().count() < COVERING_SEEDS, "{done:?}");
}
