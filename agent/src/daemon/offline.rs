//! Offline operation: without a leader, the agent takes the snapshots that the backup policies require, and spools
//! them.
//!
//! While a leader is connected, the agent caches the policies. After a period without one, it schedules runs from that
//! cache.

use std::sync::Arc;
use std::time::Duration;

use strongroom_platform::clock::pause;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::agent_state::AgentState;
use super::runs::{close_gap_offline, run_offline};

/// Interval between policy refreshes while a leader is connected.
const POLICY_REFRESH_INTERVAL: Duration = Duration::from_mins(10);
/// The minimum interval between snapshots that close gaps in journals.
const GAP_SNAPSHOT_INTERVAL: Duration = Duration::from_mins(1);

/// Refreshes the cached policies while a leader is connected, and schedules runs locally otherwise.
pub(super) async fn run_offline_scheduler(agent: Arc<AgentState>, mut presence: watch::Receiver<bool>) {
    loop {
        if *presence.borrow_and_update() {
            agent.fetch_policies().await;
            tokio::select! {
                // `changed` can't fail: the `Follower` that receives run orders holds the sender, and lives as long as
                // this task.
                _ = presence.changed() => {}
                () = pause(POLICY_REFRESH_INTERVAL) => {}
            }
            continue;
        }
        let offline_after = agent.settings().alone_after();
        if tokio::time::timeout(offline_after, presence.wait_for(|is_led| *is_led)).await.is_ok() {
            continue;
        }
        tracing::warn!(
            "no coordinator is reachable: snapshots follow the last known backup policy and wait in the spool"
        );
        schedule_offline(&agent, &mut presence).await;
        tracing::info!("a coordinator is there again, and orders runs");
    }
}

/// Starts runs as they become due, until a leader is connected. Runs in progress then continue to completion.
async fn schedule_offline(agent: &Arc<AgentState>, presence: &mut watch::Receiver<bool>) {
    let mut runs = JoinSet::new();
    let mut gaps = tokio::time::interval(GAP_SNAPSHOT_INTERVAL);
    gaps.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !*presence.borrow_and_update() {
        let plan = agent.policy_cache().plan(agent.now(), jiff::tz::db());
        for start in plan.start {
            let agent = Arc::clone(agent);
            runs.spawn(async move { run_offline(&agent, &start).await });
        }
        tokio::select! {
            _ = presence.changed() => {}
            _ = gaps.tick() => {
                for source in agent.followers().wanting_snapshots() {
                    runs.spawn(close_gap_offline(Arc::clone(agent), source));
                }
            }
            Some(_) = runs.join_next() => {}
            () = pause(Duration::from_millis(plan.next_wake_ms)) => {}
        }
    }
    runs.detach_all();
}
