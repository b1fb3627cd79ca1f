//! Reads a stored file as a sequential stream.

use std::io::{self, Read};

/// Adapts random access to sequential reads.
pub struct Sequential<F> {
    read_at: F,
    at: u64,
    left: u64,
}

impl<F: FnMut(u64, &mut [u8]) -> io::Result<()>> Sequential<F> {
    /// A stream of the given length. `read_at` fills a buffer from an offset.
    pub const fn new(bytes: u64, read_at: F) -> Self {
        Self { read_at, at: 0, left: bytes }
    }
}

impl<F: FnMut(u64, &mut [u8]) -> io::Result<()>> Read for Sequential<F> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let len = usize::try_from(self.left).unwrap_or(usize::MAX).min(bytes.len());
        let Some(wanted) = bytes.get_mut(..len).filter(|wanted| !wanted.is_empty()) else { return Ok(0) };
        (self.read_at)(self.at, wanted)?;
        (self.at, self.left) = (self.at + len as u64, self.left - len as u64);
        Ok(len)
    }
}
