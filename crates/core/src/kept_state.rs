//! How a file begins that holds the state of a group of coordinators.
//!
//! ```text
//!   magic      16       "strongroom-state"
//!   version    1        1
//!   header     4 + n    length, then JSON of what the state is
//!   rows                to the end, a Zstandard frame with a checksum
//! ```
//!
//! Numbers are big-endian. Owns the beginning, for those who keep such files and can't read what is in them: whose state it is,
//! and as of which entry. What else the header says is the affair of the group.

use std::io::{self, BufReader, Read, Write};

use serde::Deserialize;

const MAGIC: &[u8; 16] = b"strongroom-state";
const VERSION: u8 = 1;
/// Longest header: ids and numbers.
const HEADER_BYTES_MAX: usize = 4_096;
/// Largest window that a reader of the rows allows, as a power of two: what they are written with, and room.
pub const WINDOW_LOG_MAX: u32 = 23;

/// Why a file does not begin as a state does.
#[derive(Debug, thiserror::Error)]
pub enum KeptStateError {
    /// It can't be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// It is something else.
    #[error("this is not the state of a coordinator cluster")]
    Foreign,
    /// It is of another version.
    #[error("the state has unsupported version {version}")]
    Version {
        /// Its version.
        version: u8,
    },
    /// Its header is none.
    #[error("the header of the state is damaged")]
    Damaged,
}

/// Whose state it is, and as of when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptState {
    /// The group's id.
    pub cluster: [u8; 16],
    /// How often the group was founded anew.
    pub epoch: u64,
    /// The last entry of the log that is part of it.
    pub index: u64,
}

/// What of the header counts here.
#[derive(Deserialize)]
struct Header {
    cluster: String,
    epoch: u64,
    position: Position,
}

#[derive(Deserialize)]
struct Position {
    index: u64,
}

impl KeptState {
    /// Reads it out of a header.
    pub fn of_header(json: &[u8]) -> Result<Self, KeptStateError> {
        let Header { cluster, epoch, position } = serde_json::from_slice(json).map_err(|_| KeptStateError::Damaged)?;
        let mut id = [0; 16];
        hex::decode_to_slice(&cluster, &mut id).map_err(|_| KeptStateError::Damaged)?;
        Ok(Self { cluster: id, epoch, index: position.index })
    }
}

/// Writes the beginning of a state.
pub fn write_header(out: &mut dyn Write, json: &[u8]) -> Result<(), KeptStateError> {
    let len = u32::try_from(json.len()).map_err(|_| KeptStateError::Damaged)?;
    out.write_all(MAGIC)?;
    out.write_all(&[VERSION])?;
    out.write_all(&len.to_be_bytes())?;
    Ok(out.write_all(json)?)
}

/// Reads the beginning of a state; gives the header. What is left are its rows.
pub fn read_header(from: &mut dyn Read) -> Result<Vec<u8>, KeptStateError> {
    let mut start = [0; MAGIC.len() + 1];
    from.read_exact(&mut start).map_err(|_| KeptStateError::Foreign)?;
    let [magic @ .., version] = start;
    if magic != *MAGIC {
        return Err(KeptStateError::Foreign);
    }
    if version != VERSION {
        return Err(KeptStateError::Version { version });
    }
    let mut len = [0; 4];
    from.read_exact(&mut len)?;
    let len = usize::try_from(u32::from_be_bytes(len)).unwrap_or(usize::MAX);
    if len > HEADER_BYTES_MAX {
        return Err(KeptStateError::Damaged);
    }
    let mut json = vec![0; len];
    from.read_exact(&mut json)?;
    Ok(json)
}

/// Reads a file to its end: it begins as a state does, and nothing of its rows is lost or changed. What they say is for the
/// group to prove.
pub fn read_to_end(mut from: impl Read) -> Result<KeptState, KeptStateError> {
    let state = KeptState::of_header(&read_header(&mut from)?)?;
    let mut rows = zstd::Decoder::with_buffer(BufReader::new(from))?.single_frame();
    rows.window_log_max(WINDOW_LOG_MAX)?;
    io::copy(&mut rows, &mut io::sink())?;
    let is_over = rows.finish().read(&mut [0])? == 0;
    if is_over { Ok(state) } else { Err(KeptStateError::Damaged) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JSON: &[u8] =
        br#"{"cluster":"0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a","epoch":2,"position":{"index":300,"term":7},"more":1}"#;

    #[test]
    fn whose_state_it_is_is_read_as_it_was_written() {
        let mut file = Vec::new();
        write_header(&mut file, JSON).unwrap();
        file.extend_from_slice(b"rows");
        let mut rest = file.as_slice();
        let json = read_header(&mut rest).unwrap();
        assert_eq!((json.as_slice(), rest), (JSON, b"rows".as_slice()));
        let state = KeptState::of_header(&json).unwrap();
        assert_eq!(state, KeptState { cluster: [10; 16], epoch: 2, index: 300 });
    }

    #[test]
    fn a_file_that_lost_or_changed_anything_is_not_whole() {
        let mut file = Vec::new();
        write_header(&mut file, JSON).unwrap();
        let mut rows = zstd::Encoder::new(Vec::new(), 3).unwrap();
        rows.include_checksum(true).unwrap();
        // They can't be compressed: each byte of the file's end is one of the rows or of their checksum.
        let content: Vec<u8> = (0..=255).collect();
        rows.write_all(&content).unwrap();
        file.extend(rows.finish().unwrap());
        assert_eq!(read_to_end(file.as_slice()).unwrap().index, 300);
        for len in [0, 16, 30, file.len() - 1] {
            assert!(read_to_end(&file[..len]).is_err(), "{len}");
        }
        assert!(read_to_end([file.as_slice(), b"x"].concat().as_slice()).is_err(), "something follows");
        for at in file.len() - content.len()..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 0x01;
            assert!(read_to_end(changed.as_slice()).is_err(), "byte {at}");
        }
    }

    #[test]
    fn what_does_not_begin_so_is_refused() {
        let mut file = Vec::new();
        write_header(&mut file, JSON).unwrap();
        assert!(matches!(read_header(&mut &b"strongroom"[..]), Err(KeptStateError::Foreign)));
        assert!(matches!(read_header(&mut &file[..30]), Err(KeptStateError::Io(_))));
        let mut other = file.clone();
        other[16] = 9;
        assert!(matches!(read_header(&mut other.as_slice()), Err(KeptStateError::Version { version: 9 })));
        other = file;
        other[17] = 1;
        assert!(matches!(read_header(&mut other.as_slice()), Err(KeptStateError::Damaged)));
        assert!(matches!(KeptState::of_header(b"{}"), Err(KeptStateError::Damaged)));
    }
}
