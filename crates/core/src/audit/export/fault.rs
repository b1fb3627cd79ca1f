//! The faults that verification can find in an export, and their location.

use super::line::LineFault;
use crate::audit::checkpoint::CheckpointError;
use crate::audit::keys::KeyName;
use crate::audit::merkle::{LeafIndex, LogFull, TreeSize};

/// A problem that verification found in an export of the audit log.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// The line can't be parsed, or is not in canonical form.
    #[error(transparent)]
    Line(#[from] LineFault),
    /// A line before the header or after the end line, or a second header.
    #[error("the line is out of place")]
    OutOfPlace,
    /// The export is truncated.
    #[error("the export ends without its last line")]
    NoEnd,
    /// An event was removed, inserted or moved.
    #[error("found event {found}, expected event {expected}")]
    LeafOutOfPlace {
        /// The expected event.
        expected: LeafIndex,
        /// The event found.
        found: LeafIndex,
    },
    /// The export has more events than a log can hold.
    #[error(transparent)]
    Full(#[from] LogFull),
    /// A checkpoint fails verification.
    #[error("the checkpoint does not verify")]
    Checkpoint {
        /// The cause.
        source: CheckpointError,
    },
    /// A checkpoint does not directly follow the events that it covers: events or checkpoints were removed, inserted or
    /// moved.
    #[error("a checkpoint of {size} events follows {events} events")]
    CheckpointOutOfPlace {
        /// The number of events that the checkpoint covers.
        size: TreeSize,
        /// The number of events that precede the checkpoint in the export.
        events: TreeSize,
    },
    /// The log's key signed two different roots for the same number of events.
    #[error("the log forked: it signed two histories of {size} events")]
    Fork {
        /// The number of events that both conflicting checkpoints cover.
        size: TreeSize,
    },
    /// The Merkle root of the exported events differs from the root in the signed checkpoint.
    #[error("events from {from} up to {size} do not match the signed checkpoint")]
    RootDiffers {
        /// The first event that may have been changed. A valid checkpoint covers the earlier ones.
        from: LeafIndex,
        /// The number of events that the mismatching checkpoint covers.
        size: TreeSize,
    },
    /// The export and the reader's earlier checkpoint belong to different logs.
    #[error("the export is for {found}, expected {expected}")]
    AnotherLog {
        /// The name of the log in the reader's earlier checkpoint.
        expected: KeyName,
        /// The name of the log in the export.
        found: KeyName,
    },
    /// The first events do not match the reader's earlier checkpoint: the log was rewritten or forked.
    #[error("the first {size} events do not match the earlier checkpoint")]
    EarlierDiffers {
        /// The number of events that the reader's earlier checkpoint covers.
        size: TreeSize,
    },
    /// The export has fewer events than the reader's earlier checkpoint.
    #[error("{events} events; the earlier checkpoint has {size}")]
    BelowEarlier {
        /// The number of events that the reader's earlier checkpoint covers.
        size: TreeSize,
        /// The number of events in the export.
        events: TreeSize,
    },
    /// No checkpoint follows the last event.
    #[error("no checkpoint follows the last of {events} events")]
    Unsigned {
        /// The number of events in the export.
        events: TreeSize,
    },
    /// The counts or the hash in the end line do not match the preceding lines.
    #[error("the lines do not match the summary in the last line")]
    SumDiffers,
}

/// A fault and the line at which it was detected.
#[derive(Debug, thiserror::Error)]
#[error("line {line} of the audit export is invalid")]
pub struct Finding {
    /// The line number, from 1. If something is missing at the end, it is one past the last line.
    pub line: u64,
    /// The fault.
    #[source]
    pub fault: Fault,
}

/// Why the verification of an export failed.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError<E: std::error::Error + 'static> {
    /// A line can't be read. The lines read so far prove nothing.
    #[error("line {line} of the audit export can't be read")]
    Unreadable {
        /// The line, from 1.
        line: u64,
        /// The cause.
        source: E,
    },
    /// The export is incomplete or has been modified.
    #[error(transparent)]
    Found(#[from] Finding),
}
