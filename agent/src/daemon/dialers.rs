//! Outgoing connections to coordinator members and to depots.

use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use strongroom_host::dial::{DialError, dial};
use strongroom_host::{DepotDialer, Transport};
use strongroom_platform::transport::Connection;
use tonic::transport::Channel;

use crate::group::Destination;
use crate::orders::Dial;
use crate::uploader::DepotConnector;

/// Dials coordinator members.
pub(super) struct MemberDialer(pub(super) Arc<Transport>);

impl Dial for MemberDialer {
    type Error = DialError;

    async fn dial(&self, address: &str) -> Result<Channel, DialError> {
        let tls = self.0.to_members().map_err(|_| DialError::Address { address: address.to_owned() })?;
        dial(address, tls).await
    }

    fn members(&self, configured: &[String]) -> Vec<String> {
        self.0.members.with(configured)
    }
}

/// Dials depots.
pub(super) struct DepotConnections(pub(super) DepotDialer);

#[async_trait]
impl DepotConnector for DepotConnections {
    async fn dial(&self, depot: &Destination) -> io::Result<Connection> {
        self.0.dial(depot.depot, &depot.address).await
    }
}
