//! The certificate authorities, which sign the certificates that peers use to authenticate each other.
//!
//! Each trust domain (an organisation's namespace of identities) has one root authority. Under the root, each
//! coordinator member has an issuer, which signs the hosts' own (*leaf*) certificates. The three levels are:
//!
//! ```text
//!   certificate   lifetime   private key is   may sign       X.509 path length limit
//!   root          10 years   offline          issuers only   1
//!    └─ issuer    5 years    on a member      leaves only    0
//!        └─ leaf  12–24 h    on the host
//! ```
//!
//! The root key is only needed to sign an issuer. It can stay offline, because the issuer's request and certificate are
//! exchanged as files. Every certificate has a random serial number, is backdated a little, and expires no later than
//! the certificate that signed it. This module enforces only such general limits. The caller supplies the current time,
//! and decides who may get a certificate for which name.

mod issuer;
mod root;

use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyUsagePurpose, SerialNumber};
use strongroom_core::entropy::{Entropy, EntropyError, random_array};
use strongroom_core::time::WallTime;
use thiserror::Error;

pub use issuer::{CERTIFICATE_TTL_MAX, Issuer};
pub use root::RootAuthority;

use super::key::KeyError;
use super::name::NameError;
use super::pem::NotPem;
use super::request::uri;
use super::spiffe::{Role, SpiffeId, TrustDomain};
use super::validity::{OutOfRange, Validity};

/// How far a certificate's start is backdated, for hosts whose clock is behind.
pub const BACKDATED: Duration = Duration::from_mins(5);

/// The default and longest lifetime of an issuer's certificate: five years.
pub const ISSUER_TTL: Duration = Duration::from_hours(1_826 * 24);

/// Operators are warned when an issuer's certificate expires within this time.
pub const ISSUER_WARNING: Duration = Duration::from_hours(60 * 24);

/// Operators are warned when the root certificate expires within this time.
pub const ROOT_WARNING: Duration = Duration::from_hours(365 * 24);

/// The lifetime of a root certificate: ten years, including leap days.
pub const ROOT_TTL: Duration = Duration::from_hours(3_652 * 24);

/// A certificate authority (the root or an issuer) can't be set up, or refuses to sign.
#[derive(Debug, Error)]
pub enum AuthorityError {
    /// This certificate authority can't sign certificates for the requested role. The root signs only issuers, and
    /// issuers sign all other roles.
    #[error("this authority can't sign certificates for the role {role}")]
    RoleNotSigned {
        /// The requested role.
        role: Role,
    },
    /// The requested SPIFFE id belongs to another trust domain.
    #[error("this authority signs for {own}, not for {asked}")]
    OtherTrustDomain {
        /// The trust domain of the certificate authority.
        own: TrustDomain,
        /// The requested trust domain.
        asked: TrustDomain,
    },
    /// The requested lifetime is too short or too long.
    #[error(
        "a certificate's lifetime must be 1 s to {} s, but {} s was requested",
        CERTIFICATE_TTL_MAX.as_secs(),
        ttl.as_secs()
    )]
    TtlOutOfRange {
        /// The requested lifetime.
        ttl: Duration,
    },
    /// The certificate authority's own certificate has expired or is not yet valid.
    #[error("the authority's own certificate is valid until {not_after}, and the time is now {now}")]
    NotInForce {
        /// The expiry of the authority's certificate.
        not_after: WallTime,
        /// The time of the request.
        now: WallTime,
    },
    /// The certificate is not of the expected kind (root or issuer), or names a different subject than this certificate
    /// authority.
    #[error("the certificate does not belong to this authority")]
    NotItsCertificate,
    /// The certificate was signed by a different root certificate authority.
    #[error("the root key is that of another cluster")]
    OtherRoot,
    /// The key does not match the certificate.
    #[error("the key does not match the certificate")]
    NotItsKey,
    /// The certificate can't be read.
    #[error("the authority's certificate can't be read")]
    Certificate {
        /// The cause.
        #[source]
        source: NameError,
    },
    /// The key can't be generated or read.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The file is not the expected kind of PEM.
    #[error(transparent)]
    Pem(#[from] NotPem),
    /// The time can't be represented in a certificate.
    #[error(transparent)]
    Time(#[from] OutOfRange),
    /// A random serial number could not be generated.
    #[error(transparent)]
    Entropy(#[from] EntropyError),
    /// `rcgen` failed to build the certificate.
    #[error("the certificate can't be written")]
    NotWritten {
        /// The cause.
        #[source]
        source: rcgen::Error,
    },
}

impl AuthorityError {
    fn not_written(source: rcgen::Error) -> Self {
        Self::NotWritten { source }
    }
}

/// Checks that `id` is in the certificate authority's trust domain, and that the authority's certificate is valid at
/// `now`.
fn check_scope(own: &TrustDomain, validity: Validity, id: &SpiffeId, now: WallTime) -> Result<(), AuthorityError> {
    if id.trust_domain != *own {
        return Err(AuthorityError::OtherTrustDomain { own: own.clone(), asked: id.trust_domain.clone() });
    }
    if !validity.holds_at(now) {
        return Err(AuthorityError::NotInForce { not_after: validity.not_after(), now });
    }
    Ok(())
}

/// The parameters common to all certificates: name, validity and a random serial number.
fn params(name: &str, validity: Validity, entropy: &dyn Entropy) -> Result<CertificateParams, AuthorityError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.subject_alt_names = vec![uri(name).map_err(AuthorityError::not_written)?];
    params.serial_number = Some(SerialNumber::from_slice(&draw_serial(entropy)?));
    params.use_authority_key_identifier_extension = true;
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let (first, last) = validity.edges_s();
    params.not_before = epoch + Duration::from_secs(first);
    params.not_after = epoch + Duration::from_secs(last);
    Ok(params)
}

/// Turns `params` into those of a CA certificate, with the right to sign certificates. Also sets the subject name,
/// which appears as the issuer name in every certificate that this CA signs.
fn make_authority(params: &mut CertificateParams, subject: &str, trust_domain: &TrustDomain, path_length: u8) {
    params.distinguished_name.push(DnType::OrganizationName, trust_domain.as_str());
    params.distinguished_name.push(DnType::CommonName, subject);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(path_length));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
}

/// A random 128-bit serial number. The first two bits are fixed, so that the number is positive and its DER encoding
/// needs all 16 bytes.
fn draw_serial(entropy: &dyn Entropy) -> Result<[u8; 16], EntropyError> {
    let mut serial: [u8; 16] = random_array(entropy)?;
    if let Some(first) = serial.first_mut() {
        *first = *first & 0x7f | 0x40;
    }
    Ok(serial)
}
