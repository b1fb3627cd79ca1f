//! Errors from creating, joining or running a member, and their stable codes.

use std::path::PathBuf;

use strongroom_core::error::Code;
use strongroom_host::HostError;
use strongroom_platform::tls::AuthorityError;
use strongroom_platform::tls::spiffe::SpiffeError;

use crate::member::{ForceNewClusterError, MemberError, OpenError};
use crate::server::RunError;
use crate::server::forward::ForwardError;
use crate::state::Refusal;

/// The error of a daemon command.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The host has no identity, or can't use it.
    #[error(transparent)]
    Host(#[from] HostError),
    /// The directory contains no member, or an incomplete one.
    #[error("{} does not contain a coordinator member", path.display())]
    NoMember {
        /// The directory.
        path: PathBuf,
    },
    /// The directory is not empty.
    #[error("{} already contains a member, or files from an incomplete attempt to create one", path.display())]
    MemberExists {
        /// The directory.
        path: PathBuf,
    },
    /// An option has an invalid value.
    #[error("{option}: {what}")]
    Option {
        /// The option's name.
        option: &'static str,
        /// What is wrong with the value.
        what: String,
    },
    /// The member can't be opened or created.
    #[error("the member can't be opened")]
    Open(#[source] OpenError),
    /// The member stopped with an error.
    #[error("the member stopped")]
    Member(#[source] MemberError),
    /// The member's thread stopped because of a bug.
    #[error("the member's thread stopped with an internal error")]
    Defect,
    /// The cluster reports that this directory is a stale copy of the member, or that the member was removed.
    #[error("the cluster rejected this member: {0}")]
    NotTaken(Refusal),
    /// Binding the listen address failed.
    #[error("failed to listen on {address}")]
    Listen {
        /// The address.
        address: String,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The bound socket is unusable.
    #[error("the member can't run")]
    Run(#[source] RunError),
    /// The async runtime failed to start.
    #[error("failed to start the async runtime")]
    Runtime(#[source] std::io::Error),
    /// A certificate authority operation failed.
    #[error("the certificate authority failed to sign")]
    Authority(#[source] AuthorityError),
    /// `issuer renew` did not reach all members.
    #[error("not renewed: {}. {}", pending.join("; "), done.join(" "))]
    IssuersPending {
        /// Each member whose issuer was not renewed, with the cause.
        pending: Vec<String>,
        /// Descriptions of the renewal steps that succeeded.
        done: Vec<String>,
    },
    /// A name is not valid in a certificate.
    #[error("{option} is not valid in a certificate")]
    Name {
        /// The option's name.
        option: &'static str,
        /// The cause.
        #[source]
        source: SpiffeError,
    },
    /// The state machine rejected the request.
    #[error("the cluster rejected the request: {0}")]
    Rejected(Refusal),
    /// The request was not committed, or its outcome is unknown.
    #[error("the cluster did not commit the request")]
    Forward(#[source] ForwardError),
    /// Forcing a new cluster failed.
    #[error("failed to force a new cluster")]
    Refound(#[source] ForceNewClusterError),
}

impl DaemonError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Host(error) => error.code(),
            Self::NoMember { .. } | Self::Open(OpenError::Absent) => Code::NoMember,
            Self::MemberExists { .. } | Self::Refound(ForceNewClusterError::Occupied) => Code::MemberExists,
            Self::Refound(ForceNewClusterError::OtherState | ForceNewClusterError::Rows(_)) => Code::StateBackupDamaged,
            Self::Option { .. } | Self::Name { .. } => Code::Usage,
            Self::Open(_)
            | Self::Member(_)
            | Self::Refound(ForceNewClusterError::Open(_))
            | Self::Defect
            | Self::NotTaken(_)
            | Self::Listen { .. }
            | Self::Run(_)
            | Self::Runtime(_) => Code::MemberEnded,
            Self::Authority(_) => Code::WrongKey,
            Self::IssuersPending { .. } => Code::IssuersPending,
            Self::Forward(ForwardError::NotDone) => Code::NoLeader,
            Self::Forward(ForwardError::Unknown) => Code::GroupUnknown,
            Self::Rejected(_) | Self::Refound(ForceNewClusterError::Refused(_)) => Code::GroupRefused,
            Self::Forward(_) => Code::Internal,
        }
    }
}
