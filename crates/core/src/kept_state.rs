//! Identifies a backup file of the coordinator's state, for components that store such files but can't interpret them.
//!
//! The file has this layout, with big-endian numbers:
//!
//! ```text
//!   field     bytes      content
//!   magic     16         "strongroom-state"
//!   version   1          1
//!   header    4 + n      the length n, then n bytes of JSON that identify the backup
//!   rows      the rest   the coordinator's state, as one Zstandard frame with a checksum
//! ```
//!
//! From the header, this module reads the cluster's identity and the index of the last Raft log entry in the backup.
//! Only the coordinator interprets the other header fields and the rows.

use std::io::{self, BufReader, Read, Write};

use serde::Deserialize;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::StateBackupHeader as KeptState;

const MAGIC: &[u8; 16] = b"strongroom-state";
const VERSION: u8 = 1;
/// Maximum length of the header, which holds only ids and numbers.
const HEADER_BYTES_MAX: usize = 4_096;
/// The base-2 logarithm of the largest zstd window that is accepted when a coordinator state backup is decompressed. It
/// is the writer's window plus a margin.
pub const WINDOW_LOG_MAX: u32 = 23;

/// Why a file is not a valid state backup.
#[derive(Debug, thiserror::Error)]
pub enum KeptStateError {
    /// The file can't be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file is not a state backup.
    #[error("this is not the state of a coordinator cluster")]
    Foreign,
    /// The file has an unsupported version.
    #[error("the state has unsupported version {version}")]
    Version {
        /// The file's version.
        version: u8,
    },
    /// The header is invalid, or the file has extra data after the compressed state rows.
    #[error("the header of the state is damaged")]
    Damaged,
}

/// Identifies a backup of the coordinator's state by its cluster and Raft log position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBackupHeader {
    /// The cluster's id.
    pub cluster: [u8; 16],
    /// The cluster epoch, which increases with each recovery by `--force-new-cluster`.
    pub epoch: u64,
    /// The index of the last Raft log entry that the state backup includes.
    pub index: u64,
}

/// The header fields that this module needs.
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

impl StateBackupHeader {
    /// Parses a header's JSON.
    pub fn of_header(json: &[u8]) -> Result<Self, KeptStateError> {
        let Header { cluster, epoch, position } = serde_json::from_slice(json).map_err(|_| KeptStateError::Damaged)?;
        let mut id = [0; 16];
        hex::decode_to_slice(&cluster, &mut id).map_err(|_| KeptStateError::Damaged)?;
        Ok(Self { cluster: id, epoch, index: position.index })
    }
}

/// Writes the magic, version and header of a state backup.
pub fn write_header(out: &mut dyn Write, json: &[u8]) -> Result<(), KeptStateError> {
    let len = u32::try_from(json.len()).map_err(|_| KeptStateError::Damaged)?;
    out.write_all(MAGIC)?;
    out.write_all(&[VERSION])?;
    out.write_all(&len.to_be_bytes())?;
    Ok(out.write_all(json)?)
}

/// Reads the magic, version and header of a state backup, and returns the header's JSON. The state rows that follow
/// remain unread.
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

/// Reads a whole state backup. Checks its header, and that the compressed state rows are neither truncated nor corrupt.
/// Only the coordinator can validate the rows' contents.
pub fn read_to_end(mut from: impl Read) -> Result<StateBackupHeader, KeptStateError> {
    let state = StateBackupHeader::of_header(&read_header(&mut from)?)?;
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
    fn the_header_round_trips() {
        let mut file = Vec::new();
        write_header(&mut file, JSON).unwrap();
        file.extend_from_slice(b"rows");
        let mut rest = file.as_slice();
        let json = read_header(&mut rest).unwrap();
        assert_eq!((json.as_slice(), rest), (JSON, b"rows".as_slice()));
        let state = StateBackupHeader::of_header(&json).unwrap();
        assert_eq!(state, StateBackupHeader { cluster: [10; 16], epoch: 2, index: 300 });
    }

    #[test]
    fn a_truncated_or_modified_file_is_rejected() {
        let mut file = Vec::new();
        write_header(&mut file, JSON).unwrap();
        let mut rows = zstd::Encoder::new(Vec::new(), 3).unwrap();
        rows.include_checksum(true).unwrap();
        // The content is incompressible, so every byte at the end of the file belongs to the rows or their checksum.
        let content: Vec<u8> = (0..=255).collect();
        rows.write_all(&content).unwrap();
        file.extend(rows.finish().unwrap());
        assert_eq!(read_to_end(file.as_slice()).unwrap().index, 300);
        for len in [0, 16, 30, file.len() - 1] {
            assert!(read_to_end(&file[..len]).is_err(), "{len}");
        }
        assert!(read_to_end([file.as_slice(), b"x"].concat().as_slice()).is_err(), "trailing data");
        for at in file.len() - content.len()..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 0x01;
            assert!(read_to_end(changed.as_slice()).is_err(), "byte {at}");
        }
    }

    #[test]
    fn an_invalid_header_is_rejected() {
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
        assert!(matches!(StateBackupHeader::of_header(b"{}"), Err(KeptStateError::Damaged)));
    }
}
