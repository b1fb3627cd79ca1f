//! Plans a change of a source's residency rules: which history crosses which border, and which copies are removed.

pub(crate) mod signing;
pub(crate) mod key;

use std::collections::BTreeSet;

use serde::Serialize;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::{DepotRow, SourceRow};
use strongroom_residency::Residency;
use strongroom_residency::lock::{Lock, SignedLock};
use strongroom_residency::messages::{Change, SourceResidency};
use strongroom_residency::rules::{Difference, listed};

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::residency::evaluated;
use crate::installation::coordinator::rows::{id_of, is_in, name};
use crate::installation::coordinator::topology::Topology;

/// What a change of rules means for one source.
#[derive(Clone, Serialize, schemars::JsonSchema)]
pub struct ResidencyPlan {
    /// The source's name.
    pub source: String,
    /// The countries that are opened and closed.
    #[serde(flatten)]
    pub difference: Difference,
    /// Its retained snapshots.
    pub snapshots: u64,
    /// The time of the oldest of them.
    #[schemars(extend("format" = "date-time"))]
    pub oldest: Option<String>,
    /// The size of its packs in one depot.
    pub bytes: u64,
    /// The jurisdictions that hold them now.
    pub stored_in: BTreeSet<String>,
    /// The depots that become allowed.
    pub additions: Vec<DepotChange>,
    /// Whether the required copies need at least one of those. Otherwise they are used after a failure.
    pub copies_now: bool,
    /// The depots whose copies are removed.
    pub removals: Vec<DepotChange>,
    /// Why the compliant depots can't provide the required copies, which postpones those removals.
    pub shortfall: Option<String>,
    /// Whether the source's lock is signed again.
    pub signs_lock: bool,
    #[serde(skip)]
    pub(crate) id: SourceId,
    #[serde(skip)]
    lock: Option<SignedLock>,
    #[serde(skip)]
    is_active: bool,
}

/// A depot that becomes allowed or forbidden.
#[derive(Clone, Serialize, schemars::JsonSchema)]
pub struct DepotChange {
    /// Its name.
    pub depot: String,
    /// The jurisdiction of its site.
    pub jurisdiction: String,
}

/// Receives the plans of a change before it is made, and may refuse them.
pub type Approve<'a> = &'a dyn Fn(&[ResidencyPlan]) -> Result<(), Failure>;

fn depots(changes: &[DepotChange]) -> String {
    changes.iter().map(|it| format!("{} ({})", it.depot, it.jurisdiction)).collect::<Vec<_>>().join(", ")
}

impl ResidencyPlan {
    /// Returns `None` if both policies have the same rules. Fails if the source is locked, and the client lacks its key.
    pub fn new(
        client: &Client,
        coordinator: &mut Coordinator,
        topology: &Topology,
        row: &SourceRow,
        [before, after]: [&BackupPolicy; 2],
    ) -> Result<Option<Self>, Failure> {
        let (old, new) = (topology.rules(before), topology.rules(after));
        if old.policy == new.policy {
            return Ok(None);
        }
        let state: Option<SourceResidency> = coordinator.residency_document(&row.source)?;
        let current = state.as_ref().map(evaluated).transpose()?.and_then(|it| it.lock);
        let wanted = current.clone().map(|lock| Lock { policy: new.policy.clone(), ..lock });
        let stored = state.as_ref().and_then(|it| it.copy.lock.as_ref()).filter(|_| wanted != current);
        let signed =
            stored.zip(wanted.clone()).map(|(stored, wanted)| signing::with_rules(client, name(row), stored, wanted));
        let signed = signed.transpose()?;
        // What the key holder has signed is the baseline, whatever the coordinator says.
        let baseline = current.as_ref().filter(|_| signed.is_some()).map_or(&old.policy, |lock| &lock.policy);
        let difference = baseline.difference(&new.policy);
        let (old, new) = (Residency { lock: current, ..old }, Residency { lock: wanted, ..new });
        if let Some(agent) = topology.agent_of(row) {
            topology.require_agent(name(row), after, agent).unwrap_or_else(|failure| client.warn(failure.to_string()));
        }
        let snapshots = coordinator.snapshots(&row.source)?;
        let mut plan = Self {
            source: name(row).to_owned(),
            difference,
            snapshots: snapshots.len() as u64,
            oldest: snapshots.last().map(|it| WallTime(it.cut_wall_us).to_rfc3339()),
            bytes: row.retention.as_ref().map_or(row.live_bytes, |it| it.stored_bytes),
            stored_in: BTreeSet::new(),
            additions: Vec::new(),
            copies_now: false,
            removals: Vec::new(),
            shortfall: topology.shortfall(after),
            signs_lock: signed.is_some(),
            id: id_of(row)?,
            lock: signed,
            is_active: state.as_ref().is_some_and(|it| it.is_active),
        };
        let (holdings, mut staying) = (state.map_or_default(|it| it.holdings), Vec::<&DepotRow>::new());
        for (id, depot, location) in topology.located_depots().filter(|(_, it, _)| it.state != "lost") {
            let holds = holdings.iter().any(|(by, it)| *by == id && it.removed.is_none())
                || snapshots.iter().any(|it| is_in(it, &depot.name));
            let [was_allowed, is_allowed] = [&old, &new].map(|it| it.depot(id, Some(&location)).is_allowed());
            plan.stored_in.extend(holds.then(|| location.jurisdiction.clone()));
            let change = DepotChange { depot: depot.name.clone(), jurisdiction: location.jurisdiction };
            match (was_allowed, is_allowed) {
                (false, true) => plan.additions.push(change),
                (true, true) if depot.state == "active" => staying.push(depot),
                (_, false) if holds => plan.removals.push(change),
                _ => {}
            }
        }
        plan.copies_now = !plan.additions.is_empty() && topology.shortfall_among(after, &staying).is_some();
        Ok(Some(plan))
    }

    /// Whether data may be stored or decrypted where it could not before.
    pub fn widens(&self) -> bool {
        self.difference.widens()
    }

    /// The consequences, one sentence each.
    pub fn sentences(&self) -> Vec<String> {
        let (name, Difference { opened, opened_for_restore, .. }) = (&self.source, &self.difference);
        let mut sentences = Vec::new();
        let history = match self.oldest.as_deref().and_then(WallTime::parse) {
            Some(oldest) => {
                let from: Vec<&str> = self.stored_in.iter().map(String::as_str).collect();
                let (count, size) = (text::plural(self.snapshots, "snapshot", "snapshots"), text::size(self.bytes));
                format!(
                    "The whole history of {name} ({count} since {}, {size}, now in {})",
                    text::time(oldest),
                    from.join(", ")
                )
            }
            None => format!("Each snapshot of {name}"),
        };
        if self.copies_now {
            let which = if self.additions.len() > 1 { "one or more of " } else { "" };
            sentences.push(format!("{history} will be copied to {which}{}.", depots(&self.additions)));
        } else if !self.additions.is_empty() {
            sentences
                .push(format!("{history} may be copied to {}, for example after a failure.", depots(&self.additions)));
        } else if !opened.is_empty() {
            sentences.push(format!("{history} may be copied to depots that join in {}.", listed(opened)));
        }
        if !opened_for_restore.is_empty() {
            let place =
                if opened_for_restore.contains("*") { "any country".to_owned() } else { listed(opened_for_restore) };
            sentences.push(format!("Snapshots of {name} may then be decrypted in {place} too."));
        }
        if !self.removals.is_empty() {
            let when = match &self.shortfall {
                Some(shortfall) => format!("only once the policy can be met ({shortfall})"),
                None => "as soon as the compliant copies are complete".to_owned(),
            };
            sentences.push(format!(
                "The copies of {name} in {} will be deleted, without a trash period, {when}.",
                depots(&self.removals)
            ));
        }
        sentences.extend(self.signs_lock.then(|| format!("The policy lock of {name} is signed again.")));
        sentences
    }

    /// The change that stores the lock, if that is signed again.
    pub(crate) fn lock_change(&self) -> Option<Change> {
        self.lock.clone().map(|lock| Change::Lock { source: self.id, lock, replaces_key: false })
    }

    /// Does what must precede the change of the backup policy.
    pub(crate) fn prepare(&self, coordinator: &mut Coordinator) -> Result<(), Failure> {
        if !self.is_active {
            coordinator.try_activate_residency();
        }
        let Some(change) = self.lock_change() else { return Ok(()) };
        coordinator.change_residency(&change, &format!("the policy lock of {} was not changed", self.source))
    }

    /// Does what follows it: the agent pins the new lock at once, so that the coordinator can't withhold it later.
    pub(crate) fn conclude(&self, client: &Client, coordinator: &mut Coordinator) -> Result<(), Failure> {
        if self.signs_lock { signing::notify_agent(client, coordinator, self.id) } else { Ok(()) }
    }
}
