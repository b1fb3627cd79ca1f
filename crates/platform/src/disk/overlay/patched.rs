//! A copy-on-write file whose changed pages stay in memory.
//!
//! Unchanged pages are read from the base file. Bytes that a truncation has cut off are never read from the base file
//! again, even if the file grows back.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::disk::{DiskError, DiskRead, DiskUpdate};

/// The granularity of copy-on-write.
const PAGE_BYTES: usize = 4_096;

/// A base file and the changes to it.
pub(super) struct Patched {
    path: String,
    below: Option<Box<dyn DiskRead>>,
    changes: Mutex<Changes>,
}

/// The file's current length and its changed pages.
#[derive(Default)]
struct Changes {
    len: u64,
    /// How many of the base file's first bytes have not been cut off by a truncation. Reads return these bytes unless a
    /// changed page covers them.
    visible_len: u64,
    pages: BTreeMap<u64, Box<[u8]>>,
}

impl Patched {
    /// Creates a new, empty file.
    pub(super) fn empty(path: &str) -> Self {
        Self { path: path.to_owned(), below: None, changes: Mutex::default() }
    }

    /// Wraps a file of the base disk.
    pub(super) fn over(path: &str, below: Box<dyn DiskRead>) -> Result<Self, DiskError> {
        let len = below.len()?;
        let changes = Changes { len, visible_len: len, pages: BTreeMap::new() };
        Ok(Self { path: path.to_owned(), below: Some(below), changes: Mutex::new(changes) })
    }

    fn changes(&self) -> MutexGuard<'_, Changes> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads from the base file up to `changes.visible_len`, and fills the rest of `bytes` with zeros.
    fn read_below(&self, changes: &Changes, offset: u64, bytes: &mut [u8]) -> Result<(), DiskError> {
        let visible_len =
            usize::try_from(changes.visible_len.saturating_sub(offset)).unwrap_or(usize::MAX).min(bytes.len());
        let (showing, behind) = bytes.split_at_mut(visible_len);
        behind.fill(0);
        match &self.below {
            Some(file) if visible_len > 0 => file.read_at(offset, showing),
            _ => Ok(()),
        }
    }

    /// The current content of a page.
    fn page(&self, changes: &Changes, number: u64) -> Result<Box<[u8]>, DiskError> {
        if let Some(page) = changes.pages.get(&number) {
            return Ok(page.clone());
        }
        let mut page = vec![0; PAGE_BYTES];
        self.read_below(changes, number * PAGE_BYTES as u64, &mut page)?;
        Ok(page.into_boxed_slice())
    }
}

/// Splits `len` bytes at file offset `offset` along page boundaries. For each page, yields the page number, the offset
/// in the page, and the matching range within the `len` bytes.
fn parts(offset: u64, len: usize) -> impl Iterator<Item = (u64, usize, std::ops::Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let at = offset + done as u64;
        let within = usize::try_from(at % PAGE_BYTES as u64).unwrap_or_default();
        let count = (PAGE_BYTES - within).min(len - done);
        let part = (at / PAGE_BYTES as u64, within, done..done + count);
        done += count;
        (count > 0).then_some(part)
    })
}

impl DiskRead for Patched {
    fn len(&self) -> Result<u64, DiskError> {
        Ok(self.changes().len)
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), DiskError> {
        let changes = self.changes();
        let end = offset.saturating_add(bytes.len() as u64);
        if end > changes.len {
            return Err(DiskError::UnexpectedEnd { path: self.path.clone().into(), end });
        }
        self.read_below(&changes, offset, bytes)?;
        for (number, within, range) in parts(offset, bytes.len()) {
            let page = changes.pages.get(&number).and_then(|page| page.get(within..within + range.len()));
            if let (Some(out), Some(page)) = (bytes.get_mut(range), page) {
                out.copy_from_slice(page);
            }
        }
        Ok(())
    }
}

impl DiskUpdate for Patched {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let mut changes = self.changes();
        for (number, within, range) in parts(offset, bytes.len()) {
            let mut page = self.page(&changes, number)?;
            if let (Some(out), Some(bytes)) = (page.get_mut(within..within + range.len()), bytes.get(range)) {
                out.copy_from_slice(bytes);
            }
            changes.pages.insert(number, page);
        }
        if !bytes.is_empty() {
            changes.len = changes.len.max(offset + bytes.len() as u64);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), DiskError> {
        let mut changes = self.changes();
        if len < changes.len {
            let (number, within) = (len / PAGE_BYTES as u64, len % PAGE_BYTES as u64);
            let mut last = self.page(&changes, number)?;
            if let Some(cut) = last.get_mut(usize::try_from(within).unwrap_or_default()..) {
                cut.fill(0);
            }
            changes.pages.split_off(&number);
            changes.pages.insert(number, last);
            changes.visible_len = changes.visible_len.min(len);
        }
        changes.len = len;
        Ok(())
    }

    fn sync_data(&self) -> Result<(), DiskError> {
        Ok(())
    }
}

impl DiskRead for Arc<Patched> {
    fn len(&self) -> Result<u64, DiskError> {
        (**self).len()
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), DiskError> {
        (**self).read_at(offset, bytes)
    }
}

impl DiskUpdate for Arc<Patched> {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        (**self).write_at(offset, bytes)
    }

    fn set_len(&self, len: u64) -> Result<(), DiskError> {
        (**self).set_len(len)
    }

    fn sync_data(&self) -> Result<(), DiskError> {
        (**self).sync_data()
    }
}
