//! The progress of a revocation, and what the revoked key can still read.

use std::collections::BTreeSet;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::id::{DomainId, SourceId};
use strongroom_core::seal::Keyring;
use strongroom_core::time::WallTime;
use strongroom_model::agent_tasks::{PendingAgents, PendingTask};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::GetPendingAgentsRequest;

use super::domain::published;
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::finding::Finding;

pub(super) const START_EPOCH: &str =
    "Once all members, depots and agents are upgraded and running, run: strongroom key rotate --new-epoch";

impl Coordinator {
    /// The tasks that agents have not confirmed; `None` if the leader is too old. The leader reminds the agents of them.
    pub(crate) fn pending_agents(&mut self) -> Result<Option<PendingAgents>, Failure> {
        self.document("can't read the agents' pending tasks", |mut rpc| async move {
            rpc.get_pending_agents(GetPendingAgentsRequest {}).await
        })
    }
}

/// Whether a key may have been revoked without an epoch, of which the keyrings of release 0.2.0 have no record. That lasts
/// until all keys have a recipient, because the change that adds the last one starts an epoch.
pub(super) fn may_hide_revocation(keyring: &Keyring) -> bool {
    keyring.revision() > 0 && keyring.epoch_number().0 == 1 && !keyring.keys_without_recipient().is_empty()
}

/// Whether a revision has revoked a key or wrapped one again. A keyring that has only grown has more keys than revisions.
pub(super) fn has_revision_without_new_key(keyring: &Keyring) -> bool {
    keyring.revision() >= keyring.keys().len() as u64
}

/// What follows from [`may_hide_revocation`].
pub(super) fn missing_epoch() -> Failure {
    let what =
        "the keys were changed without a new epoch: any revoked key still reads new snapshots with an old keyring";
    Failure::new(Code::KeyChangePending, what).advise(START_EPOCH)
}

/// The newest epoch of a key domain.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct EpochStatus {
    /// Its number. A revocation starts the next one.
    pub epoch: u32,
    /// The fingerprint of its authority, for `rescue --authority`; null if the keyring is unsigned.
    pub authority: Option<String>,
    /// The keys that must be presented once before a revocation can start its epoch. Empty unless one is waiting for that.
    pub pending_keys: Vec<String>,
    /// The agents that may still encrypt to an earlier epoch.
    pub pending_agents: Vec<String>,
    /// Whether a key was revoked, or an earlier release's keyring suggests so, and no epoch has started since.
    pub needs_new_epoch: bool,
}

impl EpochStatus {
    /// The status without the agents.
    pub(super) fn of(keyring: &Keyring) -> Self {
        let lacking = keyring.keys_without_recipient().into_iter().filter(|_| keyring.needs_new_epoch());
        Self {
            epoch: keyring.epoch_number().0,
            authority: keyring.fingerprint(),
            pending_keys: lacking.map(|key| key.id).collect(),
            pending_agents: Vec::new(),
            needs_new_epoch: keyring.needs_new_epoch()
                || (may_hide_revocation(keyring) && has_revision_without_new_key(keyring)),
        }
    }

    pub(super) fn read(client: &Client, coordinator: &mut Coordinator, keyring: &Keyring) -> Result<Self, Failure> {
        let mut status = Self::of(keyring);
        if status.epoch > 1 {
            let embedded = client.embedded_agent()?;
            // A source of release 0.1.0 has no keyring until its next backup copies the depot's.
            let is_current = |own: Option<Keyring>| own.is_none_or(|it| it.epoch_number() >= keyring.epoch_number());
            let has_switched = |task: &PendingTask| {
                embedded
                    .as_ref()
                    .is_some_and(|it| it.agent() == task.agent && it.keyring(task.source).is_ok_and(is_current))
            };
            let mut tasks = coordinator.pending_agents()?.unwrap_or_default().switches;
            tasks.retain(|it| it.domain == keyring.domain() && !it.is_retired && !has_switched(it));
            status.pending_agents.extend(tasks.into_iter().map(|it| it.name).collect::<BTreeSet<_>>());
        }
        Ok(status)
    }

    /// Why a revoked key may still read new snapshots, and what to do.
    pub fn pending(&self) -> Option<Failure> {
        let pending = |until: String| {
            Failure::new(
                Code::KeyChangePending,
                format!("a revocation is pending: the revoked key reads new snapshots until {until}"),
            )
        };
        if !self.pending_keys.is_empty() {
            let until = format!("these keys have been presented once: {}", text::shown(&self.pending_keys.join(", ")));
            return Some(pending(until).advise("Run this with each of them: strongroom key rotate --key KEY"));
        }
        if self.needs_new_epoch {
            return Some(missing_epoch());
        }
        let until = format!("these agents have switched to epoch {}: {}", self.epoch, self.pending_agents.join(", "));
        (!self.pending_agents.is_empty()).then(|| {
            pending(until).advise(
                "Start or upgrade them, and let their running backups end; `strongroom key ls` shows the progress. If \
                 `key revoke` was interrupted, run `strongroom key rotate`.",
            )
        })
    }
}

/// A finding for each domain with a pending revocation.
pub(crate) fn findings(client: &Client, coordinator: &mut Coordinator) -> Result<Vec<Finding>, Failure> {
    let mut findings = Vec::new();
    for keyring in published(&coordinator.key_sets()?) {
        let about = format!("key domain {}", text::short(keyring.domain()));
        let pending = EpochStatus::read(client, coordinator, &keyring)?.pending();
        findings.extend(pending.map(|it| Finding::attention("revocation_pending", about, it.to_string(), it.next())));
    }
    Ok(findings)
}

/// The stored data of one source that a revoked key can read with an old keyring.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct Exposure {
    /// The source's name.
    pub source: String,
    /// Its id.
    pub source_id: SourceId,
    /// Its stored snapshots.
    pub snapshots: u64,
    /// When retention will have deleted their packs, if backups continue as scheduled; null if that is not known.
    #[schemars(extend("format" = "date-time"))]
    pub until: Option<String>,
}

/// The sources of a domain that have snapshots.
pub(super) fn exposures(coordinator: &mut Coordinator, domain: DomainId) -> Result<Vec<Exposure>, Failure> {
    let mut exposures = Vec::new();
    for row in coordinator.sources_of(domain)? {
        let subject = coordinator.subject(&row)?;
        let until =
            subject.recoverable_until(coordinator.deletion_delay_ms(&row.source)?).ok().map(WallTime::to_rfc3339);
        exposures.push(Exposure {
            source: subject.name,
            source_id: subject.state.source,
            snapshots: subject.history.len() as u64,
            until,
        });
    }
    exposures.retain(|it| it.snapshots > 0);
    Ok(exposures)
}
