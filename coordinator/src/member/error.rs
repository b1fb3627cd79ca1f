//! Errors that stop a member or prevent it from being opened.

use strongroom_platform::disk::DiskError;

use super::incoming::StageError;
use crate::id::{LogIndex, MemberId};
use crate::raft::Verdict;
use crate::raft::log::LogError;
use crate::state::Unreadable;
use crate::store::StoreError;

/// A fatal error. The member must be dropped, and may be reopened unless it was quarantined.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// Reading or writing the Raft log failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The state store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A row of the state can't be read.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// A disk operation failed.
    #[error("the member's directory can't be written")]
    Disk(#[source] DiskError),
    /// The member has lost log entries that it acknowledged. It is quarantined.
    #[error("this member has lost log entries that it acknowledged")]
    Amnesia(#[source] Verdict),
    /// A majority of voters has a different state at the same log index. The member is quarantined.
    #[error("this member's state differs from the majority's at entry {index}")]
    Diverged {
        /// The log index.
        index: LogIndex,
    },
    /// The state's rows were corrupted on disk. The member is quarantined.
    #[error("the rows of this member's state are corrupt")]
    Rotten,
    /// The member or one of its background jobs panicked.
    #[error("this member panicked")]
    Panicked,
    /// The worker thread stopped before the member did.
    #[error("this member's worker thread has stopped")]
    WorkerGone,
    /// A received Raft snapshot could not be written, because the volume accepts no more writes from this process.
    #[error("the disk accepts no more writes from this process")]
    Unstaged(#[source] StageError),
    /// Raft asked to install a Raft snapshot that has not been staged (received, verified and written to disk).
    #[error("the snapshot to install is not staged")]
    NotStaged,
}

impl From<DiskError> for MemberError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

/// An error from opening or creating a member.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process has locked the directory, or this process has already opened it.
    #[error("another process has locked this directory")]
    InUse,
    /// A member can't be created, because the directory already contains one.
    #[error("this directory already contains a member")]
    IsMember,
    /// The directory contains no member.
    #[error("there is no member in this directory")]
    Absent,
    /// The member is quarantined, and its id must not be used again.
    #[error("this member is quarantined: {reason}")]
    Quarantined {
        /// The reason recorded in the quarantine marker.
        reason: String,
    },
    /// The disk is full, so the member can't update its boot number (its count of starts). Nothing is lost; free some
    /// space and retry.
    #[error("failed to record this start: the disk is full")]
    NoSpace(#[source] DiskError),
    /// The identity file is invalid.
    #[error("the member's identity file is invalid")]
    NoIdentity,
    /// The directory's member has been opened before, but its Raft log is missing.
    #[error("the log of member {member} is missing")]
    LogGone {
        /// The member.
        member: MemberId,
    },
    /// The state has applied an entry that the Raft log lacks, so the log has lost acknowledged entries.
    #[error("the state is at entry {state}, but the log ends at {log}")]
    LogBehindState {
        /// The state's applied index.
        state: LogIndex,
        /// The log's last index.
        log: LogIndex,
    },
    /// There is a gap between the last entry that the state has applied and the first entry in the Raft log.
    #[error("the state ends at entry {state}, but the log begins after {floor}")]
    StateBehindLog {
        /// The state's applied index.
        state: LogIndex,
        /// The index up to which the Raft log has been compacted.
        floor: LogIndex,
    },
    /// An error that would also stop a running member.
    #[error(transparent)]
    Member(#[from] MemberError),
}

impl From<LogError> for OpenError {
    fn from(error: LogError) -> Self {
        Self::Member(error.into())
    }
}

impl From<StoreError> for OpenError {
    fn from(error: StoreError) -> Self {
        Self::Member(error.into())
    }
}

impl From<Unreadable> for OpenError {
    fn from(error: Unreadable) -> Self {
        Self::Member(error.into())
    }
}

impl From<DiskError> for OpenError {
    fn from(error: DiskError) -> Self {
        Self::Member(error.into())
    }
}
