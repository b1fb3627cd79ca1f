//! The health of an installation.

pub mod clocks;
pub(crate) mod damage;
pub mod drills;
mod failover;
pub mod findings;
mod gather;
pub(crate) mod hosts;
mod issuers;
pub mod model;
pub(crate) mod quorum;
pub mod residency;
pub mod retention;
mod standby;

pub use gather::gather;

use crate::coordinator::Coordinator;
use crate::runs::Histories;
use crate::{Client, Failure};

/// Collects the status with the reasons for failed runs, and evaluates it.
pub fn check(client: &Client) -> Result<(model::Overview, Vec<findings::Finding>), Failure> {
    check_with(client, &mut Coordinator::for_status(client)?)
}

pub(crate) fn check_with(
    client: &Client,
    coordinator: &mut Coordinator,
) -> Result<(model::Overview, Vec<findings::Finding>), Failure> {
    let (overview, mut findings) = evaluate(client, coordinator, Some(&Histories::new(client)))?;
    findings.extend(crate::notify::delivery_problems(client));
    Ok((overview, findings))
}

/// The status and all findings about the cluster, breaches first.
pub(crate) fn evaluate(
    client: &Client,
    coordinator: &mut Coordinator,
    histories: Option<&Histories<'_>>,
) -> Result<(model::Overview, Vec<findings::Finding>), Failure> {
    let mut findings = quorum::findings(coordinator, client.clock.as_ref())?;
    let (overview, host_findings) = gather::gather_with(coordinator, client.clock.as_ref(), histories)?;
    findings.extend(findings::judge(&overview).into_iter().chain(host_findings));
    findings.extend(issuers::findings(coordinator, &overview));
    if overview.is_room {
        findings.extend(hosts::own_volume(client).into_iter().chain(damage::of_room_keyring(client, &overview)));
    }
    damage::drop_symptoms(&mut findings);
    findings.sort_by_key(|finding| finding.gravity);
    Ok((overview, findings))
}
