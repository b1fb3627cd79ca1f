//! What keeps a member from being made, from joining, or from running, with the code that people and scripts meet.

use std::path::PathBuf;

use strongroom_core::error::Code;
use strongroom_host::HostError;
use strongroom_platform::tls::AuthorityError;
use strongroom_platform::tls::spiffe::SpiffeError;

use crate::member::{MemberError, OpenError, RefoundError};
use crate::server::RunError;
use crate::server::forward::ForwardError;
use crate::state::Refusal;

/// What a verb of the daemon ends with when it could not do what it was asked.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The host has no identity, or can't use it.
    #[error(transparent)]
    Host(#[from] HostError),
    /// The folder is no member's, or one that was never finished.
    #[error("{} does not contain a coordinator member", path.display())]
    NoMember {
        /// The folder.
        path: PathBuf,
    },
    /// The folder is not empty.
    #[error("{} already contains a member, or files from an incomplete attempt to create one", path.display())]
    MemberExists {
        /// The folder.
        path: PathBuf,
    },
    /// An option says something that can't be.
    #[error("{option}: {what}")]
    Option {
        /// Which.
        option: &'static str,
        /// What is wrong with it.
        what: String,
    },
    /// The member can't be opened or made.
    #[error("the member can't be opened")]
    Open(#[source] OpenError),
    /// The member ended by itself.
    #[error("the member stopped")]
    Member(#[source] MemberError),
    /// The member's thread was ended by a defect.
    #[error("the member's thread stopped with an internal error")]
    Defect,
    /// The group says that this folder is not the newest of its member, or that the member was removed.
    #[error("the cluster rejected this member: {0}")]
    NotTaken(Refusal),
    /// The address can't be listened at.
    #[error("failed to listen on {address}")]
    Listen {
        /// The address.
        address: String,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The socket that was open is not usable.
    #[error("the member can't run")]
    Run(#[source] RunError),
    /// There is no runtime to be had.
    #[error("failed to start the async runtime")]
    Runtime(#[source] std::io::Error),
    /// An authority does not do what it was asked.
    #[error("the certificate authority failed to sign")]
    Authority(#[source] AuthorityError),
    /// `issuer renew` did not reach all members.
    #[error("not renewed: {}. {}", pending.join("; "), done.join(" "))]
    IssuersPending {
        /// Each of those members, with the cause.
        pending: Vec<String>,
        /// What was done.
        done: Vec<String>,
    },
    /// A name that can't stand in a certificate.
    #[error("{option} is not valid in a certificate")]
    Name {
        /// Which.
        option: &'static str,
        /// Why.
        #[source]
        source: SpiffeError,
    },
    /// The group's state said no.
    #[error("the cluster rejected the request: {0}")]
    Rejected(Refusal),
    /// The group did not come to an outcome.
    #[error("the cluster did not commit the request")]
    Forward(#[source] ForwardError),
    /// The group was not founded anew.
    #[error("failed to force a new cluster")]
    Refound(#[source] RefoundError),
}

impl DaemonError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Host(error) => error.code(),
            Self::NoMember { .. } | Self::Open(OpenError::Absent) => Code::NoMember,
            Self::MemberExists { .. } | Self::Refound(RefoundError::Occupied) => Code::MemberExists,
            Self::Refound(RefoundError::OtherState | RefoundError::Rows(_)) => Code::StateBackupDamaged,
            Self::Option { .. } | Self::Name { .. } => Code::Usage,
            Self::Open(_)
            | Self::Member(_)
            | Self::Refound(RefoundError::Open(_))
            | Self::Defect
            | Self::NotTaken(_)
            | Self::Listen { .. }
            | Self::Run(_)
            | Self::Runtime(_) => Code::MemberEnded,
            Self::Authority(_) => Code::WrongKey,
            Self::IssuersPending { .. } => Code::IssuersPending,
            Self::Forward(ForwardError::NotDone) => Code::NoLeader,
            Self::Forward(ForwardError::Unknown) => Code::GroupUnknown,
            Self::Rejected(_) | Self::Refound(RefoundError::Refused(_)) => Code::GroupRefused,
            Self::Forward(_) => Code::Internal,
        }
    }
}
