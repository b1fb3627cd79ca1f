//! How operations reach the coordinator.

use std::collections::BTreeMap;
use std::pin::Pin;

use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_platform::tls::{SpiffeId, TrustBundle};
use strongroom_proto::client::{Dial, DialFailed};
use tokio::runtime::Runtime;
use tonic::transport::Channel;

use crate::Client;

/// What a connection is for. An embedded coordinator is opened for writing only if that is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Commands and queries.
    Change,
    /// The same, as the operator whose identity is given, if any is.
    ChangeInPerson,
    /// The registration of a source.
    Register,
    /// Queries only.
    Read,
    /// The same, for a status: the times of protection are read in one pass, instead of one request for each source.
    Status,
}

/// Connects to the coordinator.
pub trait CoordinatorAccess: Send + Sync {
    /// Prepares a connection whose requests will run on `runtime`.
    fn connect(&self, client: &Client, purpose: Purpose, runtime: &Runtime) -> Result<CoordinatorLink, Failure>;
}

/// The parts of a connection.
pub struct CoordinatorLink {
    /// Opens its channels.
    pub dialer: Dialer,
    /// The addresses to dial.
    pub addresses: Vec<String>,
    /// The roots that the operator trusts. A room has none before its first `up`.
    pub roots: Option<TrustBundle>,
    /// The caller's identity.
    pub own: SpiffeId,
    /// The coordinator, if this process hosts it.
    pub embedded: Option<EmbeddedCoordinator>,
}

/// A coordinator that runs for as long as one connection.
pub struct EmbeddedCoordinator {
    /// The site, which is also the name of the embedded agent and depot.
    pub site: String,
    /// False if it was opened read-only.
    pub may_change: bool,
    /// When each source was last protected; read only for [`Purpose::Status`].
    pub protected_at: Option<BTreeMap<String, WallTime>>,
    /// Its service, until that is stopped.
    pub service: Option<Box<dyn EmbeddedService>>,
}

/// The running service of an embedded coordinator.
pub trait EmbeddedService: Send + Sync {
    /// Completes if it ends by itself.
    fn ended(&self) -> Pin<Box<dyn Future<Output = ()>>>;

    /// Stops it and releases its lock. Returns the error with which it had ended, if any.
    fn stop(self: Box<Self>, runtime: &Runtime) -> Result<(), Failure>;
}

type Dialling<'a> = Pin<Box<dyn Future<Output = Result<Channel, DialFailed>> + Send + 'a>>;

/// The object-safe form of [`Dial`].
trait DynDial: Send + Sync {
    fn open<'a>(&'a self, address: &'a str, member: Option<&'a str>) -> Dialling<'a>;
}

impl<D: Dial + Send + Sync> DynDial for D {
    fn open<'a>(&'a self, address: &'a str, member: Option<&'a str>) -> Dialling<'a> {
        match member {
            Some(member) => Box::pin(self.dial_member(address, member)),
            None => Box::pin(self.dial(address)),
        }
    }
}

/// Opens gRPC channels, over TLS or in memory.
pub struct Dialer(Box<dyn DynDial>);

impl Dialer {
    /// Wraps a transport.
    pub fn new(transport: impl Dial + 'static) -> Self {
        Self(Box::new(transport))
    }
}

impl Dial for Dialer {
    async fn dial(&self, address: &str) -> Result<Channel, DialFailed> {
        self.0.open(address, None).await
    }

    async fn dial_member(&self, address: &str, member: &str) -> Result<Channel, DialFailed> {
        self.0.open(address, Some(member)).await
    }
}
