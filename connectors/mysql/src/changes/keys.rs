//! Converts keys from the binlog to the text that a query returns, and fetches their rows.

use std::collections::{BTreeSet, HashSet};

use strongroom_connector::row::key_columns;
use strongroom_connector::source::RowWriter;
use strongroom_core::record::ClassSchema;

use crate::binlog::images::{Cell, little_endian};
use crate::catalog::{Table, TableColumn};
use crate::failure::Failure;
use crate::session::{Session, TextRow};
use crate::values::{Bytes, ValueType};
use crate::{quote, rows};

/// Keys per query. From 1,000, MariaDB turns a list into a join.
const KEYS_AT_ONCE: usize = 400;

/// The characters of the bytes 0x80 to 0x9F in the server's `latin1`. All other bytes equal their code points.
const LATIN1: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

/// The values of a key as a query returns them, in the order of the class's columns.
pub(super) type Key = Vec<Vec<u8>>;

/// How the log stores a key column.
#[derive(Clone, Copy, Debug)]
enum Encoding {
    Signed,
    Unsigned,
    Utf8,
    Latin1,
    Ascii,
    /// Padded with zeros to this length, which the log omits.
    Binary(usize),
    Uuid,
    Date,
    DateTime,
}

struct KeyColumn {
    /// Its index in the class, which lacks generated columns.
    in_class: usize,
    in_log: usize,
    quoted: String,
    encoding: Encoding,
    value_type: ValueType,
}

/// The key of a table.
pub(super) struct KeyFormat(Vec<KeyColumn>);

impl KeyFormat {
    /// Fails with the reason why the table is read in full once it has changed.
    pub(super) fn of(table: &Table, schema: &ClassSchema) -> Result<Self, &'static str> {
        if schema.is_keyless() {
            return Err("a table without a key has changed. Add a primary key");
        }
        let columns = schema.columns.iter().enumerate().filter(|(_, it)| key_columns(schema).contains(&it.id));
        let columns = columns.map(|(in_class, column)| {
            let stored = table.column(&column.name).filter(|it| !it.is_generated())?;
            Some(KeyColumn {
                in_class,
                in_log: stored.index()?,
                quoted: quote::name(&column.name),
                encoding: Encoding::of(stored)?,
                value_type: ValueType::of(&column.source_type),
            })
        });
        columns.collect::<Option<_>>().map(Self).ok_or("the key has a type that is not decoded from the binlog")
    }

    /// The key of a row image. Columns that it omits are taken from `before`.
    pub(super) fn decode(&self, image: &[Cell<'_>], before: &[Cell<'_>]) -> Option<Key> {
        let value = |column: &KeyColumn| match (image.get(column.in_log)?, before.get(column.in_log)) {
            (Cell::Value(bytes), _) | (Cell::Absent, Some(Cell::Value(bytes))) => column.encoding.decode(bytes),
            _ => None,
        };
        self.0.iter().map(value).collect()
    }

    /// Writes the keys to `touched`, and the rows that have them to `found`. Returns the number of bytes read.
    pub(super) fn fetch(
        &self,
        session: &mut Session,
        schema: &ClassSchema,
        keys: &BTreeSet<Key>,
        touched: &mut RowWriter<'_>,
        found: &mut RowWriter<'_>,
    ) -> Result<u64, Failure> {
        // Under a collation, keys in different queries can select the same row, and its key may differ from them all.
        let mut seen = HashSet::<Key>::new();
        let mut is_new = |row: &TextRow| {
            seen.insert(self.0.iter().map(|column| row.bytes(column.in_class).unwrap_or_default().to_vec()).collect())
        };
        let (mut bytes, mut scratch) = (0, Vec::new());
        for batch in keys.iter().collect::<Vec<_>>().chunks(KEYS_AT_ONCE) {
            let mut from = format!("{} WHERE ", quote::name(&quote::table_of(&schema.name))).into_bytes();
            from.extend(self.condition(batch));
            bytes += rows::read_if(session, schema, &from, found, &mut is_new)?;
        }
        for key in keys.iter().chain(seen.iter().filter(|key| !keys.contains(*key))) {
            touched.begin();
            for (column, value) in self.0.iter().zip(key) {
                touched.text(column.in_class, column.value_type.canonical(value, &mut scratch));
            }
            touched.end()?;
        }
        Ok(bytes)
    }

    /// A condition that selects the keys. `(a, b) IN (…)` is avoided: on MariaDB it misses rows if the character sets of
    /// the columns differ from the connection's.
    fn condition(&self, keys: &[&Key]) -> Vec<u8> {
        let term = |(column, value): (&KeyColumn, &Vec<u8>)| {
            let mut term = if self.0.len() == 1 { Vec::new() } else { format!("{} = ", column.quoted).into_bytes() };
            column.value_type.put_literal(value, Bytes::Hex, &mut term);
            term
        };
        let terms = |key: &&Key| self.0.iter().zip(*key).map(term).collect::<Vec<_>>().join(b" AND ".as_slice());
        let alternatives: Vec<Vec<u8>> = keys.iter().map(terms).collect();
        match self.0.as_slice() {
            [only] => [only.quoted.as_bytes(), b" IN (", &alternatives.join(&b','), b")"].concat(),
            _ => alternatives.join(b" OR ".as_slice()),
        }
    }
}

impl Encoding {
    fn of(column: &TableColumn) -> Option<Self> {
        let mut words = column.declared_type.split(['(', ')', ' ']);
        Some(match (words.next()?, column.charset.as_str()) {
            ("tinyint" | "smallint" | "mediumint" | "int" | "bigint", _) => {
                if column.declared_type.contains("unsigned") { Self::Unsigned } else { Self::Signed }
            }
            ("char" | "varchar", "utf8" | "utf8mb3" | "utf8mb4") => Self::Utf8,
            ("char" | "varchar", "latin1") => Self::Latin1,
            ("char" | "varchar", "ascii") => Self::Ascii,
            ("binary", _) => Self::Binary(words.next()?.parse().ok()?),
            ("varbinary", _) => Self::Binary(0),
            ("uuid", _) => Self::Uuid,
            ("date", _) => Self::Date,
            ("datetime", _) => Self::DateTime,
            _ => return None,
        })
    }

    fn decode(self, bytes: &[u8]) -> Option<Vec<u8>> {
        let text = match (self, bytes.len()) {
            (Self::Unsigned, 1..=8) => little_endian(bytes).to_string(),
            (Self::Signed, length @ 1..=8) => {
                let unused = 64 - 8 * length;
                ((little_endian(bytes) << unused).cast_signed() >> unused).to_string()
            }
            (Self::Utf8, _) => std::str::from_utf8(bytes).ok()?.to_owned(),
            (Self::Latin1, _) => bytes.iter().copied().map(latin1).collect(),
            (Self::Ascii, _) => return bytes.is_ascii().then(|| bytes.to_vec()),
            (Self::Binary(length), _) => return Some(padded(bytes, length)),
            (Self::Uuid, 0..=16) => {
                let mut text = hex::encode(padded(bytes, 16));
                for at in [20, 16, 12, 8] {
                    text.insert(at, '-');
                }
                text
            }
            (Self::Date, 3) => {
                let packed = little_endian(bytes);
                date(packed >> 9, (packed >> 5) & 0xf, packed & 0x1f)?
            }
            (Self::DateTime, 5..=8) => date_time(bytes)?,
            _ => return None,
        };
        Some(text.into_bytes())
    }
}

fn latin1(byte: u8) -> char {
    byte.checked_sub(0x80).and_then(|at| LATIN1.chars().nth(at.into())).unwrap_or(char::from(byte))
}

fn padded(bytes: &[u8], length: usize) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    bytes.resize(length.max(bytes.len()), 0);
    bytes
}

/// `None` for a date with a zero part, which servers compare in special ways.
fn date(year: u64, month: u64, day: u64) -> Option<String> {
    (year * month * day != 0).then(|| format!("{year:04}-{month:02}-{day:02}"))
}

/// Five big-endian bytes of bit fields, then one byte for every two digits of the fraction.
fn date_time(bytes: &[u8]) -> Option<String> {
    let big_endian = |bytes: &[u8]| bytes.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte));
    let (whole, fraction) = bytes.split_at_checked(5)?;
    let field = |shift: u32, bits: u32| (big_endian(whole) >> shift) & ((1_u64 << bits) - 1);
    let day = date(field(22, 17) / 13, field(22, 17) % 13, field(17, 5))?;
    let text = format!("{day} {:02}:{:02}:{:02}", field(12, 5), field(6, 6), field(0, 6));
    let digits = 2 * fraction.len();
    Some(if digits == 0 { text } else { format!("{text}.{:0digits$}", big_endian(fraction)) })
}
