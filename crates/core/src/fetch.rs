//! Fetches: how what a depot holds of a source gets to whoever may read it.
//!
//! ```text
//!   reader ──Open, then questions──► depot
//!          ◄──one answer each, in their order──
//! ```
//!
//! Owns the bytes on the wire and every bound of them. A lane begins like one of an upload, and the kind of its first frame
//! says which of the two it is. Nothing can be changed here, and what is read is sealed: the depot has no key to it. Who may
//! read is judged outside. `docs/spec/wire-protocol.md` describes the frames to the byte.

use crate::codec::{Malformed, Reader};
use crate::id::{PackId, SourceId};
use crate::upload::{DATA_BYTES_MAX, FrameHead, ToAgent, framed};

/// Manifests or packs that one answer lists.
pub const LISTED_MAX: usize = 4_096;
/// The length of what is not there.
const NOT_THERE: u64 = u64::MAX;
/// The first kind of a question, and the kind of a piece.
const FIRST_QUESTION: u8 = 33;
const PIECE: u8 = 101;

/// A file of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// What the depot of the source is.
    Format,
    /// The keyring.
    Keyring,
    /// The manifest of a place in the chain.
    Manifest(u64),
    /// A pack.
    Pack(PackId),
}

/// The countries in which a reader may be: one bit for each pair of letters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReaderPlace([u32; 26]);

impl ReaderPlace {
    /// The place with these ISO 3166-1 codes; `None` if there is none, or one is not two capital letters.
    pub fn of<'a>(codes: impl IntoIterator<Item = &'a [u8]>) -> Option<Self> {
        let mut place = Self::default();
        for code in codes {
            let &[first @ b'A'..=b'Z', second @ b'A'..=b'Z'] = code else { return None };
            *place.0.get_mut(usize::from(first - b'A'))? |= 1 << (second - b'A');
        }
        (place != Self::default()).then_some(place)
    }

    /// Its codes, in alphabetical order.
    pub fn codes(self) -> impl Iterator<Item = String> {
        (b'A'..).zip(self.0).flat_map(|(first, bits)| {
            let seconds = (b'A'..=b'Z').filter(move |second| bits >> (second - b'A') & 1 == 1);
            seconds.map(move |second| [char::from(first), char::from(second)].into_iter().collect())
        })
    }
}

/// What a reader asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// The first frame of each lane: whose files are to be read.
    Open(SourceId),
    /// The same from a reader that declares where it is.
    OpenIn(SourceId, ReaderPlace),
    /// Which manifests are there, from this place in the chain on?
    Manifests {
        /// The first place.
        from: u64,
    },
    /// Which packs are there behind this one, in the order of their ids?
    Packs {
        /// The last one that is known; none at the beginning.
        after: Option<PackId>,
    },
    /// Bytes of a file, as far as there are so many.
    Read {
        /// The file.
        part: Part,
        /// Where they begin.
        offset: u64,
        /// How many are wanted; none, to learn of the length alone.
        bytes: u32,
    },
}

/// What a depot answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// To [`Question::Open`]: it may be read.
    Ready,
    /// Manifests by their places, ascending. As many as [`LISTED_MAX`] may have others behind them.
    Manifests(Vec<u64>),
    /// Packs and their lengths, ascending by id. As many as [`LISTED_MAX`] may have others behind them.
    Packs(Vec<(PackId, u64)>),
    /// To [`Question::Read`]: the whole length of the file, or that it is not there. The bytes that were asked for follow in
    /// pieces.
    Found(Option<u64>),
    /// The next bytes.
    Piece(Vec<u8>),
    /// There is no answer, and the lane is over.
    Refused {
        /// The number of the stable code behind `SR`.
        code: u16,
        /// Whether the same may work later.
        may_retry: bool,
        /// Why, for people.
        message: String,
    },
}

impl Question {
    /// Whether a frame that begins a lane asks to read.
    pub const fn is_one(head: FrameHead) -> bool {
        head.kind >= FIRST_QUESTION && head.kind < FIRST_QUESTION + 4
    }

    /// Appends the frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Open(source) => framed(out, FIRST_QUESTION, |out| out.extend_from_slice(&source.0)),
            Self::OpenIn(source, place) => framed(out, FIRST_QUESTION, |out| {
                out.extend_from_slice(&source.0);
                out.extend(place.codes().flat_map(String::into_bytes));
            }),
            Self::Manifests { from } => framed(out, 34, |out| out.extend_from_slice(&from.to_be_bytes())),
            Self::Packs { after } => framed(out, 35, |out| {
                out.extend_from_slice(after.as_ref().map(|pack| &pack.0[..]).unwrap_or_default());
            }),
            Self::Read { part, offset, bytes } => framed(out, 36, |out| {
                put_part(out, *part);
                out.extend_from_slice(&offset.to_be_bytes());
                out.extend_from_slice(&bytes.to_be_bytes());
            }),
        }
    }

    /// Reads the content of a frame.
    pub fn decode(head: FrameHead, content: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(content, "reader request");
        let question = match head.kind {
            FIRST_QUESTION if content.len() > SourceId::LEN => {
                let (source, codes) = (SourceId(reader.array()?), reader.take(content.len() - SourceId::LEN)?);
                let place = ReaderPlace::of(codes.chunks(2)).filter(|_| codes.chunks(2).is_sorted_by(|a, b| a < b));
                Self::OpenIn(source, place.ok_or(reader.malformed())?)
            }
            FIRST_QUESTION => Self::Open(SourceId(reader.array()?)),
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

impl Answer {
    /// Appends the frame. A piece has at most [`DATA_BYTES_MAX`], a list at most [`LISTED_MAX`].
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
                framed(out, 100, |out| out.extend_from_slice(&bytes.unwrap_or(NOT_THERE).to_be_bytes()));
            }
            Self::Piece(bytes) => framed(out, PIECE, |out| out.extend_from_slice(bytes)),
            Self::Refused { code, may_retry, message } => {
                let refused = ToAgent::Refused { code: *code, may_retry: *may_retry, message: message.clone() };
                refused.encode(out);
            }
        }
    }

    /// Reads the content of a frame.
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
            100 => Self::Found(Some(reader.u64()?).filter(|bytes| *bytes != NOT_THERE)),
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
    fn questions_are_read_as_they_were_written() {
        let parts = [Part::Format, Part::Keyring, Part::Manifest(7), Part::Pack(PackId([3; 16]))];
        let reads = parts.map(|part| Question::Read { part, offset: 1 << 40, bytes: 9 });
        let others = [
            Question::Open(SourceId([1; 16])),
            Question::Manifests { from: 5 },
            Question::Packs { after: None },
            Question::Packs { after: Some(PackId([2; 16])) },
        ];
        for question in reads.into_iter().chain(others) {
            let mut bytes = Vec::new();
            question.encode(&mut bytes);
            let (head, content) = split(&bytes);
            assert!(Question::is_one(head));
            assert_eq!(Question::decode(head, &content), Ok(question));
            assert!(content.is_empty() || Question::decode(head, &content[1..]).is_err(), "{question:?}");
        }
    }

    #[test]
    fn answers_are_read_as_they_were_written() {
        let answers = [
            Answer::Ready,
            Answer::Manifests(vec![1, 2, 9]),
            Answer::Packs(vec![(PackId([4; 16]), 77)]),
            Answer::Found(None),
            Answer::Found(Some(0)),
            Answer::Piece(vec![5; 300]),
            Answer::Refused { code: 20, may_retry: true, message: "no".into() },
        ];
        for answer in answers {
            let mut bytes = Vec::new();
            answer.encode(&mut bytes);
            let (head, content) = split(&bytes);
            assert!(!Question::is_one(head));
            assert_eq!(Answer::decode(head, content), Ok(answer));
        }
    }

    #[test]
    fn a_frame_of_an_upload_is_no_question() {
        for kind in (0..FIRST_QUESTION).chain(FIRST_QUESTION + 4..=u8::MAX) {
            let head = FrameHead { kind, len: 16 };
            assert!(!Question::is_one(head) && Question::decode(head, &[0; 16]).is_err(), "{kind}");
        }
    }
}
