//! The single changes that `apply` makes.

use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::registered::SourceDescription;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::id::{AgentId, SourceId};
use strongroom_model::failure::Failure;
use strongroom_notify::routes::RouteChange;
use strongroom_operations::Client;
use strongroom_operations::govern::approval_batch::Batch;
use strongroom_operations::govern::residency_plan::ResidencyPlan;
use strongroom_operations::installation::coordinator::sites::Step;
use strongroom_operations::installation::coordinator::{Coordinator, rows};
use strongroom_operations::installation::schedule::Schedule;
use strongroom_operations::protect::failover::settings::SettingsReport;
use strongroom_operations::sources;
use strongroom_operations::sources::connection::ConnectionChange;
use strongroom_operations::sources::registration::{self, Draft};
use strongroom_operations::sources::remove::Removal;
use strongroom_operations::sources::standby::TargetChange;
use strongroom_operations::sources::thresholds::ThresholdChange;
use strongroom_operations::sources::time_zone::TimeZoneChange;
use strongroom_residency::messages::Change;

use crate::details::Details;

/// One validated change.
pub(super) enum Action {
    CreatePlace(Step),
    RemoveSite(String),
    /// Saves new sources on this host, and registers them.
    Add(Vec<(Details, BackupPolicy)>),
    /// Saves a new source on this host only.
    Save(Box<Draft>),
    /// Registers a source that its agent already has.
    Register {
        name: String,
        agent: AgentId,
        description: SourceDescription,
        policy: BackupPolicy,
    },
    Connection(String, Box<ConnectionChange>),
    Default(Change),
    Policy(String, SourceId, BackupPolicy, Option<Box<ResidencyPlan>>),
    RemoveSource(String, SourceId),
    /// Removes a source from this host only.
    Forget(AgentFolder, SourceId),
    StandbyTarget(Box<TargetChange>),
    Thresholds(Box<ThresholdChange>),
    TimeZone(Box<TimeZoneChange>),
    Failover(SettingsReport),
    Notifications(Vec<RouteChange>),
}

/// Files one request for all actions that need an approval, and fails until it is approved.
pub(super) fn require_approval(client: &Client, actions: &[Action]) -> Result<(), Failure> {
    let mut batch = Batch::default();
    for action in actions {
        match action {
            Action::CreatePlace(step) => batch.place(step),
            Action::Default(change) => batch.residency(change)?,
            Action::Policy(_, id, policy, plan) => batch.policy(*id, policy, plan.as_deref())?,
            Action::RemoveSource(_, id) => batch.removal(*id),
            Action::Failover(report) => batch.failover(report.settings()),
            _ => {}
        }
    }
    if batch.is_empty() { Ok(()) } else { batch.require_approval(&mut Coordinator::open(client)?) }
}

impl Action {
    /// Each action opens the coordinator itself, because a stopped room's can be open only once.
    pub(super) fn execute(self, client: &Client) -> Result<(), Failure> {
        let open = || Coordinator::open(client);
        match self {
            Self::CreatePlace(step) => open()?.add_site(vec![step]),
            Self::RemoveSite(name) => open()?.remove_site(&name),
            Self::Add(sources) => {
                let sources = sources.iter().map(|(details, policy)| Ok((details.as_new()?, policy)));
                sources::register_all(client, &sources.collect::<Result<Vec<_>, Failure>>()?)
            }
            Self::Save(draft) => draft.save(client),
            Self::Register { name, agent, description, policy } => {
                registration::register(&mut open()?, &name, agent, &description, &policy)?;
                if policy.is_continuous() {
                    sources::log::policy_changed(client, &name, description.id, true);
                    if let Err(failure) = sources::continuous::require_ready(client, &name, None) {
                        client.warn(format!("{}. {}", failure.chain().join(": "), failure.next()));
                    }
                }
                Ok(())
            }
            Self::Connection(name, change) => {
                change.save()?;
                if client.is_without_operator() || open()?.source_named(&name)?.is_none() {
                    return Ok(());
                }
                let mut schedule = Schedule::read(open()?, &name)?;
                let id = rows::id_of(&schedule.row)?;
                change.announce(&mut schedule)?;
                drop(schedule);
                sources::log::connection_changed(client, id);
                Ok(())
            }
            Self::Default(change) => open()?.change_residency(&change, "a residency default was not changed"),
            Self::Policy(name, id, policy, plan) => {
                let mut schedule = Schedule::read(open()?, &name)?;
                schedule.change_policy(client, &policy, plan.as_deref())?;
                let was_continuous = rows::is_continuous(&schedule.row);
                drop(schedule);
                if was_continuous != policy.is_continuous() {
                    sources::log::policy_changed(client, &name, id, policy.is_continuous());
                }
                Ok(())
            }
            Self::RemoveSource(name, _) => Removal::plan(client, &name)?.apply(client),
            Self::Forget(folder, source) => {
                sources::log::release(client, source);
                registration::forget(&folder, source)
            }
            Self::StandbyTarget(change) => change.save(),
            Self::TimeZone(change) => change.save(),
            Self::Thresholds(change) => change.save(),
            Self::Failover(mut settings) => settings.apply(&mut open()?),
            Self::Notifications(changes) => strongroom_notify::save(client, &changes),
        }
    }
}
