//! What an agent does while nobody leads: it takes the snapshots that were promised, and keeps them until somebody is there.
//!
//! Owns the change between the two. While a leader is there, the agent learns what is promised; when none has been for a while,
//! it plans by what it learnt.

use std::sync::Arc;
use std::time::Duration;

use strongroom_core::id::HostGroup;
use strongroom_host::chain_of;
use strongroom_platform::clock::pause;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::runs::run_alone;
use super::site::Site;
use crate::group::sources;
use crate::promises::Told;

/// How often it is asked what is promised, while somebody can say it.
const LEARN_EVERY: Duration = Duration::from_mins(10);

/// Learns while a leader is there, and goes on alone while none is.
pub(super) async fn keep_promises(site: Arc<Site>, mut presence: watch::Receiver<bool>) {
    loop {
        if *presence.borrow_and_update() {
            learn(&site).await;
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

async fn learn(site: &Site) {
    let told = match sources(site.members()).await {
        Ok(known) => known,
        Err(error) => {
            tracing::info!(error = chain_of(&error), "it is not known whether anything else is promised");
            return;
        }
    };
    let host_group = |source| site.folder().source(source).ok().flatten().and_then(|kept| kept.facts.host_group);
    let told = told.into_iter().map(|it| Told {
        source: it.source,
        host_group: host_group(it.source).unwrap_or(HostGroup(it.source.0)),
        contract: it.contract,
        is_active: it.is_active,
    });
    let told = told.collect();
    site.remember(|promises, now| promises.learn(told, now));
}

/// Starts what is due, until a leader is there. What is under way then comes to its end.
async fn go_on_alone(site: &Arc<Site>, presence: &mut watch::Receiver<bool>) {
    let mut runs = JoinSet::new();
    while !*presence.borrow_and_update() {
        let plan = site.promises().plan(site.now(), jiff::tz::db());
        for start in plan.start {
            let site = Arc::clone(site);
            runs.spawn(async move { run_alone(&site, &start).await });
        }
        tokio::select! {
            _ = presence.changed() => {}
            Some(_) = runs.join_next() => {}
            () = pause(Duration::from_millis(plan.next_wake_ms)) => {}
        }
    }
    runs.detach_all();
}
