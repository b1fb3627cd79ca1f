//! Sets and removes residency defaults, and updates the policies of the sources that they apply to.

use std::collections::BTreeSet;

use serde::Serialize;
use strongroom_core::contract::{BackupPolicy, DefaultScope, Jurisdiction, Label, ResidencyDefault};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_residency::messages::Change;

use crate::Client;
use crate::govern::approval_batch::Batch;
use crate::govern::policy::jurisdictions;
use crate::govern::policy_change::validate;
use crate::govern::residency_plan::ResidencyPlan;
use crate::installation::bad_value::BadValue;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::sites::{Places, Step};
use crate::installation::coordinator::topology::Topology;
use crate::installation::schedule::Schedule;
use crate::installation::stored_policy::read_source;

/// Changes to a default, as they are typed. An empty list leaves a setting as it is, and `none` removes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DefaultSettings {
    /// Where copies may be stored.
    pub jurisdictions: Vec<String>,
    /// Where they may not.
    pub forbidden: Vec<String>,
    /// Where snapshots may be decrypted.
    pub restore_in: Vec<String>,
}

impl DefaultSettings {
    /// A default with these changes.
    pub fn applied(&self, mut default: ResidencyDefault, places: &Places) -> Result<ResidencyDefault, BadValue> {
        for (option, texts, setting) in [
            ("jurisdictions", &self.jurisdictions, &mut default.jurisdictions),
            ("forbidden", &self.forbidden, &mut default.forbidden),
            ("restore-in", &self.restore_in, &mut default.restore_in),
        ] {
            if !texts.is_empty() {
                *setting = jurisdictions(option, texts, places)?;
            }
        }
        Ok(default)
    }
}

/// The scope of a tag, or of an environment.
pub fn scope(is_tag: bool, name: &str) -> Result<DefaultScope, Failure> {
    let label = Label::try_from(name.to_owned()).map_err(|error| {
        Failure::because(Code::Usage, format!("{name:?} is not a valid name for an environment or a tag"), error)
    })?;
    Ok(if is_tag { DefaultScope::Tag(label) } else { DefaultScope::Environment(label) })
}

/// A default without settings.
pub const fn empty(scope: DefaultScope) -> ResidencyDefault {
    ResidencyDefault { scope, jurisdictions: BTreeSet::new(), forbidden: BTreeSet::new(), restore_in: BTreeSet::new() }
}

/// Puts a default among the places' defaults; one without settings is removed. Returns the steps that create its
/// jurisdictions, and the change for the coordinator.
pub fn record(places: &mut Places, default: &ResidencyDefault) -> Result<(Vec<Step>, Change), Failure> {
    default.check_bounds().map_err(|error| Failure::because(Code::Usage, "the default is not valid", error))?;
    let named: BTreeSet<&Jurisdiction> = default.named().collect();
    let steps = places.steps_for_all(&named)?;
    for step in &steps {
        places.record(step);
    }
    places.defaults.retain(|other| other.scope != default.scope);
    if named.is_empty() {
        return Ok((steps, Change::RemoveDefault(default.scope.clone())));
    }
    places.defaults.push(default.clone());
    Ok((steps, Change::SetDefault(default.clone())))
}

/// A source's policy under the places' defaults.
pub fn updated(policy: &BackupPolicy, places: &Places) -> BackupPolicy {
    policy.clone().with_defaults(&places.defaults, policy.inherits_jurisdictions())
}

/// The change of a default.
#[derive(Serialize, schemars::JsonSchema)]
pub struct DefaultChange {
    /// The default afterwards; it has no settings if it is removed.
    pub default: ResidencyDefault,
    /// The sources whose rules change.
    pub sources: Vec<ResidencyPlan>,
    /// The sources in its scope that keep their own allowed jurisdictions.
    pub own_jurisdictions: Vec<String>,
    /// Whether it was made.
    pub done: bool,
    #[serde(skip)]
    steps: Vec<Step>,
    #[serde(skip)]
    change: Change,
    #[serde(skip)]
    policies: Vec<BackupPolicy>,
}

impl DefaultChange {
    /// Plans new settings for a scope, or without any, the removal of its default.
    pub fn plan(client: &Client, scope: DefaultScope, settings: Option<&DefaultSettings>) -> Result<Self, Failure> {
        let mut coordinator = Coordinator::look(client)?;
        let mut topology = Topology::read(&mut coordinator)?;
        let current = topology.places.defaults.iter().find(|it| it.scope == scope).cloned();
        let default = match settings {
            Some(settings) if *settings == DefaultSettings::default() => {
                let failure = Failure::new(Code::Usage, format!("no setting was given for {scope}"));
                return Err(failure.advise("Give --jurisdictions, --forbidden or --restore-in."));
            }
            Some(settings) => settings.applied(current.clone().unwrap_or_else(|| empty(scope)), &topology.places)?,
            None => empty(scope),
        };
        let (steps, change) = record(&mut topology.places, &default)?;
        let (sources, own_jurisdictions, policies) = Default::default();
        let mut plan = Self { default, sources, own_jurisdictions, done: false, steps, change, policies };
        for (name, row) in coordinator.sources()? {
            let before = read_source(&mut coordinator, &row.source)?.1;
            let after = updated(&before, &topology.places);
            let if_inherited = before.clone().with_defaults(std::slice::from_ref(&plan.default), true);
            if if_inherited.inherits_jurisdictions() && !after.inherits_jurisdictions() {
                plan.own_jurisdictions.push(name.clone());
            }
            if let Some(source) = ResidencyPlan::new(client, &mut coordinator, &topology, &row, [&before, &after])? {
                plan.steps.extend(validate(client, &name, &after, &mut topology)?);
                plan.sources.push(source);
                plan.policies.push(after);
            }
        }
        if settings.is_none() && current.is_none() && plan.sources.is_empty() {
            let failure = Failure::new(Code::NotFound, format!("there is no default for {}", plan.default.scope));
            return Err(failure.advise("List the defaults: strongroom policy default ls"));
        }
        Ok(plan)
    }

    /// Makes the change. After a failure, the same command continues with the remaining sources.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        let mut coordinator = Coordinator::open(client)?;
        coordinator.add_site(self.steps.clone())?;
        let mut batch = Batch::default();
        batch.residency(&self.change)?;
        for (plan, policy) in self.sources.iter().zip(&self.policies) {
            batch.policy(plan.id, policy, Some(plan))?;
        }
        batch.require_approval(&mut coordinator)?;
        coordinator
            .change_residency(&self.change, &format!("the default for {} was not changed", self.default.scope))?;
        for (plan, policy) in self.sources.iter().zip(&self.policies) {
            let mut schedule = Schedule::read(coordinator, &plan.source)?;
            schedule.change_policy(client, policy, Some(plan))?;
            coordinator = schedule.coordinator;
        }
        self.done = true;
        Ok(())
    }
}
