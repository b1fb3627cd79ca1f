//! Validates and applies a change of a source's backup policy.

use strongroom_access::approval::shortens;
use strongroom_core::contract::{BackupPolicy, Label};
use strongroom_core::error::Code;
use strongroom_core::features::FeatureLevel;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::operators::v1::SetContract;
use strongroom_proto::operators::v1::execute_request::Command;

use crate::Client;
use crate::govern::approval_batch::Batch;
use crate::govern::policy::{self, format};
use crate::govern::residency_plan::ResidencyPlan;
use crate::installation::coordinator::members::ask_leader;
use crate::installation::coordinator::rows::bytes;
use crate::installation::coordinator::sites::Step;
use crate::installation::coordinator::topology::Topology;
use crate::installation::schedule::Schedule;
use crate::installation::stored_policy::KeyChange;

/// A validated policy, and how it differs from the current one.
pub struct PolicyChange {
    pub(crate) after: BackupPolicy,
    /// The jurisdictions that have to be created first.
    pub steps: Vec<Step>,
    /// The keys of the policy document that differ.
    pub changes: Vec<KeyChange>,
    /// The same as settings, in the form in which they are typed.
    pub settings: Vec<KeyChange>,
    /// What it means for residency, if those rules change.
    pub residency: Option<ResidencyPlan>,
}

impl Schedule {
    /// Validates a new policy: `whole` if given, otherwise the current one, with `terms` applied.
    pub fn plan_policy(
        &mut self,
        client: &Client,
        whole: Option<BackupPolicy>,
        terms: &policy::Terms,
    ) -> Result<PolicyChange, Failure> {
        let was_continuous = self.policy()?.is_continuous();
        if whole.as_ref().is_some_and(|it| it.is_continuous() != was_continuous) {
            let (state, option) = if was_continuous { ("off", "--no-continuous") } else { ("on", "--continuous") };
            let failure = Failure::new(Code::Usage, format!("a policy file can't turn continuous protection {state}"));
            return Err(failure.advise(format!("First run: strongroom source set {} {option}", self.name())));
        }
        self.plan_any_policy(client, whole, terms)
    }
}

impl Schedule {
    /// The same for a caller that checks the server and releases the slot if continuous protection is switched.
    pub(crate) fn plan_any_policy(
        &mut self,
        client: &Client,
        whole: Option<BackupPolicy>,
        terms: &policy::Terms,
    ) -> Result<PolicyChange, Failure> {
        let (before, mut topology) = (self.policy()?, Topology::read(&mut self.coordinator)?);
        let context = policy::Context { places: &topology.places, now: client.clock.wall() };
        let mut after = policy::changed(whole.unwrap_or_else(|| before.clone()), terms, context)?;
        terms.warn_of_zones(client);
        let steps = if before.is_imported() {
            after.mark_imported();
            if (&after.cadence, after.rpo_s, &after.standby, &after.set)
                != (&before.cadence, before.rpo_s, &None, &None)
            {
                self.require_live("change the schedule, RPO, standby or set")?;
            }
            validate_terms(client, self.name(), &after, &mut topology)?
        } else {
            validate(client, self.name(), &after, &mut topology)?
        };
        let changes = policy::differences(&before, &after).into_iter();
        let residency = ResidencyPlan::new(client, &mut self.coordinator, &topology, &self.row, [&before, &after])?;
        Ok(PolicyChange {
            changes: changes.map(|(key, before, after)| KeyChange { key, before, after }).collect(),
            settings: format::differences(&before, &after),

            residency,
            steps,
            after,
        })
    }
}

impl Schedule {
    /// Replaces the policy.
    pub fn set_policy(&mut self, client: &Client, change: &PolicyChange) -> Result<(), Failure> {
        self.coordinator.add_site(change.steps.clone())?;
        if let Some(plan) = change.residency.as_ref().filter(|it| it.signs_lock) {
            let mut batch = Batch::default();
            batch.policy(plan.id, &change.after, Some(plan))?;
            batch.require_approval(&mut self.coordinator)?;
        }
        self.change_policy(client, &change.after, change.residency.as_ref())
    }
}

impl Schedule {
    /// Replaces the policy, and carries out the plan for its residency rules if they change.
    pub fn change_policy(
        &mut self,
        client: &Client,
        policy: &BackupPolicy,
        plan: Option<&ResidencyPlan>,
    ) -> Result<(), Failure> {
        plan.map_or(Ok(()), |plan| plan.prepare(&mut self.coordinator))?;
        self.replace_policy(policy)?;
        if self.policy().is_ok_and(|before| shortens(&before.retention, &policy.retention))
            && self.coordinator.has_scheduler()
            && self.coordinator.read("can't read the cluster's status", ask_leader)?.feature_level
                < FeatureLevel::SHORTER_RETENTION.0
        {
            client.warn(
                "not all hosts run this release, so dropped snapshots stay in the trash only for its usual period, and \
                 nobody is notified",
            );
        }
        plan.map_or(Ok(()), |plan| plan.conclude(client, &mut self.coordinator))
    }
}

impl Schedule {
    pub(crate) fn replace_policy(&mut self, policy: &BackupPolicy) -> Result<(), Failure> {
        let contract = serde_json::to_vec(policy).attempt(|| "the backup policy can't be written")?;
        let command = Command::SetContract(SetContract { source: bytes(&self.row.source)?, contract });
        self.coordinator.execute(command, &format!("the backup policy of {} was not changed", self.name()))
    }
}

/// Validates a source's policy, and warns if the depots can't meet it. Returns the steps that create its jurisdictions,
/// which are recorded in `topology`.
pub fn validate(
    client: &Client,
    name: &str,
    policy: &BackupPolicy,
    topology: &mut Topology,
) -> Result<Vec<Step>, Failure> {
    if policy.is_imported() {
        let failure = Failure::new(Code::Usage, "the tag strongroom:imported is reserved for `strongroom import`");
        return Err(failure.advise("Choose another tag."));
    }
    validate_terms(client, name, policy, topology)
}

fn validate_terms(
    client: &Client,
    name: &str,
    policy: &BackupPolicy,
    topology: &mut Topology,
) -> Result<Vec<Step>, Failure> {
    policy::checked(policy)?;
    let steps = topology.places.steps_for(policy)?;
    for step in &steps {
        topology.places.record(step);
    }
    check_standby(client, name, policy, topology)?;
    if policy.is_continuous() && !policy::has_recovery_window(policy.retention) {
        client.warn(format!(
            "{name} keeps its journal for only about a day: add days_min to its retention, such as days_min=7"
        ));
    }
    if let Some(shortfall) = topology.shortfall(policy) {
        client.warn(format!("the backup policy of {name} can't be met yet: {shortfall}"));
    }
    Ok(steps)
}

/// Refuses a standby in a jurisdiction that the policy forbids, and warns of one that has not joined.
fn check_standby(client: &Client, name: &str, policy: &BackupPolicy, topology: &Topology) -> Result<(), Failure> {
    let Some(standby) = policy.standby.as_ref().map(Label::as_str) else { return Ok(()) };
    match topology.agent_named(standby) {
        None => client.warn(format!("{name} can't fail over yet: there is no agent {standby} (strongroom agent ls)")),
        Some(agent) => {
            topology
                .require_agent(name, policy, agent)
                .map_err(|it| it.advise("Choose a standby in one of the source's jurisdictions."))?;
            let (rules, at) = (topology.rules(policy), topology.location(&agent.site));
            if let Some(ruling) = at.map(|at| rules.reader(&at.countries)).filter(|it| !it.is_allowed()) {
                let failure =
                    Failure::new(Code::ResidencyRefused, format!("a restore on the standby {standby} is {ruling}"));
                return Err(
                    failure.advise("Choose a standby where the source may be decrypted, or change --restore-in.")
                );
            }
        }
    }
    Ok(())
}
