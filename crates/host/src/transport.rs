//! TLS configurations for connections within a cluster. Each configuration specifies which peers it accepts.

use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConfig, ServerConfig};
use strongroom_platform::clock::Clock;
use strongroom_platform::tls::identity::RENEWAL_GRACE;
use strongroom_platform::tls::{
    DenyWatch, Expect, HotIdentity, PeerVerifier, Role, SubjectId, TrustBundle, TrustBundles, client_config,
    server_config,
};
use strongroom_proto::client::{Dial, DialFailed};
use tonic::transport::Channel;

use crate::HostError;
use crate::dial::{dial, dial_member};

/// The ALPN protocol id of a member's gRPC services, used by all clients that have a valid certificate.
pub const ALPN: &[u8] = b"h2";
/// The ALPN protocol id for certificate renewal.
pub const RENEWAL_ALPN: &[u8] = b"strongroom-renew/1";
/// An extra ALPN protocol id that members and operators offer in the handshake, to claim one of the connection slots
/// that the server reserves for them.
pub const RESERVED_ALPN: &[u8] = b"strongroom-reserved/1";
/// The ALPN protocol id for enrolment.
pub const ENROLMENT_ALPN: &[u8] = b"strongroom-enrol/1";
/// The ALPN protocol id for uploads to a depot.
pub const UPLOAD_ALPN: &[u8] = b"strongroom-upload/1";

/// One endpoint's identity, and the roots and deny-list with which it verifies peers.
pub struct Transport {
    /// This endpoint's identity.
    pub own: Arc<HotIdentity>,
    /// The current list of revoked identities and certificates.
    pub denied: Arc<DenyWatch>,
    /// The trusted root certificates.
    pub bundle: TrustBundle,
    /// The clock for checking certificate validity.
    pub clock: Arc<dyn Clock>,
    /// The member addresses that this endpoint has learned.
    pub members: crate::discovery::LearnedMembers,
    /// How long an expired peer certificate is still accepted. This applies only to renewal requests and to connections
    /// between members.
    pub grace: Duration,
}

impl Transport {
    /// Creates an endpoint that trusts these roots.
    pub fn new(own: Arc<HotIdentity>, bundle: TrustBundle, clock: Arc<dyn Clock>) -> Self {
        Self {
            own,
            denied: Arc::new(DenyWatch::default()),
            bundle,
            clock,
            members: crate::discovery::LearnedMembers::default(),
            grace: RENEWAL_GRACE,
        }
    }

    /// The client configuration for requests to members.
    pub fn to_members(&self) -> Result<Arc<ClientConfig>, HostError> {
        self.client(self.expect(&[Role::Coordinator]), ALPN)
    }

    /// The client configuration with which a member connects to the other members.
    pub fn to_other_members(&self) -> Result<Arc<ClientConfig>, HostError> {
        self.client(self.expect(&[Role::Coordinator]).with_grace_for_members(), ALPN)
    }

    /// The client configuration for a member's renewal service.
    pub fn to_renewal(&self) -> Result<Arc<ClientConfig>, HostError> {
        self.client(self.expect(&[Role::Coordinator]), RENEWAL_ALPN)
    }

    /// The client configuration for time queries to members. It ignores the validity periods of certificates, so use it
    /// for nothing else.
    pub fn to_clocks(&self) -> Result<Arc<ClientConfig>, HostError> {
        self.client(self.expect(&[Role::Coordinator]).whenever(), ALPN)
    }

    /// Builds the requirements for a peer: one of `roles`, this cluster's trust domain, and a currently valid
    /// certificate.
    pub fn expect(&self, roles: &[Role]) -> Expect {
        Expect { grace: self.grace, ..Expect::roles(self.bundle.trust_domain().clone(), roles.iter().copied()) }
    }

    /// A client configuration that accepts the expected peer.
    pub fn client(&self, expect: Expect, alpn: &[u8]) -> Result<Arc<ClientConfig>, HostError> {
        let verifier = self.verifier(expect)?;
        // Members and operators claim their reserved connection slots through ALPN, because the server assigns a slot
        // before it has authenticated the client.
        let alpn = match self.own.current().id().role {
            Role::Coordinator | Role::Operator => &[alpn, RESERVED_ALPN][..],
            Role::Agent | Role::Depot | Role::Issuer => &[alpn],
        };
        let config = client_config(Arc::clone(&self.own), verifier, Arc::clone(&self.clock), alpn);
        config.map(Arc::new).map_err(HostError::Tls)
    }

    /// A server configuration that accepts the expected peers.
    pub fn server(&self, expect: Expect, alpn: &[u8]) -> Result<Arc<ServerConfig>, HostError> {
        let verifier = self.verifier(expect)?;
        let config = server_config(Arc::clone(&self.own), verifier, Arc::clone(&self.clock), &[alpn]);
        config.map(Arc::new).map_err(HostError::Tls)
    }

    fn verifier(&self, expect: Expect) -> Result<Arc<PeerVerifier>, HostError> {
        let bundles = TrustBundles::default().with(self.bundle.clone());
        let verifier = PeerVerifier::new(expect, &bundles, Arc::clone(&self.denied));
        verifier.map(Arc::new).map_err(HostError::Roots)
    }
}

/// Converts a member id of 16 hexadecimal digits to the subject id that ends in those digits.
fn subject_of(member: &str) -> Option<SubjectId> {
    format!("{member:0>32}").parse().ok().filter(|_| member.len() == 16)
}

impl Dial for Transport {
    async fn dial_member(&self, address: &str, member: &str) -> Result<Channel, DialFailed> {
        let tls = self.to_members().map_err(|error| DialFailed(error.into()))?;
        let member = subject_of(member).ok_or_else(|| DialFailed("a member reported an invalid leader".into()))?;
        dial_member(member, address, tls).await.map_err(|error| DialFailed(error.into()))
    }

    async fn dial(&self, address: &str) -> Result<Channel, DialFailed> {
        let tls = self.to_members().map_err(|error| DialFailed(error.into()))?;
        dial(address, tls).await.map_err(|error| DialFailed(error.into()))
    }
}
