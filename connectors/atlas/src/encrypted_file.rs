//! An unnamed temporary file that is encrypted in blocks, under a key that exists only in this process.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use rawzip::ReaderAt;
use strongroom_api::Download;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::seal::ScratchKey;
use strongroom_platform::rng::SystemEntropy;

const BLOCK_BYTES: usize = 16 << 10;
const STORED_BLOCK_BYTES: usize = BLOCK_BYTES + ScratchKey::overhead();

pub(crate) fn temporary_file(directory: &Path) -> Result<File, SourceError> {
    let file = std::fs::create_dir_all(directory).and_then(|()| tempfile::tempfile_in(directory));
    file.map_err(|error| failed(error).about(&directory.display().to_string()))
}

pub(crate) fn failed(error: impl std::fmt::Display) -> SourceError {
    SourceError::engine(Code::VolumeFailed, "a temporary file", error.to_string())
        .advise("Free space on the agent's volume: an Atlas export is unpacked there.")
}

/// Written at its end, and read anywhere.
pub(crate) struct EncryptedFile {
    file: File,
    key: ScratchKey,
    blocks: u64,
    /// What follows the last full block.
    tail: Vec<u8>,
    /// The number and the plaintext of the block that was read last.
    cached: Mutex<(Option<u64>, Vec<u8>)>,
}

impl EncryptedFile {
    pub(crate) fn new(directory: &Path) -> Result<Self, SourceError> {
        Self::over(temporary_file(directory)?).map_err(failed)
    }

    fn over(file: File) -> io::Result<Self> {
        let key = ScratchKey::generate(&SystemEntropy).map_err(io::Error::other)?;
        Ok(Self { file, key, blocks: 0, tail: Vec::new(), cached: Mutex::default() })
    }

    pub(crate) const fn size(&self) -> u64 {
        self.blocks * BLOCK_BYTES as u64 + self.tail.len() as u64
    }
}

impl Write for EncryptedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.get(..BLOCK_BYTES - self.tail.len()).unwrap_or(bytes);
        self.tail.extend_from_slice(taken);
        if self.tail.len() == BLOCK_BYTES {
            let mut encrypted = Vec::with_capacity(STORED_BLOCK_BYTES);
            self.key.seal(self.blocks, &self.tail, &mut encrypted).map_err(io::Error::other)?;
            self.file.write_all_at(&encrypted, self.blocks * STORED_BLOCK_BYTES as u64)?;
            self.blocks += 1;
            self.tail.clear();
        }
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Download for EncryptedFile {
    /// Takes a new key, because the numbers of the blocks are their nonces.
    fn restart(&mut self) -> io::Result<()> {
        *self = Self::over(self.file.try_clone()?)?;
        self.file.set_len(0)
    }
}

impl ReaderAt for EncryptedFile {
    fn read_at(&self, mut buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let number = (offset / BLOCK_BYTES as u64).min(self.blocks);
        let start = usize::try_from(offset - number * BLOCK_BYTES as u64).unwrap_or(usize::MAX);
        if number == self.blocks {
            return buffer.write(self.tail.get(start..).unwrap_or_default());
        }
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        if cached.0 != Some(number) {
            let mut block = vec![0; STORED_BLOCK_BYTES];
            self.file.read_exact_at(&mut block, number * STORED_BLOCK_BYTES as u64)?;
            self.key.open(number, &mut block).map_err(io::Error::other)?;
            *cached = (Some(number), block);
        }
        buffer.write(cached.1.get(start..BLOCK_BYTES).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_range_is_read_back_and_a_restart_changes_the_key() {
        let (mut file, text) = (EncryptedFile::new(&std::env::temp_dir()).unwrap(), b"payroll".repeat(9_000));
        let stored = [(); 2].map(|()| {
            file.restart().unwrap();
            file.write_all(&text).unwrap();
            for start in [0, BLOCK_BYTES - 1, BLOCK_BYTES, text.len() - 1] {
                let mut read = vec![0; text.len() - start];
                file.read_exact_at(&mut read, start as u64).unwrap();
                assert_eq!(read, text[start..]);
            }
            assert_eq!(file.read_at(&mut [0], u64::MAX).unwrap(), 0);
            let mut stored = [0; 64];
            file.file.read_exact_at(&mut stored, 0).unwrap();
            stored
        });
        assert_ne!(stored[0], stored[1]);
    }
}
