//! Errors in obtaining or using a host's identity, with their stable codes.

use std::path::PathBuf;

use strongroom_core::entropy::EntropyError;
use strongroom_core::error::Code;
use strongroom_platform::disk::DiskError;
use strongroom_platform::tls::config::ConfigError;
use strongroom_platform::tls::identity::IdentityError;
use strongroom_platform::tls::request::RequestError;
use strongroom_platform::tls::token::TokenError;
use strongroom_platform::tls::verify::BundleError;
use strongroom_proto::common::v1::Failure;

/// An error in obtaining or using a host's identity.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// The directory does not exist.
    #[error("{} does not contain a member, agent or depot", path.display())]
    NoFolder {
        /// The directory.
        path: PathBuf,
    },
    /// The directory already contains an identity, which is not overwritten.
    #[error("{} already contains an identity", path.display())]
    IdentityExists {
        /// The directory.
        path: PathBuf,
    },
    /// A file in the directory can't be read or written.
    #[error("{what}")]
    Disk {
        /// A description of the failure.
        what: &'static str,
        /// The cause.
        #[source]
        source: DiskError,
    },
    /// A file in the directory is not valid UTF-8.
    #[error("{file} is not a text file")]
    NoText {
        /// The file.
        file: String,
    },
    /// The settings can't be read or written.
    #[error("invalid config.toml: {what}")]
    Settings {
        /// A description of the problem.
        what: String,
    },
    /// The file of the join token can't be read.
    #[error("failed to read the join token file")]
    TokenFile(#[source] std::io::Error),
    /// The join token is malformed.
    #[error("the join token can't be read")]
    Token(#[source] TokenError),
    /// The identity's files are invalid.
    #[error("the identity in {} can't be used", path.display())]
    Identity {
        /// The directory.
        path: PathBuf,
        /// The cause.
        #[source]
        source: IdentityError,
    },
    /// The root certificates can't be used.
    #[error("the roots in root.pem can't be used")]
    Roots(#[source] BundleError),
    /// A certificate request can't be created.
    #[error("the certificate request is invalid")]
    Request(#[source] RequestError),
    /// TLS can't be set up.
    #[error("TLS can't be set up")]
    Tls(#[source] ConfigError),
    /// A socket can't be opened.
    #[error("failed to open a socket")]
    Socket(#[source] std::io::Error),
    /// No coordinator member accepted or definitely rejected the request in time.
    #[error("the cluster did not answer in time: {last}")]
    NoAnswer {
        /// The last error.
        last: String,
    },
    /// The cluster rejected the request.
    #[error("the cluster rejected the request: {} ({})", .0.message, .0.code)]
    Refused(Failure),
    /// The certificate has expired, and the cluster will not renew it.
    #[error("{}", .0.message)]
    Expired(Failure),
    /// The response is invalid.
    #[error("invalid response: {what}")]
    Senseless {
        /// A description of the problem.
        what: &'static str,
    },
    /// The random number generator failed.
    #[error("failed to get random bytes")]
    Entropy(#[source] EntropyError),
}

impl HostError {
    /// The stable code of the error.
    pub const fn code(&self) -> Code {
        match self {
            Self::NoFolder { .. } | Self::Disk { source: DiskError::NotFound { .. }, .. } => Code::NoMember,
            Self::IdentityExists { .. } => Code::IdentityExists,
            Self::NoText { .. } | Self::Settings { .. } | Self::TokenFile(_) => Code::Usage,
            Self::Disk { source: DiskError::NoSpace { .. }, .. } => Code::NoSpace,
            Self::Disk { .. } => Code::VolumeFailed,
            Self::Identity { .. } | Self::Roots(_) | Self::Request(_) | Self::Token(_) => Code::WrongKey,
            Self::NoAnswer { .. } => Code::NoLeader,
            Self::Refused(_) => Code::GroupRefused,
            Self::Expired(_) => Code::CertificateExpired,
            Self::Tls(_) | Self::Socket(_) | Self::Senseless { .. } | Self::Entropy(_) => Code::Internal,
        }
    }
}

/// Formats an error and all its causes on one line.
pub fn chain_of(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut below = error.source();
    while let Some(error) = below {
        // Some libraries repeat the cause in their own message.
        let cause = error.to_string();
        if !text.ends_with(&cause) {
            text = format!("{text}: {cause}");
        }
        below = error.source();
    }
    text
}
