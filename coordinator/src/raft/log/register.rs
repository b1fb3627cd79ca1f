//! The register: the sequence number of a frame that is known to be durable, stored separately from the frames.
//!
//! The file has two slots, one sector each, that are written alternately, so a torn write leaves one intact. The
//! register distinguishes a log whose tail is corrupt from one whose tail was never written.

use std::sync::Arc;

use strongroom_platform::disk::{Disk, DiskUpdate, durable_replace};

use super::{Damage, LogError};
use crate::raft::frame::{NUMBER_MAX, SECTOR_BYTES};

const PATH: &str = "log/register";
const MAGIC: [u8; 4] = *b"SRR1";
/// Size of a slot: magic, sequence number and checksum.
const SLOT_BYTES: usize = 16;

/// The open register.
pub(super) struct Register {
    file: Box<dyn DiskUpdate>,
    sequence: u64,
    /// The slot that does not hold the newest number.
    next_slot: u64,
}

impl Register {
    /// Creates the register of a new log.
    pub(super) fn create(disk: &Arc<dyn Disk>) -> Result<(), LogError> {
        let mut bytes = slot(0).to_vec();
        bytes.resize(usize::try_from(2 * SECTOR_BYTES).unwrap_or_default(), 0);
        Ok(durable_replace(disk, PATH, &bytes)?)
    }

    /// Opens the register.
    pub(super) fn open(disk: &dyn Disk) -> Result<Self, LogError> {
        let file = disk.open_update(PATH)?;
        let slots = [(read(file.as_ref(), 0)?, 0), (read(file.as_ref(), 1)?, 1)];
        let newest = slots.into_iter().filter_map(|(sequence, slot)| Some((sequence?, slot))).max();
        let lost = LogError::Damaged { segment: 0, offset: 0, what: Damage::RegisterLost };
        let (sequence, slot) = newest.ok_or(lost)?;
        Ok(Self { file, sequence, next_slot: 1 - slot })
    }

    /// The newest recorded sequence number.
    pub(super) const fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Records that the frame with this sequence number is durable.
    pub(super) fn raise(&mut self, sequence: u64) -> Result<(), LogError> {
        if sequence > self.sequence { self.renew(sequence) } else { Ok(()) }
    }

    /// Writes the higher of `sequence` and the current number, even if it is unchanged. The value read at startup may
    /// exist only in the page cache after a failed sync.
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

/// Returns the sequence number in a slot, if the slot is valid.
fn read(file: &dyn DiskUpdate, number: u64) -> Result<Option<u64>, LogError> {
    let mut bytes = [0; SLOT_BYTES];
    file.read_at(number * SECTOR_BYTES, &mut bytes)?;
    let (_, rest) = bytes.split_at(MAGIC.len());
    let sequence = rest.first_chunk().map(|bytes| u64::from_be_bytes(*bytes));
    Ok(sequence.filter(|sequence| *sequence <= NUMBER_MAX && slot(*sequence) == bytes))
}
