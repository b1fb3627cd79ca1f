//! Why a third-party server's certificate is rejected, worded for the server's operator.

use std::sync::Arc;

use rustls::{CertificateError, OtherError};
use strongroom_core::time::WallTime;
use thiserror::Error;

use crate::tls::validity::wall;

/// Why a server's certificate is rejected.
#[derive(Clone, Debug, PartialEq, Error)]
pub enum ServerRefused {
    /// The certificate can't be parsed.
    #[error("the server's certificate can't be read")]
    Unreadable,
    /// A certificate in the chain has expired.
    #[error("the server's certificate expired on {on}")]
    Ended {
        /// The last second of the certificate's validity.
        on: WallTime,
    },
    /// A certificate in the chain is not yet valid.
    #[error("the server's certificate is not valid before {from}")]
    NotYet {
        /// The first second of the certificate's validity.
        from: WallTime,
    },
    /// No trusted authority has signed the certificate.
    #[error("the server's certificate is not signed by a trusted certificate authority")]
    UnknownAuthority,
    /// The certificate is for another host.
    #[error("the server's certificate is for {named}, not for {called}")]
    OtherName {
        /// The host name that the client connected to, from the server's URL.
        called: String,
        /// The names in the certificate.
        named: String,
    },
    /// The certificate is not usable as a server certificate.
    #[error("the server's certificate can't be used")]
    Unfit {
        /// The cause.
        #[source]
        source: rustls::Error,
    },
}

impl ServerRefused {
    /// Extracts the reason from a rustls error.
    pub fn find(error: &rustls::Error) -> Option<&Self> {
        match error {
            rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(inner))) => inner.downcast_ref(),
            _ => None,
        }
    }

    /// Converts an error from rustls's chain verification.
    pub(super) fn of_chain(error: rustls::Error) -> Self {
        match error {
            rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
                Self::Ended { on: wall(not_after) }
            }
            rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. }) => {
                Self::NotYet { from: wall(not_before) }
            }
            // rustls reports a bad signature if the signer is an untrusted CA that has the same name as a trusted CA.
            rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
                Self::UnknownAuthority
            }
            source => Self::Unfit { source },
        }
    }
}

impl From<ServerRefused> for rustls::Error {
    fn from(refused: ServerRefused) -> Self {
        Self::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(refused))))
    }
}
