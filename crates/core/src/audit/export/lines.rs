//! Splits a byte stream into the lines of an audit export, using bounded memory. Each line keeps its line feed.

use std::io::{self, BufRead, Read as _};

use super::line::LINE_BYTES_MAX;

/// Splits a stream into lines for [`super::verify_export`]. Unlike [`BufRead::lines`], it keeps the line feeds, so that
/// a missing final line feed is detected. It also limits the length of a line that it reads into memory.
#[derive(Debug)]
pub struct ExportLines<R>(R);

impl<R: BufRead> ExportLines<R> {
    /// Reads from the stream's current position.
    pub const fn new(stream: R) -> Self {
        Self(stream)
    }
}

impl<R: BufRead> Iterator for ExportLines<R> {
    type Item = io::Result<String>;

    /// The next line. An oversized line is returned in pieces, the first of which is rejected as too long.
    fn next(&mut self) -> Option<Self::Item> {
        let mut line = Vec::new();
        match self.0.by_ref().take(LINE_BYTES_MAX as u64 + 1).read_until(b'\n', &mut line) {
            Ok(0) => None,
            Ok(_) => Some(String::from_utf8(line).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))),
            Err(error) => Some(Err(error)),
        }
    }
}
