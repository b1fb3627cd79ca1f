//! Collects what the binlog's row events say about one table.

use std::collections::BTreeSet;

use mysql_async::binlog::events::RowsEventData;

use super::keys::{Key, KeyFormat};
use super::table_times::LastWrite;
use crate::binlog::cascades::Writes;
use crate::binlog::images::{Cell, PARTIAL_JSON, RowChange, TableMap};

/// The memory for the keys of all tables: about 250,000 short ones.
pub(super) const KEY_BYTES_MAX: usize = 32 << 20;

/// The memory that a key takes beside its values.
const KEY_OVERHEAD: usize = 128;

/// Longer keys would make queries exceed small packet limits.
const KEY_LENGTH_MAX: usize = 3072;

const UNDECODED: &str = "the binlog has rows whose keys can't be decoded";

/// The logged changes of a table.
#[derive(Default)]
pub(super) struct Touched {
    pub(super) keys: BTreeSet<Key>,
    /// Why the keys do not suffice.
    pub(super) rescan: Option<&'static str>,
    pub(super) writes: Writes,
    pub(super) last_write: LastWrite,
}

impl Touched {
    /// Adds an event. `budget` is what remains of [`KEY_BYTES_MAX`].
    pub(super) fn add(
        &mut self,
        key: &Result<KeyFormat, &'static str>,
        table: &TableMap,
        rows: &RowsEventData<'_>,
        budget: &mut usize,
    ) {
        let add_row = |change: &RowChange<'_>| {
            self.add_writes(change);
            if self.rescan.is_none() {
                self.rescan = match key {
                    Ok(key) => self.add_keys(key, change, budget).err(),
                    Err(reason) => Some(*reason),
                };
            }
        };
        if table.format.as_ref().and_then(|format| format.split(rows, add_row)).is_none() {
            self.writes.is_unknown = true;
            self.rescan = Some(match rows {
                RowsEventData::PartialUpdateRowsEvent(_) => PARTIAL_JSON,
                _ => UNDECODED,
            });
        }
        if self.rescan.is_some() {
            *budget += std::mem::take(&mut self.keys).iter().map(|key| KEY_OVERHEAD + length(key)).sum::<usize>();
        }
    }

    fn add_writes(&mut self, change: &RowChange<'_>) {
        self.writes.has_deletions |= change.after.is_empty();
        let columns = change.before.iter().zip(&change.after).enumerate();
        let updated = columns.filter(|(_, (before, after))| **after != Cell::Absent && before != after);
        self.writes.updated.extend(updated.map(|(at, _)| at));
    }

    fn add_keys(&mut self, format: &KeyFormat, change: &RowChange<'_>, budget: &mut usize) -> Result<(), &'static str> {
        for image in [&change.before, &change.after].into_iter().filter(|image| !image.is_empty()) {
            let key = format.decode(image, &change.before).filter(|key| length(key) <= KEY_LENGTH_MAX);
            let key = key.ok_or(UNDECODED)?;
            if !self.keys.contains(&key) {
                let rest = budget.checked_sub(KEY_OVERHEAD + length(&key));
                *budget = rest.ok_or("too many rows have changed to fetch them by key")?;
                self.keys.insert(key);
            }
        }
        Ok(())
    }
}

fn length(key: &[Vec<u8>]) -> usize {
    key.iter().map(Vec::len).sum()
}
