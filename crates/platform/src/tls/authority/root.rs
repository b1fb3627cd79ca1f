//! The root certificate authority of a trust domain (an organisation's namespace of identities). It signs only issuers.
//!
//! The root's key is needed only to sign or renew an issuer or the root's own certificate. The root certificate is the
//! trust anchor against which peers are verified. A new host recognises it by its hash, which is in the join token.

use std::fmt;
use std::time::Duration;

use rcgen::Issuer as Signer;
use rustls::pki_types::CertificateDer;
use strongroom_core::entropy::Entropy;
use strongroom_core::time::WallTime;
use zeroize::Zeroizing;

use super::{AuthorityError, BACKDATED, ISSUER_TTL, ROOT_TTL, check_scope, make_authority, params};
use crate::tls::key::PrivateKey;
use crate::tls::name::{NamedCertificate, RootCertificate, is_signed_by};
use crate::tls::pem;
use crate::tls::request::CheckedRequest;
use crate::tls::spiffe::{Role, TrustDomain};
use crate::tls::validity::Validity;

/// The key and certificate of a root certificate authority.
pub struct RootAuthority {
    certificate: CertificateDer<'static>,
    parsed: RootCertificate,
    key: PrivateKey,
}

impl RootAuthority {
    /// Bootstraps a trust domain with a new key and a self-signed certificate.
    pub fn found(trust_domain: &TrustDomain, now: WallTime, entropy: &dyn Entropy) -> Result<Self, AuthorityError> {
        Self::self_signed(PrivateKey::generate()?, trust_domain, Validity::around(now, BACKDATED, ROOT_TTL)?, entropy)
    }

    /// Returns this root CA with a new certificate that lasts ten years from `now`. Peers trust a root CA by its name
    /// and key, which don't change, so peers can keep the earlier certificate.
    pub fn renewed(&self, now: WallTime, entropy: &dyn Entropy) -> Result<Self, AuthorityError> {
        let validity = Validity::around(now, BACKDATED, ROOT_TTL)?.starting_with(self.parsed.validity);
        Self::self_signed(PrivateKey::from_pem(&self.key.to_pem())?, &self.parsed.trust_domain, validity, entropy)
    }

    fn self_signed(
        key: PrivateKey,
        trust_domain: &TrustDomain,
        validity: Validity,
        entropy: &dyn Entropy,
    ) -> Result<Self, AuthorityError> {
        let mut params = params(&trust_domain.to_uri(), validity, entropy)?;
        make_authority(&mut params, "Strongroom root", trust_domain, 1);
        let certificate = params.self_signed(&key).map_err(AuthorityError::not_written)?;
        Self::assemble(certificate.into(), key)
    }

    /// Parses a root CA's certificate and private key from PEM.
    pub fn from_pem(certificate_pem: &str, key_pem: &str) -> Result<Self, AuthorityError> {
        Self::assemble(pem::read_certificate(certificate_pem)?, PrivateKey::from_pem(key_pem)?)
    }

    fn assemble(certificate: CertificateDer<'static>, key: PrivateKey) -> Result<Self, AuthorityError> {
        let parsed = RootCertificate::read(&certificate).map_err(|source| AuthorityError::Certificate { source })?;
        if parsed.public != key.public()? {
            return Err(AuthorityError::NotItsKey);
        }
        Ok(Self { certificate, parsed, key })
    }

    /// The certificate in PEM. It is public.
    pub fn certificate_pem(&self) -> String {
        pem::write("CERTIFICATE", &self.certificate).to_string()
    }

    /// The private key in PEM. It should be kept offline.
    pub fn key_pem(&self) -> Zeroizing<String> {
        self.key.to_pem()
    }

    /// The certificate.
    pub const fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// The trust domain of this root CA.
    pub const fn trust_domain(&self) -> &TrustDomain {
        &self.parsed.trust_domain
    }

    /// The validity period of the root certificate.
    pub const fn validity(&self) -> Validity {
        self.parsed.validity
    }

    /// Whether `certificate`, a root certificate in DER, has the same public key as this root CA.
    pub fn has_key_of(&self, certificate: &[u8]) -> bool {
        RootCertificate::read(certificate).is_ok_and(|other| other.public == self.parsed.public)
    }

    /// Renews an issuer's certificate, keeping its name and key. The old certificate may have expired, but this root CA
    /// must have signed it. The old and the new certificate are in PEM.
    pub fn renew_issuer(
        &self,
        certificate_pem: &str,
        lifetime: Duration,
        now: WallTime,
        entropy: &dyn Entropy,
    ) -> Result<String, AuthorityError> {
        let der = pem::read_certificate(certificate_pem)?;
        let old = NamedCertificate::read(&der).map_err(|source| AuthorityError::Certificate { source })?;
        if !is_signed_by(&der, &self.parsed.public) {
            return Err(AuthorityError::OtherRoot);
        }
        // Keep the old certificate's start time. Otherwise, if the clock is ahead now, the new certificate would be not
        // yet valid once the clock is corrected.
        let validity = Validity::around(now, BACKDATED, lifetime.min(ISSUER_TTL))?.starting_with(old.validity);
        self.sign(&CheckedRequest { id: old.id, public: old.public }, validity, now, entropy)
    }

    /// Signs an issuer's certificate request, for five years or until the root certificate expires if that is sooner.
    /// Returns the certificate in PEM.
    pub fn sign_issuer(
        &self,
        request: &CheckedRequest,
        now: WallTime,
        entropy: &dyn Entropy,
    ) -> Result<String, AuthorityError> {
        self.sign(request, Validity::around(now, BACKDATED, ISSUER_TTL)?, now, entropy)
    }

    fn sign(
        &self,
        request: &CheckedRequest,
        validity: Validity,
        now: WallTime,
        entropy: &dyn Entropy,
    ) -> Result<String, AuthorityError> {
        let id = request.id();
        if id.role != Role::Issuer {
            return Err(AuthorityError::RoleNotSigned { role: id.role });
        }
        check_scope(&self.parsed.trust_domain, self.parsed.validity, id, now)?;
        let mut params = params(&id.to_string(), validity.ending_within(self.parsed.validity), entropy)?;
        make_authority(&mut params, &format!("Strongroom issuer {}", id.subject), &id.trust_domain, 0);
        let signer = Signer::from_ca_cert_der(&self.certificate, &self.key).map_err(AuthorityError::not_written)?;
        let certificate = params.signed_by(&request.public, &signer).map_err(AuthorityError::not_written)?;
        Ok(pem::write("CERTIFICATE", certificate.der()).to_string())
    }
}

impl fmt::Debug for RootAuthority {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "RootAuthority({}, key not shown)", self.parsed.trust_domain)
    }
}
