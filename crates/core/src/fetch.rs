//! The protocol with which an authorised reader fetches a source's files from a depot.
//!
//! The reader sends an `Open` frame and then its requests. The depot sends one response to each, in order. A fetch
//! connection is set up like an upload connection; the depot tells them apart by the kind of the first frame.
//!
//! The protocol is read-only, and the files are encrypted under keys that the depot lacks.
//!
//! This module defines only the wire encoding and its limits. The caller handles authorisation.
//! `docs/spec/wire-protocol.md` specifies the frames byte by byte.

use crate::codec::{Malformed, Reader};
use crate::id::{PackId, SourceId};
use crate::upload::{DATA_BYTES_MAX, FrameHead, ToAgent, framed};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{FetchRequest as Question, FetchResponse as Answer};

/// Maximum number of manifests or packs listed in one response.
pub const LISTED_MAX: usize = 4_096;
/// The length that is sent for a missing file.
const MISSING_FILE_LEN: u64 = u64::MAX;
/// The lowest frame kind of a request. `PIECE` is the frame kind of file data.
const FIRST_REQUEST_KIND: u8 = 33;
const PIECE: u8 = 101;

/// Identifies one of a source's files in a depot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The format file of the source's depot.
    Format,
    /// The keyring.
    Keyring,
    /// The manifest with this sequence number.
    Manifest(u64),
    /// A pack.
    Pack(PackId),
}

/// The countries in which a reader might be located, as one bit per two-letter code.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReaderPlace([u32; 26]);

impl ReaderPlace {
    /// Builds the set from ISO 3166-1 codes. Returns `None` if there are no codes, or one is not two capital letters.
    pub fn of<'a>(codes: impl IntoIterator<Item = &'a [u8]>) -> Option<Self> {
        let mut place = Self::default();
        for code in codes {
            let &[first @ b'A'..=b'Z', second @ b'A'..=b'Z'] = code else { return None };
            *place.0.get_mut(usize::from(first - b'A'))? |= 1 << (second - b'A');
        }
        (place != Self::default()).then_some(place)
    }

    /// The country codes, in alphabetical order.
    pub fn codes(self) -> impl Iterator<Item = String> {
        (b'A'..).zip(self.0).flat_map(|(first, bits)| {
            let seconds = (b'A'..=b'Z').filter(move |second| bits >> (second - b'A') & 1 == 1);
            seconds.map(move |second| [char::from(first), char::from(second)].into_iter().collect())
        })
    }
}

/// A reader's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchRequest {
    /// The first frame of each connection, which names the source to read.
    Open(SourceId),
    /// Like `Open`, from a reader that declares its location.
    OpenIn(SourceId, ReaderPlace),
    /// Lists the manifests from a sequence number onwards.
    Manifests {
        /// The first sequence number to list.
        from: u64,
    },
    /// Lists the packs after a given pack, in id order.
    Packs {
        /// The last pack already listed; `None` to start from the beginning.
        after: Option<PackId>,
    },
    /// Reads a byte range of a file, truncated at the end of the file.
    Read {
        /// The file.
        part: Part,
        /// The start of the range.
        offset: u64,
        /// The length of the range; 0 requests only the file's length.
        bytes: u32,
    },
}

/// A depot's response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchResponse {
    /// Response to [`FetchRequest::Open`]: the source may be read.
    Ready,
    /// Manifest sequence numbers, ascending. If there are [`LISTED_MAX`], more may follow.
    Manifests(Vec<u64>),
    /// Packs and their lengths, ascending by id. If there are [`LISTED_MAX`], more may follow.
    Packs(Vec<(PackId, u64)>),
    /// Response to [`FetchRequest::Read`]: the file's total length, or `None` if the file is missing. The requested
    /// bytes follow in `Piece` frames.
    Found(Option<u64>),
    /// The next part of the requested bytes.
    Piece(Vec<u8>),
    /// The request was rejected, and the connection ends.
    Refused {
        /// The number of the stable error code, without `SR`.
        code: u16,
        /// Whether a retry may succeed.
        may_retry: bool,
        /// A human-readable reason.
        message: String,
    },
}

impl FetchRequest {
    /// Whether a connection's first frame is a fetch request.
    pub const fn is_one(head: FrameHead) -> bool {
        head.kind >= FIRST_REQUEST_KIND && head.kind < FIRST_REQUEST_KIND + 4
    }

    /// Appends this request to `out` as a frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Open(source) => framed(out, FIRST_REQUEST_KIND, |out| out.extend_from_slice(&source.0)),
            Self::OpenIn(source, place) => framed(out, FIRST_REQUEST_KIND, |out| {
                out.extend_from_slice(&source.0);
                out.extend(place.codes().flat_map(String::into_bytes));
            }),
            Self::Manifests { from } => framed(out, 34, |out| out.extend_from_slice(&from.to_be_bytes())),
            Self::Packs { after } => framed(out, 35, |out| {
                out.extend_from_slice(after.as_ref().map_or_default(|pack| &pack.0[..]));
            }),
            Self::Read { part, offset, bytes } => framed(out, 36, |out| {
                put_part(out, *part);
                out.extend_from_slice(&offset.to_be_bytes());
                out.extend_from_slice(&bytes.to_be_bytes());
            }),
        }
    }

    /// Decodes a request from a frame's header and content.
    pub fn decode(head: FrameHead, content: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(content, "reader request");
        let question = match head.kind {
            FIRST_REQUEST_KIND if content.len() > SourceId::LEN => {
                let (source, codes) = (SourceId(reader.array()?), reader.take(content.len() - SourceId::LEN)?);
                let place = ReaderPlace::of(codes.chunks(2)).filter(|_| codes.chunks(2).is_sorted_by(|a, b| a < b));
                Self::OpenIn(source, place.ok_or(reader.malformed())?)
            }
            FIRST_REQUEST_KIND => Self::Open(SourceId(reader.array()?)),
            34 => Self::Manifests { from: reader.u64()? },
            35 if reader.is_empty() => Self::Packs { after: None },
            35 => Self::Packs { after: Some(PackId(reader.array()?)) },
            36 => Self::Read { part: part(&mut reader)?, offset: reader.u64()?, bytes: reader.u32()? },
            _ => return Err(reader.malformed()),
        };
        reader.finish()?;
        Ok(question)
    }
}

impl FetchResponse {
    /// Appends this response to `out` as a frame. A `Piece` has at most [`DATA_BYTES_MAX`] bytes, and a list at most
    /// [`LISTED_MAX`] entries.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Ready => framed(out, 97, |_| {}),
            Self::Manifests(places) => framed(out, 98, |out| {
                for place in places {
                    out.extend_from_slice(&place.to_be_bytes());
                }
            }),
            Self::Packs(packs) => framed(out, 99, |out| {
                for (pack, bytes) in packs {
                    out.extend_from_slice(&pack.0);
                    out.extend_from_slice(&bytes.to_be_bytes());
                }
            }),
            Self::Found(bytes) => {
                framed(out, 100, |out| out.extend_from_slice(&bytes.unwrap_or(MISSING_FILE_LEN).to_be_bytes()));
            }
            Self::Piece(bytes) => framed(out, PIECE, |out| out.extend_from_slice(bytes)),
            Self::Refused { code, may_retry, message } => {
                let refused = ToAgent::Refused { code: *code, may_retry: *may_retry, message: message.clone() };
                refused.encode(out);
            }
        }
    }

    /// Decodes a response from a frame's header and content.
    pub fn decode(head: FrameHead, content: Vec<u8>) -> Result<Self, Malformed> {
        let mut reader = Reader::new(&content, "response to a reader");
        let answer = match head.kind {
            PIECE if !content.is_empty() && content.len() <= DATA_BYTES_MAX => return Ok(Self::Piece(content)),
            97 => Self::Ready,
            98 if content.len() <= 8 * LISTED_MAX => {
                let mut places = Vec::with_capacity(content.len() / 8);
                while !reader.is_empty() {
                    places.push(reader.u64()?);
                }
                Self::Manifests(places)
            }
            99 if content.len() <= (PackId::LEN + 8) * LISTED_MAX => {
                let mut packs = Vec::with_capacity(content.len() / (PackId::LEN + 8));
                while !reader.is_empty() {
                    packs.push((PackId(reader.array()?), reader.u64()?));
                }
                Self::Packs(packs)
            }
            100 => Self::Found(Some(reader.u64()?).filter(|bytes| *bytes != MISSING_FILE_LEN)),
            _ => match ToAgent::decode(head, &content)? {
                ToAgent::Refused { code, may_retry, message } => return Ok(Self::Refused { code, may_retry, message }),
                _ => return Err(reader.malformed()),
            },
        };
        reader.finish()?;
        Ok(answer)
    }
}

fn put_part(out: &mut Vec<u8>, part: Part) {
    match part {
        Part::Format => out.push(0),
        Part::Keyring => out.push(1),
        Part::Manifest(sequence) => {
            out.push(2);
            out.extend_from_slice(&sequence.to_be_bytes());
        }
        Part::Pack(pack) => {
            out.push(3);
            out.extend_from_slice(&pack.0);
        }
    }
}

fn part(reader: &mut Reader<'_>) -> Result<Part, Malformed> {
    match reader.u8()? {
        0 => Ok(Part::Format),
        1 => Ok(Part::Keyring),
        2 => Ok(Part::Manifest(reader.u64()?)),
        3 => Ok(Part::Pack(PackId(reader.array()?))),
        _ => Err(reader.malformed()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(bytes: &[u8]) -> (FrameHead, Vec<u8>) {
        let (head, content) = bytes.split_at(FrameHead::LEN);
        let head = FrameHead::parse(head.try_into().unwrap()).unwrap();
        assert_eq!(head.len, content.len());
        (head, content.to_vec())
    }

    #[test]
    fn requests_round_trip() {
        let parts = [Part::Format, Part::Keyring, Part::Manifest(7), Part::Pack(PackId([3; 16]))];
        let reads = parts.map(|part| FetchRequest::Read { part, offset: 1 << 40, bytes: 9 });
        let others = [
            FetchRequest::Open(SourceId([1; 16])),
            FetchRequest::Manifests { from: 5 },
            FetchRequest::Packs { after: None },
            FetchRequest::Packs { after: Some(PackId([2; 16])) },
        ];
        for question in reads.into_iter().chain(others) {
            let mut bytes = Vec::new();
            question.encode(&mut bytes);
            let (head, content) = split(&bytes);
            assert!(FetchRequest::is_one(head));
            assert_eq!(FetchRequest::decode(head, &content), Ok(question));
            assert!(content.is_empty() || FetchRequest::decode(head, &content[1..]).is_err(), "{question:?}");
        }
    }

    #[test]
    fn responses_round_trip() {
        let answers = [
            FetchResponse::Ready,
            FetchResponse::Manifests(vec![1, 2, 9]),
            FetchResponse::Packs(vec![(PackId([4; 16]), 77)]),
            FetchResponse::Found(None),
            FetchResponse::Found(Some(0)),
            FetchResponse::Piece(vec![5; 300]),
            FetchResponse::Refused { code: 20, may_retry: true, message: "no".into() },
        ];
        for answer in answers {
            let mut bytes = Vec::new();
            answer.encode(&mut bytes);
            let (head, content) = split(&bytes);
            assert!(!FetchRequest::is_one(head));
            assert_eq!(FetchResponse::decode(head, content), Ok(answer));
        }
    }

    #[test]
    fn an_upload_frame_is_not_a_fetch_request() {
        for kind in (0..FIRST_REQUEST_KIND).chain(FIRST_REQUEST_KIND + 4..=u8::MAX) {
            let head = FrameHead { kind, len: 16 };
            assert!(!FetchRequest::is_one(head) && FetchRequest::decode(head, &[0; 16]).is_err(), "{kind}");
        }
    }
}
