//! Tests that backup policies lead to runs and run outcomes, over the agents' streams.

use serde_json::json;
use strongroom_coordinator::state::schedule::runs::{RunOutcome, RunState};

use super::script::{Agent, RunBehaviour};
use super::world::{NOON, World, contract};

const LONG_S: u64 = 1_200;

async fn one_source(keys: &serde_json::Value) -> World {
    let mut world = World::new().await;
    world.register(1, 1, 1, &contract(keys)).await;
    world
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_policy_leads_to_runs_whose_snapshots_are_protected() {
    let world = one_source(&json!({})).await;
    let agent = Agent::follow(&world, 1, 1, RunBehaviour::Succeeds, &[]).await;
    world.pass(LONG_S).await;
    let are_all_noted = async || agent.received.borrow().noted.len() == world.runs(1).await.len();
    world.until(async || world.outcomes(1).await.len() >= 4 && are_all_noted().await).await;
    let runs = world.runs(1).await;
    let is_success = |outcome: &RunOutcome| matches!(outcome, RunOutcome::Succeeded { .. });
    assert!(world.outcomes(1).await.iter().all(is_success), "{runs:?}");
    assert_eq!(runs[0].bytes, 10, "its progress was noted");
    assert!(world.outlook().plan.debts.is_empty() && world.outlook().unattended.is_empty());
    // The order to start the newest run may still be in flight to the agent.
    let received = agent.received.borrow().starts.clone();
    let distinct: std::collections::BTreeSet<_> = received.iter().collect();
    assert_eq!(distinct.len(), received.len(), "each run is ordered once");
    assert!(received.len() >= 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failures_are_retried_with_backoff_and_overdue_time_grows_then_clears() {
    let world = one_source(&json!({})).await;
    let agent = Agent::follow(&world, 1, 1, RunBehaviour::Fails, &[]).await;
    world.until(async || world.starts(1).await.len() >= 3).await;
    let starts = world.starts(1).await;
    assert!(starts[1] - starts[0] >= 10_000 && starts[2] - starts[1] >= 20_000, "{starts:?}");
    world.until(async || !world.outlook().plan.debts.is_empty()).await;
    let debt = world.outlook().plan.debts[0].rpo_debt_s;
    world.pass(40).await;
    assert!(world.outlook().plan.debts[0].rpo_debt_s > debt, "the overdue time grows");
    agent.behaviour.send_replace(RunBehaviour::Succeeds);
    world.until(async || world.outlook().plan.debts.is_empty()).await;
    assert!(matches!(world.outcomes(1).await.last(), Some(RunOutcome::Succeeded { .. })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_host_group_has_at_most_one_run_at_a_time() {
    let mut world = one_source(&json!({})).await;
    world.register(2, 1, 1, &contract(&json!({}))).await;
    world.register(3, 1, 2, &contract(&json!({}))).await;
    let _agent = Agent::follow(&world, 1, 1, RunBehaviour::Hangs, &[]).await;
    world.pass(120).await;
    let running = [world.starts(1).await.len() + world.starts(2).await.len(), world.starts(3).await.len()];
    assert_eq!((running, world.outlook().plan.queue.len()), ([1, 1], 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_start_only_within_their_windows() {
    let world = one_source(&json!({"rpo_s": 90_000, "windows": [{"from": "12:10", "to": "12:20"}]})).await;
    let _agent = Agent::follow(&world, 1, 1, RunBehaviour::Succeeds, &[]).await;
    world.pass(560).await;
    assert!(world.starts(1).await.is_empty(), "no window is open before ten past");
    world.pass(700).await;
    let runs = world.starts(1).await.len();
    assert!((2..=3).contains(&runs), "{runs}");
    world.pass(600).await;
    assert_eq!(world.starts(1).await.len(), runs, "the window is closed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_whose_agent_disconnects_is_cancelled_and_retried() {
    let world = one_source(&json!({})).await;
    let agent = Agent::follow(&world, 1, 1, RunBehaviour::Hangs, &[]).await;
    world.until(async || !agent.received.borrow().starts.is_empty()).await;
    let first = agent.received.borrow().starts[0].clone();
    agent.disconnect().await;
    world.pass(100).await;
    assert!(world.outcomes(1).await.is_empty(), "the agent can still reconnect in time");
    world.until(async || world.outcomes(1).await == [RunOutcome::Abandoned]).await;
    let agent = Agent::follow(&world, 1, 2, RunBehaviour::Succeeds, std::slice::from_ref(&first)).await;
    world.until(async || world.outcomes(1).await.len() >= 2).await;
    assert!(matches!(world.outcomes(1).await[1], RunOutcome::Succeeded { .. }));
    // Check only the first cancellation. The agent may also get a harmless one for the second run, after that run's end
    // is committed but before it is acknowledged.
    assert_eq!(agent.received.borrow().called_off.first(), Some(&first), "the old run is cancelled");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_run_outcome_is_reported_to_the_agent() {
    let mut world = one_source(&json!({})).await;
    world.register(2, 1, 2, &contract(&json!({"cadence": {"every": {"minutes": 600}}, "rpo_s": 90_000}))).await;
    let agent = Agent::follow(&world, 1, 1, RunBehaviour::ReportsWrongSnapshot, &[]).await;
    world.until(async || !agent.received.borrow().refused.is_empty()).await;
    let (run, is_over) = agent.received.borrow().refused[0].clone();
    assert!(!is_over, "the run still needs a valid outcome");
    assert!(!agent.received.borrow().noted.contains(&run));
    assert!(world.outcomes(1).await.is_empty(), "the run goes on");
    world.pass(30).await;
    assert_eq!(agent.received.borrow().starts.iter().filter(|it| **it == run).count(), 1, "it is not resent");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_member_starts_no_run_twice() {
    let mut world = one_source(&json!({})).await;
    let agent = Agent::follow(&world, 1, 1, RunBehaviour::Hangs, &[]).await;
    world.until(async || !agent.received.borrow().starts.is_empty()).await;
    let run = agent.received.borrow().starts[0].clone();
    agent.disconnect().await;
    world.stop().await;
    world.open().await;
    let agent = Agent::follow(&world, 1, 1, RunBehaviour::Hangs, std::slice::from_ref(&run)).await;
    world.pass(60).await;
    let runs = world.runs(1).await;
    assert_eq!((runs.len(), runs[0].state), (1, RunState::Started), "the run continues");
    assert!(agent.received.borrow().starts.is_empty() && agent.received.borrow().called_off.is_empty());
    agent.disconnect().await;
    let agent = Agent::follow(&world, 1, 2, RunBehaviour::Succeeds, &[]).await;
    world.until(async || !world.outcomes(1).await.is_empty()).await;
    assert_eq!(agent.received.borrow().starts.first(), Some(&run), "a lost run is sent to the agent again");
    assert!(matches!(world.outcomes(1).await[0], RunOutcome::Succeeded { .. }));
}

/// Returns the value of the metric with the given name and labels, if the page has it.
fn metric_value(page: &str, name: &str) -> Option<u64> {
    page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_updates_only_the_metrics_of_its_source() {
    let mut world = one_source(&json!({})).await;
    world.register(2, 2, 2, &contract(&json!({}))).await;
    let of = |name: &str, source: &str| {
        format!("strongroom_backup_{name}{{source=\"{}\",site=\"berlin-1\",region=\"berlin\"}}", source.repeat(16))
    };
    let before = world.metrics().await;
    assert_eq!(metric_value(&before, &of("attempts_total", "01")), None, "nothing was counted yet");
    let agent = Agent::follow(&world, 1, 1, RunBehaviour::Fails, &[]).await;
    world.until(async || !world.outcomes(1).await.is_empty()).await;
    agent.behaviour.send_replace(RunBehaviour::Succeeds);
    let has_success = async || world.outcomes(1).await.iter().any(|it| matches!(it, RunOutcome::Succeeded { .. }));
    world.until(has_success).await;
    // The metrics page shows the success one scheduler iteration later.
    world.pass(8).await;
    let page = world.metrics().await;
    let outcomes = world.outcomes(1).await;
    let successes = outcomes.iter().filter(|it| matches!(it, RunOutcome::Succeeded { .. })).count() as u64;
    let received = ["attempts_total", "successes_total", "failures_total"]
        .map(|name| metric_value(&page, &of(name, "01")).unwrap());
    assert!(received[1] >= successes && successes > 0, "{received:?}");
    assert!(received[2] > 0 && received[0] >= received[1] + received[2], "{received:?}");
    let last = metric_value(&page, &of("last_success_timestamp_seconds", "01")).unwrap();
    assert!(last >= u64::try_from(NOON.0 / 1_000_000).unwrap(), "{last}");
    assert_eq!(metric_value(&page, &of("successes_total", "02")), None);
    for (name, kind) in [
        ("strongroom_backup_attempts_total", "counter"),
        ("strongroom_backup_last_success_timestamp_seconds", "gauge"),
        ("strongroom_raft_commit_seconds", "histogram"),
        ("strongroom_raft_leader_changes_total", "counter"),
        ("strongroom_raft_is_cut_off", "gauge"),
    ] {
        assert_eq!(page.matches(&format!("# TYPE {name} {kind}\n")).count(), 1, "{name} in:\n{page}");
    }
    assert!(metric_value(&page, "strongroom_raft_commit_seconds_count").unwrap() > 0);
    assert_eq!(metric_value(&page, "strongroom_raft_leader_changes_total"), Some(1));
}
