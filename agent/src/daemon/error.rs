//! What keeps an agent from being made or from running, with the code that people and scripts meet.

use strongroom_backup::backup::disk_code;
use strongroom_core::error::Code;
use strongroom_host::HostError;
use strongroom_host::program::Ending;
use strongroom_platform::disk::DiskError;

use crate::folder::FolderError;
use crate::orders::OrdersError;
use crate::spool::SpoolError;

/// What a verb of the daemon ends with when it could not do what it was asked.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The host has no identity, or can't use it.
    #[error(transparent)]
    Host(#[from] HostError),
    /// The folder can't be used.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// The spool can't be used.
    #[error(transparent)]
    Spool(#[from] SpoolError),
    /// What of the orders is kept can't be used.
    #[error(transparent)]
    Orders(#[from] OrdersError),
    /// Another process runs this agent.
    #[error("the agent's directory is in use")]
    Lock(#[source] DiskError),
    /// A file of the folder does not say what it should.
    #[error("the agent's directory can't be used: {what}")]
    Settings {
        /// What is wrong.
        what: String,
    },
    /// The address of the pages on health can't be listened at.
    #[error("failed to listen on the health address")]
    Listen(#[source] std::io::Error),
    /// The process can't begin anew with limits for its memory.
    #[error("failed to re-execute the process; set MALLOC_ARENA_MAX=1 in its environment to skip that step")]
    Again(#[source] std::io::Error),
    /// There is no runtime to be had.
    #[error("failed to start the async runtime")]
    Runtime(#[source] std::io::Error),
}

impl Ending for DaemonError {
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
