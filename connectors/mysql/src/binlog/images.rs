//! Splits the row images of an event into the bytes of their columns.
//!
//! The driver's own row decoder converts every value, and takes time quadratic in the number of columns for each row.
//! Its table maps lack the types of MariaDB's compressed columns.

use mysql_async::binlog::events::RowsEventData;
use mysql_async::consts::ColumnType;

pub(crate) const PARTIAL_JSON: &str = "the binlog has partial JSON updates. Set binlog_row_value_options = ''";

const COMPRESSED_BLOB: u8 = 140;
const COMPRESSED_VARCHAR: u8 = 141;

/// One column of a row image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cell<'a> {
    /// Not logged, as under `binlog_row_image = MINIMAL`.
    Absent,
    Null,
    /// In the server's storage format, without a length prefix.
    Value(&'a [u8]),
}

/// One changed row. `before` is empty for an insertion, and `after` for a deletion.
#[derive(Debug, Default)]
pub(crate) struct RowChange<'a> {
    pub(crate) before: Vec<Cell<'a>>,
    pub(crate) after: Vec<Cell<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Width {
    Fixed(usize),
    /// A length of so many bytes precedes the value.
    Prefixed(usize),
}

/// The table to which row events refer.
#[derive(Debug)]
pub(crate) struct TableMap {
    pub(crate) database: String,
    pub(crate) name: String,
    /// `None` if the size of some column's values is not known.
    pub(crate) format: Option<RowFormat>,
}

impl TableMap {
    /// Consumes the body of an event up to the end of its column metadata.
    pub(crate) fn parse(data: &mut &[u8]) -> Option<Self> {
        let _id_and_flags = data.split_off(..8)?;
        let mut terminated = || {
            let name = String::from_utf8_lossy(length_encoded(data)?).into_owned();
            data.split_off_first().map(|_| name)
        };
        let (database, name) = (terminated()?, terminated()?);
        let (types, mut metadata) = (length_encoded(data)?, length_encoded(data)?);
        let widths = types.iter().map(|column| width(*column, &mut metadata)).collect::<Option<_>>();
        Some(Self { database, name, format: widths.filter(|_| metadata.is_empty()).map(RowFormat) })
    }
}

fn length_encoded<'a>(data: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = match *data.split_off_first()? {
        short @ ..=250 => short.into(),
        252 => little_endian(data.split_off(..2)?),
        _ => return None,
    };
    data.split_off(..usize::try_from(length).ok()?)
}

/// The columns of a table, as the log stores them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RowFormat(Vec<Width>);

impl RowFormat {
    pub(crate) const fn columns(&self) -> usize {
        self.0.len()
    }

    /// Passes on each row. `None` if the event does not have this format, or holds partial JSON updates.
    pub(crate) fn split(&self, rows: &RowsEventData<'_>, mut visit: impl FnMut(&RowChange<'_>)) -> Option<()> {
        if matches!(rows, RowsEventData::PartialUpdateRowsEvent(_)) || rows.num_columns() != self.0.len() as u64 {
            return None;
        }
        let [before, after] = [rows.columns_before_image(), rows.columns_after_image()]
            .map(|bits| bits.map(|bits| bits.iter().by_vals().take(self.0.len()).collect::<Vec<_>>()))
            .map(Option::unwrap_or_default);
        let (mut data, mut change) = (rows.rows_data(), RowChange::default());
        // An event has at least one row, even if no column of it is logged.
        loop {
            let remaining = data.len();
            self.image(&before, &mut data, &mut change.before)?;
            self.image(&after, &mut data, &mut change.after)?;
            visit(&change);
            if data.is_empty() || data.len() == remaining {
                return data.is_empty().then_some(());
            }
        }
    }

    /// Consumes one image, which has the `logged` columns.
    pub(crate) fn image<'a>(&self, logged: &[bool], data: &mut &'a [u8], cells: &mut Vec<Cell<'a>>) -> Option<()> {
        let nulls = data.split_off(..logged.iter().filter(|is_logged| **is_logged).count().div_ceil(8))?;
        let mut nulls = nulls.iter().flat_map(|byte| (0..8).map(move |bit| (byte >> bit) & 1 == 1));
        cells.clear();
        for (width, is_logged) in self.0.iter().zip(logged) {
            cells.push(if !is_logged {
                Cell::Absent
            } else if nulls.next()? {
                Cell::Null
            } else {
                let length = match *width {
                    Width::Fixed(length) => length,
                    Width::Prefixed(prefix) => usize::try_from(little_endian(data.split_off(..prefix)?)).ok()?,
                };
                Cell::Value(data.split_off(..length)?)
            });
        }
        Some(())
    }
}

/// An unsigned integer of up to eight bytes.
pub(crate) fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |number, byte| (number << 8) | u64::from(*byte))
}

/// The same with the most significant byte first.
pub(crate) fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte))
}

/// The bytes that so many digits of a decimal take.
pub(super) const fn packed(digits: usize) -> usize {
    digits / 9 * 4 + (digits % 9).div_ceil(2)
}

/// Consumes a column's metadata. The time types from before MySQL 5.6 are left out: MariaDB logs them without the size of
/// their fraction.
fn width(column: u8, metadata: &mut &[u8]) -> Option<Width> {
    use ColumnType as Type;
    let column = match column {
        COMPRESSED_BLOB => Type::MYSQL_TYPE_BLOB,
        COMPRESSED_VARCHAR => Type::MYSQL_TYPE_VARCHAR,
        other => Type::try_from(other).ok()?,
    };
    let mut next = || metadata.split_off_first().copied().map(usize::from);
    Some(match column {
        Type::MYSQL_TYPE_TINY | Type::MYSQL_TYPE_YEAR => Width::Fixed(1),
        Type::MYSQL_TYPE_SHORT => Width::Fixed(2),
        Type::MYSQL_TYPE_INT24 | Type::MYSQL_TYPE_DATE | Type::MYSQL_TYPE_NEWDATE => Width::Fixed(3),
        Type::MYSQL_TYPE_LONG => Width::Fixed(4),
        Type::MYSQL_TYPE_LONGLONG => Width::Fixed(8),
        Type::MYSQL_TYPE_FLOAT | Type::MYSQL_TYPE_DOUBLE => Width::Fixed(next()?),
        Type::MYSQL_TYPE_TIME2 => Width::Fixed(3 + next()?.div_ceil(2)),
        Type::MYSQL_TYPE_TIMESTAMP2 => Width::Fixed(4 + next()?.div_ceil(2)),
        Type::MYSQL_TYPE_DATETIME2 => Width::Fixed(5 + next()?.div_ceil(2)),
        Type::MYSQL_TYPE_NEWDECIMAL => {
            let (precision, scale) = (next()?, next()?);
            Width::Fixed(packed(precision.checked_sub(scale)?) + packed(scale))
        }
        Type::MYSQL_TYPE_BIT => Width::Fixed(next()?.div_ceil(8) + next()?),
        Type::MYSQL_TYPE_VARCHAR => Width::Prefixed(if next()? + 256 * next()? < 256 { 1 } else { 2 }),
        Type::MYSQL_TYPE_STRING => match (next()?, next()?) {
            // ENUM and SET.
            (247 | 248, length) => Width::Fixed(length),
            // Two inverted bits of the real type extend the maximum length beyond 255.
            (real, _) => Width::Prefixed(if real & 0x30 == 0x30 { 1 } else { 2 }),
        },
        Type::MYSQL_TYPE_BLOB | Type::MYSQL_TYPE_GEOMETRY | Type::MYSQL_TYPE_JSON | Type::MYSQL_TYPE_VECTOR => {
            Width::Prefixed(next()?)
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_split_unless_it_is_truncated() {
        let format = RowFormat(vec![Width::Fixed(1), Width::Fixed(4), Width::Fixed(2), Width::Prefixed(2)]);
        let (logged, image, mut cells) = ([true, false, true, true], b"\x02x\x02\x00ab", Vec::new());
        format.image(&logged, &mut image.as_slice(), &mut cells).unwrap();
        assert_eq!(cells, [Cell::Value(b"x"), Cell::Absent, Cell::Null, Cell::Value(b"ab")]);
        assert!((0..image.len()).all(|end| format.image(&logged, &mut &image[..end], &mut cells).is_none()));
    }
}
