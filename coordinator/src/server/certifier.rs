//! Issues certificates, and ensures that the coordinator's state records every certificate in use.
//!
//! This module enforces the following order, although callers may do other work between the steps:
//!
//! 1. Sign the certificate with this member's issuer.
//! 2. Commit the certificate to the state. This fails if its identity has been added to the deny-list by then.
//! 3. Return the certificate. One that was not committed is never returned, so it can never have been used.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use strongroom_core::entropy::Entropy;
use strongroom_core::id::CertificateSerial;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::Clock;
use strongroom_platform::tls::identity::{RENEWAL_GRACE, renewals_begin};
use strongroom_platform::tls::{
    AuthorityError, CertificateChain, CheckedRequest, Issuer, NamedCertificate, Serial, TrustDomain, Validity,
};

use super::forward::{ForwardError, Forwarder};
use crate::state::base::text::Subject;
use crate::state::enrolment::issuance::{IssuanceBasis, IssueCertificate};
use crate::state::identity::absence::latest_certificate;
use crate::state::identity::denials::Denial;
use crate::state::{Outcome, Refusal, query};

/// Timeout for committing a certificate.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// How long the issuer certificate must still be valid to enrol a new host. This gives the host time to find another
/// member that can renew its certificate. Renewals have no such minimum.
pub const LEFT_FOR_NEWCOMERS_MIN: Duration = Duration::from_hours(1);

/// Why a certificate was not issued.
#[derive(Debug, thiserror::Error)]
pub enum CertifyError {
    /// The issuer failed to sign.
    #[error("this member's issuer failed to sign")]
    Issuer(#[source] AuthorityError),
    /// The issuer's certificate expires too soon.
    #[error("this member's issuer certificate expires too soon")]
    EndsSoon,
    /// The issuer is on the deny-list, so no peer would accept its certificates.
    #[error("this member's issuer is on the deny-list")]
    Denied,
    /// The certificate's name or serial number can't be stored in the state.
    #[error("the certificate's name or serial number is not valid for the cluster state")]
    Unnameable,
    /// The cluster rejected the certificate.
    #[error("the cluster rejected the certificate: {0}")]
    Refused(Refusal),
    /// The cluster did not respond.
    #[error("the cluster did not commit the certificate")]
    Forward(#[source] ForwardError),
}

/// Signs certificates with this member's issuer.
pub struct Certifier {
    issuer: RwLock<Arc<Issuer>>,
    trust_domain: TrustDomain,
    forwarder: Arc<Forwarder>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
}

impl Certifier {
    /// Creates a certifier for an issuer.
    pub fn new(issuer: Issuer, forwarder: Arc<Forwarder>, clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) -> Self {
        let trust_domain = issuer.id().trust_domain.clone();
        Self { issuer: RwLock::new(Arc::new(issuer)), trust_domain, forwarder, clock, entropy }
    }

    /// Replaces the issuer that signs subsequent certificates.
    pub(crate) fn replace_issuer(&self, issuer: Issuer) {
        *self.issuer.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(issuer);
    }

    fn issuer(&self) -> Arc<Issuer> {
        Arc::clone(&self.issuer.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// The current time by the clock used for signing.
    pub(super) fn now(&self) -> WallTime {
        self.clock.wall()
    }

    /// The most recent certificate of the request's identity, as far as this member knows. See [`latest_certificate`].
    pub(crate) async fn latest(&self, request: &CheckedRequest) -> Result<Option<CertificateSerial>, CertifyError> {
        let subject = Subject::new(&request.id().to_string()).map_err(|_| CertifyError::Unnameable)?;
        let found = self.forwarder.engine().inspect(move |member| {
            latest_certificate(member.machine().rows(), &subject, member.machine().stamp().accrued_ms)
        });
        found.await.ok().and_then(Result::ok).ok_or(CertifyError::Forward(ForwardError::NotDone))
    }

    /// The latest recorded certificate of an identity, if the shown one is newer. Every issued certificate is recorded, so
    /// a recovery from an older state has lost that record.
    pub(crate) async fn recorded_before(
        &self,
        request: &CheckedRequest,
        shown: CertificateSerial,
        validity: Validity,
    ) -> Option<CertificateSerial> {
        let latest = self.latest(request).await.ok()??;
        let records = self
            .forwarder
            .engine()
            .inspect(move |member| [shown, latest].map(|serial| query::certificate(member.machine().rows(), &serial)));
        let is_newer = match records.await.ok()? {
            [Ok(None), Ok(Some(latest))] => latest.not_after < validity.not_after(),
            // Records are pruned only after the grace period.
            [Ok(None), Ok(None)] => validity.since_end(self.now()).is_none_or(|overdue| overdue <= RENEWAL_GRACE),
            _ => false,
        };
        is_newer.then_some(latest)
    }

    /// The forwarder that sends commands to the leader.
    pub const fn forwarder(&self) -> &Arc<Forwarder> {
        &self.forwarder
    }

    /// The issuer's trust domain.
    pub const fn trust_domain(&self) -> &TrustDomain {
        &self.trust_domain
    }

    /// The validity period of the issuer's certificate.
    pub fn validity(&self) -> Validity {
        self.issuer().validity()
    }

    /// Whether the issuer's certificate is valid from `now` for the whole of `ttl`.
    pub fn covers(&self, ttl: Duration, now: WallTime) -> bool {
        let ttl_us = i64::try_from(ttl.as_micros()).unwrap_or(i64::MAX);
        let end = WallTime(now.0.saturating_add(ttl_us));
        self.validity().holds_at(now) && self.validity().holds_at(end)
    }

    /// Whether it is too early to renew a certificate. A caller that renews so early has a wrong clock, and would renew
    /// endlessly.
    pub fn is_early(&self, validity: Validity) -> bool {
        let now = self.clock.wall();
        validity.holds_at(now) && now < renewals_begin(validity)
    }

    /// Signs a certificate, commits it, and returns it. `renews` is the certificate that it replaces.
    pub async fn certify(
        &self,
        request: &CheckedRequest,
        renews: CertificateSerial,
    ) -> Result<CertificateChain, CertifyError> {
        self.give(self.sign(request)?, IssuanceBasis::Certificate(renews)).await
    }

    /// Signs a certificate for an enrolment without handing it out yet. Signing first detects a problem with this
    /// member's issuer before anything is committed.
    pub async fn sign_for_newcomer(&self, request: &CheckedRequest) -> Result<Signed, CertifyError> {
        let signed = self.sign(request)?;
        if !self.covers(LEFT_FOR_NEWCOMERS_MIN, self.clock.wall()) {
            return Err(CertifyError::EndsSoon);
        }
        if self.is_denied(&signed).await? { Err(CertifyError::Denied) } else { Ok(signed) }
    }

    /// Commits a signed certificate to the state, and returns it.
    pub async fn give(&self, Signed(chain): Signed, ground: IssuanceBasis) -> Result<CertificateChain, CertifyError> {
        let note = note_of(&chain, ground).ok_or(CertifyError::Unnameable)?;
        match self.forwarder.ask(note.into(), PATIENCE).await.map_err(CertifyError::Forward)? {
            Outcome::Done(_) => Ok(chain),
            Outcome::Rejected(refusal) => Err(CertifyError::Refused(refusal)),
        }
    }

    fn sign(&self, request: &CheckedRequest) -> Result<Signed, CertifyError> {
        let ttl = request.id().role.certificate_ttl();
        let signed = self.issuer().issue(request, ttl, self.clock.wall(), self.entropy.as_ref());
        signed.map(Signed).map_err(CertifyError::Issuer)
    }

    /// Whether the issuer's name or certificate is on the deny-list, as far as this member knows.
    async fn is_denied(&self, Signed(chain): &Signed) -> Result<bool, CertifyError> {
        let issuer = NamedCertificate::read(chain.issuer()).map_err(|_| CertifyError::Unnameable)?;
        let name = Subject::new(&issuer.id.to_string()).map_err(|_| CertifyError::Unnameable)?;
        let denials = [Some(Denial::Identity(name)), serial_of(&issuer.serial).map(Denial::Serial)];
        let engine = self.forwarder.engine();
        let found = engine.inspect(move |member| {
            let rows = member.machine().rows();
            let since = denials.iter().flatten().map(|denial| query::denied_since(rows, denial));
            since.collect::<Result<Vec<_>, _>>().map(|since| since.iter().any(Option::is_some))
        });
        match found.await {
            Ok(Ok(is_denied)) => Ok(is_denied),
            // A member that can't check the deny-list issues no certificate. The error is `NotDone`, because no command
            // has been proposed yet.
            Ok(Err(_)) | Err(_) => Err(CertifyError::Forward(ForwardError::NotDone)),
        }
    }
}

/// A signed certificate that is not committed yet. Its chain is only accessible once it has been committed.
pub struct Signed(CertificateChain);

/// The command that records a certificate in the state.
pub fn note_of(chain: &CertificateChain, ground: IssuanceBasis) -> Option<IssueCertificate> {
    let facts = NamedCertificate::read(chain.leaf()).ok()?;
    let subject = Subject::new(&facts.id.to_string()).ok()?;
    let (serial, not_after) = (serial_of(&facts.serial)?, facts.validity.not_after());
    Some(IssueCertificate { serial, subject, not_after, ground })
}

/// A certificate's serial number as the state stores it. Strongroom's serial numbers all have 16 bytes.
pub fn serial_of(serial: &Serial) -> Option<CertificateSerial> {
    serial.as_bytes().try_into().ok().map(CertificateSerial)
}
