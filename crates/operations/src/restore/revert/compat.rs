//! The functions of earlier releases. The product does not use them.

use strongroom_backup::repair::partial::Plan;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use crate::restore::revert::require_complete_with;
use crate::restore::session::{ConflictRule, Subject};

/// Fails if a plan leaves selected changes as they are, unless the user has asked to skip them.
pub fn require_complete(subject: &Subject, plan: &Plan, on_conflict: Option<ConflictRule>) -> Result<(), Failure> {
    require_complete_with(subject, plan, on_conflict, &text::quoted(&subject.target))
}
