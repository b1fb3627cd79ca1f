//! The functions of earlier releases. The product does not use them.

use strongroom_model::failure::Failure;
use strongroom_operations::Client;

use crate::addresses::Listen;
use crate::up::run_with;

/// Runs the host until the process receives a stop signal.
pub fn run(client: &Client, options: &Listen) -> Result<(), Failure> {
    run_with_health(client, options, None)
}

/// The same, and serves the health and the metrics of all roles at an address.
pub fn run_with_health(client: &Client, options: &Listen, address: Option<&str>) -> Result<(), Failure> {
    run_with(client, options, address, || Ok(()), || false)
}
