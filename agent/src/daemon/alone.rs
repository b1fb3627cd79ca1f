//! What an agent does while nobody leads: it takes the snapshots that were promised, and keeps them until somebody is there.
//!
//! Owns the change between the two. While a leader is there, the agent learns what is promised; when none has been for a while,
//! it plans by what it learnt.

use std::sync::Arc;
use std::time::Duration;

use strongroom_platform::clock::pause;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::runs::{close_gap_alone, run_alone};
use super::site::Site;

/// How often it is asked what is promised, while somebody can say it.
const LEARN_EVERY: Duration = Duration::from_mins(10);
/// The least time between snapshots that close gaps in journals.
const GAP_SNAPSHOT_INTERVAL: Duration = Duration::from_mins(1);

/// Learns while a leader is there, and goes on alone while none is.
pub(super) async fn keep_promises(site: Arc<Site>, mut presence: watch::Receiver<bool>) {
    loop {
        if *presence.borrow_and_update() {
            site.learn_policies().await;
            tokio::select! {
                // The follower has the other end, and lives as long.
                _ = presence.changed() => {}
                () = pause(LEARN_EVERY) => {}
            }
            continue;
        }
        let patience = site.settings().alone_after();
        if tokio::time::timeout(patience, presence.wait_for(|is_led| *is_led)).await.is_ok() {
            continue;
        }
        tracing::warn!(
            "no coordinator is reachable: snapshots follow the last known backup policy and wait in the spool"
        );
        go_on_alone(&site, &mut presence).await;
        tracing::info!("a coordinator is there again, and orders runs");
    }
}

/// Starts what is due, until a leader is there. What is under way then comes to its end.
async fn go_on_alone(site: &Arc<Site>, presence: &mut watch::Receiver<bool>) {
    let mut runs = JoinSet::new();
    let mut gaps = tokio::time::interval(GAP_SNAPSHOT_INTERVAL);
    gaps.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !*presence.borrow_and_update() {
        let plan = site.promises().plan(site.now(), jiff::tz::db());
        for start in plan.start {
            let site = Arc::clone(site);
            runs.spawn(async move { run_alone(&site, &start).await });
        }
        tokio::select! {
            _ = presence.changed() => {}
            _ = gaps.tick() => {
                for source in site.followers().wanting_snapshots() {
                    runs.spawn(close_gap_alone(Arc::clone(site), source));
                }
            }
            Some(_) = runs.join_next() => {}
            () = pause(Duration::from_millis(plan.next_wake_ms)) => {}
        }
    }
    runs.detach_all();
}
