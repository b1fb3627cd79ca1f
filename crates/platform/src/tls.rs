//! Lets Strongroom's processes authenticate each other, with certificates and mutual TLS.
//!
//! Each participant is named by a *SPIFFE id*, a URI in its certificate. An organisation's ids share a namespace, the
//! *trust domain*. The trust domain's offline *root* certificate authority signs each member's issuer. An issuer signs
//! the hosts' own certificates, called *leaf* certificates.
//!
//! The main submodules:
//!
//! ```text
//!   submodule            purpose
//!   authority, request   request and sign certificates
//!   token, enrol         connect a new host, which has only a join token; the token identifies the root to trust
//!   identity             holds this process's key and certificates (HotIdentity)
//!   denylist             holds the list of revoked ("denied") peers (DenyWatch)
//!   verify               checks a peer (PeerVerifier) against the trusted roots (TrustBundles) and the DenyWatch
//!   config               combines a HotIdentity and a PeerVerifier into rustls configurations, for QUIC and TCP
//! ```
//!
//! Third-party servers are verified by separate rules ([`foreign`]).
//!
//! This module opens no socket and reads no clock. Nor does it decide who may join, who is denied or what a role may
//! do. The coordinator decides that, and supplies its decisions as lists.
//!
//! Invariants:
//!
//! - A private key never leaves the machine that generated it, unless its owner exports the key file.
//! - A certificate names one participant.
//! - A peer is trusted only after its certificates are verified against the roots of a trust domain chosen in advance.
//! - Accepting a peer never depends on the clock alone: a denied peer stays denied whatever time the clock shows.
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
