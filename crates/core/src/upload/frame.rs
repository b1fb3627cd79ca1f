//! The frames of an upload: what is said on a lane, to the byte.
//!
//! ```text
//!   kind 1 · length 4 · content            numbers are big-endian
//! ```
//!
//! Owns the encoding and every bound of it. The head is judged before a byte of the content is read, so nobody can have
//! more memory set aside than a frame of its kind may take.

use crate::codec::{Malformed, Reader};
use crate::id::{MerkleRoot, PackId, SourceId, UploadId};
use crate::seal::SIGNATURE_LEN;

/// The longest piece of an object in one frame: long enough that heads cost nothing, short enough that frames of
/// another kind never wait for long.
pub const DATA_BYTES_MAX: usize = 256 * 1024;
/// Packs that one frame may name: 256 GiB of full ones.
pub const PACKS_NAMED_MAX: usize = 4_096;
/// Bytes of a message for people.
const MESSAGE_BYTES_MAX: usize = 1_024;
/// Offsets that can't be: the whole object is held.
const WHOLE: u64 = u64::MAX;

/// The head of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHead {
    /// Which frame it is.
    pub kind: u8,
    /// Bytes of its content.
    pub len: usize,
}

impl FrameHead {
    /// Bytes of a head.
    pub const LEN: usize = 5;
    /// The kind of [`ToDepot::Data`].
    const DATA: u8 = 4;

    /// The head of a frame that carries so many bytes of an object, at most [`DATA_BYTES_MAX`].
    pub const fn of_data(len: usize) -> Self {
        Self { kind: Self::DATA, len }
    }

    /// Reads a head. The length is within what any frame may have.
    pub fn parse(bytes: [u8; Self::LEN]) -> Result<Self, Malformed> {
        let [kind, length @ ..] = bytes;
        let len = usize::try_from(u32::from_be_bytes(length)).map_err(|_| malformed("frame's length"))?;
        if len > DATA_BYTES_MAX {
            return Err(malformed("frame's length"));
        }
        Ok(Self { kind, len })
    }

    /// The head as bytes.
    pub fn to_bytes(self) -> [u8; Self::LEN] {
        let [a, b, c, d] = u32::try_from(self.len).unwrap_or(u32::MAX).to_be_bytes();
        [self.kind, a, b, c, d]
    }
}

/// What an upload is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opening {
    /// Whose records they are.
    pub source: SourceId,
    /// The upload, as the coordinator knows it.
    pub upload: UploadId,
    /// The epoch under which it commits.
    pub epoch: u64,
    /// The place in the chain of the newest snapshot that new ones build upon; 0 for none.
    pub base: u64,
}

/// What an upload consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    /// A pack.
    Pack(PackId),
    /// The manifest of this place in the source's chain.
    Manifest(u64),
    /// The keyring of the source.
    Keyring,
}

/// What an agent says to a depot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToDepot {
    /// The first frame of each lane.
    Open(Opening),
    /// How much of these packs is there, each with the root that it ends with?
    Ask(Vec<(PackId, MerkleRoot)>),
    /// An object follows in [`ToDepot::Data`], from this offset to its end.
    Begin {
        /// What it is.
        object: Object,
        /// Its whole length.
        bytes: u64,
        /// Where it goes on.
        offset: u64,
    },
    /// The next bytes of the object that was begun on this lane.
    Data(Vec<u8>),
    /// Sign for these packs as soon as all are held, each with the root that it ends with.
    Settle(Vec<(PackId, MerkleRoot)>),
}

/// How much of a pack a depot holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holding {
    /// All of it, durably.
    Whole,
    /// Its first bytes, which may be none.
    Part(u64),
}

/// What a depot says to an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToAgent {
    /// The upload is welcome.
    Ready {
        /// Everything that the base needs is here.
        has_base: bool,
    },
    /// The answer to [`ToDepot::Ask`], in its order.
    Holds(Vec<Holding>),
    /// The object is durable.
    Kept(Object),
    /// The depot's signature over the packs that were to be settled ([`crate::receipt`]).
    Receipt([u8; SIGNATURE_LEN]),
    /// The upload is over for this depot.
    Refused {
        /// The number of the stable code behind `SR`.
        code: u16,
        /// Whether the same may work later.
        may_retry: bool,
        /// Why, for people.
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

/// Appends a frame whose content is written behind its head.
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

/// Reads packs, at least one, which must ascend: a set has one form.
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
