//! The methods of earlier releases that only call their successors.

use std::path::Path;
use strongroom_model::failure::Failure;

use crate::Client;
use crate::govern::keys::change::{ChangeOptions, KeyChange, Request};
use crate::govern::policy::Terms;
use crate::protect::import::{Import, ImportRequest};
use crate::sources::NewSource;
use crate::sources::add::Addition;

impl<'a> KeyChange<'a> {
    /// Prepares a change, and tries the keys. Only with `may_create` is a missing key file written.
    pub fn plan(
        client: &'a Client,
        keyring: Option<&Path>,
        request: Request<'_>,
        may_create: bool,
    ) -> Result<Self, Failure> {
        Self::plan_with(client, keyring, request, ChangeOptions { will_apply: may_create, starts_epoch: false })
    }
}

impl<'a> Import<'a> {
    /// Reads every file to its end. Nothing is changed.
    pub fn plan(client: &'a Client, request: &'a ImportRequest<'a>) -> Result<Self, Failure> {
        Self::plan_with(client, request, None)
    }
}

impl Addition {
    /// Validates a source and its policy.
    pub fn plan(client: &Client, new: &NewSource<'_>, terms: &Terms) -> Result<Self, Failure> {
        Self::plan_with(client, new, terms, false)
    }
}
