//! What keeps a host from having an identity or from using it, with the code that people and scripts meet.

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

/// Why a host does not have or use an identity.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// There is no such folder.
    #[error("{} does not contain a member, agent or depot", path.display())]
    NoFolder {
        /// The folder.
        path: PathBuf,
    },
    /// The folder holds an identity, which is not written over.
    #[error("{} already contains an identity", path.display())]
    IdentityExists {
        /// The folder.
        path: PathBuf,
    },
    /// A file of the folder can't be read or written.
    #[error("{what}")]
    Disk {
        /// What was being done.
        what: &'static str,
        /// Why it was not.
        #[source]
        source: DiskError,
    },
    /// A file of the folder is not what it should be.
    #[error("{file} is not a text file")]
    NoText {
        /// The file.
        file: String,
    },
    /// The settings can't be read or written.
    #[error("invalid config.toml: {what}")]
    Settings {
        /// What is wrong with them.
        what: String,
    },
    /// The file of the join token can't be read.
    #[error("failed to read the join token file")]
    TokenFile(#[source] std::io::Error),
    /// The token is none.
    #[error("the join token can't be read")]
    Token(#[source] TokenError),
    /// The identity's files make no identity.
    #[error("the identity in {} can't be used", path.display())]
    Identity {
        /// The folder.
        path: PathBuf,
        /// Why.
        #[source]
        source: IdentityError,
    },
    /// The roots can't be used.
    #[error("the roots in root.pem can't be used")]
    Roots(#[source] BundleError),
    /// A certificate can't be asked for.
    #[error("the certificate request is invalid")]
    Request(#[source] RequestError),
    /// TLS can't be set up.
    #[error("TLS can't be set up")]
    Tls(#[source] ConfigError),
    /// No socket is to be had.
    #[error("failed to open a socket")]
    Socket(#[source] std::io::Error),
    /// Nobody answered for good.
    #[error("the cluster did not answer in time: {last}")]
    NoAnswer {
        /// What was heard last.
        last: String,
    },
    /// The group said no.
    #[error("the cluster rejected the request: {} ({})", .0.message, .0.code)]
    Refused(Failure),
    /// The certificate has expired, and the cluster will not renew it.
    #[error("{}", .0.message)]
    Expired(Failure),
    /// What came back makes no sense.
    #[error("invalid response: {what}")]
    Senseless {
        /// What.
        what: &'static str,
    },
    /// No random bytes are to be had.
    #[error("failed to get random bytes")]
    Entropy(#[source] EntropyError),
}

impl HostError {
    /// The stable code.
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

/// An error with all that is below it, in one line.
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
