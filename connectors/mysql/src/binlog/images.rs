//! Splits the row images of an event into the bytes of their columns.
//!
//! The driver's own row decoder converts every value, and takes time quadratic in the number of columns for each row.

use mysql_async::binlog::events::{RowsEventData, TableMapEvent};
use mysql_async::consts::ColumnType;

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

#[derive(Clone, Copy, Debug)]
enum Width {
    Fixed(usize),
    /// A length of so many bytes precedes the value.
    Prefixed(usize),
}

/// The columns of a table, as the log stores them.
#[derive(Debug)]
pub(crate) struct RowFormat(Vec<Width>);

impl RowFormat {
    /// `None` if the size of some column's values is not known.
    pub(crate) fn of(table: &TableMapEvent<'_>) -> Option<Self> {
        let column = |at| width(table.get_column_type(at).ok()??, table.get_column_metadata(at)?);
        (0..usize::try_from(table.columns_count()).ok()?).map(column).collect::<Option<_>>().map(Self)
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

    fn image<'a>(&self, logged: &[bool], data: &mut &'a [u8], cells: &mut Vec<Cell<'a>>) -> Option<()> {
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

/// The time types from before MySQL 5.6 are left out: MariaDB logs them without the size of their fraction.
fn width(column: ColumnType, metadata: &[u8]) -> Option<Width> {
    use ColumnType as Type;
    let [first, second] = [0, 1].map(|at| metadata.get(at).copied().map_or(0, usize::from));
    let packed = |digits: usize| digits / 9 * 4 + (digits % 9).div_ceil(2);
    Some(match column {
        Type::MYSQL_TYPE_TINY | Type::MYSQL_TYPE_YEAR => Width::Fixed(1),
        Type::MYSQL_TYPE_SHORT => Width::Fixed(2),
        Type::MYSQL_TYPE_INT24 | Type::MYSQL_TYPE_NEWDATE => Width::Fixed(3),
        Type::MYSQL_TYPE_LONG | Type::MYSQL_TYPE_FLOAT => Width::Fixed(4),
        Type::MYSQL_TYPE_LONGLONG | Type::MYSQL_TYPE_DOUBLE => Width::Fixed(8),
        Type::MYSQL_TYPE_TIME2 => Width::Fixed(3 + first.div_ceil(2)),
        Type::MYSQL_TYPE_TIMESTAMP2 => Width::Fixed(4 + first.div_ceil(2)),
        Type::MYSQL_TYPE_DATETIME2 => Width::Fixed(5 + first.div_ceil(2)),
        Type::MYSQL_TYPE_NEWDECIMAL => Width::Fixed(packed(first.checked_sub(second)?) + packed(second)),
        Type::MYSQL_TYPE_BIT => Width::Fixed(second + first.div_ceil(8)),
        Type::MYSQL_TYPE_ENUM | Type::MYSQL_TYPE_SET => Width::Fixed(second),
        Type::MYSQL_TYPE_VARCHAR => Width::Prefixed(if second == 0 { 1 } else { 2 }),
        // Two inverted bits of the first byte extend the maximum length beyond 255.
        Type::MYSQL_TYPE_STRING => Width::Prefixed(if first & 0x30 == 0x30 { 1 } else { 2 }),
        Type::MYSQL_TYPE_BLOB | Type::MYSQL_TYPE_GEOMETRY | Type::MYSQL_TYPE_JSON | Type::MYSQL_TYPE_VECTOR => {
            Width::Prefixed(first)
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
