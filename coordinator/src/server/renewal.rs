//! The service that gives the next certificate to whoever has one.
//!
//! Owns the one thing that a certificate in its grace is good for. The name is the one that the connection has proven,
//! never one that the request asks for on its own; the deny-list was consulted in the handshake, and once more by every
//! member when the new certificate is noted. Whoever left, or asks too early or too often, is refused before anything is
//! signed.

use std::sync::Arc;

use strongroom_platform::tls::{CertificateChain, CertificateRequest, PeerIdentity, SpiffeId};
use strongroom_proto::common::v1::{Class, Failure};
use strongroom_proto::enrolment::v1::renewal_server::Renewal;
use strongroom_proto::enrolment::v1::{CertificateReply, Chain, RenewRequest, certificate_reply};
use tonic::{Request, Response, Status};

use super::certifier::{Certifier, CertifyError, serial_of};
use super::forward::ForwardError;
use crate::raft::Role as Standing;
use crate::state::Refusal;
use crate::state::base::text::Subject;
use crate::state::enrolment::issuance;

/// The service of renewal.
pub struct RenewalService {
    certifier: Arc<Certifier>,
}

impl RenewalService {
    /// The service over this member's issuer.
    pub const fn new(certifier: Arc<Certifier>) -> Self {
        Self { certifier }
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
        self.foresee(checked.id()).await?;
        self.certifier.certify(&checked, renews).await.map_err(|error| failure_of(&error))
    }

    /// Refuses what the group would refuse, as far as this member knows it; so that nobody fills the log by asking.
    async fn foresee(&self, id: &SpiffeId) -> Result<(), Failure> {
        let subject = Subject::new(&id.to_string()).map_err(|error| refused("malformed", &error.to_string()))?;
        let engine = self.certifier.forwarder().engine();
        let foreseen = engine.inspect(move |member| {
            let machine = member.machine();
            issuance::refused(machine.rows(), &subject, machine.stamp().accrued_ms)
        });
        match foreseen.await {
            Ok(Ok(None)) => Ok(()),
            // A member that is behind may not have heard of somebody yet.
            Ok(Ok(Some(Refusal::Missing(_)))) if engine.standing().role != Standing::Leader => Err(failure(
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

#[tonic::async_trait]
impl Renewal for RenewalService {
    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<CertificateReply>, Status> {
        let peer = request.extensions().get::<PeerIdentity>().cloned();
        let peer = peer.ok_or_else(|| Status::permission_denied("renewal requires a client certificate"))?;
        Ok(Response::new(reply(self.run(request.get_ref(), &peer).await)))
    }
}

/// A chain or a failure, as it is answered.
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

/// What whoever asked for a certificate is told.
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

/// What is told of a command that did not come to an outcome.
pub(super) fn forward_failure(error: ForwardError) -> Failure {
    let (class, code) = match error {
        ForwardError::Unknown => (Class::Unknown, "unknown"),
        ForwardError::NotDone => (Class::Retry, "no-leader"),
        ForwardError::Entropy => (Class::Retry, "entropy"),
    };
    failure(class, code, &error.to_string(), "Send the same request again.")
}

/// A refusal that asking again does not change.
pub(super) fn refused(code: &str, message: &str) -> Failure {
    failure(Class::Rejected, code, message, "Ask an operator to check the member's log.")
}

/// A failure in the form that all services share.
pub(super) fn failure(class: Class, code: &str, message: &str, remedy: &str) -> Failure {
    let (code, message, remedy) = (code.to_owned(), message.to_owned(), remedy.to_owned());
    Failure { code, class: class.into(), message, remedy, ..Failure::default() }
}
