//! The format of a *frame*: one batch of Raft's changes, appended to the log file in a single write.
//!
//! A frame starts at a sector boundary and is padded with zeros to whole sectors, so an append never touches a sector
//! that holds acknowledged data. The layout of a frame, with big-endian numbers:
//!
//! ```text
//! offset  bytes   field     content
//! 0       4       magic     "SRL1"
//! 4       4       length    the payload's size
//! 8       8       sequence  the previous frame's sequence number plus one
//! 16      4       prev      the previous frame's crc, which links the frames into a chain
//! 20      4       crc       CRC-32C of the log's identity, the frame's location, length, sequence, prev and payload
//! 24      length  payload   a byte of flags, then each of the parts below whose flag is set
//! ```
//!
//! The location is the log file's number and the frame's offset in that file. A misplaced frame or another member's
//! frame therefore fails its checksum. The payload's parts, in which all fields but `kind`, `context` and `data` are
//! varints:
//!
//! ```text
//! part     fields                                                   meaning
//! hard     term, vote (0 for none), commit index                    Raft's persistent state
//! floor    index, term, generation                                  state file `generation` covers the log to `index`
//! entries  first index, count, count × (term, kind, context, data)  new log entries
//! ```

use raft::eraftpb::{Entry, EntryType};
use strongroom_core::codec::{Malformed, Reader, put_bytes, put_varint};
use strongroom_platform::mutant::{self, Mutant};

use crate::id::{LogIndex, MemberId, Position, Term};
use crate::raft::log::LogIdentity;

/// The device's write unit. Frames start and end at multiples of it.
pub(super) const SECTOR_BYTES: u64 = 512;
/// Size of the frame header.
pub(super) const HEADER_BYTES: usize = 24;
/// The highest term, index or frame sequence number accepted from disk or from a peer. No cluster reaches it, and
/// incrementing from it does not overflow.
pub(super) const NUMBER_MAX: u64 = 1 << 62;
/// Maximum payload size: the entries that one Ready iteration writes to a frame, plus overhead.
pub(super) const PAYLOAD_BYTES_MAX: usize = 12 * 1024 * 1024;

/// Maximum number of entries preallocated while decoding. The vector grows beyond that as needed.
const ENTRIES_RESERVED_MAX: usize = 4_096;
const MAGIC: [u8; 4] = *b"SRL1";
const HARD: u8 = 1;
const FLOOR: u8 = 2;
const RESET: u8 = 4;
const ENTRIES: u8 = 8;
const KNOWN_FLAGS: u8 = HARD | FLOOR | RESET | ENTRIES;

/// Raft's hard state, which must survive a crash: the current term, the vote and the commit index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DurableRaftState {
    /// The newest term that the member has seen.
    pub term: Term,
    /// The candidate that this member voted for in `term`.
    pub vote: Option<MemberId>,
    /// Entries up to here are committed.
    pub commit: LogIndex,
}

/// The point up to which the Raft log has been compacted. The state file numbered `generation` contains the effects of
/// all entries up to `position`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionPoint {
    /// The last compacted entry.
    pub position: Position,
    /// The generation number of the state file that contains the effects of the compacted entries.
    pub generation: u64,
}

/// The content of one frame.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Payload {
    pub(super) hard: Option<DurableRaftState>,
    pub(super) floor: Option<CompactionPoint>,
    /// Whether this frame discards all earlier entries, because the whole state was replaced.
    pub(super) is_reset: bool,
    pub(super) entries: Vec<Entry>,
}

/// The location of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Address {
    pub(super) segment: u64,
    pub(super) offset: u64,
}

/// A frame's position in the checksum chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Link {
    pub(super) sequence: u64,
    pub(super) crc: u32,
}

/// A header with a valid magic and length. The frame's checksum is not verified yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) payload_len: usize,
    pub(super) sequence: u64,
    pub(super) prev: u32,
    crc: u32,
}

impl Header {
    /// Parses a header. Returns `None` if the bytes are not a valid header.
    pub(super) fn parse(bytes: &[u8; HEADER_BYTES]) -> Option<Self> {
        let mut reader = Reader::new(bytes, "frame header");
        let magic: [u8; 4] = reader.array().ok()?;
        let payload_len = usize::try_from(reader.u32().ok()?).ok()?;
        let (sequence, prev, crc) = (reader.u64().ok()?, reader.u32().ok()?, reader.u32().ok()?);
        let is_one = magic == MAGIC && payload_len <= PAYLOAD_BYTES_MAX && sequence <= NUMBER_MAX;
        is_one.then_some(Self { payload_len, sequence, prev, crc })
    }

    /// Whether the checksum proves that this frame was written at `address` of this log.
    pub(super) fn verifies(&self, identity: &LogIdentity, address: Address, payload: &[u8]) -> bool {
        let link = Link { sequence: self.sequence, crc: self.prev };
        let is_whole = || checksum(identity, address, link, payload) == self.crc;
        payload.len() == self.payload_len && (mutant::is_active(Mutant::FramesUnverified) || is_whole())
    }

    /// Returns this frame's sequence number and checksum, to which the next frame links.
    pub(super) const fn link(&self) -> Link {
        Link { sequence: self.sequence, crc: self.crc }
    }

    /// Bytes from this frame's start to the next one's.
    pub(super) const fn stride(&self) -> u64 {
        stride(self.payload_len)
    }
}

/// Size on disk of a frame with this payload length.
pub(super) const fn stride(payload_len: usize) -> u64 {
    ((HEADER_BYTES + payload_len) as u64).div_ceil(SECTOR_BYTES) * SECTOR_BYTES
}

/// Encodes the frame that follows `before`. Returns its bytes and the `Link` (sequence number and checksum) for the
/// next frame to follow.
pub(super) fn encode_frame(identity: &LogIdentity, address: Address, before: Link, payload: &[u8]) -> (Vec<u8>, Link) {
    let sequence = before.sequence + 1;
    let crc = checksum(identity, address, Link { sequence, crc: before.crc }, payload);
    let total = usize::try_from(stride(payload.len())).unwrap_or(usize::MAX);
    let mut bytes = Vec::with_capacity(total);
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&u32::try_from(payload.len()).unwrap_or(u32::MAX).to_be_bytes());
    bytes.extend_from_slice(&sequence.to_be_bytes());
    bytes.extend_from_slice(&before.crc.to_be_bytes());
    bytes.extend_from_slice(&crc.to_be_bytes());
    bytes.extend_from_slice(payload);
    bytes.resize(total, 0);
    (bytes, Link { sequence, crc })
}

fn checksum(identity: &LogIdentity, address: Address, link: Link, payload: &[u8]) -> u32 {
    let mut crc = crc32c::crc32c(&identity.to_bytes());
    for number in [address.segment, address.offset, link.sequence, u64::from(link.crc), payload.len() as u64] {
        crc = crc32c::crc32c_append(crc, &number.to_be_bytes());
    }
    crc32c::crc32c_append(crc, payload)
}

impl Payload {
    pub(super) fn encode(&self) -> Vec<u8> {
        let sizes = self.entries.iter().map(|entry| entry.data.len() + entry.context.len() + 16);
        let mut out = Vec::with_capacity(64 + sizes.sum::<usize>());
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        let entries = flag(!self.entries.is_empty(), ENTRIES);
        out.push(
            flag(self.hard.is_some(), HARD) | flag(self.floor.is_some(), FLOOR) | flag(self.is_reset, RESET) | entries,
        );
        if let Some(hard) = &self.hard {
            put_varint(&mut out, hard.term.0);
            put_varint(&mut out, hard.vote.map_or(0, MemberId::number));
            put_varint(&mut out, hard.commit.0);
        }
        if let Some(floor) = &self.floor {
            put_varint(&mut out, floor.position.index.0);
            put_varint(&mut out, floor.position.term.0);
            put_varint(&mut out, floor.generation);
        }
        if let Some(first) = self.entries.first() {
            put_varint(&mut out, first.index);
            put_varint(&mut out, self.entries.len() as u64);
            for entry in &self.entries {
                put_varint(&mut out, entry.term);
                out.push(kind_to_byte(entry.get_entry_type()));
                put_bytes(&mut out, &entry.context);
                put_bytes(&mut out, &entry.data);
            }
        }
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes, "log frame");
        let flags = reader.u8()?;
        if flags & !KNOWN_FLAGS != 0 {
            return Err(reader.malformed());
        }
        let mut payload = Self { is_reset: flags & RESET != 0, ..Self::default() };
        if flags & HARD != 0 {
            let (term, vote, commit) = (number(&mut reader)?, reader.varint()?, number(&mut reader)?);
            let vote = MemberId::from_number(vote);
            payload.hard = Some(DurableRaftState { term: Term(term), vote, commit: LogIndex(commit) });
        }
        if flags & FLOOR != 0 {
            let (index, term, generation) = (number(&mut reader)?, number(&mut reader)?, number(&mut reader)?);
            payload.floor =
                Some(CompactionPoint { position: Position { index: LogIndex(index), term: Term(term) }, generation });
        }
        if flags & ENTRIES != 0 {
            payload.entries = decode_entries(&mut reader)?;
        }
        reader.finish()?;
        Ok(payload)
    }
}

fn number(reader: &mut Reader<'_>) -> Result<u64, Malformed> {
    let number = reader.varint()?;
    if number > NUMBER_MAX { Err(reader.malformed()) } else { Ok(number) }
}

fn decode_entries(reader: &mut Reader<'_>) -> Result<Vec<Entry>, Malformed> {
    let (first, count) = (number(reader)?, reader.count()?);
    let mut entries = Vec::with_capacity(count.min(ENTRIES_RESERVED_MAX));
    for index in (first..).take(count) {
        let term = number(reader)?;
        let entry_type = kind_from_byte(reader.u8()?).ok_or(reader.malformed())?;
        let context = reader.bytes()?.to_vec().into();
        let data = reader.bytes()?.to_vec().into();
        entries.push(Entry { entry_type, term, index, data, context, ..Entry::default() });
    }
    Ok(entries)
}

/// Encodes an entry type as one byte, for the log and the wire.
pub(super) const fn kind_to_byte(kind: EntryType) -> u8 {
    match kind {
        EntryType::EntryNormal => 0,
        EntryType::EntryConfChange => 1,
        EntryType::EntryConfChangeV2 => 2,
    }
}

/// The inverse of [`kind_to_byte`].
pub(super) const fn kind_from_byte(byte: u8) -> Option<EntryType> {
    match byte {
        0 => Some(EntryType::EntryNormal),
        1 => Some(EntryType::EntryConfChange),
        2 => Some(EntryType::EntryConfChangeV2),
        _ => None,
    }
}
