//! Schedules the depot's background maintenance tasks, which the server implements:
//!
//! - collecting garbage;
//! - replicating missing data of the sources that are assigned to this depot;
//! - re-registering stored snapshots of which the coordinator has lost its record;
//! - challenging peer depots to prove that they hold their packs.
//!
//! Maintenance runs at startup, periodically, and when an upload finds that this depot lacks earlier snapshots.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::entropy::Entropy;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_platform::clock::{Clock, pause};
use strongroom_retention::Sequences;

use super::challenges::choose_random;
use super::erasures::ErasureRecovery;
use super::{Assignment, ExtendedSourceOrder, Group, Refusal, Server, SourcePolicy};
use crate::depot::Depot;

/// The minimum interval between routine maintenance passes. The actual interval is lengthened so that queries to the
/// coordinator take at most 1/`TIME_SHARE` of the time.
const PASS_INTERVAL: Duration = Duration::from_secs(30);
const TIME_SHARE: u32 = 100;
/// Delay before the next maintenance pass if a task could not be completed.
const RETRY: Duration = Duration::from_secs(10);

/// Access to peer depots.
pub trait Neighbours: Send + Sync {
    /// Opens the other depots that hold a source, for reading.
    fn holders(&self, assignment: &Assignment) -> Vec<(DepotId, Depot)>;
}

/// The dependencies of the background maintenance.
pub struct Maintenance {
    /// The server that writes this depot's storage.
    pub server: Arc<Server>,
    /// The coordinator, which supplies the assignments and orders.
    pub group: Arc<dyn Group>,
    /// The peer depots to replicate from.
    pub neighbours: Arc<dyn Neighbours>,
    /// The randomness for choosing challenges.
    pub entropy: Arc<dyn Entropy>,
}

impl Maintenance {
    /// Runs maintenance passes for as long as the depot runs.
    pub async fn keep_filled(&self, clock: &dyn Clock) {
        let mut erasures = ErasureRecovery::default();
        loop {
            let orders = self.group.extended_orders().await;
            let unabsorbed = orders.iter().flatten().map(|it| (it.source, it.order.unabsorbed())).collect();
            let has_orders = orders.as_ref().map(|_| ()).map_err(Refusal::clone);
            let next_collection = self.collect_all(orders.clone()).await;
            let begun = clock.monotonic();
            let assignments = self.group.charges().await;
            // Fetch the residency policies after the assignments, so that the policies are at least as new.
            let policies = self.group.policies().await;
            let took = clock.monotonic().since(begun);
            // If a recovered cluster has lost erasures, re-register them before re-registering the snapshots to which
            // they apply.
            let has_erasures = match &orders {
                Ok(orders) => erasures.run(&self.server, orders, assignments.as_deref().unwrap_or_default()).await,
                Err(_) => false,
            };
            // Replicate nothing unless both the current deletion orders and the residency policies could be fetched.
            let assignments = policies.as_ref().map_err(Refusal::clone).and(has_orders).and(assignments);
            let has_keys = self.server.update_keys(policies.as_deref().unwrap_or_default()).await;
            let is_compliant = self.apply_policies(policies).await && has_keys && has_erasures;
            let is_full = self.replicate_all(assignments, unabsorbed).await;
            let wait = if is_full && is_compliant { PASS_INTERVAL.max(took.saturating_mul(TIME_SHARE)) } else { RETRY };
            tokio::select! {
                biased;
                () = pause(wait.min(next_collection)) => {}
                () = self.server.gap_found() => {}
            }
        }
    }

    /// Executes the coordinator's deletion orders. Returns the maximum delay until the next execution.
    async fn collect_all(&self, orders: Result<Vec<ExtendedSourceOrder>, Refusal>) -> Duration {
        let mut next = Duration::MAX;
        for order in orders.inspect_err(|refusal| tracing::info!(%refusal, "failed to get orders")).unwrap_or_default()
        {
            next = next.min(self.server.collections.interval(&order.order));
            if !self.server.execute_order(order).await {
                next = next.min(RETRY);
            }
        }
        next
    }

    /// Applies the residency policies. Returns `false` if something should be retried soon.
    async fn apply_policies(&self, policies: Result<Vec<SourcePolicy>, Refusal>) -> bool {
        let mut is_done = true;
        for policy in
            policies.inspect_err(|refusal| tracing::info!(%refusal, "failed to get policies")).unwrap_or_default()
        {
            is_done &= self.server.follow_policy(policy).await;
        }
        is_done
    }

    /// Copies from peer depots the journal segments that follow the snapshots in `bases`. Returns the peers that could
    /// not be read completely, and so may have more segments.
    async fn replicate_segments(&self, assignment: &Assignment, bases: Sequences) -> BTreeSet<DepotId> {
        if bases.is_empty() || assignment.holders.is_empty() {
            return BTreeSet::new();
        }
        let copied =
            self.server.replicate_segments(assignment, self.neighbours.holders(assignment), bases, BTreeSet::new());
        copied.await.unwrap_or_else(|refusal| {
            tracing::warn!(source = %assignment.source, %refusal, "replication is postponed: journal segments can't be stored");
            assignment.holders.iter().map(|it| it.depot).collect()
        })
    }

    /// Replicates all assigned sources. Returns `false` if something should be retried soon.
    async fn replicate_all(
        &self,
        assignments: Result<Vec<Assignment>, Refusal>,
        mut unabsorbed: BTreeMap<SourceId, Sequences>,
    ) -> bool {
        let mut assignments = match assignments {
            Ok(assignments) => assignments,
            Err(refusal) => {
                tracing::info!(%refusal, "failed to get this depot's assignments");
                return false;
            }
        };
        assignments.sort_by_key(|assignment| Reverse(assignment.urgency));
        let mut is_full = true;
        // Only one source is challenged per pass, so the cost to peers does not grow with the number of sources.
        let challenged_source =
            choose_random(&assignments, self.entropy.as_ref()).ok().flatten().map(|assignment| assignment.source);
        for mut assignment in assignments {
            let source = assignment.source;
            match self.server.remind(&assignment).await {
                Ok(reminded) => {
                    assignment.newest = reminded.newest;
                    // If lost snapshots were re-registered, run another pass soon, because the coordinator will request
                    // receipts for them.
                    is_full &= !reminded.has_regained;
                }
                Err(refusal) => {
                    tracing::info!(%source, %refusal, "failed to compare this depot's snapshots with the catalog");
                    is_full = false;
                }
            }
            if assignment.newest == 0 || assignment.is_elsewhere {
                continue;
            }
            let unread = self.replicate_segments(&assignment, unabsorbed.remove(&source).unwrap_or_default()).await;
            // Don't copy snapshots from a peer whose journal segments could not be read. Once its snapshots were
            // copied, the peer could be removed, and its segments would be lost.
            assignment.holders.retain(|it| !unread.contains(&it.depot));
            let others = self.neighbours.holders(&assignment);
            if challenged_source == Some(source)
                && let Err(refusal) =
                    self.server.challenge(&assignment, others.clone(), Arc::clone(&self.entropy)).await
            {
                tracing::info!(%source, %refusal, "failed to query peer depots");
            }
            match self.server.fill(assignment, others).await {
                Ok(filled) if filled.snapshots == 0 => {}
                Ok(filled) => {
                    let (snapshots, bytes) = (filled.snapshots, filled.bytes);
                    tracing::info!(%source, snapshots, bytes, "replicated missing snapshots from peer depots");
                    self.server.recheck_damage();
                }
                Err(refusal) => {
                    tracing::info!(%source, %refusal, "failed to replicate missing snapshots");
                    is_full = false;
                }
            }
        }
        is_full
    }
}
