//! The wire encoding of the upload protocol's messages, called *frames*, and all limits on their size.
//!
//! A frame is a five-byte header followed by the content. Numbers are big-endian:
//!
//! ```text
//!   frame type (1 byte)  content length (4 bytes)  content
//! ```
//!
//! The header is validated before the content is read, so a peer can't cause an allocation that is larger than the
//! maximum frame size.

use crate::codec::{Malformed, Reader};
use crate::id::{MerkleRoot, PackId, SourceId, UploadId};
use crate::seal::SIGNATURE_LEN;

/// The maximum data in one frame: large enough that header overhead is negligible, and small enough that other frames
/// never wait long.
pub const DATA_BYTES_MAX: usize = 256 * 1024;
/// The maximum number of packs listed in one frame. That many full packs hold 256 GiB.
pub const PACKS_NAMED_MAX: usize = 4_096;
/// The maximum length of an error message.
const MESSAGE_BYTES_MAX: usize = 1_024;
/// The reserved offset that means that the depot has the whole object.
const WHOLE: u64 = u64::MAX;

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHead {
    /// The frame type.
    pub kind: u8,
    /// The length of the content.
    pub len: usize,
}

impl FrameHead {
    /// The length of a header.
    pub const LEN: usize = 5;
    /// The frame type byte of [`ToDepot::Data`].
    const DATA: u8 = 4;

    /// The header of a data frame with `len` bytes, at most [`DATA_BYTES_MAX`].
    pub const fn of_data(len: usize) -> Self {
        Self { kind: Self::DATA, len }
    }

    /// Parses a header, and rejects a length above the maximum for any frame.
    pub fn parse(bytes: [u8; Self::LEN]) -> Result<Self, Malformed> {
        let [kind, length @ ..] = bytes;
        let len = usize::try_from(u32::from_be_bytes(length)).map_err(|_| malformed("frame's length"))?;
        if len > DATA_BYTES_MAX {
            return Err(malformed("frame's length"));
        }
        Ok(Self { kind, len })
    }

    /// Encodes the header.
    pub fn to_bytes(self) -> [u8; Self::LEN] {
        let [a, b, c, d] = u32::try_from(self.len).unwrap_or(u32::MAX).to_be_bytes();
        [self.kind, a, b, c, d]
    }
}

/// The parameters that identify an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opening {
    /// The source whose data is uploaded.
    pub source: SourceId,
    /// The upload's id at the coordinator.
    pub upload: UploadId,
    /// The upload epoch under which the upload commits at the coordinator. This is not a key epoch.
    pub epoch: u64,
    /// The sequence number of the newest snapshot on which the uploaded snapshots are based; 0 if there is none.
    pub base: u64,
}

/// An object that is transferred in an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    /// A pack.
    Pack(PackId),
    /// The manifest with this sequence number in the source's chain.
    Manifest(u64),
    /// The keyring of the source.
    Keyring,
}

/// A frame from an agent to a depot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToDepot {
    /// The first frame on each connection.
    Open(Opening),
    /// Queries how much of each pack the depot has. Each pack is given with its Merkle root.
    Ask(Vec<(PackId, MerkleRoot)>),
    /// Announces an object. Its bytes, from `offset` to its end, follow in [`ToDepot::Data`] frames.
    Begin {
        /// The object.
        object: Object,
        /// The object's full length.
        bytes: u64,
        /// The offset at which the transfer starts or resumes.
        offset: u64,
    },
    /// The next bytes of the object in progress on this connection.
    Data(Vec<u8>),
    /// Requests a receipt for these packs as soon as all are stored. Each pack is given with its Merkle root.
    Settle(Vec<(PackId, MerkleRoot)>),
}

/// How much of a pack a depot holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holding {
    /// The depot has stored the whole pack durably.
    Whole,
    /// The depot has this many bytes from the start of the pack, possibly zero.
    Part(u64),
}

/// A frame from a depot to an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToAgent {
    /// The upload is accepted.
    Ready {
        /// Whether the depot has everything that the base snapshot needs.
        has_base: bool,
    },
    /// The response to [`ToDepot::Ask`]: how much the depot has of each pack, in the order of the query.
    Holds(Vec<Holding>),
    /// The object is durable.
    Kept(Object),
    /// The depot's signature over the packs for which a receipt was requested ([`crate::receipt`]).
    Receipt([u8; SIGNATURE_LEN]),
    /// The depot has ended the upload.
    Refused {
        /// The number of the stable error code, without the prefix `SR`.
        code: u16,
        /// Whether a later retry may succeed.
        may_retry: bool,
        /// The reason, for display.
        message: String,
    },
}

impl ToDepot {
    /// Appends the frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Open(opening) => framed(out, 1, |out| {
                out.extend_from_slice(&opening.source.0);
                out.extend_from_slice(&opening.upload.0);
                out.extend_from_slice(&opening.epoch.to_be_bytes());
                out.extend_from_slice(&opening.base.to_be_bytes());
            }),
            Self::Ask(packs) => framed(out, 2, |out| put_packs(out, packs)),
            Self::Begin { object, bytes, offset } => framed(out, 3, |out| {
                put_object(out, *object);
                out.extend_from_slice(&bytes.to_be_bytes());
                out.extend_from_slice(&offset.to_be_bytes());
            }),
            Self::Data(bytes) => framed(out, FrameHead::DATA, |out| out.extend_from_slice(bytes)),
            Self::Settle(packs) => framed(out, 5, |out| put_packs(out, packs)),
        }
    }

    /// Reads the content of a frame.
    pub fn decode(head: FrameHead, content: Vec<u8>) -> Result<Self, Malformed> {
        if head.kind == FrameHead::DATA {
            return if content.is_empty() { Err(malformed("piece of an object")) } else { Ok(Self::Data(content)) };
        }
        let mut reader = Reader::new(&content, "frame of an agent");
        let frame = match head.kind {
            1 => Self::Open(Opening {
                source: SourceId(reader.array()?),
                upload: UploadId(reader.array()?),
                epoch: reader.u64()?,
                base: reader.u64()?,
            }),
            2 => Self::Ask(packs(&mut reader)?),
            3 => Self::Begin { object: object(&mut reader)?, bytes: reader.u64()?, offset: reader.u64()? },
            5 => Self::Settle(packs(&mut reader)?),
            _ => return Err(reader.malformed()),
        };
        reader.finish()?;
        Ok(frame)
    }
}

impl ToAgent {
    /// Appends the frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Ready { has_base } => framed(out, 65, |out| out.push(u8::from(*has_base))),
            Self::Holds(holdings) => framed(out, 66, |out| {
                for holding in holdings {
                    let offset = match holding {
                        Holding::Whole => WHOLE,
                        Holding::Part(offset) => *offset,
                    };
                    out.extend_from_slice(&offset.to_be_bytes());
                }
            }),
            Self::Kept(object) => framed(out, 67, |out| put_object(out, *object)),
            Self::Receipt(signature) => framed(out, 68, |out| out.extend_from_slice(signature)),
            Self::Refused { code, may_retry, message } => framed(out, 69, |out| {
                out.extend_from_slice(&code.to_be_bytes());
                out.push(u8::from(*may_retry));
                out.extend_from_slice(shortened(message).as_bytes());
            }),
        }
    }

    /// Reads the content of a frame.
    pub fn decode(head: FrameHead, content: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(content, "frame of a depot");
        let frame = match head.kind {
            65 => Self::Ready { has_base: flag(&mut reader)? },
            66 if content.len() <= 8 * PACKS_NAMED_MAX => {
                let mut holdings = Vec::with_capacity(content.len() / 8);
                while !reader.is_empty() {
                    holdings.push(match reader.u64()? {
                        WHOLE => Holding::Whole,
                        offset => Holding::Part(offset),
                    });
                }
                Self::Holds(holdings)
            }
            67 => Self::Kept(object(&mut reader)?),
            68 => Self::Receipt(reader.array()?),
            69 if content.len() <= 3 + MESSAGE_BYTES_MAX => {
                let (code, may_retry) = (reader.u16()?, flag(&mut reader)?);
                let message = std::str::from_utf8(reader.take(reader.remaining())?).map_err(|_| reader.malformed())?;
                Self::Refused { code, may_retry, message: message.to_owned() }
            }
            _ => return Err(reader.malformed()),
        };
        reader.finish()?;
        Ok(frame)
    }
}

const fn malformed(what: &'static str) -> Malformed {
    Malformed::new(what)
}

/// Appends a frame: lets `content` write the content, then fills in the header before it.
pub(crate) fn framed(out: &mut Vec<u8>, kind: u8, content: impl FnOnce(&mut Vec<u8>)) {
    let at = out.len();
    out.extend_from_slice(&[0; FrameHead::LEN]);
    content(out);
    let head = FrameHead { kind, len: out.len() - at - FrameHead::LEN };
    if let Some(place) = out.get_mut(at..at + FrameHead::LEN) {
        place.copy_from_slice(&head.to_bytes());
    }
}

fn put_object(out: &mut Vec<u8>, object: Object) {
    match object {
        Object::Pack(pack) => {
            out.push(0);
            out.extend_from_slice(&pack.0);
        }
        Object::Manifest(sequence) => {
            out.push(1);
            out.extend_from_slice(&sequence.to_be_bytes());
        }
        Object::Keyring => out.push(2),
    }
}

fn object(reader: &mut Reader<'_>) -> Result<Object, Malformed> {
    match reader.u8()? {
        0 => Ok(Object::Pack(PackId(reader.array()?))),
        1 => Ok(Object::Manifest(reader.u64()?)),
        2 => Ok(Object::Keyring),
        _ => Err(reader.malformed()),
    }
}

fn put_packs(out: &mut Vec<u8>, packs: &[(PackId, MerkleRoot)]) {
    for (pack, root) in packs {
        out.extend_from_slice(&pack.0);
        out.extend_from_slice(&root.0);
    }
}

/// Reads a non-empty list of packs. They must be in ascending order, so that a set has only one encoding.
fn packs(reader: &mut Reader<'_>) -> Result<Vec<(PackId, MerkleRoot)>, Malformed> {
    let count = reader.remaining() / (PackId::LEN + MerkleRoot::LEN);
    if count == 0 || count > PACKS_NAMED_MAX {
        return Err(reader.malformed());
    }
    let mut packs = Vec::with_capacity(count);
    for _ in 0..count {
        let pack = PackId(reader.array()?);
        if packs.last().is_some_and(|(last, _)| *last >= pack) {
            return Err(reader.malformed());
        }
        packs.push((pack, MerkleRoot(reader.array()?)));
    }
    Ok(packs)
}

fn flag(reader: &mut Reader<'_>) -> Result<bool, Malformed> {
    match reader.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(reader.malformed()),
    }
}

fn shortened(message: &str) -> &str {
    message.get(..message.floor_char_boundary(MESSAGE_BYTES_MAX)).unwrap_or_default()
}
