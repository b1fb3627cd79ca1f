//! Tests of the scheduler with the real state machine, in simulated time, with agents that connect and disconnect.

mod world;

use proptest::prelude::*;
use serde_json::json;
use strongroom_core::id::{AgentId, SourceId};
use world::{RunBehaviour, World, contract, run_id, source_id};

use super::*;
use crate::state::registry::sources::{DisableSource, PauseSource};
use crate::state::schedule::runs::commands::QueueRun;
use crate::state::schedule::runs::{RunCause, RunOutcome, RunPlan, RunState};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

/// An hourly backup policy with an RPO of two hours.
fn hourly() -> serde_json::Value {
    contract(&json!({"rpo_s": 7200, "cadence": {"every": {"minutes": 60}}}))
}

fn one_source() -> World {
    let mut world = World::new(1);
    world.register(1, 1, &hourly());
    world
}

fn manual_run(source: u8, cause: RunCause) -> QueueRun {
    QueueRun { run: run_id(200), plan: RunPlan { source: source_id(source), period: 0, attempt: 1, cause } }
}

#[test]
fn policy_schedules_runs_and_overdue_time_rises_and_falls() {
    let mut world = one_source();
    world.run_for(3 * HOUR_MS + 10 * MINUTE_MS);
    assert_eq!(world.outcomes(1).len(), 4, "the first at once, then one each hour");
    assert!(world.outlook.plan.debts.is_empty());
    world.behaviour = RunBehaviour::Fails;
    world.run_for(5 * HOUR_MS);
    let debt = world.outlook.plan.debts[0].rpo_debt_s;
    assert!((2 * 3600..4 * 3600).contains(&debt), "{debt}");
    world.behaviour = RunBehaviour::Succeeds;
    world.run_for(2 * HOUR_MS);
    assert!(world.outlook.plan.debts.is_empty());
}

#[test]
fn failure_is_retried_with_backoff_up_to_the_attempt_limit() {
    let mut world = one_source();
    world.behaviour = RunBehaviour::Fails;
    world.run_for(50 * MINUTE_MS);
    let starts = world.starts(1);
    assert_eq!(starts.len(), 3, "three attempts of one period");
    assert!(starts[1] - starts[0] >= 30_000 && starts[2] - starts[1] >= 60_000, "{starts:?}");
}

#[test]
fn source_with_a_disconnected_agent_waits_and_is_reported() {
    let mut world = one_source();
    world.disconnect(1);
    world.run_for(HOUR_MS);
    assert!(world.starts(1).is_empty());
    assert_eq!(world.outlook.unattended.iter().copied().collect::<Vec<_>>(), [source_id(1)]);
    world.connect(1);
    world.run_for(MINUTE_MS);
    assert_eq!(world.starts(1).len(), 1);
}

#[test]
fn run_of_a_lost_agent_is_cancelled_and_retried() {
    let mut world = one_source();
    world.behaviour = RunBehaviour::Hangs;
    world.run_for(MINUTE_MS);
    world.disconnect(1);
    world.run_for(AGENT_LOST_MS - MINUTE_MS);
    assert!(world.outcomes(1).is_empty(), "an agent may be back in time");
    world.run_for(2 * MINUTE_MS);
    assert_eq!(world.outcomes(1), [RunOutcome::Abandoned]);
    world.behaviour = RunBehaviour::Succeeds;
    world.connect(1);
    world.run_for(10 * MINUTE_MS);
    assert!(matches!(world.outcomes(1)[..], [RunOutcome::Abandoned, RunOutcome::Succeeded { .. }]));
    assert_eq!(world.called_off, [(AgentId([1; 16]), world.runs(1)[0])], "the run is cancelled once");
}

#[test]
fn manual_run_waits_for_the_active_run() {
    let mut world = one_source();
    world.run_for(MINUTE_MS / 2);
    world.done(manual_run(1, RunCause::Manual));
    world.run_for(20 * MINUTE_MS);
    let runs = world.runs(1);
    assert_eq!((runs.len(), runs.contains(&run_id(200))), (2, true));
    world.run_for(3 * HOUR_MS);
    assert_eq!(world.runs(1).len(), 5, "the schedule continues afterwards");
}

#[test]
fn manual_run_of_a_disabled_source_fails_without_starting() {
    let mut world = one_source();
    world.run_for(20 * MINUTE_MS);
    world.done(manual_run(1, RunCause::Manual));
    world.done(DisableSource { source: source_id(1), is_disabled: true });
    world.run_for(MINUTE_MS);
    let row = world.run(run_id(200));
    assert_eq!((row.state, row.started_ms), (RunState::Finished(RunOutcome::Failed { code: 73 }), None));
}

#[test]
fn forced_run_overrides_caps_and_pauses() {
    let mut world = World::new(1);
    world.register(1, 1, &hourly());
    world.register(2, 1, &hourly());
    world.behaviour = RunBehaviour::Hangs;
    world.run_for(MINUTE_MS);
    assert_eq!((world.starts(1).len(), world.starts(2).len()), (1, 0), "one run of a host group");
    assert_eq!(world.outlook.plan.queue.len(), 1);
    world.done(PauseSource { source: source_id(2), is_paused: true });
    world.done(manual_run(2, RunCause::Forced));
    world.run_for(MINUTE_MS);
    assert_eq!(world.starts(2).len(), 1);
}

#[test]
fn leader_change_neither_duplicates_nor_cancels_runs() {
    let mut world = one_source();
    world.behaviour = RunBehaviour::Hangs;
    world.run_for(MINUTE_MS);
    world.change_leader();
    world.run_for(10 * MINUTE_MS);
    assert_eq!((world.starts(1).len(), world.given.len()), (1, 1));
    assert!(world.outcomes(1).is_empty() && world.called_off.is_empty());
}

#[test]
fn run_is_resent_to_an_agent_that_lost_it() {
    let mut world = one_source();
    world.behaviour = RunBehaviour::Hangs;
    world.run_for(MINUTE_MS);
    world.lose_runs(1);
    world.run_for(MINUTE_MS);
    assert_eq!(world.given.len(), 2);
    assert_eq!(world.given[0], world.given[1]);
}

#[test]
fn run_of_an_unplannable_source_is_cancelled_when_its_agent_is_lost() {
    let mut world = one_source();
    world.behaviour = RunBehaviour::Hangs;
    world.run_for(MINUTE_MS);
    world.forget_zones(1);
    world.run_for(10 * MINUTE_MS);
    assert!(world.outcomes(1).is_empty() && world.called_off.is_empty(), "the run continues on its agent");
    world.disconnect(1);
    world.run_for(AGENT_LOST_MS + MINUTE_MS);
    assert_eq!(world.outcomes(1), [RunOutcome::Abandoned]);
    assert_eq!(world.starts(1).len(), 1, "and none is started");
}

#[test]
fn nothing_is_decided_before_each_source_was_read() {
    let world = one_source();
    let mut scheduler = world.scheduler();
    let decided = scheduler.decide(world.now(), &world.attendance(), &world.caps);
    assert_eq!(decided, SchedulingResult::default());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn slow_random_faults_never_duplicate_runs_and_all_sources_recover(seed: u64) {
        let mut world = World::new(seed);
        let sources = 2 + world.random_below(4);
        for source in 1..=sources {
            let (agent, minutes) = (1 + world.random_below(2), [15, 60, 240][usize::from(world.random_below(3))]);
            let keys = json!({"rpo_s": minutes * 120, "cadence": {"every": {"minutes": minutes}}});
            world.register(source, agent, &contract(&keys));
        }
        for _ in 0..80 {
            world.inject_fault();
            let ms = u64::from(world.random_below(10) + 1) * MINUTE_MS;
            world.run_for(ms);
        }
        world.heal();
        world.run_for(9 * HOUR_MS);
        prop_assert!(world.outlook.plan.debts.is_empty(), "{:?}", world.outlook.plan.debts);
        prop_assert!(world.outlook.unattended.is_empty());
        let owing = |source: &SourceId| world.last_outcome(source).is_none_or(|it| !matches!(it, RunOutcome::Succeeded { .. }));
        prop_assert!(!(1..=sources).map(source_id).any(|source| owing(&source)));
    }
}
