//! Errors in creating or running an agent, with their stable codes.

use strongroom_backup::snapshot::cache::disk_code;
use strongroom_core::error::Code;
use strongroom_host::HostError;
use strongroom_host::program::ExitError;
use strongroom_platform::disk::DiskError;

use crate::folder::FolderError;
use crate::orders::OrdersError;
use crate::spool::SpoolError;

/// The error of a daemon command.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The host has no identity, or can't use it.
    #[error(transparent)]
    Host(#[from] HostError),
    /// The agent's directory can't be used.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// The spool can't be used.
    #[error(transparent)]
    Spool(#[from] SpoolError),
    /// The file of accepted run orders can't be read or written.
    #[error(transparent)]
    Orders(#[from] OrdersError),
    /// Another process runs this agent.
    #[error("the agent's directory is in use")]
    Lock(#[source] DiskError),
    /// A file in the agent's directory has invalid contents.
    #[error("the agent's directory can't be used: {what}")]
    Settings {
        /// A description of the problem.
        what: String,
    },
    /// The health address can't be bound.
    #[error("failed to listen on the health address")]
    Listen(#[source] std::io::Error),
    /// The process can't re-execute itself with the allocator limits.
    #[error("failed to re-execute the process; set MALLOC_ARENA_MAX=1 in its environment to skip that step")]
    Again(#[source] std::io::Error),
    /// The async runtime can't be started.
    #[error("failed to start the async runtime")]
    Runtime(#[source] std::io::Error),
}

impl ExitError for DaemonError {
    fn code(&self) -> Code {
        match self {
            Self::Host(error) => error.code(),
            Self::Folder(error) => error.code(),
            Self::Spool(error) => error.code(),
            Self::Orders(OrdersError::UnknownVersion { .. }) => Code::UnknownFormat,
            Self::Orders(OrdersError::Json(_)) => Code::Damaged,
            Self::Lock(DiskError::Locked { .. }) => Code::Busy,
            Self::Orders(OrdersError::Disk(error)) | Self::Lock(error) => disk_code(error),
            Self::Settings { .. } | Self::Listen(_) => Code::Usage,
            Self::Runtime(_) | Self::Again(_) => Code::Internal,
        }
    }
}
