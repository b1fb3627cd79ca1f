//! The agent's own residency check. The agent keeps a copy of each source's residency policy, and uploads only to
//! depots that the copy allows.

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_host::residency::{PolicyStore, PolicyUnreadable};

use super::CoordinatorClient;
use crate::group::Route;

/// Why nothing can be uploaded.
#[derive(Debug, thiserror::Error)]
pub enum ResidencyError {
    /// The agent's copy of the policy can't be read.
    #[error(transparent)]
    Unreadable(#[from] PolicyUnreadable),
    /// The residency policy forbids every depot that the coordinator has assigned.
    #[error("the coordinator assigns only depots that the agent refuses: {0}")]
    Refused(String),
}

impl ResidencyError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Unreadable(_) => Code::Damaged,
            Self::Refused(_) => Code::ResidencyRefused,
        }
    }
}

/// Stores the residency policy that came with `route`, and removes from `route` the depots that the policy forbids.
/// Reports the result to the coordinator.
pub async fn check_route(
    policies: &PolicyStore,
    client: &mut impl CoordinatorClient,
    source: SourceId,
    route: &mut Route,
) -> Result<(), ResidencyError> {
    let local = policies.update(source, route.policy.as_ref())?;
    let (mut refusals, mut first) = (Vec::new(), None);
    route.depots.retain(|it| {
        let ruling = local.upload_to(it.depot, it.location.as_ref());
        if !ruling.is_allowed() {
            tracing::error!(
                %source,
                depot = it.name,
                %ruling,
                finding = "policy_refused",
                "the coordinator assigns a depot that this agent refuses"
            );
            refusals.push(format!("{} is {ruling}", it.name));
            first.get_or_insert(it.depot);
        }
        ruling.is_allowed()
    });
    let report = local.report(first);
    if route.policy.as_ref().is_some_and(|update| update.reported != report) {
        if let Some(fault) = report.rejected {
            tracing::error!(
                %source,
                %fault,
                finding = "policy_refused",
                "the coordinator's policy lock is rejected, and the pinned one applies"
            );
        }
        if let Err(error) = client.report_policy(report).await {
            tracing::info!(%source, %error, "failed to report the check of a policy");
        }
    }
    if route.depots.is_empty() && first.is_some() { Err(ResidencyError::Refused(refusals.join("; "))) } else { Ok(()) }
}
