//! Changes a source's connection details or backup policy, and keeps its history.

use super::write_login_change::{WriteLoginChange, WriteLoginUpdate};
use crate::govern::retention::impact::RetentionImpact;
use std::path::Path;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;

use super::NewSource;
use super::connection::ConnectionChange;
pub use super::connection::ConnectionUpdate;
use super::standby::{self, TargetChange};
use super::thresholds::ThresholdChange;
use super::time_zone::TimeZoneChange;
use crate::Client;
use crate::govern::policy::{Terms, switched};
use crate::govern::residency_plan::ResidencyPlan;
use crate::installation::coordinator::agents::agents;
use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::schedule::Schedule;
use crate::installation::stored_policy::{KeyChange, read_source};

/// The changes to a source that were made, or would be.
#[derive(Serialize, schemars::JsonSchema)]
pub struct SourceChange {
    /// The source's name.
    pub source: String,
    /// The settings that differ, without secrets.
    pub changes: Vec<KeyChange>,
    /// What they mean for residency, if those rules change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub residency: Option<ResidencyPlan>,
    /// Whether they were applied.
    pub done: bool,
    /// Whether the connection details are among them.
    #[serde(skip)]
    pub has_connection: bool,
}

/// The database into which a source is restored when it fails over to this host.
#[derive(Clone, Copy, Debug)]
pub struct StandbyUpdate<'a> {
    /// Its URL.
    pub url: &'a str,
    /// A file that holds its password.
    pub password_file: Option<&'a Path>,
}

fn plan_target(client: &Client, name: &str, update: StandbyUpdate<'_>, terms: &Terms) -> Result<TargetChange, Failure> {
    let folder = client.local_agent()?.ok_or_else(|| {
        Failure::new(Code::Usage, "this host has no agent that could be a standby")
            .advise("Give --standby-url on the standby's host, with --agent DIR for a stand-alone agent.")
    })?;
    if !client.is_without_operator() {
        let mut coordinator = Coordinator::look(client)?;
        let standby = terms.standby.clone().unwrap_or(read_source(&mut coordinator, name)?.0.standby);
        let own = agents(&mut coordinator)?.into_iter().find(|it| it.agent == folder.agent().to_string());
        if let Some(own) = own.filter(|own| !standby.is_empty() && own.name != standby) {
            let what = format!("the standby of {name} is {standby}, but this host's agent is {}", own.name);
            return Err(
                Failure::new(Code::Usage, what).advise("Give --standby-url on the standby's host, where it is kept.")
            );
        }
    }
    let saved = standby::saved(&folder, name).ok().flatten();
    let profile = saved.as_ref().map_or(crate::read::profiles::AUTO, |it| &it.profile);
    let StandbyUpdate { url, password_file } = update;
    TargetChange::plan(
        client,
        &folder,
        name,
        &NewSource { name: None, url, password_file, profile, host_group: None, keyring: None },
    )
}

/// Everything that can be changed about a source.
#[derive(Clone, Copy)]
pub struct SourceUpdate<'a> {
    /// Its connection details.
    pub connection: &'a ConnectionUpdate<'a>,
    /// Its standby's database.
    pub standby: Option<StandbyUpdate<'a>>,
    /// Its backup policy.
    pub terms: &'a Terms,
    /// Rules that replace its thresholds for suspect snapshots; empty to keep those.
    pub thresholds: &'a [String],
    /// The zone of its zoneless times.
    pub time_zone: Option<&'a str>,
    /// Turns continuous protection on or off.
    pub continuous: Option<bool>,
}

impl SourceUpdate<'_> {
    /// Whether it names no setting.
    #[doc(hidden)]
    pub fn is_empty(&self) -> bool {
        let has_policy = *self.terms != Terms::default() || self.continuous.is_some();
        let has_local = self.standby.is_some() || !self.thresholds.is_empty() || self.time_zone.is_some();
        *self.connection == ConnectionUpdate::default() && !has_policy && !has_local
    }
}

/// The consequences of a change, which a person may have to confirm.
#[doc(hidden)]
pub struct SourcePlan<'a> {
    /// What it means for residency.
    pub residency: &'a [ResidencyPlan],
    /// The snapshots that it drops.
    pub retention: &'a [RetentionImpact],
}

/// Validates all changes to a source, and applies them if `confirm` returns true. Connection details need the agent's
/// host, and the policy needs an operator's identity.
#[doc(hidden)]
pub fn change(
    client: &Client,
    name: &str,
    update: &SourceUpdate<'_>,
    write: WriteLoginUpdate<'_>,
    confirm: &dyn Fn(&SourcePlan<'_>) -> Result<bool, Failure>,
) -> Result<SourceChange, Failure> {
    let update_is_empty = update.is_empty();
    let SourceUpdate { connection: update, standby, terms, thresholds: rules, time_zone, continuous } = *update;
    let (has_connection, has_policy) =
        (*update != ConnectionUpdate::default(), *terms != Terms::default() || continuous.is_some());
    let has_write = write != WriteLoginUpdate::default();
    if !has_write && update_is_empty {
        let next = "Give --url, --password-file, --profile, --owner or a setting of the policy, such as --rpo.";
        return Err(Failure::new(Code::Usage, format!("nothing to change was given for {name}")).advise(next));
    }
    let connection = has_connection.then(|| plan_connection(client, name, update)).transpose()?;
    let connection = connection.filter(|change| !change.changes.is_empty());
    let new_url = connection.as_ref().map(|it| it.connection().url);
    let write = has_write.then(|| WriteLoginChange::plan(client, name, new_url.as_deref(), write)).transpose()?;
    let target = standby.map(|standby| plan_target(client, name, standby, terms)).transpose()?;
    let thresholds = (!rules.is_empty())
        .then(|| ThresholdChange::on_this_host(client, name, rules, target.is_some()))
        .transpose()?;
    let zone =
        time_zone.map(|_| TimeZoneChange::on_this_host(client, name, time_zone, target.is_some())).transpose()?;
    let needs_coordinator = has_policy || (connection.is_some() && !client.is_without_operator());
    if needs_coordinator && (connection.is_some() || continuous == Some(true)) {
        check_journal(client, name, continuous, connection.as_ref())?;
    }
    let mut schedule = needs_coordinator.then(|| Schedule::find(Coordinator::open(client)?, name)).transpose()?;
    let plan = |it: &mut Schedule| {
        let current = it.policy()?;
        it.plan_any_policy(client, continuous.map(|is_on| switched(current, is_on)), terms)
    };
    let policy = schedule.as_mut().filter(|_| has_policy).map(plan).transpose()?;
    let policy = policy.filter(|change| !change.changes.is_empty());
    let residency = policy.as_ref().and_then(|it| it.residency.clone());
    let impact = schedule
        .as_mut()
        .zip(policy.as_ref())
        .map(|(it, change)| RetentionImpact::of_change(it, change))
        .transpose()?
        .flatten();
    let done = confirm(&SourcePlan { residency: residency.as_slice(), retention: impact.as_slice() })?;
    if done {
        if let Some((schedule, policy)) = schedule.as_mut().zip(policy.as_ref()) {
            schedule.set_policy(client, policy)?;
        }
        target.as_ref().map(TargetChange::save).transpose()?;
        thresholds.as_ref().map(ThresholdChange::save).transpose()?;
        zone.as_ref().map(TimeZoneChange::save).transpose()?;
        write.as_ref().map(WriteLoginChange::save).transpose()?;
        if let Some(connection) = &connection {
            connection.save()?;
            // `doctor` reports a login that can't be checked.
            drop(crate::installation::write_login::verify(client, name));
            schedule.as_mut().map(|schedule| connection.announce(schedule)).transpose()?;
        }
        let id = schedule.take().map(|it| rows::id_of(&it.row)).transpose()?;
        if let Some(id) = id.filter(|_| connection.is_some()) {
            super::log::connection_changed(client, id);
        }
        if let Some((id, is_on)) = id.zip(continuous) {
            super::log::policy_changed(client, name, id, is_on);
        }
    }
    let has_connection = connection.is_some();
    let changes = connection.into_iter().flat_map(|it| it.changes).chain(policy.into_iter().flat_map(|it| it.settings));
    let changes = changes.chain(target.into_iter().flat_map(|it| it.changes));
    let changes = changes.chain(thresholds.into_iter().flat_map(|it| it.changes));
    let changes =
        changes.chain(zone.into_iter().flat_map(|it| it.changes)).chain(write.into_iter().flat_map(|it| it.changes));
    Ok(SourceChange { source: name.to_owned(), changes: changes.collect(), residency, done, has_connection })
}

/// Checks the server if the source is continuous after the change.
fn check_journal(
    client: &Client,
    name: &str,
    continuous: Option<bool>,
    change: Option<&ConnectionChange>,
) -> Result<(), Failure> {
    let was_continuous = rows::is_continuous(&Schedule::find(Coordinator::look(client)?, name)?.row);
    if !continuous.unwrap_or(was_continuous) {
        return Ok(());
    }
    let connection = change.map(ConnectionChange::connection);
    connection.as_ref().map_or(Ok(()), |it| super::continuous::require_unmasked(name, &it.profile))?;
    // A new password may be stored before the server has it, so only the option itself needs a connection.
    continuous.map_or(Ok(()), |_| super::continuous::require_ready(client, name, connection.as_ref()))
}

fn plan_connection(client: &Client, name: &str, update: &ConnectionUpdate<'_>) -> Result<ConnectionChange, Failure> {
    let found = match client.agent_folder()? {
        Some(folder) => crate::installation::login::kept_as(&folder, name)?.zip(Some(folder)),
        None => client.installation().agents.embedded_source(client, name)?.zip(client.local_agent()?),
    };
    match found {
Some((source, folder)) => ConnectionChange::plan(client, &folder, source, update),
        None => Err(Failure::new(Code::NotFound, format!("no agent on this host has the URL and password of {name}"))
            .advise("Check the name with `strongroom source ls`, and run this on the host of its agent, with --agent DIR for a stand-alone agent.")),
    }
}
