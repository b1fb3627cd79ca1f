//! The names of journal segments, and the frames that upload, list and read them.
//!
//! `docs/spec/wire-protocol.md` specifies the bytes.

mod upload;

use std::fmt;

use strongroom_core::codec::{Malformed, Reader};
use strongroom_core::id::{DepotId, SnapshotId, SourceId};
use strongroom_core::upload::FrameHead;
use strongroom_journal::segment::{SEGMENT_BYTES_MAX, SegmentHead};
pub use upload::{SegmentUpload, UploadError};

const SUFFIX: &str = ".segment";
const RECEIPT_LABEL: &[u8] = b"strongroom v1 segment receipt\0";

/// A reserved sequence number that tests whether a depot supports journals. A client requests the manifests starting at
/// this number, and only a depot with journal support replies with a *ready* frame.
pub const SUPPORT_PROBE: u64 = u64::MAX;

/// Identifies a journal segment of a source. Values sort in the same order as the segments' file names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName {
    /// The sequence number of the base snapshot, which the journal segment's transactions follow.
    pub base_sequence: u64,
    /// The id of the base snapshot. The sequence number alone is ambiguous, because a failover reuses the numbers of
    /// snapshots that were never committed.
    pub base: SnapshotId,
    /// The segment's position among the segments that follow the same base snapshot, counted from 1.
    pub number: u64,
}

impl SegmentName {
    /// The name of the segment with this head.
    pub const fn of(head: &SegmentHead) -> Self {
        Self { base_sequence: head.base_sequence, base: head.base, number: head.number }
    }

    /// A name that sorts directly before all segments whose base snapshot has this sequence number.
    pub const fn before(base_sequence: u64) -> Self {
        Self { base_sequence, base: SnapshotId([0; 16]), number: 0 }
    }

    /// The file's name, in a spool or a repository.
    pub fn file_name(self) -> String {
        format!("{:020}-{}-{:020}{SUFFIX}", self.base_sequence, self.base, self.number)
    }

    /// Parses a file's name.
    pub fn parse(file_name: &str) -> Option<Self> {
        let (sequence, rest) = file_name.strip_suffix(SUFFIX)?.split_once('-')?;
        let (base, number) = rest.rsplit_once('-')?;
        let name =
            Self { base_sequence: sequence.parse().ok()?, base: base.parse().ok()?, number: number.parse().ok()? };
        (name.file_name() == file_name).then_some(name)
    }

    fn to_bytes(self) -> Vec<u8> {
        [&self.base_sequence.to_be_bytes()[..], &self.base.0, &self.number.to_be_bytes()].concat()
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self { base_sequence: reader.u64()?, base: SnapshotId(reader.array()?), number: reader.u64()? })
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "journal segment {} after snapshot {}", self.number, self.base)
    }
}

/// A journal segment in a depot's listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredSegment {
    /// The segment's name.
    pub name: SegmentName,
    /// The size of the segment's file.
    pub bytes: u64,
}

fn encode_list(segments: &[StoredSegment]) -> Vec<u8> {
    segments.iter().flat_map(|it| it.name.to_bytes().into_iter().chain(it.bytes.to_be_bytes())).collect()
}

/// The message that a depot signs to confirm that it stores these segments durably.
pub fn receipt_message(depot: DepotId, source: SourceId, segments: &[StoredSegment]) -> Vec<u8> {
    [RECEIPT_LABEL, &depot.0, &source.0, &encode_list(segments)].concat()
}

/// A wire protocol frame that is specific to journal segments. Segment data, receipts and refusals are sent in the same
/// frames as for packs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SegmentFrame {
    /// The first frame on a connection over which an agent uploads this source's journal segments.
    Open(SourceId),
    /// Announces a segment of this size. Its data frames follow.
    Put(usize),
    /// Requests one page of the depot's list of segments, starting after this name.
    List(SegmentName),
    /// Requests a segment's file, up to a number of bytes.
    Get(SegmentName, u32),
    /// The response to `List`: one page of the depot's list of segments.
    Listed(Vec<StoredSegment>),
}

impl SegmentFrame {
    /// Encodes the frame, with its header.
    pub fn to_bytes(&self) -> Vec<u8> {
        let (kind, content) = match self {
            Self::Open(source) => (6, source.0.to_vec()),
            Self::Put(bytes) => (7, (*bytes as u64).to_be_bytes().to_vec()),
            Self::List(after) => (37, after.to_bytes()),
            Self::Get(name, bytes) => (38, [&name.to_bytes()[..], &bytes.to_be_bytes()].concat()),
            Self::Listed(segments) => (102, encode_list(segments)),
        };
        [&FrameHead { kind, len: content.len() }.to_bytes()[..], &content].concat()
    }

    /// Decodes a frame's content.
    pub fn decode(head: FrameHead, content: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(content, "journal frame");
        let frame = match head.kind {
            6 => Self::Open(SourceId(reader.array()?)),
            7 => {
                let bytes = usize::try_from(reader.u64()?).ok().filter(|bytes| *bytes <= SEGMENT_BYTES_MAX);
                Self::Put(bytes.ok_or(reader.malformed())?)
            }
            37 => Self::List(SegmentName::read(&mut reader)?),
            38 => Self::Get(SegmentName::read(&mut reader)?, reader.u32()?),
            102 => {
                let mut segments = Vec::new();
                while !reader.is_empty() {
                    segments.push(StoredSegment { name: SegmentName::read(&mut reader)?, bytes: reader.u64()? });
                }
                Self::Listed(segments)
            }
            _ => return Err(reader.malformed()),
        };
        reader.finish().map(|()| frame)
    }
}
