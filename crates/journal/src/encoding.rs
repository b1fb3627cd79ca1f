//! The bytes of entries. Each entry is self-contained, so parts can be cut and joined between any two.

use strongroom_core::codec::{Malformed, Reader, put_bytes, put_varint, unzigzag, zigzag};
use strongroom_core::record::{Cells, ColumnId};
use strongroom_core::time::WallTime;

use crate::entry::{Action, Change, Commit, Coverage, Entry, ForeignKey, Gap, Mark, Operation};
use crate::id::{Position, TransactionId};

/// A writer ends a part when it has reached this size, even inside a transaction.
pub const PART_BYTES_TARGET: usize = 4 << 20;

/// The largest encoded entry. A larger change is recorded as a gap.
pub const ENTRY_BYTES_MAX: usize = 48 << 20;

const START: u8 = 1;
const BEGIN_XID: u8 = 2;
const BEGIN_BINLOG: u8 = 3;
const INSERT: u8 = 4;
const UPDATE: u8 = 5;
const DELETE: u8 = 6;
const TRUNCATE: u8 = 7;
const COMMIT: u8 = 8;
const MARK: u8 = 9;
const GAP: u8 = 10;

/// An entry exceeds [`ENTRY_BYTES_MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a changed row is larger than {} MiB", ENTRY_BYTES_MAX >> 20)]
pub struct EntryTooLarge;

impl Entry {
    /// Appends the entry to a part. After an error the part is unchanged.
    pub fn encode(&self, out: &mut Vec<u8>) -> Result<(), EntryTooLarge> {
        let start = out.len();
        match self {
            Self::Start(coverage) => put_coverage(out, coverage),
            Self::Begin(TransactionId::Xid(xid)) => put_numbers(out, BEGIN_XID, &[*xid]),
            Self::Begin(TransactionId::Binlog(position)) => put_numbers(out, BEGIN_BINLOG, &[position.0]),
            Self::Change(change) => put_change(out, change),
            Self::Commit(commit) => put_numbers(out, COMMIT, &[commit.position.0, zigzag(commit.time.0)]),
            Self::Mark(mark) => {
                put_numbers(out, MARK, &[mark.position.0, zigzag(mark.time.0), zigzag(mark.ahead_us), mark.error_us]);
                put_optional(out, mark.sequences.as_deref());
            }
            Self::Gap(gap) => {
                out.push(GAP);
                put_bytes(out, gap.reason.as_bytes());
                put_optional(out, gap.class.as_deref().map(str::as_bytes));
                out.push(gap.is_log_lost.into());
            }
        }
        if out.len() - start > ENTRY_BYTES_MAX {
            out.truncate(start);
            return Err(EntryTooLarge);
        }
        Ok(())
    }
}

fn put_numbers(out: &mut Vec<u8>, tag: u8, numbers: &[u64]) {
    out.push(tag);
    for number in numbers {
        put_varint(out, *number);
    }
}

fn put_optional(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    out.push(bytes.is_some().into());
    if let Some(bytes) = bytes {
        put_bytes(out, bytes);
    }
}

fn put_columns(out: &mut Vec<u8>, columns: &[ColumnId]) {
    put_varint(out, columns.len() as u64);
    for column in columns {
        put_varint(out, column.0.into());
    }
}

fn put_coverage(out: &mut Vec<u8>, coverage: &Coverage) {
    put_numbers(out, START, &[coverage.uncovered.len() as u64]);
    for (class, reason) in &coverage.uncovered {
        put_bytes(out, class.as_bytes());
        put_bytes(out, reason.as_bytes());
    }
    put_varint(out, coverage.foreign_keys.len() as u64);
    for key in &coverage.foreign_keys {
        put_bytes(out, key.child.as_bytes());
        put_columns(out, &key.child_columns);
        put_bytes(out, key.parent.as_bytes());
        put_columns(out, &key.parent_columns);
        out.extend([key.on_delete as u8, key.on_update as u8]);
    }
}

fn put_change(out: &mut Vec<u8>, change: &Change) {
    out.push(match change.operation {
        Operation::Insert { .. } => INSERT,
        Operation::Update { .. } => UPDATE,
        Operation::Delete { .. } => DELETE,
        Operation::Truncate => TRUNCATE,
    });
    put_bytes(out, change.class.as_bytes());
    out.push(change.cascades.into());
    match &change.operation {
        Operation::Insert { row } | Operation::Delete { old: row } => put_bytes(out, row),
        Operation::Update { old, row, unchanged } => {
            put_optional(out, old.as_deref());
            put_bytes(out, row);
            put_columns(out, unchanged);
        }
        Operation::Truncate => {}
    }
}

/// Decodes the entries of one part. It ends after the first error.
#[derive(Clone, Debug)]
pub struct Entries<'a>(Reader<'a>);

impl<'a> Entries<'a> {
    /// Starts at the first entry of a part.
    pub const fn new(part: &'a [u8]) -> Self {
        Self(Reader::new(part, "journal entry"))
    }

    fn entry(&mut self) -> Result<Entry, Malformed> {
        Ok(match self.0.u8()? {
            START => Entry::Start(Coverage {
                uncovered: self.list(|this| Ok((this.text()?, this.text()?)))?,
                foreign_keys: self.list(Self::foreign_key)?,
            }),
            BEGIN_XID => Entry::Begin(TransactionId::Xid(self.0.varint()?)),
            BEGIN_BINLOG => Entry::Begin(TransactionId::Binlog(Position(self.0.varint()?))),
            tag @ INSERT..=TRUNCATE => {
                Entry::Change(Change { class: self.text()?, cascades: self.flag()?, operation: self.operation(tag)? })
            }
            COMMIT => Entry::Commit(Commit { position: Position(self.0.varint()?), time: WallTime(self.signed()?) }),
            MARK => Entry::Mark(Mark {
                position: Position(self.0.varint()?),
                time: WallTime(self.signed()?),
                ahead_us: self.signed()?,
                error_us: self.0.varint()?,
                sequences: self.optional(|this| Ok(this.0.bytes()?.to_vec()))?,
            }),
            GAP => {
                Entry::Gap(Gap { reason: self.text()?, class: self.optional(Self::text)?, is_log_lost: self.flag()? })
            }
            _ => return Err(self.0.malformed()),
        })
    }

    fn operation(&mut self, tag: u8) -> Result<Operation, Malformed> {
        Ok(match tag {
            INSERT => Operation::Insert { row: self.row()? },
            UPDATE => {
                Operation::Update { old: self.optional(Self::row)?, row: self.row()?, unchanged: self.columns()? }
            }
            DELETE => Operation::Delete { old: self.row()? },
            _ => Operation::Truncate,
        })
    }

    fn foreign_key(&mut self) -> Result<ForeignKey, Malformed> {
        let key = ForeignKey {
            child: self.text()?,
            child_columns: self.columns()?,
            parent: self.text()?,
            parent_columns: self.columns()?,
            on_delete: self.action()?,
            on_update: self.action()?,
        };
        let is_valid = !key.child_columns.is_empty() && key.child_columns.len() == key.parent_columns.len();
        if is_valid { Ok(key) } else { Err(self.0.malformed()) }
    }

    fn action(&mut self) -> Result<Action, Malformed> {
        let byte = self.0.u8()?;
        [Action::Restrict, Action::Cascade, Action::SetNull].get(usize::from(byte)).copied().ok_or(self.0.malformed())
    }

    fn row(&mut self) -> Result<Vec<u8>, Malformed> {
        let row = self.0.bytes()?;
        for cell in Cells::new(row) {
            if cell?.blob()?.is_some() {
                return Err(self.0.malformed());
            }
        }
        Ok(row.to_vec())
    }

    fn columns(&mut self) -> Result<Vec<ColumnId>, Malformed> {
        self.list(|this| u32::try_from(this.0.varint()?).map(ColumnId).map_err(|_| this.0.malformed()))
    }

    fn text(&mut self) -> Result<String, Malformed> {
        String::from_utf8(self.0.bytes()?.to_vec()).map_err(|_| self.0.malformed())
    }

    fn signed(&mut self) -> Result<i64, Malformed> {
        self.0.varint().map(unzigzag)
    }

    fn flag(&mut self) -> Result<bool, Malformed> {
        Ok(self.0.bounded(1)? == 1)
    }

    fn optional<T>(&mut self, item: fn(&mut Self) -> Result<T, Malformed>) -> Result<Option<T>, Malformed> {
        self.flag()?.then(|| item(self)).transpose()
    }

    fn list<T, C: FromIterator<T>>(&mut self, item: fn(&mut Self) -> Result<T, Malformed>) -> Result<C, Malformed> {
        (0..self.0.count()?).map(|_| item(self)).collect()
    }
}

impl Iterator for Entries<'_> {
    type Item = Result<Entry, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        (!self.0.is_empty()).then(|| self.entry().inspect_err(|_| *self = Self::new(&[])))
    }
}
