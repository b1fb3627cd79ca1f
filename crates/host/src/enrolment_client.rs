//! The client of the enrolment service, for hosts that have only a join token.
//!
//! It trusts only a server whose root certificate matches the hash in the token. It sends the same request to the
//! members in turn until a member returns success or an error that a retry can't fix.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use strongroom_platform::clock::pause;
use strongroom_platform::tls::{CertificateChain, JoinToken, PinnedVerifier, TrustBundle, enrolment_client_config};
use strongroom_proto::common::v1::{Class, Failure};
use strongroom_proto::enrolment::v1::enrol_request::Joins;
use strongroom_proto::enrolment::v1::enrolment_client::EnrolmentClient;
use strongroom_proto::enrolment::v1::{
    Bearer, DescribeRequest, Description, EnrolRequest, certificate_reply, describe_reply,
};
use tonic::transport::Channel;

use crate::dial::{DialError, connect, dial_through};
use crate::transport::ENROLMENT_ALPN;
use crate::{HostError, Machine, chain_of};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::EnrolmentService as Desk;

/// The overall timeout of a request, including all retries.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
/// The timeout of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(25);
/// The delay before a retry.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// A client of the enrolment service, which uses any member that responds.
pub struct EnrolmentService<'a> {
    token: &'a JoinToken,
    endpoints: Vec<String>,
    tls: Arc<ClientConfig>,
    root: Arc<OnceLock<CertificateDer<'static>>>,
}

impl<'a> EnrolmentService<'a> {
    /// Creates a client that authenticates with this token.
    pub fn new(token: &'a JoinToken, endpoints: Vec<String>, machine: &Machine) -> Result<Self, HostError> {
        let pinned = Arc::new(PinnedVerifier::new(token.pin()));
        let tls = enrolment_client_config(pinned, Arc::clone(&machine.clock), &[ENROLMENT_ALPN]);
        let tls = tls.map_err(HostError::Tls)?;
        Ok(Self { token, endpoints, tls: Arc::new(tls), root: Arc::default() })
    }

    fn bearer(&self) -> Bearer {
        Bearer { token: self.token.id().0.to_vec(), secret: self.token.secret().to_vec() }
    }

    /// Requests the details that the token's holder needs in order to enrol.
    pub async fn describe(&self) -> Result<Description, HostError> {
        self.request_with_retries(async |mut client| {
            let reply = client.describe(DescribeRequest { bearer: Some(self.bearer()) }).await?.into_inner();
            Ok(match reply.result {
                Some(describe_reply::Result::Description(description)) => Ok(description),
                Some(describe_reply::Result::Failure(failure)) => Err(failure),
                None => Err(Failure::default()),
            })
        })
        .await
    }

    /// Spends the token, and returns the certificate. A retry with the same name and key returns another certificate.
    pub async fn enrol(&self, request: &[u8], joins: Joins) -> Result<CertificateChain, HostError> {
        let joins = Some(joins);
        let message = EnrolRequest { bearer: Some(self.bearer()), request: request.to_vec(), joins };
        self.request_with_retries(async |mut client| {
            let reply = client.enrol(message.clone()).await?.into_inner();
            Ok(match reply.result {
                Some(certificate_reply::Result::Chain(chain)) => {
                    Ok(CertificateChain::from_der(&chain.leaf, &chain.issuer))
                }
                Some(certificate_reply::Result::Failure(failure)) => Err(failure),
                None => Err(Failure::default()),
            })
        })
        .await
    }

    /// Sends the same request to the members in turn, until a member returns success or an error that a retry can't
    /// fix.
    async fn request_with_retries<T>(
        &self,
        ask: impl AsyncFn(EnrolmentClient<Channel>) -> Result<Result<T, Failure>, tonic::Status>,
    ) -> Result<T, HostError> {
        let mut last = "no endpoint was given".to_owned();
        let asking = async {
            loop {
                for endpoint in &self.endpoints {
                    let client = match self.dial(endpoint).await {
                        Ok(client) => client,
                        Err(error) => {
                            last = chain_of(&error);
                            continue;
                        }
                    };
                    match tokio::time::timeout(ATTEMPT_TIMEOUT, ask(client)).await {
                        Ok(Ok(Ok(answer))) => return Ok(answer),
                        Ok(Ok(Err(failure))) if failure.class() == Class::Rejected => {
                            return Err(HostError::Refused(failure));
                        }
                        Ok(Ok(Err(failure))) => last = failure.message,
                        Ok(Err(status)) => status.message().clone_into(&mut last),
                        Err(_) => last = format!("{endpoint} does not answer"),
                    }
                }
                pause(RETRY_DELAY).await;
            }
        };
        let answered = tokio::time::timeout(REQUEST_TIMEOUT, asking).await;
        answered.unwrap_or(Err(HostError::NoAnswer { last }))
    }

    async fn dial(&self, endpoint: &str) -> Result<EnrolmentClient<Channel>, DialError> {
        let (tls, root, pin) = (Arc::clone(&self.tls), Arc::clone(&self.root), self.token.pin());
        let connect = move |to| {
            let (tls, root) = (Arc::clone(&tls), Arc::clone(&root));
            async move {
                let stream = connect(to, tls).await?;
                let shown = stream.inner().get_ref().1.peer_certificates().unwrap_or_default();
                if let Some(pinned) = PinnedVerifier::new(pin).root(shown) {
                    root.get_or_init(|| pinned.clone().into_owned());
                }
                Ok(stream)
            }
        };
        Ok(EnrolmentClient::new(dial_through(endpoint, connect).await?))
    }

    /// The root certificate that a member presented in the TLS handshake. It matches the hash in the join token.
    pub fn roots(&self) -> Result<TrustBundle, HostError> {
        let root = self.root.get().ok_or(HostError::Senseless { what: "no member presented its root certificate" })?;
        TrustBundle::new(std::slice::from_ref(root)).map_err(HostError::Roots)
    }
}
