//! The health of an installation.

pub mod clocks;
pub mod damage;
pub mod drills;
mod failover;
pub mod findings;
mod former_agents;
pub mod gather;
pub mod hosts;
mod imports;
mod issuers;
pub mod journal;
pub mod model;
pub mod notifications;
pub mod quorum;
pub mod residency;
pub mod retention;
mod standby;
mod unconfirmed;
#[doc(hidden)]
pub mod warm_standby;

pub use gather::gather;
use strongroom_model::failure::Failure;

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::finding;
use crate::protect::runs::Histories;
use crate::read::suspect;

/// Collects the status with the reasons for failed runs, and evaluates it. With a key at hand, the findings about
/// suspect snapshots name classes and users.
pub fn check(client: &Client) -> Result<(model::Overview, Vec<finding::Finding>), Failure> {
    let (overview, mut findings) = check_with(client, &mut Coordinator::for_status(client)?)?;
    for source in overview.sources.iter().filter(|it| !it.suspects.listed.is_empty()) {
        let about = format!("source {}", source.name);
        let at = findings.iter().position(|it| it.kind == suspect::SUSPECT_SNAPSHOT && it.about == about);
        if let Some((at, detailed)) = at.zip(suspect::detailed(client, &source.name, &source.suspects)) {
            findings.splice(at..=at, detailed);
        }
    }
    unconfirmed::add_reasons(client, &mut findings);
    Ok((overview, findings))
}

pub(crate) fn check_with(
    client: &Client,
    coordinator: &mut Coordinator,
) -> Result<(model::Overview, Vec<finding::Finding>), Failure> {
    let (overview, mut findings) = evaluate(client, coordinator, Some(&Histories::new(client)))?;
    findings.extend(client.installation().host.delivery_problems(client));

    Ok((overview, findings))
}

/// The status and all findings about the cluster, breaches first.
pub fn evaluate(
    client: &Client,
    coordinator: &mut Coordinator,
    histories: Option<&Histories<'_>>,
) -> Result<(model::Overview, Vec<finding::Finding>), Failure> {
    let mut findings = quorum::findings(coordinator, client.clock.as_ref())?;
    let (mut overview, host_findings) = gather::gather_with(coordinator, client.clock.as_ref(), histories)?;
    journal::add_saved_progress(client, &mut overview);
    findings.extend(findings::judge(&overview).into_iter().chain(host_findings));
    findings.extend(notifications::findings(coordinator, &overview.members)?);
    findings.extend(crate::govern::keys::epochs::findings(client, coordinator)?);
    findings.extend(former_agents::findings(coordinator, &overview)?);
    findings.extend(issuers::findings(coordinator, &overview));
    findings.extend(crate::sources::log::unused_slots(client, coordinator)?);
    let sources: Vec<_> = overview.sources.iter().map(|it| (it.source.as_str(), it.name.as_str())).collect();
    findings.extend(client.installation().depots.unreported_problems(client, &sources));
    damage::drop_symptoms(&mut findings);
    client.installation().host.explain_stores(client, &mut findings);
    findings.sort_by_key(|finding| finding.gravity);
    Ok((overview, findings))
}
