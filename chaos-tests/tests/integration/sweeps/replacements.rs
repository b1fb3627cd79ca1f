//! Injects a fault at every step of a member replacement, and checks that a member whose state differs from the
//! majority's is detected.

use strongroom_chaos_tests::world::{MS, Plan, Step, World};
use strongroom_platform::disk::Fault;
use strongroom_testkit::sweep::{Outcomes, sample, side_by_side};

/// The seed of the simulation run that is repeated with a fault at each disk operation.
const SEED: u64 = 0;
/// The host whose member is replaced.
const REPLACED: usize = 2;

fn plan() -> Plan {
    Plan::calm(SEED, 9_000 * MS)
}

/// Labels the target of a fault: the leader at the start of the membership change, a follower, or the new member's
/// host.
fn target(step: &Step) -> &'static str {
    match step.host {
        REPLACED => "at the newcomer",
        _ if step.is_leader => "at the leader",
        _ => "at a follower",
    }
}

/// Repeats a member replacement, each time injecting `fault` at a different disk operation that this kind of fault can
/// affect.
fn sweep(name: &str, fault: Fault) {
    let steps = World::new(plan()).steps_of_replacement(REPLACED).unwrap();
    let steps = sample(steps.into_iter().filter(|step| fault.strikes(step.op)), 7);
    let struck = Outcomes::default();
    side_by_side(&steps, |step| {
        let run = World::new(plan()).run_struck(REPLACED, *step, fault);
        assert!(run.is_ok(), "{fault:?} at {step:?}: {run:?}");
        struck.add(target(step));
    });
    struck.report(name);
    for target in ["at the leader", "at a follower", "at the newcomer"] {
        assert!(struck.of(target) > 0, "nothing struck {target}");
    }
}

#[test]
fn slow_a_process_that_dies_at_any_step_of_a_replacement_loses_nothing() {
    sweep("replacement, died", Fault::Kill);
}

#[test]
fn slow_a_sync_that_fails_at_any_step_of_a_replacement_loses_nothing() {
    sweep("replacement, failed to sync", Fault::SyncFails);
}

#[test]
fn slow_a_disk_that_is_full_at_any_step_of_a_replacement_loses_nothing() {
    sweep("replacement, disk full", Fault::NoSpace);
}

#[test]
fn slow_only_the_divergent_member_is_quarantined() {
    for host in 0..3 {
        for seed in 0..10 {
            let run = World::new(Plan::calm(seed, 40_000 * MS)).run_astray(host);
            let found = run.unwrap_or_else(|broken| panic!("seed {seed}, host {host}: {broken}"));
            assert_eq!(found.faults.get("divergence"), Some(&1), "seed {seed}, host {host}: {found:?}");
        }
    }
}
