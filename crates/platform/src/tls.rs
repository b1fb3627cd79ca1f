//! Identities, certificates and mutual TLS.
//!
//! Covers the names of subjects (SPIFFE ids), the certificate authorities that certify them, certificate requests and
//! files, and the verification of both ends of a connection. It never decides who may join, who is denied or what a
//! role may do: the coordinator decides that and supplies the lists. It opens no socket and reads no clock, and only
//! produces rustls configurations, for both QUIC and TCP. Third-party servers are verified by separate rules
//! ([`foreign`]).
//!
//! ```text
//!   root (offline) ──signs──► issuer (a member's) ──signs──► leaf (on the host)      authority · request
//!                                                              │
//!   join token ──pins──► root                                  ▼                     token · enrol
//!                                        HotIdentity ── config ── PeerVerifier       identity · config · verify
//!                                                                   │     │
//!                                                     TrustBundles ─┘     └─ DenyWatch               denylist
//! ```
//!
//! Invariants:
//!
//! - A private key never leaves the machine that generated it, unless its owner exports the file.
//! - A certificate names one subject.
//! - A peer is trusted only after its chain is verified against the roots of a trust domain chosen in advance.
//! - Admission never depends on the clock alone: a denied peer stays denied whatever the time.
//!
//! Nothing here survives a restart, except what the caller writes to files.

pub mod authority;
pub mod config;
pub mod denylist;
pub mod enrol;
pub mod foreign;
pub mod identity;
mod key;
pub mod name;
mod pem;
pub mod request;
pub mod spiffe;
#[cfg(test)]
pub(crate) mod tests;
pub mod token;
pub mod validity;
pub mod verify;

pub use authority::{AuthorityError, Issuer, RootAuthority};
pub use config::{client_config, enrolment_client_config, enrolment_server_config, server_config};
pub use denylist::{DenyList, DenyVersion, DenyWatch};
pub use enrol::PinnedVerifier;
pub use foreign::{Authorities, ClientCertificate, ServerProof, ServerRefused, foreign_client_config};
pub use identity::{CertificateChain, CertificateStatus, HotIdentity, Identity};
pub use key::KeyError;
pub use name::{NamedCertificate, Serial};
pub use pem::NotPem;
pub use request::{CertificateRequest, CheckedRequest, PendingIdentity};
pub use spiffe::{Region, Role, SpiffeId, SubjectId, TrustDomain};
pub use token::{JoinClaim, JoinToken, RootPin, TokenBinding, TokenRecord};
pub use validity::Validity;
pub use verify::{Expect, PeerIdentity, PeerRefused, PeerVerifier, TrustBundle, TrustBundles};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::CertificateStatus as Standing;
