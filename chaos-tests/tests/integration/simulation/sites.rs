//! Seeded simulations of an agent and its depots.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_chaos_tests::invariants::InvariantViolation;
use strongroom_chaos_tests::sites::{PersistentFault, Plan, Report, run};
use strongroom_core::incident::IncidentKind;

use super::{COVERING_SEEDS, log_if_asked, seeds};

/// Number of fault kinds that a large range of seeds must cover.
const KINDS: usize = 7;

#[test]
fn slow_snapshots_reach_their_depots_without_faults() {
    let report = run(Plan::calm(1)).unwrap_or_else(|broken| panic!("{broken}"));
    println!("{report:?}");
    assert!(report.snapshots > 3 && report.faults.is_empty() && report.incidents.is_empty(), "{report:?}");
}

/// Runs a simulation with regular snapshots and one persistent fault.
fn run_with_persistent_fault(
    ordeal: PersistentFault,
    length: Duration,
    snapshot_gap: Duration,
) -> Result<Report, InvariantViolation> {
    let piece_takes = Duration::from_millis(8);
    let plan = Plan { ordeal: Some(ordeal), copies: 3, length, snapshot_gap, piece_takes, ..Plan::calm(1) };
    run(plan)
}

#[test]
fn slow_a_very_slow_depot_gets_more_connections_and_delays_no_commit() {
    let report =
        run_with_persistent_fault(PersistentFault::SlowDepot, Duration::from_mins(15), Duration::from_secs(10))
            .unwrap();
    assert!(report.snapshots > 50 && report.waited <= 1 && report.lanes_max == 4, "{report:?}");
}

#[test]
fn slow_all_snapshots_are_committed_in_order_after_days_offline() {
    let report =
        run_with_persistent_fault(PersistentFault::NoNetwork, Duration::from_hours(72), Duration::from_hours(2))
            .unwrap();
    assert!(report.waited > 50 && report.waited == report.snapshots, "{report:?}");
}

#[test]
fn forged_receipts_are_reported_and_delay_no_commit() {
    let report =
        run_with_persistent_fault(PersistentFault::FalseReceipts, Duration::from_mins(15), Duration::from_mins(1))
            .unwrap();
    assert!(report.snapshots > 10 && report.waited <= 1, "{report:?}");
    assert!(report.incidents.contains_key(&IncidentKind::FalseReceipt), "{report:?}");
}

#[test]
fn slow_a_seed_always_gives_the_same_deliveries() {
    for seed in 0..20 {
        let run = || run(Plan::from_seed(seed)).unwrap_or_else(|broken| panic!("seed {seed}: {broken}"));
        assert_eq!(run(), run(), "seed {seed}");
    }
}

#[test]
fn slow_every_seed_delivers_every_snapshot_to_its_depots() {
    log_if_asked();
    let (mut snapshots, mut faults, mut failed) = (0, BTreeMap::new(), Vec::new());
    for seed in seeds() {
        // Treat a panic like any other violation, so that its seed is reported.
        let run = std::panic::catch_unwind(|| run(Plan::from_seed(seed)));
        match run.unwrap_or_else(|_| Err(InvariantViolation::new("panic", "something panicked".to_owned()))) {
            Ok(report) => {
                snapshots += report.snapshots;
                for (kind, count) in report.faults {
                    *faults.entry(kind).or_insert(0) += count;
                }
            }
            Err(broken) => failed.push(format!("seed {seed}: {broken}")),
        }
    }
    println!("{snapshots} snapshots, faults {faults:?}");
    assert!(failed.is_empty(), "{} seeds failed:\n{}", failed.len(), failed.join("\n"));
    assert!(faults.len() == KINDS || seeds().count() < COVERING_SEEDS, "{faults:?}");
}
