//! Signs a source's residency rules and the depots' jurisdictions, and waits until its agent and the depots have pinned them.

use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_residency::Residency;
use strongroom_residency::lock::{Lock, LockedDepot};
use strongroom_residency::messages::Change;
use strongroom_residency::rules::{Rule, listed};

use super::explain::{HostRuling, LockStatus, depot_rulings};
use crate::Client;
use crate::govern::residency_plan::key::PolicyKey;
use crate::govern::residency_plan::signing::{notify_agent, sign, signed_by};
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::rows::id_of;
use crate::installation::coordinator::topology::Topology;
use crate::installation::schedule::Schedule;

/// A rejection names no version, so one of the replaced lock may arrive late. Its host corrects it within this time.
const LATE_REJECTION: Duration = Duration::from_secs(12);

/// How often the hosts' reports are read while the command waits for them.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What to lock, and with which key.
pub struct LockRequest<'a> {
    /// The source's name or id.
    pub source: &'a str,
    /// The policy key's file.
    pub key: &'a Path,
    /// Whether that file is to be created.
    pub creates_key: bool,
    /// Whether the key may differ from that of the current lock.
    pub replaces_key: bool,
}

/// A lock that is signed, or would be.
#[derive(Serialize, schemars::JsonSchema)]
pub struct LockPlan {
    /// The source's name.
    pub source: String,
    /// The rules that are signed.
    pub rules: Vec<Rule>,
    /// The depots whose jurisdictions are signed.
    pub depots: Vec<HostRuling>,
    /// How this differs from the current lock.
    pub changes: Vec<String>,
    /// Whether the current lock already says the same.
    pub unchanged: bool,
    /// The lock.
    pub lock: LockStatus,
    /// Whether it is stored.
    pub done: bool,
    #[serde(skip)]
    change: Change,
    #[serde(skip)]
    new_key: Option<PolicyKey>,
}

fn changes(before: &Lock, after: &Lock) -> Vec<String> {
    let rules = |of: &Lock, not: &Lock, verb: &str| -> Vec<String> {
        of.policy
            .rules
            .iter()
            .filter(|it| !not.policy.rules.contains(it))
            .map(|it| format!("{verb} {it} ({})", listed(&it.countries)))
            .collect()
    };
    let depots = after.depots.iter().filter_map(|(id, it)| match before.depots.get(id) {
        None => Some(format!("adds depot {} in {}", it.name, it.location.jurisdiction)),
        Some(old) if old.location == it.location => None,
        Some(old) => Some(format!(
            "moves depot {} from {} to {}",
            it.name,
            listed(&old.location.countries),
            listed(&it.location.countries)
        )),
    });
    let gone = before.depots.iter().filter(|(id, _)| !after.depots.contains_key(id));
    let gone = gone.map(|(_, it)| format!("drops depot {}", it.name));
    [rules(before, after, "drops"), rules(after, before, "adds"), depots.chain(gone).collect()].concat()
}

impl LockPlan {
    /// Signs the source's current rules and all depots. Nothing is stored yet.
    pub fn new(client: &Client, request: &LockRequest<'_>) -> Result<Self, Failure> {
        if request.creates_key && request.key.exists() {
            let failure = Failure::new(Code::Usage, format!("{} already exists", request.key.display()));
            return Err(failure.advise("Leave --create-key out to sign with that key."));
        }
        let key = if request.creates_key { PolicyKey::generate(client)? } else { PolicyKey::read(request.key)? };
        let mut schedule = Schedule::find(Coordinator::look(client)?, request.source)?;
        let (name, source, signer) = (schedule.name().to_owned(), id_of(&schedule.row)?, key.signer()?);
        let topology = Topology::read(&mut schedule.coordinator)?;
        let state = schedule.coordinator.residency(&schedule.row.source)?;
        let current = state.copy.lock.as_ref().map(|it| signed_by(it, source, &name, &signer)).transpose();
        let current = if request.replaces_key { current.unwrap_or_default() } else { current? };
        // A host may have a newer version than a coordinator that was restored from a backup.
        let known = state.reports.iter().map(|(_, it)| it.lock_version);
        let stored = state.copy.lock.as_ref().and_then(|it| it.contents().ok()).map(|it| it.version);
        let newest = known.chain(stored).max().unwrap_or_default();
        let depots = topology.located_depots();
        let depots = depots
            .map(|(id, it, location)| (id, LockedDepot { name: it.name.clone(), site: it.site.clone(), location }));
        let mut lock = Lock { source, version: newest, policy: state.copy.policy.clone(), depots: depots.collect() };
        let is_rejected = state.reports.iter().any(|(_, it)| it.rejected.is_some());
        let unchanged = current.as_ref() == Some(&lock) && !is_rejected;
        lock.version = newest.saturating_add(u64::from(!unchanged));
        let key_id = signer.verifying_key().id().to_string();
        let change = Change::Lock { source, lock: sign(&lock, &signer)?, replaces_key: request.replaces_key };
        Ok(Self {
            source: name,
            rules: lock.policy.rules.clone(),
            changes: current.map_or_default(|before| changes(&before, &lock)),
            unchanged,
            lock: LockStatus { version: lock.version, key_id, ..LockStatus::default() },
            depots: depot_rulings(&topology, &Residency { policy: lock.policy, lock: None }),
            done: false,
            change,
            new_key: request.creates_key.then_some(key),
        })
    }

    /// Stores the lock, and waits for the hosts' reports as long as for the coordinator's answer.
    pub fn apply(&mut self, client: &Client, request: &LockRequest<'_>) -> Result<(), Failure> {
        self.new_key.take().map(|key| key.write(request.key)).transpose()?;
        let Schedule { mut coordinator, row, .. } = Schedule::read(Coordinator::open(client)?, &self.source)?;
        if !self.unchanged {
            coordinator.change_residency(&self.change, &format!("the policy of {} was not locked", self.source))?;
        }
        self.done = true;
        notify_agent(client, &mut coordinator, id_of(&row)?)?;
        let (topology, began) = (Topology::read(&mut coordinator)?, client.clock.monotonic());
        loop {
            let status = LockStatus::of(&topology, &row, &coordinator.residency(&row.source)?).unwrap_or_default();
            let may_be_late = request.replaces_key && client.clock.monotonic().since(began) < LATE_REJECTION;
            let is_settled = status.waiting_for.is_empty() && (status.rejected_by.is_empty() || !may_be_late);
            if !client.may_wait(began) || is_settled {
                self.lock = status;
                return Ok(());
            }
            coordinator.pause(POLL_INTERVAL);
        }
    }

    /// The failure for the hosts that reject the lock, if there are any.
    pub fn rejection(&self) -> Option<Failure> {
        let what = format!("the new lock of {} is rejected by {}", self.source, self.lock.rejected_by.join("; "));
        let next =
            "Sign with the key that they have pinned, or reset the pin on each host: see docs/guides/residency.md.";
        (!self.lock.rejected_by.is_empty()).then(|| Failure::new(Code::PolicyLocked, what).advise(next))
    }
}
