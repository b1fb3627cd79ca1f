//! Encodes the coordinator's state for state backups and Raft snapshots, independently of the database engine.
//!
//! The state consists of key-value rows. This *portable format* is one Zstandard stream that extends to the end of the
//! input. Decompressed, it holds the rows in key order, followed by an end marker. Numbers are big-endian:
//!
//! ```text
//! each row:     key length (2 bytes), key, value length (4 bytes), value
//! end marker:   0xFFFF in place of a key length
//! ```
//!
//! The reader treats its input as untrusted, and the format contains no database structures. The reader and the writer
//! both enforce size limits and compute a digest of the rows. The caller must compare that digest with the expected
//! one, either before writing the end marker or after reading the last row.

use std::io::{self, BufReader, Read, Write};

use strongroom_core::kept_state::WINDOW_LOG_MAX;

use crate::state::base::rows::RawRows;
use crate::state::base::transfer::TransferDigests;

/// The maximum size of a state row's key. A key is a table tag, followed by two ids or by a text of at most 255 bytes.
const KEY_BYTES_MAX: usize = 1_024;
/// Maximum value size. No row is larger than the request that created it.
const VALUE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The key length that marks the end of the rows.
const END: u16 = u16::MAX;
/// The Zstandard level. Rows are repetitive, so this level compresses them well and keeps up with the disk.
const LEVEL: i32 = 3;
/// The maximum number of state rows in a page, which is the batch in which rows are read or written.
pub const ROWS_AT_ONCE: usize = 4_096;
/// The size at which the reader ends a page (a batch of rows), however few rows it has. This bounds the reader's memory
/// use on untrusted input.
pub const PAGE_BYTES: usize = 4 * 1024 * 1024;

/// An error from writing or reading state rows in the portable format.
#[derive(Debug, thiserror::Error)]
pub enum PortableError {
    /// The underlying reader or writer failed.
    #[error("the state can't be written or read")]
    Io(#[source] io::Error),
    /// The data is corrupt or truncated.
    #[error("the state is damaged: {what}")]
    Damaged {
        /// What is wrong.
        what: &'static str,
    },
    /// A row exceeds the size limits.
    #[error("a row of table {table} exceeds the size limit")]
    TooLong {
        /// The table's tag.
        table: u8,
    },
}

impl From<io::Error> for PortableError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::Damaged { what: "it is truncated" },
            _ => Self::Io(error),
        }
    }
}

/// Writes rows in the portable format.
pub struct RowsWriter<W: Write> {
    packed: zstd::Encoder<'static, W>,
    counted: TransferDigests,
}

impl<W: Write> RowsWriter<W> {
    /// Starts writing to `out`.
    pub fn new(out: W) -> Result<Self, PortableError> {
        let mut packed = zstd::Encoder::new(out, LEVEL)?;
        packed.include_checksum(true)?;
        Ok(Self { packed, counted: TransferDigests::default() })
    }

    /// Writes a page of rows, which must follow the previous ones in key order.
    pub fn write(&mut self, page: &RawRows) -> Result<(), PortableError> {
        self.counted.count(page);
        for (key, value) in page {
            let table = key.first().copied().unwrap_or_default();
            if key.is_empty() || key.len() > KEY_BYTES_MAX || value.len() > VALUE_BYTES_MAX {
                return Err(PortableError::TooLong { table });
            }
            self.packed.write_all(&u16::try_from(key.len()).unwrap_or(END).to_be_bytes())?;
            self.packed.write_all(key)?;
            self.packed.write_all(&u32::try_from(value.len()).unwrap_or(u32::MAX).to_be_bytes())?;
            self.packed.write_all(value)?;
        }
        Ok(())
    }

    /// The digests of the rows written so far.
    pub const fn counted(&self) -> &TransferDigests {
        &self.counted
    }

    /// Writes the end marker, without which readers treat the data as truncated.
    pub fn finish(mut self) -> Result<(), PortableError> {
        self.packed.write_all(&END.to_be_bytes())?;
        Ok(self.packed.finish()?.flush()?)
    }
}

/// The key and value of a state row.
type Row = (Vec<u8>, Vec<u8>);

/// Reads rows in the portable format.
pub struct RowsReader<R: Read> {
    rows: zstd::Decoder<'static, BufReader<R>>,
    last: Vec<u8>,
    counted: TransferDigests,
    is_over: bool,
}

impl<R: Read> RowsReader<R> {
    /// Starts reading from `from`.
    pub fn new(from: R) -> Result<Self, PortableError> {
        let mut rows = zstd::Decoder::new(from)?;
        rows.window_log_max(WINDOW_LOG_MAX)?;
        Ok(Self { rows, last: Vec::new(), counted: TransferDigests::default(), is_over: false })
    }

    /// Returns the next rows in key order. Reading ends after the last row or the first error.
    pub fn page(&mut self) -> Result<RawRows, PortableError> {
        let (mut rows, mut bytes) = (RawRows::new(), 0);
        while !self.is_over && rows.len() < ROWS_AT_ONCE && bytes < PAGE_BYTES {
            match self.row() {
                Ok(Some((key, value))) => {
                    bytes += key.len() + value.len();
                    rows.push((key, value));
                }
                Ok(None) => self.is_over = true,
                Err(error) => {
                    self.is_over = true;
                    return Err(error);
                }
            }
        }
        self.counted.count(&rows);
        Ok(rows)
    }

    /// Whether there is nothing more to read.
    pub const fn is_over(&self) -> bool {
        self.is_over
    }

    /// The digests of the rows read so far.
    pub const fn counted(&self) -> &TransferDigests {
        &self.counted
    }

    fn row(&mut self) -> Result<Option<Row>, PortableError> {
        let mut len = [0; 2];
        self.rows.read_exact(&mut len)?;
        let len = u16::from_be_bytes(len);
        if len == END {
            return self.end().map(|()| None);
        }
        let key = self.bytes(usize::from(len), KEY_BYTES_MAX)?;
        if key.is_empty() || key <= self.last {
            return Err(PortableError::Damaged { what: "its rows are out of order" });
        }
        self.last.clone_from(&key);
        let mut len = [0; 4];
        self.rows.read_exact(&mut len)?;
        let value = self.bytes(usize::try_from(u32::from_be_bytes(len)).unwrap_or(usize::MAX), VALUE_BYTES_MAX)?;
        Ok(Some((key, value)))
    }

    /// Checks that no data follows the last row.
    fn end(&mut self) -> Result<(), PortableError> {
        if self.rows.read(&mut [0])? > 0 {
            return Err(PortableError::Damaged { what: "unexpected data follows its last row" });
        }
        Ok(())
    }

    fn bytes(&mut self, len: usize, most: usize) -> Result<Vec<u8>, PortableError> {
        if len > most {
            return Err(PortableError::Damaged { what: "a row is too long" });
        }
        let mut bytes = vec![0; len];
        self.rows.read_exact(&mut bytes)?;
        Ok(bytes)
    }
}
