//! Certificates of this member's issuer: signed, agreed on, and only then handed out.
//!
//! Owns the order of those steps, which may have others between them. A certificate that the group has not noted leaves
//! nobody's hands, so that what is not in the state was never used, and a denial that was agreed on before the note wins.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use strongroom_core::entropy::Entropy;
use strongroom_core::id::CertificateSerial;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::Clock;
use strongroom_platform::tls::identity::renewals_begin;
use strongroom_platform::tls::{
    AuthorityError, CertificateChain, CheckedRequest, Issuer, NamedCertificate, Serial, TrustDomain, Validity,
};

use super::forward::{ForwardError, Forwarder};
use crate::state::base::text::Subject;
use crate::state::enrolment::issuance::{Ground, IssueCertificate};
use crate::state::identity::absence::latest_certificate;
use crate::state::identity::denials::Denial;
use crate::state::{Outcome, Refusal, query};

/// How long the group may take to agree on a certificate.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// How long an issuer has to be good yet for somebody new: as long as it takes to find another member for the next
/// certificate. Whoever is known already takes what is left.
pub const LEFT_FOR_NEWCOMERS_MIN: Duration = Duration::from_hours(1);

/// Why there is no certificate.
#[derive(Debug, thiserror::Error)]
pub enum CertifyError {
    /// The issuer does not sign.
    #[error("this member's issuer failed to sign")]
    Issuer(#[source] AuthorityError),
    /// The issuer would sign, and not for long enough.
    #[error("this member's issuer certificate expires too soon")]
    EndsSoon,
    /// The issuer is on the deny-list: nobody would take what it signs.
    #[error("this member's issuer is on the deny-list")]
    Denied,
    /// The certificate can't be named in the state.
    #[error("the certificate's name or serial number is not valid for the cluster state")]
    Unnameable,
    /// The group decided against it.
    #[error("the cluster rejected the certificate: {0}")]
    Refused(Refusal),
    /// The group did not answer.
    #[error("the cluster did not commit the certificate")]
    Forward(#[source] ForwardError),
}

/// Signs with the issuer of this member.
pub struct Certifier {
    issuer: RwLock<Arc<Issuer>>,
    trust_domain: TrustDomain,
    forwarder: Arc<Forwarder>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
}

impl Certifier {
    /// A certifier over an issuer.
    pub fn new(issuer: Issuer, forwarder: Arc<Forwarder>, clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) -> Self {
        let trust_domain = issuer.id().trust_domain.clone();
        Self { issuer: RwLock::new(Arc::new(issuer)), trust_domain, forwarder, clock, entropy }
    }

    /// Signs with another issuer certificate from now on.
    pub(crate) fn replace_issuer(&self, issuer: Issuer) {
        *self.issuer.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(issuer);
    }

    fn issuer(&self) -> Arc<Issuer> {
        Arc::clone(&self.issuer.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// The time by which it signs.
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

    /// The way to the group.
    pub const fn forwarder(&self) -> &Arc<Forwarder> {
        &self.forwarder
    }

    /// In which trust domain it signs.
    pub const fn trust_domain(&self) -> &TrustDomain {
        &self.trust_domain
    }

    /// When its issuer's certificate is good.
    pub fn validity(&self) -> Validity {
        self.issuer().validity()
    }

    /// Whether a certificate that it signs at `now` is good for all of `ttl`.
    pub fn covers(&self, ttl: Duration, now: WallTime) -> bool {
        let ttl_us = i64::try_from(ttl.as_micros()).unwrap_or(i64::MAX);
        let end = WallTime(now.0.saturating_add(ttl_us));
        self.validity().holds_at(now) && self.validity().holds_at(end)
    }

    /// Whether it is too early to renew a certificate: whoever asks goes by a clock that is wrong, and would ask on and on.
    pub fn is_early(&self, validity: Validity) -> bool {
        let now = self.clock.wall();
        validity.holds_at(now) && now < renewals_begin(validity)
    }

    /// Signs, has it noted, and gives it out. `renews` is the certificate that it follows.
    pub async fn certify(
        &self,
        request: &CheckedRequest,
        renews: CertificateSerial,
    ) -> Result<CertificateChain, CertifyError> {
        self.give(self.sign(request)?, Ground::Certificate(renews)).await
    }

    /// Signs for somebody new, and gives nothing out yet. What this member can't sign for is known before anything is
    /// agreed on.
    pub async fn sign_for_newcomer(&self, request: &CheckedRequest) -> Result<Signed, CertifyError> {
        let signed = self.sign(request)?;
        if !self.covers(LEFT_FOR_NEWCOMERS_MIN, self.clock.wall()) {
            return Err(CertifyError::EndsSoon);
        }
        if self.is_denied(&signed).await? { Err(CertifyError::Denied) } else { Ok(signed) }
    }

    /// Has a certificate noted that was signed, and gives it out.
    pub async fn give(&self, Signed(chain): Signed, ground: Ground) -> Result<CertificateChain, CertifyError> {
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
            // A member that can't look gives nothing out, and nothing was proposed.
            Ok(Err(_)) | Err(_) => Err(CertifyError::Forward(ForwardError::NotDone)),
        }
    }
}

/// A certificate that is signed, and that the group knows nothing of yet: it can't be had before the group has noted it.
pub struct Signed(CertificateChain);

/// What the state keeps of a certificate.
pub fn note_of(chain: &CertificateChain, ground: Ground) -> Option<IssueCertificate> {
    let facts = NamedCertificate::read(chain.leaf()).ok()?;
    let subject = Subject::new(&facts.id.to_string()).ok()?;
    let (serial, not_after) = (serial_of(&facts.serial)?, facts.validity.not_after());
    Some(IssueCertificate { serial, subject, not_after, ground })
}

/// A certificate's number as the state keeps it; ours all have 16 bytes.
pub fn serial_of(serial: &Serial) -> Option<CertificateSerial> {
    serial.as_bytes().try_into().ok().map(CertificateSerial)
}
