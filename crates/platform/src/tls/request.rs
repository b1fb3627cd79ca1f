//! Certificate requests, with which a host or member gets a certificate without its private key leaving the machine.
//!
//! A host sends its request to an issuer. A member that needs an issuer certificate sends its request to the root
//! authority. The steps are:
//!
//! 1. The requester calls `PendingIdentity::new`, which generates a key and a `CertificateRequest`. It sends only the
//!    request.
//! 2. The signer calls `check` with the name that it has authorised, and gets a `CheckedRequest`. A request for another
//!    name is rejected. The request's signature proves that the requester holds the key (RFC 2986).
//! 3. The signer calls `issue` (for a host) or `sign_issuer` (for an issuer), and sends back the certificates. The new
//!    certificate has the authorised name. Only the public key is copied from the request.
//! 4. The requester combines the certificates with its key, by calling `into_identity` or `into_issuer`.
//!
//! Requests come from unauthenticated peers, and no input makes this module panic.
//!
//! A `PendingIdentity` is lost in a crash, unless the requester has saved its key. The requester then generates another
//! key and sends a new request.

use aws_lc_rs::digest::{SHA256, digest};
use rcgen::{CertificateParams, DistinguishedName, PublicKeyData as _, SanType};
use rustls::pki_types::CertificateSigningRequestDer;
use thiserror::Error;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::oid_registry::OID_SIG_ECDSA_WITH_SHA256;
use x509_parser::prelude::FromDer;
use zeroize::Zeroizing;

use super::authority::{AuthorityError, Issuer};
use super::identity::{CertificateChain, Identity, IdentityError};
use super::key::{KeyError, PrivateKey, PublicKey};
use super::name::{CERTIFICATE_BYTES_MAX, NameError, p256_point, sole_uri};
use super::pem::{self, NotPem};
use super::spiffe::SpiffeId;

/// The number of random bytes at the start of a leaf certificate's serial number. The other ten bytes identify the
/// certificate's key.
const SERIAL_RANDOM_BYTES: usize = 6;

/// Why a certificate request can't be created or is rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RequestError {
    /// The file is not the expected kind of PEM.
    #[error(transparent)]
    Pem(#[from] NotPem),
    /// The bytes are not a request, or its key is not a P-256 key.
    #[error("not a certificate request with a P-256 key")]
    Malformed,
    /// The signature does not match the key, so the sender may not hold the key.
    #[error("the certificate request is not signed with its own key")]
    NotProven,
    /// The request does not contain exactly one valid name.
    #[error("the certificate request has no name")]
    Name {
        /// The cause.
        #[source]
        source: NameError,
    },
    /// The request is for a name other than the authorised one.
    #[error("the request asks for the name {requested}, and {authorised} was authorised")]
    OtherName {
        /// The requested name.
        requested: Box<SpiffeId>,
        /// The authorised name.
        authorised: Box<SpiffeId>,
    },
    /// The key can't be generated or read.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// `rcgen` failed to build the request.
    #[error("the request can't be written")]
    NotWritten {
        /// The cause.
        #[source]
        source: rcgen::Error,
    },
}

/// A key that does not have its certificate yet.
#[derive(Debug)]
pub struct PendingIdentity {
    id: SpiffeId,
    key: PrivateKey,
    request: CertificateRequest,
}

impl PendingIdentity {
    /// Generates a key, and a certificate request for `id`.
    pub fn new(id: SpiffeId) -> Result<Self, RequestError> {
        Self::with_key(id, PrivateKey::generate()?)
    }

    /// Recreates a pending identity from its saved key, because an offline signing ceremony can take several days. The
    /// new certificate request has the same content as the original request, and a new signature.
    pub fn resume(id: SpiffeId, key_pem: &str) -> Result<Self, RequestError> {
        Self::with_key(id, PrivateKey::from_pem(key_pem)?)
    }

    fn with_key(id: SpiffeId, key: PrivateKey) -> Result<Self, RequestError> {
        let not_written = |source| RequestError::NotWritten { source };
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.subject_alt_names = vec![uri(&id.to_string()).map_err(not_written)?];
        let request = params.serialize_request(&key).map_err(not_written)?;
        Ok(Self { id, key, request: CertificateRequest { der: request.der().clone() } })
    }

    /// The id for which a certificate is requested.
    pub const fn id(&self) -> &SpiffeId {
        &self.id
    }

    /// The request to send.
    pub const fn request(&self) -> &CertificateRequest {
        &self.request
    }

    /// The private key in PEM. It must not leave its owner.
    pub fn key_pem(&self) -> Zeroizing<String> {
        self.key.to_pem()
    }

    /// Completes the identity with the issued certificate chain.
    pub fn into_identity(self, chain: CertificateChain) -> Result<Identity, IdentityError> {
        Identity::assemble(&self.id, chain, self.key)
    }

    /// Builds an `Issuer` from this key and the certificate that the root authority has signed for it.
    pub fn into_issuer(self, certificate_pem: &str) -> Result<Issuer, AuthorityError> {
        Issuer::assemble(&self.id, pem::read_certificate(certificate_pem)?, self.key)
    }
}

/// A URI as a subject alternative name.
pub(super) fn uri(text: &str) -> Result<SanType, rcgen::Error> {
    text.try_into().map(SanType::URI)
}

/// An unchecked certificate request, as it is transmitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateRequest {
    der: CertificateSigningRequestDer<'static>,
}

impl CertificateRequest {
    /// Wraps unchecked DER bytes, which [`check`](Self::check) validates.
    pub fn from_der(der: &[u8]) -> Self {
        Self { der: CertificateSigningRequestDer::from(der.to_vec()) }
    }

    /// The bytes.
    pub fn as_der(&self) -> &[u8] {
        &self.der
    }

    /// Reads a request in PEM.
    pub fn from_pem(pem: &str) -> Result<Self, RequestError> {
        Ok(Self { der: pem::read_request(pem)? })
    }

    /// The request in PEM.
    pub fn to_pem(&self) -> String {
        pem::write("CERTIFICATE REQUEST", &self.der).to_string()
    }

    /// The requested id, for review before the request is authorised. Nothing is verified.
    pub fn requested_id(&self) -> Result<SpiffeId, RequestError> {
        requested_id(&self.parse()?)
    }

    /// Verifies the request's signature, and that it is for the `authorised` name.
    pub fn check(&self, authorised: &SpiffeId) -> Result<CheckedRequest, RequestError> {
        let request = self.parse()?;
        let is_ours = request.signature_algorithm.algorithm == OID_SIG_ECDSA_WITH_SHA256;
        let public = p256_point(&request.certification_request_info.subject_pki).filter(|_| is_ours);
        let public = public.ok_or(RequestError::Malformed)?;
        request.verify_signature().map_err(|_| RequestError::NotProven)?;
        let requested = requested_id(&request)?;
        if requested != *authorised {
            let authorised = Box::new(authorised.clone());
            return Err(RequestError::OtherName { requested: Box::new(requested), authorised });
        }
        Ok(CheckedRequest { id: requested, public })
    }

    fn parse(&self) -> Result<X509CertificationRequest<'_>, RequestError> {
        if self.der.len() > CERTIFICATE_BYTES_MAX {
            return Err(RequestError::Malformed);
        }
        match X509CertificationRequest::from_der(&self.der) {
            Ok(([], request)) => Ok(request),
            _ => Err(RequestError::Malformed),
        }
    }
}

fn requested_id(request: &X509CertificationRequest<'_>) -> Result<SpiffeId, RequestError> {
    let extensions = request.requested_extensions();
    let uri = extensions.map_or(Err(NameError::NoName), sole_uri);
    let id = uri.and_then(|uri| uri.parse().map_err(|source| NameError::NotSpiffe { source }));
    id.map_err(|source| RequestError::Name { source })
}

/// A verified certificate request: its sender holds the private key, and is authorised for the requested SPIFFE id.
#[derive(Clone, Debug)]
pub struct CheckedRequest {
    pub(super) id: SpiffeId,
    pub(super) public: PublicKey,
}

impl CheckedRequest {
    /// The id that the certificate will have.
    pub const fn id(&self) -> &SpiffeId {
        &self.id
    }

    /// The SHA-256 of the public key's curve point. It identifies a sender that repeats its request.
    pub fn key_digest(&self) -> [u8; 32] {
        let mut out = [0; 32];
        out.copy_from_slice(digest(&SHA256, self.public.der_bytes()).as_ref());
        out
    }

    /// Whether a serial number belongs to a certificate for this key. Always false for certificates from releases
    /// before 0.3.0.
    pub fn is_key_of(&self, serial: [u8; 16]) -> bool {
        self.bind_serial(serial) == serial
    }

    /// Binds a random serial number to this request's key: the trailing bytes are replaced with a digest of the leading
    /// bytes and the public key. The coordinator records only serial numbers. The digest lets it recognise a key that
    /// it has certified, even if the certificate never reached the host.
    pub(super) fn bind_serial(&self, mut serial: [u8; 16]) -> [u8; 16] {
        let (random, bound) = serial.split_at_mut(SERIAL_RANDOM_BYTES);
        let hash = digest(&SHA256, &[b"strongroom v1 serial\0".as_slice(), random, self.public.der_bytes()].concat());
        bound.iter_mut().zip(hash.as_ref()).for_each(|(byte, hashed)| *byte = *hashed);
        serial
    }
}
