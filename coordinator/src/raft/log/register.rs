//! The `log/register` file, which stores the sequence number of the newest Raft log frame that is known to be durable.
//!
//! The file has two slots, one sector each, that are written alternately, so a torn write leaves one intact. The
//! register distinguishes a log whose tail is corrupt from one whose tail was never written.

use std::sync::Arc;

use strongroom_platform::disk::{Disk, DiskUpdate, durable_replace};

use super::{Damage, LogError};
use crate::raft::frame::{NUMBER_MAX, SECTOR_BYTES};

const PATH: &str = "log/register";
const MAGIC: [u8; 4] = *b"SRR1";
/// The size of each of the two slots in the `log/register` file: magic, frame sequence number and checksum.
const SLOT_BYTES: usize = 16;

/// The open `log/register` file, which records the sequence number of the newest Raft log frame that is known to be
/// durable.
pub(super) struct Register {
    file: Box<dyn DiskUpdate>,
    sequence: u64,
    /// Which of the file's two slots to write next: the slot that does not hold the newest sequence number.
    next_slot: u64,
}

impl Register {
    /// Creates the `log/register` file of a new Raft log, with frame sequence number 0.
    pub(super) fn create(disk: &Arc<dyn Disk>) -> Result<(), LogError> {
        let mut bytes = slot(0).to_vec();
        bytes.resize(usize::try_from(2 * SECTOR_BYTES).unwrap_or_default(), 0);
        Ok(durable_replace(disk, PATH, &bytes)?)
    }

    /// Opens the `log/register` file, and reads the newest frame sequence number from its two slots.
    pub(super) fn open(disk: &dyn Disk) -> Result<Self, LogError> {
        let file = disk.open_update(PATH)?;
        let slots = [(read(file.as_ref(), 0)?, 0), (read(file.as_ref(), 1)?, 1)];
        let newest = slots.into_iter().filter_map(|(sequence, slot)| Some((sequence?, slot))).max();
        let lost = LogError::Damaged { segment: 0, offset: 0, what: Damage::RegisterLost };
        let (sequence, slot) = newest.ok_or(lost)?;
        Ok(Self { file, sequence, next_slot: 1 - slot })
    }

    /// The sequence number of the newest log frame that is recorded as durable.
    pub(super) const fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Records that the frame with this sequence number is durable.
    pub(super) fn raise(&mut self, sequence: u64) -> Result<(), LogError> {
        if sequence > self.sequence { self.renew(sequence) } else { Ok(()) }
    }

    /// Writes and syncs the higher of `sequence` and the recorded sequence number, even if that changes nothing. If the
    /// previous process failed to sync, the number read at startup may exist only in the page cache.
    pub(super) fn renew(&mut self, sequence: u64) -> Result<(), LogError> {
        let sequence = sequence.max(self.sequence);
        self.file.write_at(self.next_slot * SECTOR_BYTES, &slot(sequence))?;
        self.file.sync_data()?;
        self.sequence = sequence;
        self.next_slot = 1 - self.next_slot;
        Ok(())
    }
}

fn slot(sequence: u64) -> [u8; SLOT_BYTES] {
    let mut bytes = [0; SLOT_BYTES];
    let (content, crc) = bytes.split_at_mut(12);
    let (magic, number) = content.split_at_mut(4);
    magic.copy_from_slice(&MAGIC);
    number.copy_from_slice(&sequence.to_be_bytes());
    crc.copy_from_slice(&crc32c::crc32c(content).to_be_bytes());
    bytes
}

/// Returns the sequence number in one of the two slots of the `log/register` file, if the slot is valid.
fn read(file: &dyn DiskUpdate, number: u64) -> Result<Option<u64>, LogError> {
    let mut bytes = [0; SLOT_BYTES];
    file.read_at(number * SECTOR_BYTES, &mut bytes)?;
    let (_, rest) = bytes.split_at(MAGIC.len());
    let sequence = rest.first_chunk().map(|bytes| u64::from_be_bytes(*bytes));
    Ok(sequence.filter(|sequence| *sequence <= NUMBER_MAX && slot(*sequence) == bytes))
}
