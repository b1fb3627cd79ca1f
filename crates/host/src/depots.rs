//! Opens connections to depots, for uploading or reading packs.
//!
//! Before a connection is used, the peer must have authenticated with the depot role and the expected depot id.

use std::io;
use std::sync::Arc;

use strongroom_core::id::DepotId;
use strongroom_platform::clock::Clock;
use strongroom_platform::tls::Role;
use strongroom_platform::transport::{Connection, Dialer};

use crate::transport::UPLOAD_ALPN;
use crate::{HostError, Transport};

/// Connects to depots.
pub struct DepotDialer(Dialer);

impl DepotDialer {
    /// Creates a dialer with its own socket. It is tied to the async runtime in which it is created.
    pub fn new(transport: &Transport, clock: Arc<dyn Clock>) -> Result<Self, HostError> {
        let tls = transport.client(transport.expect(&[Role::Depot]), UPLOAD_ALPN)?;
        Ok(Self(Dialer::new(tls.as_ref().clone(), clock).map_err(HostError::Socket)?))
    }

    /// Uses BBR congestion control instead of CUBIC; see [`Dialer::with_bbr`].
    #[must_use]
    pub fn with_bbr(self) -> Self {
        Self(self.0.with_bbr())
    }

    /// Connects to a depot at `host:port`, and rejects any other peer at that address.
    pub async fn dial(&self, depot: DepotId, address: &str) -> io::Result<Connection> {
        let lane = self.0.dial(address).await.map_err(io::Error::other)?;
        if lane.peer.id.subject.0 == depot.0 {
            return Ok(lane);
        }
        let what = format!("expected depot {depot}, but {} answered", lane.peer.id);
        Err(io::Error::new(io::ErrorKind::PermissionDenied, what))
    }
}
