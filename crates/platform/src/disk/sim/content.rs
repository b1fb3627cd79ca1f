//! The content of one simulated file, and the effects of a crash on it.
//!
//! A crash can undo whatever was written since the last sync. To simulate that, this module tracks:
//!
//! - which bytes were appended since the last sync;
//! - the old content of each synced sector that has been overwritten since the last sync.

use std::collections::BTreeMap;

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::Rng;

use super::crash::{Unsynced, up_to};

/// The unit that a device writes atomically.
const SECTOR_BYTES: usize = 512;

/// The bytes of a file.
#[derive(Debug, Default)]
pub(super) struct Content {
    bytes: Vec<u8>,
    /// The number of bytes at the start of the file that are synced and survive a crash. Sectors listed in `replaced`
    /// may revert to their old content.
    synced: usize,
    /// The old content of durable sectors that were overwritten, by sector number.
    replaced: BTreeMap<usize, Vec<u8>>,
    /// The old content that remains on disk for each sector whose write-back failed. Reads still return the new
    /// content.
    unwritten: BTreeMap<usize, Vec<u8>>,
    /// The file's content at the last sync. Set only if a later truncation has cut off synced bytes.
    before_truncation: Option<Vec<u8>>,
}

impl Content {
    pub(super) fn len(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// Appends as much of `bytes` as fits in `free` bytes of space, and returns the number of bytes appended.
    pub(super) fn append(&mut self, bytes: &[u8], free: u64) -> usize {
        let fitting = bytes.len().min(usize::try_from(free).unwrap_or(usize::MAX));
        self.bytes.extend_from_slice(bytes.get(..fitting).unwrap_or(bytes));
        fitting
    }

    /// Writes at `offset`, extending the file if necessary. Returns `false` and changes nothing if the file would not
    /// fit.
    pub(super) fn write_at(&mut self, offset: u64, bytes: &[u8], free: u64) -> bool {
        let Some(start) = usize::try_from(offset).ok() else { return false };
        let Some(end) = start.checked_add(bytes.len()) else { return false };
        if !self.grow(end, free) {
            return false;
        }
        self.save_old_sectors(start, end);
        if let Some(target) = self.bytes.get_mut(start..end) {
            target.copy_from_slice(bytes);
        }
        true
    }

    /// Truncates the file or extends it with zeros. Returns `false` and changes nothing if it would not fit.
    pub(super) fn set_len(&mut self, len: u64, free: u64) -> bool {
        let Ok(len) = usize::try_from(len) else { return false };
        if len >= self.bytes.len() {
            return self.grow(len, free);
        }
        if len < self.synced {
            let durable = self.durable();
            self.before_truncation.get_or_insert(durable);
            self.replaced.retain(|sector, _| sector * SECTOR_BYTES < len);
            self.synced = len;
        }
        self.unwritten.retain(|sector, _| sector * SECTOR_BYTES < len);
        self.bytes.truncate(len);
        true
    }

    pub(super) fn sync(&mut self) {
        self.synced = self.bytes.len();
        self.replaced.clear();
        self.before_truncation = None;
    }

    /// Fills `bytes` from `offset`. Returns `false` if the file is too short.
    pub(super) fn read_at(&self, offset: u64, bytes: &mut [u8]) -> bool {
        let range = usize::try_from(offset).ok().and_then(|start| Some(start..start.checked_add(bytes.len())?));
        let found = range.and_then(|range| self.bytes.get(range));
        found.inspect(|found| bytes.copy_from_slice(found)).is_some()
    }

    /// Flips a bit on the medium itself, so that no crash restores it.
    pub(super) fn flip_bit(&mut self, bit: u64) -> bool {
        let byte = usize::try_from(bit / 8).ok().and_then(|at| self.bytes.get_mut(at));
        byte.map(|byte| *byte ^= 1 << (bit % 8)).is_some()
    }

    /// Overwrites sector `to` on the medium itself with sector `from`, or with zeros if `from` is `None`.
    pub(super) fn put_sector(&mut self, from: Option<u64>, to: u64) -> bool {
        let range = |sector: u64| {
            let start = usize::try_from(sector).ok()?.checked_mul(SECTOR_BYTES)?;
            Some(start..start.checked_add(SECTOR_BYTES)?)
        };
        let new = match from {
            Some(from) => range(from).and_then(|range| self.bytes.get(range)).map(<[u8]>::to_vec),
            None => Some(vec![0; SECTOR_BYTES]),
        };
        let target = range(to).and_then(|range| self.bytes.get_mut(range));
        new.zip(target).map(|(new, target)| target.copy_from_slice(&new)).is_some()
    }

    /// Applies a crash to the unsynced data. Whatever survives becomes durable.
    pub(super) fn apply_crash(&mut self, unsynced: Unsynced, stream: &mut ChaCha12Rng) {
        match unsynced {
            Unsynced::Lost => self.bytes = self.before(),
            Unsynced::Kept => {}
            Unsynced::Shown => self.fail_write_back(),
            Unsynced::BySeed => match up_to(stream, 2) {
                0 => self.bytes = self.before(),
                1 => {}
                _ => self.tear(stream),
            },
        }
        if matches!(unsynced, Unsynced::Lost | Unsynced::BySeed) {
            for (sector, medium) in std::mem::take(&mut self.unwritten) {
                self.put(sector, &medium);
            }
        }
        self.sync();
    }

    /// Simulates a failed write-back: unsynced data stays readable, but will never be written.
    fn fail_write_back(&mut self) {
        for (sector, old) in std::mem::take(&mut self.replaced) {
            self.unwritten.entry(sector).or_insert(old);
        }
        for sector in self.synced / SECTOR_BYTES..self.bytes.len().div_ceil(SECTOR_BYTES) {
            let at = sector * SECTOR_BYTES;
            let mut medium = self.bytes.get(at..self.synced.max(at)).unwrap_or_default().to_vec();
            medium.resize(SECTOR_BYTES, 0);
            self.unwritten.entry(sector).or_insert(medium);
        }
    }

    /// Overwrites a sector, without extending the file.
    fn put(&mut self, sector: usize, content: &[u8]) {
        let at = sector * SECTOR_BYTES;
        let end = (at + content.len()).min(self.bytes.len());
        if let Some(target) = self.bytes.get_mut(at..end)
            && let Some(content) = content.get(..target.len())
        {
            target.copy_from_slice(content);
        }
    }

    fn grow(&mut self, len: usize, free: u64) -> bool {
        let more = len.saturating_sub(self.bytes.len());
        if more as u64 > free {
            return false;
        }
        self.bytes.resize(len.max(self.bytes.len()), 0);
        true
    }

    /// Before the range `start..end` is overwritten, saves the durable content of its sectors so that a crash can
    /// restore it. Skips sectors already saved since the last sync.
    fn save_old_sectors(&mut self, start: usize, end: usize) {
        let end = end.min(self.synced);
        if start >= end {
            return;
        }
        for sector in start / SECTOR_BYTES..=(end - 1) / SECTOR_BYTES {
            let at = sector * SECTOR_BYTES;
            let len = (at + SECTOR_BYTES).min(self.synced) - at;
            let mut medium = self.unwritten.remove(&sector).or_else(|| Some(self.bytes.get(at..at + len)?.to_vec()));
            if let Some(medium) = &mut medium {
                medium.truncate(len);
            }
            self.replaced.entry(sector).or_insert(medium.unwrap_or_default());
        }
    }

    /// The file as it was at the last sync.
    fn before(&self) -> Vec<u8> {
        self.before_truncation.clone().unwrap_or_else(|| self.durable())
    }

    fn durable(&self) -> Vec<u8> {
        let mut bytes = self.bytes.get(..self.synced).unwrap_or_default().to_vec();
        for (sector, old) in &self.replaced {
            let at = sector * SECTOR_BYTES;
            if let Some(target) = bytes.get_mut(at..at + old.len()) {
                target.copy_from_slice(old);
            }
        }
        bytes
    }

    fn tear(&mut self, stream: &mut ChaCha12Rng) {
        if let Some(before) = self.before_truncation.take()
            && up_to(stream, 1) == 0
        {
            self.bytes = before;
            return;
        }
        for (sector, old) in std::mem::take(&mut self.replaced) {
            let at = sector * SECTOR_BYTES;
            if up_to(stream, 1) == 0
                && let Some(target) = self.bytes.get_mut(at..at + old.len())
            {
                target.copy_from_slice(&old);
            }
        }
        let unsynced = self.bytes.len().saturating_sub(self.synced);
        self.bytes.truncate(self.synced.saturating_add(up_to(stream, unsynced)));
        let mut at = self.synced;
        while at < self.bytes.len() {
            let end = (at / SECTOR_BYTES + 1).saturating_mul(SECTOR_BYTES).min(self.bytes.len());
            let sector = self.bytes.get_mut(at..end).unwrap_or_default();
            match up_to(stream, 2) {
                0 => sector.fill(0),
                1 => stream.fill_bytes(sector),
                _ => {}
            }
            at = end;
        }
    }
}
