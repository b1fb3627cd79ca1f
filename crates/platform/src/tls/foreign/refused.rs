//! Why a server is not believed, in words that help whoever runs it.

use std::sync::Arc;

use rustls::{CertificateError, OtherError};
use strongroom_core::time::WallTime;
use thiserror::Error;

use crate::tls::validity::wall;

/// Why a server is not believed.
#[derive(Clone, Debug, PartialEq, Error)]
pub enum ServerRefused {
    /// What it showed can't be read.
    #[error("the server's certificate can't be read")]
    Unreadable,
    /// The certificate, or one above it, is over.
    #[error("the server's certificate expired on {on}")]
    Ended {
        /// Its last second.
        on: WallTime,
    },
    /// The certificate, or one above it, is not good yet.
    #[error("the server's certificate is not valid before {from}")]
    NotYet {
        /// Its first second.
        from: WallTime,
    },
    /// Nobody who is trusted has signed it.
    #[error("the server's certificate is not signed by a trusted certificate authority")]
    UnknownAuthority,
    /// It is the certificate of another host.
    #[error("the server's certificate is for {named}, not for {called}")]
    OtherName {
        /// The name in the URL.
        called: String,
        /// The names in the certificate.
        named: String,
    },
    /// It must not be used as a server's.
    #[error("the server's certificate can't be used")]
    Unfit {
        /// Why.
        #[source]
        source: rustls::Error,
    },
}

impl ServerRefused {
    /// Finds the refusal in an error of rustls.
    pub fn find(error: &rustls::Error) -> Option<&Self> {
        match error {
            rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(inner))) => inner.downcast_ref(),
            _ => None,
        }
    }

    /// What the library's check of a chain found.
    pub(super) fn of_chain(error: rustls::Error) -> Self {
        match error {
            rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
                Self::Ended { on: wall(not_after) }
            }
            rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. }) => {
                Self::NotYet { from: wall(not_before) }
            }
            // Another authority of the same name has another key.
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
