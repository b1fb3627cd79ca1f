//! Public functions kept for compatibility with earlier releases. Strongroom itself does not use them.

use tonic::service::Routes;

use crate::member::Member;
use crate::server::run::{NetworkSettings, RunError, Running, Settings, run_with_services};

/// Runs an open member with the default [`NetworkSettings`].
pub fn run(member: Member, settings: Settings) -> Result<Running, RunError> {
    run_with(member, settings, NetworkSettings::default())
}

/// Runs an open member.
pub fn run_with(member: Member, settings: Settings, extras: NetworkSettings) -> Result<Running, RunError> {
    run_with_services(member, settings, extras, |_, _| Routes::default())
}
