//! The health of an installation.

pub mod clocks;
pub mod drills;
mod failover;
pub mod findings;
mod gather;
pub mod model;
pub mod residency;
pub mod retention;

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
    let histories = Histories::new(client);
    let overview = gather::gather_with(coordinator, client.clock.as_ref(), Some(&histories))?;
    let mut findings = findings::judge(&overview);
    findings.extend(crate::notify::delivery_problems(client));
    Ok((overview, findings))
}
