//! Spills large values separately from their rows: each is written once on arrival and read once when it is stored.
//!
//! A row whose values would fill much of a run's block passes through the sorter and the merge without them, so these
//! hold only small rows, however many runs there are. The values are encrypted like runs, and are never again held in
//! memory in full.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_core::codec::Malformed;
use strongroom_platform::disk::DiskRead;

use crate::snapshot::spill::{BLOCK_BYTES, Spill, SpillArea, SpillError, SpillWriter};

/// Where the values of one row begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) spill: u64,
    pub(super) block: u64,
}

/// Writes the values of one lane's rows.
#[derive(Default)]
pub(super) struct BesideWriter(Option<SpillWriter>);

impl BesideWriter {
    /// Writes the values of one row, one after the other.
    pub(super) fn push(&mut self, values: &[u8], spool: &Arc<SpillArea>) -> Result<Place, SpillError> {
        let writer = match &mut self.0 {
            Some(writer) => writer,
            none => none.insert(spool.create()?),
        };
        let place = Place { spill: writer.number(), block: writer.blocks() as u64 };
        for piece in values.chunks(BLOCK_BYTES) {
            writer.push(piece)?;
        }
        writer.end_block()?;
        Ok(place)
    }

    /// Ends the writing.
    pub(super) fn finish(self) -> Result<Option<Spill>, SpillError> {
        self.0.map(SpillWriter::finish).transpose()
    }
}

/// The values that stand beside the rows of a class.
#[derive(Default)]
pub(super) struct Beside(BTreeMap<u64, Spill>);

impl Beside {
    /// Takes in what one lane wrote.
    pub(super) fn add(&mut self, spill: Spill) {
        self.0.insert(spill.number(), spill);
    }

    /// Takes in all that stands beside other rows of the class.
    pub(super) fn append(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    /// Opens the values of one row.
    pub(super) fn open(&self, place: Place) -> Result<BesideReader<'_>, SpillError> {
        let spill = self.0.get(&place.spill).ok_or(Malformed::new("place of a large value"))?;
        let next = usize::try_from(place.block).map_err(|_| Malformed::new("place of a large value"))?;
        Ok(BesideReader { spill, file: spill.open()?, next, block: Vec::new(), at: 0 })
    }
}

/// Reads the values of one row.
pub(super) struct BesideReader<'a> {
    spill: &'a Spill,
    file: Box<dyn DiskRead>,
    next: usize,
    block: Vec<u8>,
    at: usize,
}

impl BesideReader<'_> {
    /// The bytes that come next: some of them, and at most so many.
    pub(super) fn next(&mut self, most: u64) -> Result<&[u8], SpillError> {
        if self.at == self.block.len() {
            self.spill.read(self.file.as_ref(), self.next, &mut self.block)?;
            self.next += 1;
            self.at = 0;
        }
        let rest = self.block.get(self.at..).unwrap_or_default();
        let bytes = rest.get(..usize::try_from(most).unwrap_or(usize::MAX)).unwrap_or(rest);
        self.at += bytes.len();
        Ok(bytes)
    }
}
