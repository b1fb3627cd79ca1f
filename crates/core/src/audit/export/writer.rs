//! Writes an export line by line, with no more memory than its longest line needs.
//!
//! The writer never returns a line that would make the export invalid: it recomputes the tree from the events, and
//! rejects a checkpoint that does not match them.

use aws_lc_rs::digest;

use super::line::{CheckpointLine, End, HEADER_KEYS_MAX, Header, Line, LineFault};
use crate::audit::checkpoint::SignedCheckpoint;
use crate::audit::event::AuditEvent;
use crate::audit::keys::{KeyName, VerifierKey};
use crate::audit::merkle::{Frontier, LeafIndex, LogFull, TreeSize};
use crate::codec::Hex;

/// Why a line was not written: it would make the export invalid. The writer's state is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum ExportRefused {
    /// There are too many keys for a header.
    #[error("a header names at most {HEADER_KEYS_MAX} keys, and {keys} were given")]
    TooManyKeys {
        /// The number of keys that were given.
        keys: usize,
    },
    /// A checkpoint of another log.
    #[error("the checkpoint belongs to another log: {found}")]
    AnotherLog {
        /// The name of the log that the checkpoint belongs to.
        found: KeyName,
    },
    /// A checkpoint must directly follow the events that it covers, and no two checkpoints may cover the same number of
    /// events.
    #[error("a checkpoint of {size} events can't follow {events} events")]
    OutOfPlace {
        /// The number of events that the checkpoint covers.
        size: TreeSize,
        /// The number of events written.
        events: TreeSize,
    },
    /// The events' root differs from the checkpoint's.
    #[error("the events do not match the root of the checkpoint of {size} events")]
    RootDiffers {
        /// The number of events that the checkpoint covers.
        size: TreeSize,
    },
    /// No checkpoint follows the last event.
    #[error("no checkpoint follows the last of {events} events")]
    Unsigned {
        /// The number of events written.
        events: TreeSize,
    },
    /// The log has reached its maximum size.
    #[error(transparent)]
    Full(#[from] LogFull),
    /// The line can't be serialised.
    #[error(transparent)]
    Line(#[from] LineFault),
}

/// Writes one export. Each call returns a line with its line feed, and the caller must write the lines in that order.
pub struct ExportWriter {
    origin: KeyName,
    frontier: Frontier,
    sum: digest::Context,
    checkpoints: u64,
    signed: Option<TreeSize>,
}

impl ExportWriter {
    /// Starts the export of a log. The header lists `keys` only so that a reader can compare them with keys obtained
    /// elsewhere.
    pub fn start(origin: KeyName, keys: Vec<VerifierKey>) -> Result<(Self, String), ExportRefused> {
        if keys.len() > HEADER_KEYS_MAX {
            return Err(ExportRefused::TooManyKeys { keys: keys.len() });
        }
        let sum = digest::Context::new(&digest::SHA256);
        let mut writer = Self { origin: origin.clone(), frontier: Frontier::new(), sum, checkpoints: 0, signed: None };
        let line = Line::Header(Header::new(origin, keys)).to_text()?;
        writer.sum.update(line.as_bytes());
        Ok((writer, line))
    }

    /// How many events were written.
    pub const fn events(&self) -> TreeSize {
        self.frontier.size()
    }

    /// Writes the next event.
    pub fn event(&mut self, event: AuditEvent) -> Result<String, ExportRefused> {
        let leaf_hash = event.leaf_hash();
        let line = Line::event(LeafIndex(self.events().0), event).to_text()?;
        self.frontier.append(leaf_hash)?;
        self.sum.update(line.as_bytes());
        Ok(line)
    }

    /// Writes a checkpoint, which must cover exactly the events written so far.
    pub fn checkpoint(&mut self, note: SignedCheckpoint) -> Result<String, ExportRefused> {
        let (claimed, head) = (note.unverified(), self.frontier.head());
        let size = claimed.head().size;
        if *claimed.origin() != self.origin {
            return Err(ExportRefused::AnotherLog { found: claimed.origin().clone() });
        }
        if size != head.size || self.signed == Some(size) {
            return Err(ExportRefused::OutOfPlace { size, events: head.size });
        }
        if *claimed.head() != head {
            return Err(ExportRefused::RootDiffers { size });
        }
        let line = Line::Checkpoint(CheckpointLine { note }).to_text()?;
        self.sum.update(line.as_bytes());
        self.checkpoints += 1;
        self.signed = Some(size);
        Ok(line)
    }

    /// Ends the export.
    pub fn finish(self) -> Result<String, ExportRefused> {
        let events = self.frontier.size();
        if self.signed != Some(events) {
            return Err(ExportRefused::Unsigned { events });
        }
        let end = End { events: events.0, checkpoints: self.checkpoints, sha256: finished(self.sum) };
        Ok(Line::End(end).to_text()?)
    }
}

/// Finalises a hash.
pub(super) fn finished(sum: digest::Context) -> Hex {
    Hex(sum.finish().as_ref().to_vec())
}
