//! The way to depots, for whoever brings packs or reads them.
//!
//! Owns the last look before a connection is used: the other end has proven to be a depot, and must be the one that is meant.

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
    /// A dialer with a socket of its own. It belongs to the runtime in which it is made.
    pub fn new(transport: &Transport, clock: Arc<dyn Clock>) -> Result<Self, HostError> {
        let tls = transport.client(transport.expect(&[Role::Depot]), UPLOAD_ALPN)?;
        Ok(Self(Dialer::new(tls.as_ref().clone(), clock).map_err(HostError::Socket)?))
    }

    /// The same, with BBR in place of CUBIC: [`Dialer::with_bbr`].
    #[must_use]
    pub fn with_bbr(self) -> Self {
        Self(self.0.with_bbr())
    }

    /// Connects to a depot at `host:port`, and to nobody else who answers there.
    pub async fn dial(&self, depot: DepotId, address: &str) -> io::Result<Connection> {
        let lane = self.0.dial(address).await.map_err(io::Error::other)?;
        if lane.peer.id.subject.0 == depot.0 {
            return Ok(lane);
        }
        let what = format!("expected depot {depot}, but {} answered", lane.peer.id);
        Err(io::Error::new(io::ErrorKind::PermissionDenied, what))
    }
}
