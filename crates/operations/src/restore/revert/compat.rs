//! The functions of earlier releases. The product does not use them.

use strongroom_backup::repair::partial::Plan;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use crate::Client;
use crate::read::events::EventRequest;
use crate::restore::revert::{ApproveRevert, RevertRequest, Scope, require_complete_with, revert_changes};
use crate::restore::session::{ConflictRule, PartialReport, Subject};

/// Fails if a plan leaves selected changes as they are, unless the user has asked to skip them.
pub fn require_complete(subject: &Subject, plan: &Plan, on_conflict: Option<ConflictRule>) -> Result<(), Failure> {
    require_complete_with(subject, plan, on_conflict, &text::quoted(&subject.target))
}

/// Reverts or reapplies changes. Returns `None` if the plan was not approved.
pub fn revert(
    client: &Client,
    request: &RevertRequest<'_>,
    approve: ApproveRevert<'_>,
) -> Result<Option<PartialReport>, Failure> {
    revert_changes(client, request, Scope::Options(EventRequest::default()), approve, None)
}
