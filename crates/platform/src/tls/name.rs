//! Parses a certificate's SPIFFE id (the URI that names its holder), serial number and validity period.
//!
//! The SPIFFE id is stored as a subject alternative name of type URI, which rustls does not read. A Strongroom
//! certificate must have exactly one alternative name, and that name must be a URI. Any other certificate is rejected.
//! See the SPIFFE standard "X.509-SVID", sections 2 and 5.2.
//!
//! A parsed name may be trusted only after the certificate's chain has been verified ([`super::verify`]).
//!
//! The input comes from unauthenticated peers. No input makes this module panic, and input longer than
//! [`CERTIFICATE_BYTES_MAX`] is not parsed.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use rcgen::PublicKeyData as _;
use thiserror::Error;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension, X509Extension};
use x509_parser::oid_registry::{OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY};
use x509_parser::x509::SubjectPublicKeyInfo;

use super::key::PublicKey;
use super::spiffe::{SpiffeError, SpiffeId, TrustDomain};
use super::validity::Validity;

/// The maximum size of a certificate or certificate request. Those that Strongroom creates have about 600 bytes.
pub const CERTIFICATE_BYTES_MAX: usize = 8 * 1024;

/// The maximum length of a serial number in bytes (RFC 5280, section 4.1.2.2).
pub const SERIAL_BYTES_MAX: usize = 20;

/// Why no SPIFFE id can be read from a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum NameError {
    /// The certificate exceeds [`CERTIFICATE_BYTES_MAX`].
    #[error("the certificate is {len} bytes; the limit is {CERTIFICATE_BYTES_MAX}")]
    TooLong {
        /// The size of the certificate in bytes.
        len: usize,
    },
    /// The bytes are not a certificate, or contain values that Strongroom certificates never have.
    #[error("not a certificate of the expected form")]
    Malformed,
    /// The certificate has no subject alternative name.
    #[error("the certificate has no name")]
    NoName,
    /// There is more than one URI, so the subject is ambiguous.
    #[error("the certificate has {found} names instead of one")]
    ManyNames {
        /// The number of URIs in the certificate.
        found: usize,
    },
    /// The certificate has a subject alternative name that is not a URI, such as a host name.
    #[error("the certificate has a name that is not a URI")]
    ForeignName,
    /// The URI is not a Strongroom SPIFFE id.
    #[error("the certificate's name is not a Strongroom identity")]
    NotSpiffe {
        /// The cause.
        #[source]
        source: SpiffeError,
    },
}

/// A certificate's serial number, stored without leading zeros so that it has a single representation.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Serial(Vec<u8>);

impl Serial {
    /// Reads big-endian bytes; `None` if the number is longer than [`SERIAL_BYTES_MAX`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let start = bytes.iter().position(|byte| *byte != 0).unwrap_or(bytes.len());
        let (_, digits) = bytes.split_at(start);
        (digits.len() <= SERIAL_BYTES_MAX).then(|| Self(digits.to_vec()))
    }

    /// The bytes, big-endian.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Display for Serial {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&hex::encode(&self.0))
    }
}

impl fmt::Debug for Serial {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Serial({self})")
    }
}

/// The text is not a serial number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("not a serial number: 2 to 40 hexadecimal digits are expected")]
pub struct NotASerial;

impl FromStr for Serial {
    type Err = NotASerial;

    fn from_str(text: &str) -> Result<Self, NotASerial> {
        let is_bounded = (2..=2 * SERIAL_BYTES_MAX).contains(&text.len());
        let bytes = if is_bounded { hex::decode(text).ok() } else { None };
        bytes.and_then(|bytes| Self::from_bytes(&bytes)).ok_or(NotASerial)
    }
}

/// A parsed certificate. Its contents may be trusted only after its chain has been verified; see the [module](self).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedCertificate {
    /// The subject's id.
    pub id: SpiffeId,
    /// The serial number.
    pub serial: Serial,
    /// The validity period.
    pub validity: Validity,
    /// Whether the certificate may sign other certificates.
    pub is_authority: bool,
    pub(super) public: PublicKey,
}

impl NamedCertificate {
    /// Reads a certificate in DER.
    pub fn read(der: &[u8]) -> Result<Self, NameError> {
        let certificate = parse(der)?;
        let uri = sole_uri(certificate.extensions().iter().map(X509Extension::parsed_extension))?;
        let id = uri.parse().map_err(|source| NameError::NotSpiffe { source })?;
        Ok(Self {
            id,
            serial: Serial::from_bytes(certificate.raw_serial()).ok_or(NameError::Malformed)?,
            validity: validity(&certificate)?,
            is_authority: is_authority(&certificate)?,
            public: p256_point(certificate.public_key()).ok_or(NameError::Malformed)?,
        })
    }
}

/// A parsed root certificate, which names a trust domain instead of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RootCertificate {
    pub(super) trust_domain: TrustDomain,
    pub(super) validity: Validity,
    pub(super) public: PublicKey,
}

impl RootCertificate {
    /// Reads a root's certificate in DER.
    pub(super) fn read(der: &[u8]) -> Result<Self, NameError> {
        let certificate = parse(der)?;
        let uri = sole_uri(certificate.extensions().iter().map(X509Extension::parsed_extension))?;
        if !is_authority(&certificate)? {
            return Err(NameError::Malformed);
        }
        Ok(Self {
            trust_domain: TrustDomain::from_uri(uri).map_err(|source| NameError::NotSpiffe { source })?,
            validity: validity(&certificate)?,
            public: p256_point(certificate.public_key()).ok_or(NameError::Malformed)?,
        })
    }
}

/// Whether `signer` has signed the certificate `der`. The validity period is not checked.
pub(super) fn is_signed_by(der: &[u8], signer: &PublicKey) -> bool {
    let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, signer.der_bytes());
    parse(der).is_ok_and(|it| key.verify(it.tbs_certificate.as_ref(), &it.signature_value.data).is_ok())
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, NameError> {
    if der.len() > CERTIFICATE_BYTES_MAX {
        return Err(NameError::TooLong { len: der.len() });
    }
    match x509_parser::parse_x509_certificate(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(NameError::Malformed),
    }
}

fn validity(certificate: &X509Certificate<'_>) -> Result<Validity, NameError> {
    let times = certificate.validity();
    Validity::from_seconds(times.not_before.timestamp(), times.not_after.timestamp()).ok_or(NameError::Malformed)
}

fn is_authority(certificate: &X509Certificate<'_>) -> Result<bool, NameError> {
    let constraints = certificate.basic_constraints().map_err(|_| NameError::Malformed)?;
    Ok(constraints.is_some_and(|constraints| constraints.value.ca))
}

/// The only URI among the alternative names of a certificate or a request.
pub(super) fn sole_uri<'a>(extensions: impl Iterator<Item = &'a ParsedExtension<'a>>) -> Result<&'a str, NameError> {
    let mut uris = Vec::new();
    for extension in extensions {
        match extension {
            ParsedExtension::SubjectAlternativeName(names) => {
                for name in &names.general_names {
                    let GeneralName::URI(uri) = name else { return Err(NameError::ForeignName) };
                    uris.push(*uri);
                }
            }
            ParsedExtension::ParseError { .. } => return Err(NameError::Malformed),
            _ => {}
        }
    }
    match uris.as_slice() {
        [] => Err(NameError::NoName),
        [uri] => Ok(uri),
        _ => Err(NameError::ManyNames { found: uris.len() }),
    }
}

/// The public key, if it is a P-256 key.
pub(super) fn p256_point(info: &SubjectPublicKeyInfo<'_>) -> Option<PublicKey> {
    let curve = info.algorithm.parameters.as_ref()?.as_oid().ok()?;
    let is_p256 = info.algorithm.algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY && curve == OID_EC_P256;
    if is_p256 { PublicKey::new(&info.subject_public_key.data) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_serial_number_has_one_representation() {
        let short = Serial::from_bytes(&[0x80, 1]).unwrap();
        assert_eq!(Serial::from_bytes(&[0, 0x80, 1]).unwrap(), short);
        assert_eq!(short.to_string().parse(), Ok(short));
        assert_eq!(Serial::from_bytes(&[1; 21]), None);
        for text in ["", "8", "zz", &"1".repeat(42)] {
            assert_eq!(text.parse::<Serial>(), Err(NotASerial), "{text}");
        }
    }

    #[test]
    fn invalid_bytes_are_not_a_certificate() {
        assert_eq!(NamedCertificate::read(&[]), Err(NameError::Malformed));
        let len = CERTIFICATE_BYTES_MAX + 1;
        assert_eq!(NamedCertificate::read(&vec![0x30; len]), Err(NameError::TooLong { len }));
    }
}
