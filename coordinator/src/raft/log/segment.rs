//! The segment files of the Raft log, and the preallocation of the next segment.
//!
//! A segment is preallocated by filling a temporary file with zeros. The file gets its final name only after the zeros
//! are durable.

use std::sync::Arc;

use strongroom_platform::disk::{Disk, DiskError, DurableFile};

use super::{DIR, LogError};

/// The number of zero bytes written in one step of preallocating a log segment. Small steps keep the Raft Ready loop
/// from blocking for long.
const ZEROS_BYTES: usize = 512 * 1024;

/// The path of a Raft log segment.
pub(super) fn path(number: u64) -> String {
    format!("{DIR}/{number:016x}.seg")
}

/// Returns the numbers of the existing segments, in order.
pub(super) fn list(disk: &dyn Disk) -> Result<Vec<u64>, LogError> {
    let entries = disk.list(DIR)?;
    let numbers = entries.iter().filter_map(|entry| {
        let digits = entry.name.strip_suffix(".seg").filter(|digits| digits.len() == 16)?;
        u64::from_str_radix(digits, 16).ok()
    });
    Ok(numbers.collect())
}

/// Makes a log segment's directory entry durable, by renaming the file to a temporary name and back. A crash between
/// the two renames leaves a temporary file and no segment.
pub(super) fn make_name_durable(disk: &dyn Disk, number: u64) -> Result<(), LogError> {
    let (path, aside) = (path(number), format!("{DIR}/.{number:016x}.seg.aside.tmp"));
    disk.rename_no_replace(&path, &aside)?;
    disk.rename_no_replace(&aside, &path)?;
    Ok(disk.sync_dir(DIR)?)
}

/// Durably creates a log segment that contains the bytes `start`, padded with zeros to `len` bytes.
pub(super) fn create(disk: &Arc<dyn Disk>, number: u64, len: u64, start: &[u8]) -> Result<(), LogError> {
    let mut file = DurableFile::create(disk, &path(number))?;
    file.write_all(start)?;
    fill(&mut file, len)?;
    Ok(file.commit()?)
}

fn fill(file: &mut DurableFile, len: u64) -> Result<(), DiskError> {
    while file.len() < len {
        write_zeros(file, len)?;
    }
    Ok(())
}

fn write_zeros(file: &mut DurableFile, len: u64) -> Result<(), DiskError> {
    static ZEROS: [u8; ZEROS_BYTES] = [0; ZEROS_BYTES];
    let missing = usize::try_from(len.saturating_sub(file.len())).unwrap_or(usize::MAX);
    file.write_all(ZEROS.get(..missing.min(ZEROS_BYTES)).unwrap_or(&ZEROS))
}

/// The next segment file of the Raft log, while it is being preallocated.
#[derive(Default)]
pub(super) struct Spare {
    stage: Stage,
    /// Whether preallocating the segment failed because the disk was full, and has not succeeded since.
    is_full: bool,
}

#[derive(Default)]
enum Stage {
    #[default]
    None,
    /// The segment file is partly filled with zeros.
    Growing(DurableFile),
    /// The segment file is fully preallocated and has its final name. The value is its length in bytes.
    Ready(u64),
}

impl Spare {
    /// Represents a preallocated log segment of `len` bytes that already exists on disk.
    pub(super) fn ready(len: u64) -> Self {
        Self { stage: Stage::Ready(len), is_full: false }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.is_full
    }

    /// Writes more zeros to the log segment that is being preallocated. If the disk is full, the partial file is
    /// dropped, and the next call starts again.
    pub(super) fn advance(&mut self, disk: &Arc<dyn Disk>, number: u64, len: u64) -> Result<(), LogError> {
        match self.grow(disk, number, len) {
            Err(DiskError::NoSpace { .. }) => {
                self.stage = Stage::None;
                self.is_full = true;
                Ok(())
            }
            grown => Ok(grown?),
        }
    }

    /// Makes log segment `number` ready for use now, with at least `len` bytes. Afterwards, no spare segment is left.
    pub(super) fn finish(&mut self, disk: &Arc<dyn Disk>, number: u64, len: u64) -> Result<(), LogError> {
        match std::mem::take(&mut self.stage) {
            Stage::Ready(ready) if ready >= len => return Ok(()),
            Stage::Ready(_) => disk.remove(&path(number))?,
            Stage::None | Stage::Growing(_) => {}
        }
        create(disk, number, len, &[])?;
        self.is_full = false;
        Ok(())
    }

    fn grow(&mut self, disk: &Arc<dyn Disk>, number: u64, len: u64) -> Result<(), DiskError> {
        self.stage = match std::mem::take(&mut self.stage) {
            Stage::None => Stage::Growing(DurableFile::create(disk, &path(number))?),
            Stage::Growing(mut file) if file.len() < len => {
                write_zeros(&mut file, len)?;
                Stage::Growing(file)
            }
            Stage::Growing(file) => {
                file.commit()?;
                self.is_full = false;
                Stage::Ready(len)
            }
            Stage::Ready(len) => Stage::Ready(len),
        };
        Ok(())
    }
}
