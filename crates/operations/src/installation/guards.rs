//! Guards: checks that refuse what earlier releases accepted.
//!
//! One setting in the coordinator covers all of them. It is on in a new installation. While it is off, as after an
//! upgrade, a guard only warns. Guards have generations: an upgraded installation keeps those that it has, and gets the
//! newer ones when the setting is turned on again.

use serde::Serialize;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::SetGuards;
use strongroom_proto::operators::v1::execute_request::Command;

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::members::ask_leader;

/// The generation with which approvals cover every change that is not harmless, and output for programs hides secrets.
const NEWEST_GENERATION: u32 = 2;

/// The setting for guards.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct GuardSetting {
    /// Whether guards refuse. Otherwise they warn.
    pub enabled: bool,
    /// Whether those that this release has added are among them.
    pub newest: bool,
    /// Whether this command has stored the setting.
    pub done: bool,
}

/// Reads the setting, or changes it to `wanted`.
pub fn configure(client: &Client, wanted: Option<bool>, is_plan: bool) -> Result<GuardSetting, Failure> {
    if let Some(is_on) = wanted.filter(|_| !is_plan) {
        let command = Command::SetGuards(SetGuards { is_on, is_initial: false });
        Coordinator::open(client)?.execute(command, "the guards were not changed")?;
        let newest = has_newest(&mut Coordinator::look(client)?)?;
        return Ok(GuardSetting { enabled: is_on, newest, done: true });
    }
    let mut coordinator = Coordinator::look(client)?;
    let (current, newest) = (stored(&mut coordinator)?, has_newest(&mut coordinator)?);
    Ok(GuardSetting { enabled: wanted.or(current).unwrap_or(false), newest: wanted.unwrap_or(newest), done: false })
}

/// Whether the guards that this release has added are on.
pub(crate) fn has_newest(coordinator: &mut Coordinator) -> Result<bool, Failure> {
    let generation: Option<u32> = coordinator.document("can't read which guards are on", |mut rpc| async move {
        rpc.get_guards(strongroom_proto::operators::v1::GetGuardsRequest {}).await
    })?;
    Ok(generation >= Some(NEWEST_GENERATION))
}

/// Fails with `refusal` if guards are on, and otherwise warns of it.
pub(crate) fn refuse_or_warn(client: &Client, coordinator: &mut Coordinator, refusal: Failure) -> Result<(), Failure> {
    if stored(coordinator)? == Some(true) {
        return Err(refusal);
    }
    client.warn(format!("{refusal}. To refuse this from now on, run: strongroom policy guards on"));
    Ok(())
}

/// Turns guards on in an installation that has never had a source, unless an operator has turned them off.
pub(crate) fn enable_if_new(coordinator: &mut Coordinator) -> Result<(), Failure> {
    if stored(coordinator)?.is_none() && !coordinator.has_sources()? && coordinator.removed_sources()?.is_empty() {
        coordinator.execute(Command::SetGuards(SetGuards { is_on: true, is_initial: true }), "the guards are off")?;
    }
    Ok(())
}

fn stored(coordinator: &mut Coordinator) -> Result<Option<bool>, Failure> {
    Ok(coordinator.read("can't read whether guards are on", ask_leader)?.guards)
}
