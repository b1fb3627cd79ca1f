//! Stores the Raft log on disk, in the member's `log/` directory.
//!
//! Each batch of Raft's changes is appended as one numbered *frame*, with one write and one fdatasync. The frames are
//! stored in *segment* files, which are filled with zeros before use so that a sync writes no metadata. A small file,
//! the *register*, records the newest frame known to be durable. An example directory:
//!
//! ```text
//! file                       content              notes
//! log/0000000000000007.seg   frames 4711 … 5120   removed once all its entries are compacted
//! log/0000000000000008.seg   frames 5121 … 5130   the active segment; zeros after the last frame
//! log/0000000000000009.seg   zeros                the spare segment, ready for use
//! log/register               a frame's number     has two slots, which are written alternately
//! ```
//!
//! **Torn write or corruption.** A frame is written only after the previous one is durable, so a crash can tear only
//! the last frame. An invalid frame found at startup is therefore handled in one of two ways:
//!
//! - If a later frame is valid, or the register names this frame or a later one, the frame must have been durable
//!   before it was corrupted. The member has lost acknowledged data, and [`LogError::Damaged`] prevents its id from
//!   being used again.
//! - Otherwise the frame counts as a torn write that was never acknowledged, and is dropped.
//!
//! The register is updated when the log becomes idle, so it may miss a last frame written within one timer tick of a
//! crash. Corruption of that frame is treated as a torn write. (Alagappan et al., "Protocol-Aware Recovery for
//! Consensus-Based Storage", FAST 2018, explain why the two can't be told apart locally.)
//!
//! **After a failed write or sync**, the frame may or may not be on disk. The log must not be written again, and the
//! member must stop.

mod recover;
mod register;
mod segment;

use std::collections::VecDeque;
use std::sync::Arc;

use strongroom_platform::disk::durable::clear_temporaries;
use strongroom_platform::disk::{Disk, DiskError, DiskUpdate};
use strongroom_platform::mutant::{self, Mutant};

use super::frame::{self, Address, Link, Payload};
pub use super::frame::{CompactionPoint, DurableRaftState};
use crate::id::{ClusterId, LogIndex, MemberId};
use register::Register;
use segment::Spare;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{CompactionPoint as Floor, DurableRaftState as Hard};

/// The log's directory.
const DIR: &str = "log";

/// The cluster and member that own a Raft log. Included in the checksum of every frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogIdentity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The member.
    pub member: MemberId,
}

impl LogIdentity {
    pub(super) fn to_bytes(self) -> [u8; 24] {
        let mut bytes = [0; 24];
        let (cluster, member) = bytes.split_at_mut(16);
        cluster.copy_from_slice(&self.cluster.0);
        member.copy_from_slice(&self.member.number().to_be_bytes());
        bytes
    }
}

/// An error that makes the log unusable.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A disk operation failed.
    #[error("the log can't be read or written")]
    Disk(#[source] DiskError),
    /// Acknowledged data is missing or corrupt.
    #[error("segment {segment} of the log is damaged at byte {offset}: {what}")]
    Damaged {
        /// The segment's number.
        segment: u64,
        /// The offset in the segment.
        offset: u64,
        /// The evidence that acknowledged data is affected.
        what: Damage,
    },
    /// The directory contains no log.
    #[error("there is no log")]
    Absent,
    /// The log and the state are inconsistent.
    #[error("the log and the state are inconsistent")]
    Unusable,
    /// A Ready iteration's payload exceeds the maximum frame size.
    #[error("a batch of {bytes} bytes is too large for the log")]
    TooLarge {
        /// The payload's size.
        bytes: usize,
    },
}

/// The evidence that the log is corrupt, rather than ending in a torn write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// A valid frame follows the invalid one, so the invalid frame was not the last write.
    #[error("a later frame is intact")]
    LaterFrame,
    /// The `log/register` file says that the missing frame, or a later one, was durably written.
    #[error("the register refers to a later frame")]
    Register,
    /// A segment file of the Raft log is missing, either between two existing segments or before the first.
    #[error("a segment is missing")]
    MissingSegment,
    /// A frame has a valid checksum but can't be decoded.
    #[error("a frame is invalid")]
    Meaning,
    /// The oldest segment does not begin with a frame.
    #[error("the first frame can't be read")]
    FirstFrame,
    /// The `log/register` file, which records the newest durable frame in two slots, has no readable slot.
    #[error("the register can't be read")]
    RegisterLost,
}

impl From<DiskError> for LogError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

/// The contents of a log, as read when it is opened.
#[derive(Debug, Default)]
pub(super) struct Recovered {
    pub(super) hard: DurableRaftState,
    pub(super) floor: CompactionPoint,
    /// The contiguous entries after the compaction index.
    pub(super) entries: VecDeque<raft::eraftpb::Entry>,
}

/// A log that is open for writing. Each member has one, and nothing else writes to its directory.
pub struct Log {
    disk: Arc<dyn Disk>,
    identity: LogIdentity,
    segment_bytes: u64,
    /// The log's segment files, from the oldest to the one being written, each with the highest entry index that it
    /// contains.
    segments: VecDeque<Segment>,
    active: Box<dyn DiskUpdate>,
    active_len: u64,
    offset: u64,
    link: Link,
    spare: Spare,
    register: Register,
    hard: DurableRaftState,
    floor: CompactionPoint,
}

/// The number and highest entry index of a Raft log segment. Compaction uses them to decide which files to delete.
#[derive(Clone, Copy, Debug)]
struct Segment {
    number: u64,
    highest: LogIndex,
}

impl Log {
    /// Creates an empty Raft log that starts after the compaction point `floor`. The directory must not contain a log
    /// yet.
    pub fn create(
        disk: &Arc<dyn Disk>,
        identity: LogIdentity,
        segment_bytes: u64,
        hard: DurableRaftState,
        floor: CompactionPoint,
    ) -> Result<(), LogError> {
        disk.create_dir_all(DIR)?;
        clear_temporaries(disk.as_ref(), DIR)?;
        Register::create(disk)?;
        // The first segment is created last, because a log exists only once it has a segment.
        let payload = Payload { hard: Some(hard), floor: Some(floor), is_reset: true, entries: Vec::new() };
        let address = Address { segment: 1, offset: 0 };
        let (bytes, _) = frame::encode_frame(&identity, address, Link::default(), &payload.encode());
        segment::create(disk, 1, segment_bytes, &bytes)?;
        Ok(())
    }

    /// Whether the directory contains a log.
    pub fn exists(disk: &dyn Disk) -> Result<bool, LogError> {
        Ok(disk.exists(DIR)? && !segment::list(disk)?.is_empty())
    }

    /// The hard state as it was last written.
    pub const fn hard(&self) -> DurableRaftState {
        self.hard
    }

    /// The compaction point as it was last written.
    pub const fn floor(&self) -> CompactionPoint {
        self.floor
    }

    /// Whether the disk has space for more entries. If not, no new entries may be accepted; those in progress fit into
    /// the rest of the active segment.
    pub const fn has_room(&self) -> bool {
        !self.spare.is_full()
    }

    /// Appends a frame and makes it durable. After an error the log must not be used any more.
    pub(super) fn append(&mut self, payload: &Payload) -> Result<(), LogError> {
        let bytes = payload.encode();
        if bytes.len() > frame::PAYLOAD_BYTES_MAX {
            return Err(LogError::TooLarge { bytes: bytes.len() });
        }
        if self.offset + frame::stride(bytes.len()) > self.active_len {
            self.roll(frame::stride(bytes.len()))?;
        }
        self.write(&bytes)?;
        self.note(payload);
        Ok(())
    }

    /// Records the last frame's sequence number in the `log/register` file, so that later corruption of that frame is
    /// not mistaken for a torn write. Called when the log is idle.
    pub fn attest(&mut self) -> Result<(), LogError> {
        self.register.raise(self.link.sequence)
    }

    /// Preallocates part of the next segment, if it is not ready yet. Called once per tick.
    ///
    /// A full disk is not an error: the log continues in the active segment, and [`Self::has_room`] returns `false`.
    pub fn prepare(&mut self) -> Result<(), LogError> {
        let next = self.active_number() + 1;
        self.spare.advance(&self.disk, next, self.segment_bytes)
    }

    /// Discards the log entries up to `floor`, and deletes the segment files that contain no later entries.
    pub fn compact(&mut self, floor: CompactionPoint) -> Result<(), LogError> {
        self.append(&Payload { floor: Some(floor), ..Payload::default() })?;
        self.drop_segments()
    }

    /// Discards all entries, because the state was replaced by a Raft snapshot at `floor`.
    pub fn reset(&mut self, hard: DurableRaftState, floor: CompactionPoint) -> Result<(), LogError> {
        let payload = Payload { hard: Some(hard), floor: Some(floor), is_reset: true, entries: Vec::new() };
        self.append(&payload)?;
        self.drop_segments()
    }

    /// Removes fully compacted segments, oldest first. The active segment is always kept.
    fn drop_segments(&mut self) -> Result<(), LogError> {
        let mut is_changed = false;
        while let [first, _, ..] = self.segments.make_contiguous()
            && first.highest <= self.floor.position.index
        {
            self.disk.remove(&segment::path(first.number))?;
            self.segments.pop_front();
            is_changed = true;
        }
        if is_changed {
            self.disk.sync_dir(DIR)?;
        }
        Ok(())
    }

    /// Switches to the next segment, whose first frame repeats the current hard state and compaction point.
    fn roll(&mut self, stride: u64) -> Result<(), LogError> {
        let number = self.active_number() + 1;
        let wanted = self.segment_bytes.max(stride + frame::stride(128));
        self.spare.finish(&self.disk, number, wanted)?;
        self.active = self.disk.open_update(&segment::path(number))?;
        self.active_len = self.active.len()?;
        self.offset = 0;
        self.segments.push_back(Segment { number, highest: LogIndex::default() });
        let head = Payload { hard: Some(self.hard), floor: Some(self.floor), ..Payload::default() };
        self.write(&head.encode())
    }

    fn write(&mut self, payload: &[u8]) -> Result<(), LogError> {
        let address = Address { segment: self.active_number(), offset: self.offset };
        let (bytes, link) = frame::encode_frame(&self.identity, address, self.link, payload);
        self.active.write_at(self.offset, &bytes)?;
        if !mutant::is_active(Mutant::LogUnsynced) {
            self.active.sync_data()?;
        }
        self.offset += bytes.len() as u64;
        self.link = link;
        Ok(())
    }

    fn note(&mut self, payload: &Payload) {
        self.hard = payload.hard.unwrap_or(self.hard);
        self.floor = payload.floor.unwrap_or(self.floor);
        let last = payload.entries.last().map(|entry| LogIndex(entry.index));
        if let (Some(segment), Some(last)) = (self.segments.back_mut(), last) {
            segment.highest = segment.highest.max(last);
        }
    }

    fn active_number(&self) -> u64 {
        self.segments.back().map_or(0, |segment| segment.number)
    }
}

#[cfg(test)]
mod tests;
