//! Enforces residency policies on a depot: checks them locally, takes inventories, and removes forbidden copies.
//!
//! An inventory or a removal has exclusive write access to the source, so no upload runs meanwhile.
//!
//! A copy that the policy forbids is deleted only after the coordinator has committed the decision to stop counting it
//! as one of the source's copies. The coordinator decides that only when every snapshot has complete copies on depots
//! that the policy allows.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::time::{MonotonicTime, WallTime};
use strongroom_host::residency::{LocalPolicy, PolicyUnreadable};
use strongroom_platform::tls::{PeerIdentity, Role};
use strongroom_residency::inventory::{INTERVAL_MS, Inventory};
use strongroom_residency::messages::Directive;
use strongroom_residency::{Countries, Residency, Ruling};
use strongroom_retention::elapsed_ms;
use strongroom_retention::order::Role as CopyRole;
use tokio::runtime::Handle;
use tokio::sync::oneshot::error::TryRecvError;

use super::collection::{locked, release_all};
use super::{Refusal, Server, SourceInfo, Stores};
use crate::Depot;
use crate::backend::BackendError;
use crate::delay::{DeletionDelay, Scope};
use crate::gc::{Collector, Swept};

/// The delay before retrying the failed removal of a copy that the residency policy forbids.
const REMOVAL_INTERVAL: Duration = Duration::from_hours(1);

/// A source's residency policy, and the coordinator's directive for this depot.
#[derive(Clone, Debug)]
pub struct SourcePolicy {
    /// The source.
    pub source: SourceId,
    /// The source's keys, domain and residency policy.
    pub welcome: SourceInfo,
    /// The actions that the coordinator requests.
    pub directive: Directive,
}

/// When each source's files were last examined for an inventory, and the coordinator's residency directive at that
/// time.
#[derive(Default)]
pub(super) struct Examined(Mutex<BTreeMap<SourceId, Examination>>);

impl Examined {
    /// Forgets when the source was last examined. The next residency pass then takes a new inventory if the coordinator
    /// has no record of this depot's copy.
    pub(super) fn forget(&self, source: SourceId) {
        locked(&self.0).remove(&source);
    }
}

#[derive(Clone, Copy)]
struct Examination {
    at: MonotonicTime,
    was_allowed: bool,
    /// When to retry removing a copy that the coordinator no longer counts, but whose files still exist.
    retry_at: Option<MonotonicTime>,
    locked_until: Option<WallTime>,
}

impl From<PolicyUnreadable> for Refusal {
    fn from(error: PolicyUnreadable) -> Self {
        Self::new(Code::Damaged, error.to_string())
    }
}

fn require(ruling: Ruling<'_>, what: impl FnOnce() -> String) -> Result<(), Refusal> {
    if ruling.is_allowed() {
        Ok(())
    } else {
        Err(Refusal::new(Code::ResidencyRefused, format!("{} is {ruling}", what())))
    }
}

/// Deletes the data of a source that no inventory counts: incomplete uploads and quarantined packs.
fn delete_uncounted(stores: &dyn Stores, depot: &Depot, source: SourceId) -> Result<(), BackendError> {
    depot.backend().limit_parts(source, 0)?;
    // A bucket has no quarantine, and its hidden versions must wait for the deletion delay.
    if !stores.has_hidden_files() {
        depot.backend().erase_hidden(source, false)?;
    }
    Ok(())
}

impl Server {
    /// Refuses data that the source's residency policy forbids this depot to store. Without a reply from the
    /// coordinator, the last known policy applies.
    pub(super) fn check_storage(&self, source: SourceId, welcome: Option<&SourceInfo>) -> Result<(), Refusal> {
        let local = self.policies.update(source, welcome.and_then(|it| it.policy.as_ref()))?;
        require(local.own_storage(self.site.id), || "a copy in this depot".to_owned())
    }

    /// Refuses a read that violates the source's residency policy. A depot may read only if it is allowed to store the
    /// source. An operator may read only if decryption is allowed in the `countries` that the operator declared.
    pub(super) fn check_reader(
        &self,
        source: SourceId,
        welcome: &SourceInfo,
        reader: &PeerIdentity,
        countries: &Countries,
    ) -> Result<(), Refusal> {
        let local = self.policies.update(source, welcome.policy.as_ref());
        if reader.id.role == Role::Depot {
            let depot = DepotId(reader.id.subject.0);
            return require(local?.residency.depot(depot, None), || format!("a copy in depot {depot}"));
        }
        // If the local policy file is corrupt, use the policy in the coordinator's reply, so that the corruption does
        // not prevent a restore.
        let offered = || welcome.policy.as_ref().and_then(|it| it.copy.residency().ok()).unwrap_or_default();
        let residency: Residency = local.map_or_else(|_| offered(), |local| local.residency);
        require(residency.reader(countries), || match strongroom_residency::rules::listed(countries) {
            _ if countries.is_empty() => "a reader that declares no site".to_owned(),
            place => format!("a reader in {place}"),
        })
    }

    /// Applies a source's residency policy: removes this depot's copy if the policy forbids it, and sends an inventory
    /// if one is due. Returns `false` if the call should be repeated soon.
    pub async fn follow_policy(&self, policy: SourcePolicy) -> bool {
        let SourcePolicy { source, mut directive, .. } = policy;
        let local = match self.policies.update(source, policy.welcome.policy.as_ref()) {
            Ok(local) => local,
            Err(error) => {
                tracing::error!(%source, %error, "the source's data is refused");
                return true;
            }
        };
        self.report_check(&policy, &local).await;
        let (now, last) = (self.site.clock.monotonic(), locked(&self.examined.0).get(&source).copied());
        if let Some(delay) = self.delay() {
            // The inventory is how the cluster learns of the delay, which may be new since the last one.
            directive.is_due |= directive.is_listed && last.is_none();
            if local.own_storage(self.site.id).is_allowed() {
                delay.cancel(source, Scope::ForbiddenCopy);
            }
        }
        let last = last.filter(|it| it.was_allowed == directive.is_allowed);
        let retry_at = last.and_then(|it| it.retry_at).filter(|at| *at > now);
        let is_forbidden = !local.own_storage(self.site.id).is_allowed();
        let removes = directive.may_remove && retry_at.is_none() && is_forbidden;
        // Examine a source periodically even if the coordinator has no record of a copy here, because the coordinator
        // does not know of packs without a receipt.
        let is_unknown =
            !directive.is_listed && last.is_none_or(|it| now.since(it.at).as_millis() >= INTERVAL_MS.into());
        if !(removes || directive.is_due || is_unknown) {
            return true;
        }
        let delayed_until = self.delay().filter(|_| directive.is_allowed).map(DeletionDelay::earliest_deletion);
        let known_lock = delayed_until.or_else(|| last?.locked_until);
        let examined = self.examine(SourcePolicy { directive, ..policy }, removes, is_forbidden, known_lock).await;
        let locked_until = examined.as_ref().ok().and_then(|inventory| inventory.locked_until);
        let retry_at = match &examined {
            Ok(inventory) if removes => (!inventory.is_empty()).then(|| {
                let left = locked_until.map(|until| elapsed_ms(self.site.clock.wall(), until).min(INTERVAL_MS));
                now.plus(left.map_or(REMOVAL_INTERVAL, |ms| Duration::from_millis(ms + 1_000)))
            }),
            Ok(_) => retry_at,
            Err(refusal) if refusal.may_pass() || refusal.code == Code::GroupRefused => {
                tracing::debug!(%source, %refusal, "an inventory or the removal of a forbidden copy is postponed");
                return false;
            }
            Err(refusal) => {
                tracing::error!(%source, %refusal, "failed to take an inventory or to remove a forbidden copy");
                Some(now.plus(REMOVAL_INTERVAL))
            }
        };
        locked(&self.examined.0)
            .insert(source, Examination { at: now, was_allowed: directive.is_allowed, retry_at, locked_until });
        // If the inventory has just revealed a forbidden copy to the coordinator, retry soon: the coordinator's next
        // directive leads to the copy's removal.
        directive.is_allowed || directive.is_listed || !examined.is_ok_and(|inventory| !inventory.is_empty())
    }

    /// Reports the result of this depot's own residency check, unless the coordinator already has the same result.
    async fn report_check(&self, policy: &SourcePolicy, local: &LocalPolicy) {
        let (source, ruling) = (policy.source, local.own_storage(self.site.id));
        let report = local.report((policy.directive.is_allowed && !ruling.is_allowed()).then_some(self.site.id));
        if policy.welcome.policy.as_ref().is_none_or(|update| update.reported == report) {
            return;
        }
        if let Some(fault) = report.rejected {
            tracing::error!(
                %source,
                %fault,
                finding = "policy_refused",
                "the coordinator's policy lock is rejected, and the pinned one applies"
            );
        }
        if report.refused.is_some() {
            tracing::error!(
                %source,
                %ruling,
                finding = "policy_refused",
                "the coordinator allows a copy here that this depot refuses"
            );
        }
        if let Err(refusal) = self.site.group.report_policy(source, report).await {
            tracing::info!(%source, %refusal, "failed to report the check of a policy");
        }
    }

    /// Removes this depot's copy of the source if `removes` is set, and then sends an inventory. `known_lock` is the
    /// end of the deletion delay, or of an Object Lock that blocked an earlier removal.
    async fn examine(
        &self,
        policy: SourcePolicy,
        removes: bool,
        is_forbidden: bool,
        known_lock: Option<WallTime>,
    ) -> Result<Inventory, Refusal> {
        let SourcePolicy { source, welcome, directive } = policy;
        let (site, collections, runtime) = (Arc::clone(&self.site), Arc::clone(&self.collections), Handle::current());
        let looked = self.as_writer(source, 0, move |mut cancelled| {
            let Some(depot) = &site.stores.find(source, welcome.domain, welcome.signer.profile())? else {
                if is_forbidden && let Some(view) = site.stores.shared_view(source, welcome.domain) {
                    delete_uncounted(site.stores.as_ref(), &view, source)?;
                }
                return Ok((Inventory::default(), Ok(())));
            };
            let collector = Collector { depot, source, signers: &welcome.signers() };
            let mut may_go_on = || cancelled.try_recv() == Err(TryRecvError::Empty) && collections.is_unused(source);
            let mut remove = || {
                let is_known = collector.inventory()?.newest <= directive.newest;
                let swept = if is_known
                    && may_go_on()
                    && collections.handovers.is_complete(collector, welcome.signer.profile(), directive.newest)?
                {
                    release_all(&site, &runtime, source, directive.newest)?;
                    collections.delayed(collector).remove_all(Scope::ForbiddenCopy, CopyRole::Erased, &mut may_go_on)?
                } else {
                    Swept { is_interrupted: true, ..Swept::default() }
                };
                site.capacity.release(swept.bytes);
                collections.journals.invalidate(source);
                let busy = || Refusal::new(Code::Busy, "the copy is being read, or has data that the cluster lacks");
                if swept.is_interrupted { Err(busy()) } else { Ok(swept.locked_until) }
            };
            let outcome = if removes { remove() } else { Ok(known_lock) };
            let inventory = collector.inventory()?;
            if is_forbidden && inventory.is_empty() {
                delete_uncounted(site.stores.as_ref(), depot, source)?;
            }
            let locked_until = outcome.clone().unwrap_or_default().filter(|_| !inventory.is_empty());
            Ok((Inventory { locked_until, ..inventory }, outcome.map(drop)))
        });
        let (inventory, outcome): (Inventory, Result<(), Refusal>) = looked.await?;
        // After a recovery, the coordinator may list a copy that is gone already, and refuse its release.
        let is_removed = removes && (outcome.is_ok() || inventory.is_empty());
        let is_news = if directive.is_listed { directive.is_due || is_removed } else { !inventory.is_empty() };
        if is_news {
            let signed = inventory.sign(&self.site.key, self.site.id, source, directive.revision);
            let signed = signed.map_err(|error| Refusal::new(Code::Internal, error.to_string()))?;
            self.site.group.report_inventory(source, signed).await?;
        }
        if removes && inventory.is_empty() {
            tracing::info!(%source, "a copy that the source's policy forbids was removed");
        }
        outcome.map(|()| inventory)
    }
}
