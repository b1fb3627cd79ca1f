//! TLS between the parts of an installation: whom each expects at the other end.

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

/// The protocol of a member's services, for all who have a certificate that is good.
pub const ALPN: &[u8] = b"h2";
/// The protocol of renewal.
pub const RENEWAL_ALPN: &[u8] = b"strongroom-renew/1";
/// What those name besides for whom places are kept: members and operators.
pub const RESERVED_ALPN: &[u8] = b"strongroom-reserved/1";
/// The protocol of enrolment.
pub const ENROLMENT_ALPN: &[u8] = b"strongroom-enrol/1";
/// The protocol of uploads.
pub const UPLOAD_ALPN: &[u8] = b"strongroom-upload/1";

/// One end's identity, and what it believes.
pub struct Transport {
    /// Who this end is.
    pub own: Arc<HotIdentity>,
    /// Who was denied.
    pub denied: Arc<DenyWatch>,
    /// The roots.
    pub bundle: TrustBundle,
    /// What time it is.
    pub clock: Arc<dyn Clock>,
    /// The members that this end has learned of.
    pub members: crate::discovery::LearnedMembers,
    /// How long after its end a peer's certificate is accepted for renewal, and between members.
    pub grace: Duration,
}

impl Transport {
    /// An end that believes these roots.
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

    /// To members, as one of those who may ask them.
    pub fn to_members(&self) -> Result<Arc<ClientConfig>, HostError> {
        self.client(self.expect(&[Role::Coordinator]), ALPN)
    }

    /// To the other members of the group, as one of them.
    pub fn to_other_members(&self) -> Result<Arc<ClientConfig>, HostError> {
        self.client(self.expect(&[Role::Coordinator]).with_grace_for_members(), ALPN)
    }

    /// To a member's renewal service.
    pub fn to_renewal(&self) -> Result<Arc<ClientConfig>, HostError> {
        self.client(self.expect(&[Role::Coordinator]), RENEWAL_ALPN)
    }

    /// To members, to ask what time it is and for nothing else.
    pub fn to_clocks(&self) -> Result<Arc<ClientConfig>, HostError> {
        self.client(self.expect(&[Role::Coordinator]).whenever(), ALPN)
    }

    /// Those of these roles in this trust domain, with a certificate that is good now.
    pub fn expect(&self, roles: &[Role]) -> Expect {
        Expect { grace: self.grace, ..Expect::roles(self.bundle.trust_domain().clone(), roles.iter().copied()) }
    }

    /// What it takes to connect to somebody.
    pub fn client(&self, expect: Expect, alpn: &[u8]) -> Result<Arc<ClientConfig>, HostError> {
        let verifier = self.verifier(expect)?;
        // Places are kept for some, who say so before it is known who they are.
        let alpn = match self.own.current().id().role {
            Role::Coordinator | Role::Operator => &[alpn, RESERVED_ALPN][..],
            Role::Agent | Role::Depot | Role::Issuer => &[alpn],
        };
        let config = client_config(Arc::clone(&self.own), verifier, Arc::clone(&self.clock), alpn);
        config.map(Arc::new).map_err(HostError::Tls)
    }

    /// What it takes to let somebody in.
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

/// The subject of a member that is named by 16 hexadecimal digits: they are its end.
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
