//! The gRPC service that renews certificates.
//!
//! An expired certificate that is still in its grace period can be used only for renewal. The new certificate names the
//! connection's authenticated identity, never another that the request asks for. The deny-list is checked in the
//! handshake, and again by every member when the new certificate is committed. A caller that was removed, or that
//! renews too early or too often, is refused before anything is signed.

use std::sync::Arc;
use std::time::Duration;

use strongroom_core::id::CertificateSerial;
use strongroom_host::renewal::EXPIRED;
use strongroom_platform::tls::identity::RENEWAL_GRACE;
use strongroom_platform::tls::{CertificateChain, CertificateRequest, CheckedRequest, PeerIdentity, Role, SpiffeId};
use strongroom_proto::common::v1::{Class, Failure};
use strongroom_proto::enrolment::v1::renewal_server::Renewal;
use strongroom_proto::enrolment::v1::{CertificateReply, Chain, RenewRequest, certificate_reply};
use tonic::{Request, Response, Status};

use super::certifier::{Certifier, CertifyError, serial_of};
use super::forward::ForwardError;
use crate::raft::Role as RaftRole;
use crate::state::base::text::Subject;
use crate::state::enrolment::issuance;
use crate::state::registry::subjects::registered_name;
use crate::state::{Refusal, Stamp};

const DAY_S: u64 = 24 * 60 * 60;

/// The gRPC renewal service.
pub struct RenewalService {
    certifier: Arc<Certifier>,
    /// How long after its expiry a certificate can still be renewed.
    limit: Duration,
}

impl RenewalService {
    /// Creates the service, which signs with this member's issuer.
    pub const fn new(certifier: Arc<Certifier>) -> Self {
        Self { certifier, limit: RENEWAL_GRACE }
    }

    /// Overrides how long after its expiry a certificate can still be renewed.
    pub(super) fn with_limit(self, limit: Duration) -> Self {
        Self { limit, ..self }
    }

    async fn run(&self, request: &RenewRequest, peer: &PeerIdentity) -> Result<CertificateChain, Failure> {
        let checked = CertificateRequest::from_der(&request.request).check(&peer.id);
        let checked = checked.map_err(|error| refused("malformed", &error.to_string()))?;
        if self.certifier.is_early(peer.validity) {
            let message = "the certificate is valid and less than half of its lifetime has passed: the caller's clock \
                 is wrong";
            return Err(failure(Class::Rejected, "not-due", message, "Correct this host's clock."));
        }
        let renews = serial_of(&peer.serial)
            .ok_or_else(|| refused("malformed", "the certificate was not issued by this cluster"))?;
        self.precheck(checked.id()).await?;
        let renews = self.certifier.recorded_before(&checked, renews, peer.validity).await.unwrap_or(renews);
        let renews = match peer.validity.since_end(self.certifier.now()).filter(|overdue| *overdue > RENEWAL_GRACE) {
            Some(overdue) => self.after_absence(&checked, renews, overdue).await?,
            None => renews,
        };
        self.certifier.certify(&checked, renews).await.map_err(|error| failure_of(&error))
    }

    /// Checks a renewal that is requested after the grace period, and returns the serial of the certificate to renew.
    /// The caller must hold the key of its newest certificate. It proves this with the connection's certificate, or
    /// with the signing request if the reply to an earlier renewal was lost.
    async fn after_absence(
        &self,
        request: &CheckedRequest,
        shown: CertificateSerial,
        overdue: Duration,
    ) -> Result<CertificateSerial, Failure> {
        let reason = if overdue > self.limit {
            format!("the limit for a renewal is {} days", self.limit.as_secs() / DAY_S)
        } else {
            match self.certifier.latest(request).await.map_err(|error| failure_of(&error))? {
                Some(latest) if latest == shown || request.is_key_of(latest.0) => return Ok(latest),
                Some(_) => {
                    "a newer one has been issued to another copy of this identity, or a recovery lost its record"
                        .to_owned()
                }
                None => "it was revoked, or the cluster has no record of it".to_owned(),
            }
        };
        let (role, name) = (request.id().role, self.name_of(request.id()).await.unwrap_or_else(|| "NAME".to_owned()));
        let message =
            format!("the certificate of {role} {name} expired {} days ago, and {reason}", overdue.as_secs() / DAY_S);
        Err(failure(Class::Rejected, EXPIRED, &message, &re_enrolment_remedy(role, &name)))
    }

    async fn name_of(&self, id: &SpiffeId) -> Option<String> {
        let subject = Subject::new(&id.to_string()).ok()?;
        let engine = self.certifier.forwarder().engine();
        let name = engine.inspect(move |member| registered_name(member.machine().rows(), &subject)).await;
        name.ok()?.ok()?.map(|name| name.to_string())
    }

    /// Checks a renewal against this member's local state, and refuses it if the cluster would. This keeps rejected
    /// requests from filling the Raft log.
    async fn precheck(&self, id: &SpiffeId) -> Result<(), Failure> {
        let subject = Subject::new(&id.to_string()).map_err(|error| refused("malformed", &error.to_string()))?;
        let engine = self.certifier.forwarder().engine();
        let wall = self.certifier.now();
        let prechecked = engine.inspect(move |member| {
            let machine = member.machine();
            issuance::refused_at(machine.rows(), &subject, Stamp { wall, ..machine.stamp() })
        });
        match prechecked.await {
            Ok(Ok(None)) => Ok(()),
            // A lagging member may not know the identity yet.
            Ok(Ok(Some(Refusal::Missing(_)))) if engine.standing().role != RaftRole::Leader => Err(failure(
                Class::Retry,
                "missing",
                "this member does not know the identity yet",
                "Retry on another member.",
            )),
            Ok(Ok(Some(refusal))) => Err(refused(refusal.code(), &refusal.to_string())),
            Ok(Err(error)) => Err(failure(Class::Retry, "unreadable", &error.to_string(), "Retry on another member.")),
            Err(error) => Err(failure(Class::Retry, "busy", &error.to_string(), "Retry the request.")),
        }
    }
}

#[deny(clippy::missing_trait_methods)]
#[tonic::async_trait]
impl Renewal for RenewalService {
    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<CertificateReply>, Status> {
        let peer = request.extensions().get::<PeerIdentity>().cloned();
        let peer = peer.ok_or_else(|| Status::permission_denied("renewal requires a client certificate"))?;
        Ok(Response::new(reply(self.run(request.get_ref(), &peer).await)))
    }
}

/// The remedy text for a certificate that can no longer be renewed: the commands with which its holder enrols again.
fn re_enrolment_remedy(role: Role, name: &str) -> String {
    match role {
        Role::Operator => format!(
            "Ask another operator for a token (strongroom operator token {name}), and enrol in a new directory: \
             strongroom operator enrol DIR --token-file FILE --endpoint HOST:PORT"
        ),
        _ => format!(
            "Create a token (strongroom token --renew {name}), and run on this host: strongroom join FILE. For a \
             stand-alone daemon, see docs/operations/access.md."
        ),
    }
}

/// Converts a certificate chain or a failure into a reply.
pub(super) fn reply(result: Result<CertificateChain, Failure>) -> CertificateReply {
    let result = match result {
        Ok(chain) => {
            let (leaf, issuer) = (chain.leaf().to_vec(), chain.issuer().to_vec());
            certificate_reply::Result::Chain(Chain { leaf, issuer })
        }
        Err(failure) => certificate_reply::Result::Failure(failure),
    };
    CertificateReply { result: Some(result) }
}

/// The failure for a certificate that could not be issued.
pub(super) fn failure_of(error: &CertifyError) -> Failure {
    match error {
        CertifyError::Refused(refusal) => refused(refusal.code(), &refusal.to_string()),
        CertifyError::Unnameable => refused("malformed", &error.to_string()),
        CertifyError::Issuer(_) | CertifyError::EndsSoon | CertifyError::Denied => {
            let next = "Try another member. This member's issuer certificate must be renewed with the root key.";
            failure(Class::Retry, "issuer", &error.to_string(), next)
        }
        CertifyError::Forward(error) => forward_failure(*error),
    }
}

/// The failure for a forwarded command that got no outcome.
pub(super) fn forward_failure(error: ForwardError) -> Failure {
    let (class, code) = match error {
        ForwardError::Unknown => (Class::Unknown, "unknown"),
        ForwardError::NotDone => (Class::Retry, "no-leader"),
        ForwardError::Entropy => (Class::Retry, "entropy"),
    };
    failure(class, code, &error.to_string(), "Send the same request again.")
}

/// A permanent refusal, which a retry does not change.
pub(super) fn refused(code: &str, message: &str) -> Failure {
    failure(Class::Rejected, code, message, "Ask an operator to check the member's log.")
}

/// A failure in the form that all services share.
pub(super) fn failure(class: Class, code: &str, message: &str, remedy: &str) -> Failure {
    let (code, message, remedy) = (code.to_owned(), message.to_owned(), remedy.to_owned());
    Failure { code, class: class.into(), message, remedy, ..Failure::default() }
}
