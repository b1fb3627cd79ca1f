//! SQLite's math functions, for builds of the library that lack them.
//!
//! Distributions enable them, so schemas use them in generated columns, checks and indexes. A restored index is valid only
//! if the application computes the same values, so the results must equal the built-in ones bit for bit.

use std::f64::consts::{LN_2, PI};
use std::sync::{LazyLock, Mutex, PoisonError};

use rusqlite::Connection;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{ToSqlOutput, Value, ValueRef};

type Unary = fn(f64) -> f64;
type Binary = fn(f64, f64) -> f64;

/// These return an integer argument unchanged.
const ROUNDING: [(&str, Unary); 4] =
    [("ceil", f64::ceil), ("ceiling", f64::ceil), ("floor", f64::floor), ("trunc", f64::trunc)];

/// SQLite turns a result of NaN into NULL.
const UNARY: [(&str, Unary); 20] = [
    ("acos", f64::acos),
    ("acosh", acosh),
    ("asin", f64::asin),
    ("asinh", asinh),
    ("atan", f64::atan),
    ("atanh", atanh),
    ("cos", f64::cos),
    ("cosh", f64::cosh),
    ("degrees", |x| x * (180.0 / PI)),
    ("exp", f64::exp),
    ("ln", |x| positive(x).ln()),
    ("log", |x| positive(x).log10()),
    ("log10", |x| positive(x).log10()),
    ("log2", |x| positive(x).log2()),
    ("radians", |x| x * (PI / 180.0)),
    ("sin", f64::sin),
    ("sinh", f64::sinh),
    ("sqrt", f64::sqrt),
    ("tan", f64::tan),
    ("tanh", f64::tanh),
];

const BINARY: [(&str, Binary); 4] =
    [("atan2", f64::atan2), ("mod", |x, y| x % y), ("pow", f64::powf), ("power", f64::powf)];

/// Registers the functions on a connection, unless the library has its own.
pub(super) fn register(connection: &Connection) -> rusqlite::Result<()> {
    static IS_BUILT_IN: LazyLock<bool> = LazyLock::new(|| evaluate("SELECT sqrt(?1)", ValueRef::Null).is_ok());
    if *IS_BUILT_IN {
        return Ok(());
    }
    let flags = || FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_INNOCUOUS | FunctionFlags::SQLITE_UTF8;
    for (name, round) in ROUNDING {
        connection.create_scalar_function(name, 1, flags(), move |call| match number(call, 0)? {
            Value::Real(x) => Ok(Value::Real(round(x))),
            other => Ok(other),
        })?;
    }
    for (name, function) in UNARY {
        connection.create_scalar_function(name, 1, flags(), move |call| Ok(real(&number(call, 0)?).map(function)))?;
    }
    for (name, function) in BINARY {
        connection.create_scalar_function(name, 2, flags(), move |call| {
            Ok(real(&number(call, 0)?).zip(real(&number(call, 1)?)).map(|(x, y)| function(x, y)))
        })?;
    }
    connection.create_scalar_function("log", 2, flags(), logarithm)?;
    connection.create_scalar_function("pi", 0, flags(), |_| Ok(PI))
}

/// `log(BASE, X)`. SQLite requires a base above 1, and casts X even if it does not look like a number.
fn logarithm(call: &Context<'_>) -> rusqlite::Result<Option<f64>> {
    let x = match call.get_raw(1) {
        value @ (ValueRef::Text(_) | ValueRef::Blob(_)) => evaluate("SELECT CAST(?1 AS REAL)", value)?,
        _ => number(call, 1)?,
    };
    Ok(real(&number(call, 0)?).zip(real(&x)).map(|(base, x)| positive(x).ln() / positive(base.ln())))
}

/// An argument as an integer or a real; NULL unless it is a number, or text that looks like one.
fn number(call: &Context<'_>, index: usize) -> rusqlite::Result<Value> {
    match call.get_raw(index) {
        ValueRef::Integer(x) => Ok(Value::Integer(x)),
        ValueRef::Real(x) => Ok(Value::Real(x)),
        // The comparison converts the text only if all of it is a number.
        text @ ValueRef::Text(_) => evaluate("SELECT CASE WHEN CAST(?1 AS NUMERIC) = ?1 THEN ?1 * 1 END", text),
        ValueRef::Null | ValueRef::Blob(_) => Ok(Value::Null),
    }
}

#[expect(clippy::cast_precision_loss, reason = "SQLite rounds large integers in the same way")]
const fn real(value: &Value) -> Option<f64> {
    match *value {
        Value::Integer(x) => Some(x as f64),
        Value::Real(x) => Some(x),
        _ => None,
    }
}

/// Runs a query on an empty database. SQLite parses text itself, because its rounding differs from Rust's.
fn evaluate(sql: &str, value: ValueRef<'_>) -> rusqlite::Result<Value> {
    static EMPTY: Mutex<Option<Connection>> = Mutex::new(None);
    let mut slot = EMPTY.lock().unwrap_or_else(PoisonError::into_inner);
    let connection = slot.take().map_or_else(Connection::open_in_memory, Ok)?;
    slot.insert(connection).prepare_cached(sql)?.query_row([ToSqlOutput::Borrowed(value)], |row| row.get(0))
}

fn positive(x: f64) -> f64 {
    if x > 0.0 { x } else { f64::NAN }
}

// Rust calls the C library for the other functions, as SQLite does, but has its own formulas for the inverse hyperbolic
// ones, which differ in the last bit. The identities below round as the GNU C library does.

/// 2²⁸. Above it, 1 is negligible beside x²; below its reciprocal, x² is negligible beside 1.
const LARGE: f64 = 268_435_456.0;

fn acosh(x: f64) -> f64 {
    let excess = x - 1.0;
    match x {
        ..1.0 => f64::NAN,
        1.0..=2.0 => (excess + (2.0 * excess + excess * excess).sqrt()).ln_1p(),
        LARGE.. => x.ln() + LN_2,
        _ => (2.0 * x - 1.0 / (x + (x * x - 1.0).sqrt())).ln(),
    }
}

fn asinh(x: f64) -> f64 {
    let (size, root) = (x.abs(), (x * x + 1.0).sqrt());
    let result = match size {
        _ if size < 1.0 / LARGE => size,
        ..=2.0 => (size + x * x / (1.0 + root)).ln_1p(),
        _ if size > LARGE => size.ln() + LN_2,
        _ => (2.0 * size + 1.0 / (root + size)).ln(),
    };
    result.copysign(x)
}

fn atanh(x: f64) -> f64 {
    let (size, twice) = (x.abs(), 2.0 * x.abs());
    let result = match size {
        _ if size < 1.0 / LARGE => size,
        ..0.5 => 0.5 * (twice + twice * size / (1.0 - size)).ln_1p(),
        _ => 0.5 * (twice / (1.0 - size)).ln_1p(),
    };
    result.copysign(x)
}

#[cfg(test)]
mod tests;
