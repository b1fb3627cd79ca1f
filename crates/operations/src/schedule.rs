//! Changes a source's backup policy, and starts, stops and pauses its runs.

use crate::coordinator::members::ask_leader;

use strongroom_access::approval::shortens;
use strongroom_core::contract::{Contract, Label};
use strongroom_core::error::Code;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::RunId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{
    CallOffRun, GetSourceRequest, PauseSource, RequestRun, SetContract, SetHostGroupCap, SourceRow,
};

use crate::Client;
use crate::approval_batch::Batch;
use crate::coordinator::Coordinator;
use crate::coordinator::forecast::Forecast;
use crate::coordinator::rows::{self, bytes, name};
use crate::coordinator::sites::Step;
use crate::coordinator::topology::Topology;
use crate::installation::agents::{BackupReport, BackupRequest};
use crate::policy::stored::{KeyChange, ask_source};
use crate::policy::{self, format};
use crate::residency_plan::ResidencyPlan;

/// A source and its policy, as the coordinator has them.
pub struct Schedule {
    /// The connection to the coordinator.
    pub coordinator: Coordinator,
    /// The source.
    pub row: SourceRow,
    contract: Vec<u8>,
}

/// A validated policy, and how it differs from the current one.
pub struct PolicyChange {
    pub(crate) after: Contract,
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
    /// Reads a source by its name or id.
    pub fn read(coordinator: Coordinator, source: &str) -> Result<Self, Failure> {
        let mut schedule = Self {
            coordinator,
            row: SourceRow { source: source.to_owned(), ..SourceRow::default() },
            contract: Vec::new(),
        };
        schedule.refresh().map(|()| schedule)
    }

    /// The same, with an error that lists the known names.
    pub fn find(mut coordinator: Coordinator, source: &str) -> Result<Self, Failure> {
        if coordinator.source_named(source)?.is_some() {
            return Self::read(coordinator, source);
        }
        let known = coordinator.sources()?;
        if !known.iter().any(|(name, row)| name == source || row.source == source) {
            let failure = rows::unknown(source, &known.into_keys().collect::<Vec<_>>());
            if coordinator.removed_sources().is_ok_and(|removed| removed.iter().any(|row| name(row) == source)) {
                return Err(failure.advise(format!(
                    "It was removed or imported, so it has no policy. If `strongroom snapshots {source}` lists any, restore one: \
                     strongroom restore {source}@latest --to URL"
                )));
            }
            return Err(failure);
        }
        Self::read(coordinator, source)
    }

    /// Reads the source again.
    pub(crate) fn refresh(&mut self) -> Result<(), Failure> {
        let (coordinator, source) = (&mut self.coordinator, self.row.source.as_str());
        let request = GetSourceRequest { source: source.to_owned() };
        let what = format!("can't look up the source {source}");
        let details = coordinator.read(&what, |rpc| ask_source(rpc, request.clone()))?;
        let row = details.row.ok_or_else(|| Failure::new(Code::GroupRefused, what))?;
        (self.row, self.contract) = (row, details.contract);
        Ok(())
    }

    /// The source's name.
    pub fn name(&self) -> &str {
        name(&self.row)
    }

    /// Refuses an action for a source of imported dumps.
    pub fn require_live(&self, action: &str) -> Result<(), Failure> {
        rows::require_live(&self.row, action)
    }

    /// The source's policy.
    pub fn policy(&self) -> Result<Contract, Failure> {
        policy::decoded(&self.contract)
    }

    /// Validates a new policy: `whole` if given, otherwise the current one, with `terms` applied.
    pub fn plan_policy(
        &mut self,
        client: &Client,
        whole: Option<Contract>,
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

    /// The same for a caller that checks the server and releases the slot if continuous protection is switched.
    pub(crate) fn plan_any_policy(
        &mut self,
        client: &Client,
        whole: Option<Contract>,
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

    /// Replaces the policy, and carries out the plan for its residency rules if they change.
    pub fn change_policy(
        &mut self,
        client: &Client,
        policy: &Contract,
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

    pub(crate) fn replace_policy(&mut self, policy: &Contract) -> Result<(), Failure> {
        let contract = serde_json::to_vec(policy).attempt(|| "the backup policy can't be written")?;
        let command = Command::SetContract(SetContract { source: bytes(&self.row.source)?, contract });
        self.coordinator.execute(command, &format!("the backup policy of {} was not changed", self.name()))
    }

    /// Whether a scheduler starts runs. None does in a room that is not `up`.
    pub const fn has_scheduler(&self) -> bool {
        self.coordinator.has_scheduler()
    }

    /// Without a scheduler: fails where that would refuse a manual run.
    pub fn check_run(&self, client: &Client, is_forced: bool) -> Result<(), Failure> {
        self.require_live("start a run")?;
        let terms = self.policy()?.validate(jiff::tz::db());
        if !is_forced && terms.is_ok_and(|terms| terms.is_in_blackout(client.clock.wall())) {
            let failure = Failure::new(Code::RunRefused, format!("{} is in a blackout", self.name()));
            return Err(failure.advise("Give --force to run it anyway."));
        }
        Ok(())
    }

    /// Without a scheduler: takes the run in this process, and returns when it has ended.
    pub fn run_here(self, client: &Client, run: RunId) -> Result<BackupReport, Failure> {
        let source = self.name().to_owned();
        drop(self);
        client.installation().agents.backup(client, &BackupRequest { source: &source, ..BackupRequest::default() }, run)
    }

    /// Requests a run with a new id. A forced run ignores blackouts and caps.
    pub fn request_run(&mut self, run: RunId, is_forced: bool) -> Result<(), Failure> {
        self.require_live("start a run")?;
        self.queue_run(run, is_forced)
    }

    /// The same, also for the capture of a dump.
    pub(crate) fn queue_run(&mut self, run: RunId, is_forced: bool) -> Result<(), Failure> {
        let command =
            Command::RequestRun(RequestRun { run: run.0.to_vec(), source: bytes(&self.row.source)?, is_forced });
        self.coordinator.execute(command, &format!("can't request a run of {}", self.name()))
    }

    /// The id of the run that is under way or queued.
    pub fn current_run(&self) -> Result<String, Failure> {
        [&self.row.running, &self.row.queued].into_iter().find(|run| !run.is_empty()).cloned().ok_or_else(|| {
            let what = format!("no run of {} is running or queued", self.name());
            Failure::new(Code::NotFound, what).advise("No action is needed.")
        })
    }

    /// Cancels a run.
    pub fn cancel_run(&mut self, run: &str) -> Result<(), Failure> {
        self.coordinator
            .execute(Command::CallOffRun(CallOffRun { run: bytes(run)? }), &format!("run {run} was not cancelled"))
    }

    /// Pauses or resumes scheduled runs.
    pub fn set_paused(&mut self, is_paused: bool) -> Result<(), Failure> {
        self.require_live("pause or resume runs")?;
        let command = Command::PauseSource(PauseSource { source: bytes(&self.row.source)?, is_paused });
        self.coordinator.execute(command, &format!("{} was not changed", self.name()))
    }

    /// Limits the concurrent runs in the source's host group.
    pub fn set_cap(&mut self, cap: u32) -> Result<(), Failure> {
        let host_group = self.row.facts.as_ref().map(|facts| facts.host_group.clone()).unwrap_or_default();
        let what = format!("the concurrency limit for the hosts of {} was not changed", self.name());
        self.coordinator.execute(Command::SetHostGroupCap(SetHostGroupCap { host_group, cap }), &what)
    }
}

/// Validates a source's policy, and warns if the depots can't meet it. Returns the steps that create its jurisdictions,
/// which are recorded in `topology`.
pub fn validate(client: &Client, name: &str, policy: &Contract, topology: &mut Topology) -> Result<Vec<Step>, Failure> {
    if policy.is_imported() {
        let failure = Failure::new(Code::Usage, "the tag strongroom:imported is reserved for `strongroom import`");
        return Err(failure.advise("Choose another tag."));
    }
    validate_terms(client, name, policy, topology)
}

fn validate_terms(
    client: &Client,
    name: &str,
    policy: &Contract,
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
fn check_standby(client: &Client, name: &str, policy: &Contract, topology: &Topology) -> Result<(), Failure> {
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

/// All sources by name, and the scheduler's forecast.
pub fn all(client: &Client) -> Result<(Vec<SourceRow>, Forecast), Failure> {
    let mut coordinator = Coordinator::look(client)?;
    Ok((coordinator.sources()?.into_values().collect(), Forecast::read(&mut coordinator)?))
}
