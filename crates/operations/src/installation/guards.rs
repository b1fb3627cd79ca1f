//! Guards: checks that refuse what earlier releases accepted.
//!
//! One setting in the coordinator covers all of them. It is on in a new installation. While it is off, as after an
//! upgrade, a guard only warns.

use serde::Serialize;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::SetGuards;
use strongroom_proto::operators::v1::execute_request::Command;

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::members::ask_leader;

/// The setting for guards.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct GuardSetting {
    /// Whether guards refuse. Otherwise they warn.
    pub enabled: bool,
    /// Whether this command has stored the setting.
    pub done: bool,
}

/// Reads the setting, or changes it to `wanted`.
pub fn configure(client: &Client, wanted: Option<bool>, is_plan: bool) -> Result<GuardSetting, Failure> {
    if let Some(is_on) = wanted.filter(|_| !is_plan) {
        let command = Command::SetGuards(SetGuards { is_on, is_initial: false });
        Coordinator::open(client)?.execute(command, "the guards were not changed")?;
        return Ok(GuardSetting { enabled: is_on, done: true });
    }
    let current = stored(&mut Coordinator::look(client)?)?;
    Ok(GuardSetting { enabled: wanted.or(current).unwrap_or(false), done: false })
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
