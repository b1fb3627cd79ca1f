//! The cells of reports: a value for programs, with its form for people.

use strongroom_core::time::WallTime;
use strongroom_model::text;
use strongroom_operations::govern::policy::format;

use crate::{Cell, Value};

fn integer(number: u64, text: String) -> Cell {
    Cell(Value::Integer(i64::try_from(number).unwrap_or(i64::MAX)), text)
}

pub(super) fn count(number: u64) -> Cell {
    integer(number, text::count(number))
}

pub(super) fn size(bytes: u64) -> Cell {
    integer(bytes, text::size(bytes))
}

/// A size that may have shrunk.
pub(super) fn change(bytes: i64) -> Cell {
    Cell(Value::Integer(bytes), format!("{}{}", if bytes < 0 { "-" } else { "" }, text::size(bytes.unsigned_abs())))
}

/// A measured duration.
pub(super) fn length(ms: u64) -> Cell {
    integer(ms, text::length(ms))
}

/// A duration of a policy.
pub(super) fn limit(ms: u64) -> Cell {
    integer(ms, format::duration(ms / 1_000))
}

pub(super) fn time(time: WallTime) -> Cell {
    Cell(Value::Text(time.to_rfc3339()), text::time(time))
}

/// An id, which people see shortened.
pub(super) fn id(id: impl std::fmt::Display) -> Cell {
    Cell(Value::Text(id.to_string()), text::short(id))
}

/// A share, rounded down so that only all of `whole` is 100 %.
pub(super) fn percent(part: u64, whole: u64) -> Cell {
    let tenths = part.saturating_mul(1_000).checked_div(whole).and_then(|tenths| u32::try_from(tenths).ok());
    optional(tenths.map(|tenths| f64::from(tenths) / 10.0), |share| Cell(Value::Number(share), format!("{share} %")))
}

pub(super) fn optional<T>(value: Option<T>, cell: impl FnOnce(T) -> Cell) -> Cell {
    value.map_or_else(Cell::none, cell)
}
