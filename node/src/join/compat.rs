//! The functions of earlier releases. The product does not use them.

use strongroom_model::failure::Failure;
use strongroom_operations::Client;

use crate::join::daemon_token::TokenContext;
use crate::join::{JoinDocument, JoinOptions, JoinRequest, join_cluster};

/// Joins the cluster of a token, in the client's room directory.
pub fn join(client: &Client, request: &JoinRequest<'_>) -> Result<JoinDocument, Failure> {
    join_with(client, request, TokenContext::default())
}

/// Joins the cluster of a token of either format, in the client's room directory.
pub fn join_with(
    client: &Client,
    request: &JoinRequest<'_>,
    context: TokenContext<'_>,
) -> Result<JoinDocument, Failure> {
    join_cluster(client, JoinOptions { request, context, delete_after_s: None })
}
