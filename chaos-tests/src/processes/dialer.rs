//! Routes client connections through TCP proxies that a test can cut.
//!
//! Every dialled address is mapped to its proxy. A redirect to the leader contains the leader's real address, and a
//! client that dialled that address directly would bypass the simulated partition.

use std::collections::BTreeMap;

use strongroom_host::Transport;
use strongroom_proto::client::{Dial, DialFailed};
use tonic::transport::Channel;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::LinkDialer as Doorway;

/// A dialler that connects clients to members through TCP proxies that a test can cut.
pub struct LinkDialer {
    transport: Transport,
    doors: BTreeMap<String, String>,
}

impl LinkDialer {
    /// Creates a dialler. `doors` maps member addresses to proxy addresses; other addresses are dialled directly.
    pub const fn new(transport: Transport, doors: BTreeMap<String, String>) -> Self {
        Self { transport, doors }
    }

    fn link_address<'a>(&'a self, address: &'a str) -> &'a str {
        self.doors.get(address).map_or(address, String::as_str)
    }
}

impl Dial for LinkDialer {
    async fn dial(&self, address: &str) -> Result<Channel, DialFailed> {
        self.transport.dial(self.link_address(address)).await
    }

    async fn dial_member(&self, address: &str, member: &str) -> Result<Channel, DialFailed> {
        self.transport.dial_member(self.link_address(address), member).await
    }
}
