//! The functions of earlier releases. The product does not use them.

use strongroom_model::failure::Failure;

use crate::Client;
use crate::restore::adaptation::AdaptationRequest;
use crate::restore::partial::{Narrowing, PartialRequest, restore_narrowed};
use crate::restore::session::{Approve, PartialReport};

/// Restores classes and records. Returns `None` if the plan was not approved.
pub fn restore(
    client: &Client,
    options: &PartialRequest<'_>,
    approve: Approve<'_>,
) -> Result<Option<PartialReport>, Failure> {
    restore_adapted(client, options, AdaptationRequest::default(), approve)
}

/// The same for a target that is another version or instance of the application.
pub fn restore_adapted(
    client: &Client,
    options: &PartialRequest<'_>,
    adaptation: AdaptationRequest<'_>,
    approve: Approve<'_>,
) -> Result<Option<PartialReport>, Failure> {
    restore_narrowed(client, options, adaptation, Narrowing::default(), approve)
}
