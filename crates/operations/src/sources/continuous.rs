//! Checks that a source can be protected continuously, and pauses or resumes its journal.

use strongroom_connector::log::Readiness;
use strongroom_core::error::Code;
use strongroom_core::features::FeatureLevel;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use super::connection::Connection;
use super::log;
use crate::Client;
use crate::installation::coordinator::levels::outdated_hosts;
use crate::installation::coordinator::rows;
use crate::installation::schedule::Schedule;

/// Refuses a cluster with older hosts before a plan is shown, or a request is sent that they can't read. The leader has
/// the final check, so an operator who may not read the status can continue.
pub(crate) fn require_level(client: &Client, level: FeatureLevel, feature: &str) -> Result<(), Failure> {
    let hosts = outdated_hosts(client, level).unwrap_or_default();
    if hosts.is_empty() {
        return Ok(());
    }
    let hosts = hosts.join(", ");
    let what = format!("{feature} needs feature level {level}, which these hosts have not reported: {hosts}");
    let next =
        "Upgrade and start all members, depots and agents, then repeat the command: see docs/operations/upgrade.md.";
    Err(Failure::new(Code::GroupRefused, what).advise(next))
}

/// Checks the server behind `connection`, or else that of the registered source. The coordinator must not be open.
pub fn require_ready(client: &Client, name: &str, connection: Option<&Connection>) -> Result<(), Failure> {
    require_level(client, FeatureLevel::CONTINUOUS, "continuous protection")?;
    let Readiness { missing, findings } =
        connection.map_or_else(|| log::check(client, name), |it| log::check_connection(client, it))?;
    for it in findings {
        client.warn(text::shown(&format!("journal of {name}: {}: {}", it.subject, it.message)));
    }
    if missing.is_empty() {
        return Ok(());
    }
    let lines: Vec<String> = missing.iter().map(|it| format!("{}\n  → {}", it.problem, it.remedy)).collect();
    let what = format!("the server of {name} is not ready for continuous protection:\n{}", lines.join("\n"));
    let next = "Make each of these changes, then repeat the command.";
    Err(Failure::new(Code::ContinuousNotReady, what).advise(next))
}

/// Refuses masking at capture for a continuous source.
pub fn require_unmasked(name: &str, profile: &str) -> Result<(), Failure> {
    if !crate::read::profiles::is_masking(profile) {
        return Ok(());
    }
    let failure = Failure::new(Code::Usage, format!("{name} can't be both continuous and masked at capture"));
    Err(failure.advise("Turn one of them off. To mask a continuous source's data, use `strongroom restore --mask`."))
}

/// Pauses or resumes a source's scheduled runs, and its journal if it has one.
pub fn set_paused(client: &Client, mut schedule: Schedule, is_paused: bool) -> Result<(), Failure> {
    schedule.set_paused(is_paused)?;
    let row = schedule.row.clone();
    drop(schedule);
    if rows::is_continuous(&row) {
        log::policy_changed(client, rows::name(&row), rows::id_of(&row)?, !is_paused);
    }
    Ok(())
}
