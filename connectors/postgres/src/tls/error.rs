//! Errors for connections that do not meet the TLS requirements of their URL.

use std::error::Error as _;
use std::io;
use std::path::PathBuf;

use strongroom_platform::tls::config::ConfigError;
use strongroom_platform::tls::foreign::ClientCertificateError;
use strongroom_platform::tls::{NotPem, ServerRefused};
use tokio_rustls::rustls;

/// Why there is no TLS as it was asked for.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TlsError {
    /// A file that the URL names can't be read.
    #[error("{} can't be read", path.display())]
    File {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The file of `sslrootcert` is none.
    #[error("{} contains no valid CA certificates", path.display())]
    Authorities {
        path: PathBuf,
        #[source]
        source: NotPem,
    },
    /// The files of `sslcert` and `sslkey` are none, or not one pair.
    #[error("{} and {} are not a valid client certificate and key", certificate.display(), key.display())]
    Own {
        certificate: PathBuf,
        key: PathBuf,
        #[source]
        source: ClientCertificateError,
    },
    /// The key is no secret.
    #[error("the key {0} is readable by other users; run: chmod 600 {0}", path.display())]
    SharedKey { path: PathBuf },
    /// `sslrootcert=system` on a system without.
    #[error("this system has no CA certificate bundle: install the package ca-certificates")]
    NoSystemRoots,
    /// The host in the URL can't stand in any certificate.
    #[error("{host} is not a valid server name")]
    Host { host: String },
    /// The library lacks what this needs.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The server has no TLS.
    #[error("the server does not support TLS")]
    NotOffered,
    /// The server is not who it should be.
    #[error(transparent)]
    Refused(ServerRefused),
    /// The two found no common ground, or the server refused this client.
    #[error("the handshake failed")]
    Handshake(#[source] rustls::Error),
    /// The server went away, which is how some refuse a client's certificate.
    #[error("the server aborted the handshake: see its log for the cause")]
    BrokenOff(#[source] io::Error),
}

impl TlsError {
    /// The error with its cause, in one breath.
    pub(crate) fn told(&self) -> String {
        self.source().map_or_else(|| self.to_string(), |source| format!("{self}: {source}"))
    }

    /// Whether the server is the reason, and not what lies at this end.
    pub(crate) const fn is_of_peer(&self) -> bool {
        matches!(self, Self::NotOffered | Self::Refused(_) | Self::Handshake(_) | Self::BrokenOff(_))
    }

    /// What ended a handshake.
    pub(crate) fn of_handshake(error: io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            Some(inner) => match ServerRefused::find(inner) {
                Some(refused) => Self::Refused(refused.clone()),
                None => Self::Handshake(inner.clone()),
            },
            None => Self::BrokenOff(error),
        }
    }

    /// What ended a connection on which the server has said nothing yet. By TLS 1.3 a client is done before the server has
    /// looked at its certificate, so that a refusal comes only now.
    pub(crate) fn of_silence(error: &tokio_postgres::Error) -> Option<Self> {
        if error.is_closed() {
            return Some(Self::BrokenOff(io::ErrorKind::UnexpectedEof.into()));
        }
        let broken = error.source()?.downcast_ref::<io::Error>()?;
        Some(match broken.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            Some(inner) => Self::Handshake(inner.clone()),
            None => Self::BrokenOff(broken.kind().into()),
        })
    }
}
