//! The functions of earlier releases. The product does not use them.

use strongroom_model::failure::Failure;
use strongroom_operations::Client;

use crate::join::daemon_token::TokenContext;
use crate::join::{JoinDocument, JoinRequest, join_with};

/// Joins the cluster of a token, in the client's room directory.
pub fn join(client: &Client, request: &JoinRequest<'_>) -> Result<JoinDocument, Failure> {
    join_with(client, request, TokenContext::default())
}
